"""Asks the nodes whether the programs and files that finished work has used there are still the same."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

from swarm.client.node_calls import NodeCalls, call_on
from swarm.client.node_rows import why_not_callable
from swarm.client.specs.environments import with_workspace_of, workspace_of
from swarm.client.specs.options import changed as with_options
from swarm.exec.runtime.reuse.node_files import present_versions
from swarm.workspace.steps.task_record import NodeFile

if TYPE_CHECKING:
    from swarm.client.management.session import WorkSession

_ANSWER_S: Final = 60.0


def changed_files(
    mesh: WorkSession, used: Collection[tuple[str, NodeFile]], environment: bytes = b""
) -> set[tuple[str, NodeFile]]:
    """Return those of some files, each with the name of its node, for which no node vouches.

    For a node that takes no tasks, any other with the same version does: the work could run there now.
    Otherwise only the file's own node is asked, since another would report the user's settings as missed.
    If the work's `environment` has a workspace, its client confirms the nodes' files as it does in a run.

    Raises:
        SwarmError: the mesh is out of reach.
    """
    changed = set(used)
    if not changed:
        return changed
    nodes = [node for node in mesh.nodes() if not why_not_callable(mesh, node)]
    names = {node["id"]: node["name"] for node in nodes}
    asked = {
        node_id: [(user, file) for user, file in changed if user == name or user not in names.values()]
        for node_id, name in names.items()
    }
    folder = b""
    if workspace_of(environment) and not all([file.search for _, file in changed]):
        folder = with_workspace_of(environment, b"", mesh)
    calls = NodeCalls(mesh, _ANSWER_S)
    ended: dict[str, tuple[Any, str]] = {}
    with mesh.open_job("check of programs", auxiliary=True, workspace=False) as job:
        for node in nodes:
            if files := [file[:2] for _, file in asked[node["id"]]]:
                call = call_on(node, "check", present_versions, files)
                options = with_options(call.options, environment=folder)
                calls.open[node["id"]] = job.submit(replace(call, options=options))
        while calls.open:
            ended |= calls.take_ended()
        job.close(cancel=calls.has_cancelled)
    for node_id, (found, _) in ended.items():
        for (user, file), (where_used, on_path) in zip(asked[node_id], found or (), strict=False):
            if file.version == (where_used if user == names[node_id] else on_path):
                changed.discard((user, file))
    return changed
