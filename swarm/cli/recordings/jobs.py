"""Turns the timeline of a finished job into hosts, and tasks in the format ``swarm-graph``."""

from __future__ import annotations

import itertools
import math
import os
import statistics
from collections import Counter
from collections.abc import Callable
from functools import partial
from typing import Any, Final, NamedTuple, TypeAlias

from swarm.cli.recordings.hosts import Total, hosts_of
from swarm.cli.recordings.scripts import script_record
from swarm.cli.shared import connect
from swarm.client.views.job_model import JobModel, group_name
from swarm.core.errors import ConnectFailed, SwarmError
from swarm.scheduler.jobs.history import RUN_DONE

Key: TypeAlias = tuple[int, int]
"""Which of a script's jobs, and the index of a task in it."""

_PAUSE_S: Final = 0.1
"""If no task of a session runs for so long, its program is taken to work."""
_LINK_BYTES_MIN: Final = 5e6


class _Run(NamedTuple):
    began: float
    end: float
    key: Key
    name: str
    node: str
    slot: int


class _Costs(NamedTuple):
    cpus: float = 1.0
    sizes: tuple[int, ...] = ()
    inputs: tuple[int, ...] = ()


def job_record(identity: str) -> dict[str, Any]:
    """Return the record of a job on the mesh that the environment names; raises SwarmError."""
    try:
        mesh = connect(None, os.environ.get("SWARM_MESH", ""), "swarm sim predict")
    except ConnectFailed as error:
        raise ConnectFailed(f"job {identity!r} cannot be looked up: {error}") from None
    with mesh:
        return read_job(partial(mesh.call, timeout=30.0), identity)


def read_job(call: Callable[[str, dict[str, Any]], Any], identity: str) -> dict[str, Any]:
    """Return the record of a job, with the sessions of a script in its place; raises SwarmError."""
    job = JobModel(identity).refresh(call)
    row = job.summary
    if row["state"] == "done" and row.get("calls", {}).get("done"):
        return script_record(row, call("job", {"job": row["job"], "costs": 0}), call("nodes", {}))
    children = [one["job"] for one in call("jobs", {}) if one.get("parent") == row["job"]]
    models = [JobModel(one).refresh(call) for one in children if "script" in row]
    models = [one for one in models if one.nodes] or [job]
    runs = _runs(models)
    if problem := _problem(job, models, runs, bool(children)):
        raise SwarmError(f"job {row['job']} {problem}")
    costs, page = dict[Key, _Costs](), dict[str, Any]()
    for number, model in enumerate(models):
        first = 0
        while first is not None:
            if "costs" not in (page := call("job", {"job": model.summary["job"], "costs": first})):
                raise SwarmError("the leader's release does not tell the sizes of tasks; run `swarm upgrade`")
            costs.update({(number, index): _Costs(*rest) for index, *rest in page["costs"]})
            first = page["next"]
    slots = Counter([node for node, _ in {(one.node, one.slot) for one in runs}])
    hosts, speed = hosts_of(call("nodes", {}), _totals(runs, page["is_map"]), slots, page["home"])
    is_driven = page["is_session"] or len(models) > 1
    downloads = _downloads(models)
    span_s = max([one.end for one in runs]) - min([one.began for one in runs + downloads])
    pauses = _pauses(runs, downloads) if is_driven else {}
    notes = ["Tasks are assumed to compute, and to run on any machine with enough cores."]
    notes += ["Serial parts are inferred from the pauses between tasks."] * is_driven
    return {
        "name": f"{row['name']} (job {row['job']})",
        "seconds": row["wall_s"] or span_s,
        "serial_s": max((row["wall_s"] or 0.0) - span_s, 0.0),
        "speed": speed,
        "hosts": hosts,
        "is_map": page["is_map"] and not is_driven,
        "bytes_per_s": _link_rate(runs, downloads, costs),
        "tasks": _tasks(runs, costs, pauses, {one["name"]: one["speed"] for one in hosts}),
        "notes": notes,
    }


def _problem(job: JobModel, models: list[JobModel], runs: list[_Run], has_children: bool) -> str:
    row = job.summary
    if "chunks" in row and "parent" not in row:
        return "is only the nodes' part of a pool; after `swarm python`, leave out the job"
    if row["state"] != "done":
        return f"is {row['state']}; name one that is done (see `swarm jobs`)"
    if has_children and "script" not in row:
        return "has tasks that wait for tasks of their own, which is not simulated; name one of those jobs"
    counts = [one.task_counts["done"] for one in models]
    has_expired = "sessions" in row and (models == [job] or sum(counts) < row["sessions"]["tasks"]["done"])
    if has_expired:
        return (
            "has tasks whose times have expired; predict right after the next run, and keep them with --out"
        )
    if len(runs) < max(sum(counts), 1):
        return "lacks the times of some tasks; run it again, with fewer if it is huge, and predict at once"
    return ""


