"""What the tasks that `targets` leaves out would write, as far as earlier jobs have shown it."""

from __future__ import annotations

import contextlib
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import networkx

from swarm.client.connection.script_restart import ask_patiently
from swarm.client.errors import Refused
from swarm.client.management.results import list_results
from swarm.client.steps.results import StepResults
from swarm.wire.job_part import LEFT_OUT
from swarm.workspace.steps.layers import FILE
from swarm.workspace.steps.records import StepRecord, packed_records

if TYPE_CHECKING:
    from swarm.client.jobs.job import ClientJob

_JOBS_MAX: Final = 10


def note_left_out(job: ClientJob, graph: networkx.DiGraph[Any]) -> None:
    """Give a built job the `LEFT_OUT` records of the nodes of its graph that it lacks; raises SwarmError."""
    mesh = job.mesh
    builder = job.builder
    left_out = {
        str(graph.nodes[node].get("name") or node): node for node in graph if node not in builder.graph.nodes
    }
    rows = ask_patiently(mesh, "jobs", {})
    of_folder = {row["job"] for row in rows if row.get("folder") == str(Path.cwd().resolve())}
    jobs = [row["job"] for row in rows if row.get("parent", row["job"]) in of_folder and "script" not in row]
    results = StepResults(mesh)
    latest: dict[str, StepRecord] = {}
    for earlier in jobs[-_JOBS_MAX:]:
        with contextlib.suppress(Refused):  # it has just expired
            for *_, files in list_results(mesh, earlier)[1]:
                latest |= {run.name: run for run in results.records(files)} if files.step else {}
    # Each name has one writer, so that they do not conflict with each other.
    writers = {name: run for run in latest.values() if run.step in left_out for name in run.changes}
    records = []
    for number, (name, run) in enumerate(writers.items(), builder.task_count()):
        kind, digest, is_renamed = run.changes[name]
        ancestors = networkx.ancestors(graph, left_out[run.step]) & builder.graph.nodes.keys()
        parents = tuple([task for node in ancestors for task in builder.graph.tasks_of(node)])
        changes = {name: (kind, b"unknown" if kind == FILE else digest, is_renamed)}
        records.append(
            StepRecord(
                (number, 0), parents, run.step, run.name, changes=changes, is_stacked=True, is_checked=False
            )
        )
    if records:
        job.meta[LEFT_OUT] = packed_records(records)
