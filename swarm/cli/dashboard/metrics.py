"""A view of the mesh in Prometheus's text format, version 0.0.4. An unknown value has no sample."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Final, TypeAlias

from swarm.client.monitor import MeshView, Row
from swarm.client.node_rows import is_present
from swarm.client.views.scripts import ACTIVE, folded

CONTENT_TYPE: Final = "text/plain; version=0.0.4; charset=utf-8"
Sample: TypeAlias = tuple[dict[str, object], object]

_NODE_GAUGES: Final = (
    ("leader", "leader", "Whether the node leads the mesh."),
    ("slots", "slots", "Slots that the node offers."),
    ("slots_free", "slots_free", "Slots that no task holds."),
    ("cpu_ratio", "cpu", "Busy share of all cores since the previous sample."),
    ("load1", "load", "Load average over one minute."),
    ("memory_total_bytes", "memory_total", "Memory of the machine."),
    ("memory_used_bytes", "memory_used", "Memory that is not available to programs."),
    ("swap_total_bytes", "swap_total", "Swap space of the machine."),
    ("swap_used_bytes", "swap_used", "Swap space in use."),
    ("stored_bytes", "stored_bytes", "Size of the objects in the node's store."),
    ("network_receive_bytes_per_second", "received_bytes_s", "Incoming traffic since the previous sample."),
    ("network_transmit_bytes_per_second", "sent_bytes_s", "Outgoing traffic since the previous sample."),
    ("temperature_celsius", "temperature", "Temperature of the processor."),
    ("battery_percent", "battery", "Charge of the battery."),
    ("charging", "charging", "Whether power comes from outside."),
    ("uptime_seconds", "uptime_s", "Time since the machine started."),
)
_NODE_STATES: Final = ("alive", "suspect", "dead", "left")
_JOB_STATES: Final = ("running", "suspended", "done", "failed", "cancelled")


def metrics_text(view: MeshView) -> str:
    """Return all metrics. Jobs have series of their own only until they end, which bounds their number."""
    lines = list(_gauge("up", "Whether the mesh and its leader answer.", [({}, not view.problem)]))
    if view.attached:  # else the view is only the last one known, and would report dead nodes as up
        lines += _mesh_gauges(view)
    return "".join([f"{line}\n" for line in lines])


def _mesh_gauges(view: MeshView) -> list[str]:
    present = [node for node in view.nodes if is_present(node)]
    jobs = folded(view.jobs)
    active = [job for job in jobs if job["state"] in ACTIVE]
    lines = [
        *_gauge("nodes", "Nodes by state.", _by_state(view.nodes, _NODE_STATES)),
        *_gauge("jobs", "Jobs that the mesh keeps, by state.", _by_state(jobs, _JOB_STATES)),
        *_gauge(
            "job_tasks",
            "Tasks of an unfinished job, by state.",
            [
                ({"job_id": job["job"], "name": job["name"], "state": state}, count)
                for job in active
                for state, count in _task_counts(job).items()
            ],
        ),
        *_gauge(
            "node_up",
            "Whether the node is alive.",
            [(_labels(node), node["state"] == "alive") for node in view.nodes],
        ),
        *_gauge(
            "node_core_ratio",
            "Busy share of one core since the previous sample.",
            [
                ({**_labels(node), "core": core}, share)
                for node in present
                for core, share in enumerate(node["cores"] or [])
            ],
        ),
    ]
    for name, key, text in _NODE_GAUGES:
        lines += _gauge(f"node_{name}", text, [(_labels(node), node[key]) for node in present])
    return lines


def _labels(node: Row) -> dict[str, object]:
    return {"node": node["name"], "id": node["id"]}


def _task_counts(job: Row) -> dict[str, int]:
    counts = {state: job["tasks"][state] for state in ("done", "failed", "running")}
    return {**counts, "waiting": max(0, job["tasks"]["total"] - sum(counts.values()))}


def _by_state(rows: list[Row], states: tuple[str, ...]) -> list[Sample]:
    counts = Counter([row["state"] for row in rows])
    return [({"state": state}, counts[state]) for state in states]


def _gauge(name: str, text: str, samples: Iterable[Sample]) -> Iterator[str]:
    yield f"# HELP swarm_{name} {text}"
    yield f"# TYPE swarm_{name} gauge"
    for labels, value in samples:
        if isinstance(value, (int, float)):
            pairs = ",".join([f'{key}="{_escaped(label)}"' for key, label in labels.items()])
            yield f"swarm_{name}{f'{{{pairs}}}' if pairs else ''} {value + 0}"  # True + 0 is 1


def _escaped(label: object) -> str:
    return str(label).replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")