def _runs(models: list[JobModel]) -> list[_Run]:
    """Return one successful run of each task, by their starts."""
    found = {
        (at, run.task): _Run(
            (end := run.end + node.lag) - run.duration_s, end, (at, run.task), run.name, node.name, slot
        )
        for at, model in enumerate(models)
        for node in model.nodes.values()
        for slot, runs in node.slots.items()
        for run in runs
        if run.outcome == RUN_DONE
    }
    return sorted(found.values())


def _downloads(models: list[JobModel]) -> list[_Run]:
    return sorted(
        _Run(run.end + lag - run.duration_s, run.end + lag, (at, run.task), "", node.name, 0)
        for at, model in enumerate(models)
        for node in model.nodes.values()
        for lag, runs in ((node.lag, node.transfers), (0.0, node.fetched))
        for run in runs
    )


def _totals(runs: list[_Run], is_map: bool) -> list[Total]:
    return [Total(one.node, "" if is_map else group_name(one.name), 1, one.end - one.began) for one in runs]


def _link_rate(runs: list[_Run], downloads: list[_Run], costs: dict[Key, _Costs]) -> float:
    """Return the bytes a second while any node was downloading, 0 if too few have moved."""
    made_on, moved, busy_s, end = {run.key: run.node for run in runs}, {}, 0.0, -math.inf
    for one in downloads:
        busy_s, end = busy_s + max(one.end - max(one.began, end), 0.0), max(one.end, end)
        for key, output in _inputs(one.key, costs):
            if made_on.get(key) != one.node:
                moved[one.node, key, output] = costs[key].sizes[output]
    return sum(moved.values()) / busy_s if busy_s and sum(moved.values()) >= _LINK_BYTES_MIN else 0.0


def _inputs(key: Key, costs: dict[Key, _Costs]) -> list[tuple[Key, int]]:
    flat = costs.get(key, _Costs()).inputs
    pairs = [((key[0], task), output) for task, output in zip(flat[::2], flat[1::2], strict=True)]
    return [(source, output) for source, output in pairs if output < len(costs.get(source, _Costs()).sizes)]


def _pauses(runs: list[_Run], downloads: list[_Run]) -> dict[Key, float]:
    """Return the seconds before each task that seems to have been submitted after all earlier ones ended."""
    events, pauses = sorted(runs + downloads), {}
    firsts = list(itertools.accumulate([one.key for one in reversed(events)], min))[::-1]
    end, last = events[0].end, events[0].key
    for one, first in zip(events, firsts, strict=True):
        if first > last and one.began - end >= (_PAUSE_S if first[0] == last[0] else 0.0):
            pauses[first] = one.began - end
        end, last = max(end, one.end), max(last, one.key)
    return pauses


def _overhead_s(runs: list[_Run]) -> float:
    """Return the usual time between two tasks of a slot, which matters for short ones."""
    pairs = itertools.pairwise(sorted(runs, key=lambda one: (one.node, one.slot)))
    gaps = [two.began - one.end for one, two in pairs if (one.node, one.slot) == (two.node, two.slot)]
    return statistics.median([gap for gap in gaps if 0 <= gap < _PAUSE_S] or [0.0])


def _tasks(
    runs: list[_Run], costs: dict[Key, _Costs], pauses: dict[Key, float], speeds: dict[str, float]
) -> list[dict[str, Any]]:
    tasks: list[dict[str, Any]] = []

    def add(name: str, seconds: float, cpus: float, sizes: list[int], inputs: list[list[int]]) -> int:
        row = {"id": len(tasks), "name": name, "duration_s": round(seconds, 6), "cpus": cpus}
        tasks.append(row | {"outputs": [{"size_bytes": size} for size in sizes], "inputs": inputs})
        return len(tasks) - 1

    sources: dict[tuple[Key, int], list[int]] = {}
    overhead_s, barrier, ends = _overhead_s(runs), list[list[int]](), list[list[int]]()
    for run in sorted(runs, key=lambda one: one.key):
        if run.key in pauses:
            barrier, ends = [[add("(client)", pauses[run.key], 0, [0], ends), 0]], []
        own, needed = costs.get(run.key, _Costs()), _inputs(run.key, costs)
        for key, output in needed:
            if (key, output) not in sources:
                sources[key, output] = [add("(input)", 0, 0, [costs[key].sizes[output]], []), 0]
        seconds = (run.end - run.began) * speeds[run.node] + overhead_s
        sizes = [*own.sizes, 0] if pauses else list(own.sizes)  # the client waits for the empty one
        number = add(run.name, seconds, own.cpus, sizes, [sources[one] for one in needed] + barrier)
        sources.update({(run.key, output): [number, output] for output in range(len(own.sizes))})
        ends.append([number, len(own.sizes)])
    return tasks
