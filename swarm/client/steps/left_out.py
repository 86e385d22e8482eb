"""What the tasks that `targets` leaves out would write, as far as earlier jobs have shown it."""

from __future__ import annotations

import contextlib
from collections.abc import Hashable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import networkx

from swarm.client.connection.script_restart import ask_patiently
from swarm.client.errors import Refused
from swarm.client.management.results import list_results
from swarm.client.steps.results import StepResults
from swarm.workspace.steps.layers import FILE
from swarm.workspace.steps.records import StepRecord

if TYPE_CHECKING:
    from swarm.client.management.session import WorkSession

_JOBS_MAX: Final = 10


def left_out_writers(
    mesh: WorkSession, graph: networkx.DiGraph[Any], numbers: Mapping[Hashable, int]
) -> list[StepRecord]:
    """Return records for `missing_edges`, given the numbers of the nodes that run; raises SwarmError."""
    left_out = {str(graph.nodes[node].get("name") or node): node for node in graph if node not in numbers}
    rows = ask_patiently(mesh, "jobs", {})
    of_folder = {row["job"] for row in rows if row.get("folder") == str(Path.cwd().resolve())}
    jobs = [row["job"] for row in rows if row.get("parent", row["job"]) in of_folder and "script" not in row]
    results = StepResults(mesh)
    latest: dict[str, StepRecord] = {}
    for job in jobs[-_JOBS_MAX:]:
        with contextlib.suppress(Refused):  # it has just expired
            for *_, files in list_results(mesh, job)[1]:
                latest |= {run.name: run for run in results.records(files)} if files.step else {}
    # Each name has one writer, so that they do not conflict with each other.
    writers = {name: run for run in latest.values() if run.step in left_out for name in run.changes}
    records = []
    for number, (name, run) in enumerate(writers.items(), max(numbers.values()) + 1):
        kind, digest, is_renamed = run.changes[name]
        parents = tuple(
            [numbers[node] for node in networkx.ancestors(graph, left_out[run.step]) & numbers.keys()]
        )
        changes = {name: (kind, b"unknown" if kind == FILE else digest, is_renamed)}
        records.append(
            StepRecord((number, 0), parents, run.step, run.name, changes=changes, is_stacked=run.is_stacked)
        )
    return records
