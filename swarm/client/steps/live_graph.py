"""A graph with commands under ``connect(workspace=True)``."""

from __future__ import annotations

import os
from collections.abc import Collection, Hashable, Iterable, Mapping
from typing import TYPE_CHECKING, Any, Protocol

from swarm.client.jobs.graphs import add_graph, read_graph
from swarm.client.packages.commands import needs_of_command
from swarm.client.specs.environments import origin_of, seeing
from swarm.client.specs.tasks import Program
from swarm.client.steps.building import Steps
from swarm.client.steps.graph_files import GraphFiles
from swarm.client.steps.saving import LiveSession
from swarm.client.steps.scanning import files_of, words_of
from swarm.core.ids import short
from swarm.exec.ipc.submitter import this_shell
from swarm.exec.ipc.variables import NODE_ID_VARIABLE
from swarm.trees.scripts import script_texts
from swarm.trees.selection import Selection, mentions_of
from swarm.workspace.manifest import ON_DEMAND, UNASKED_BYTES_MAX

if TYPE_CHECKING:
    from swarm.client.jobs.futures import Future
    from swarm.client.jobs.job import ClientJob
    from swarm.client.reuse.graph_reuse import GraphReuse
    from swarm.workspace.project import Workspace


class SendingSession(LiveSession, Protocol):
    """An open mesh that sends what its work needs."""

    @property
    def following(self) -> Any:
        """Chooses the packages."""

    @property
    def shell_settings(self) -> Any:
        """Chooses the variables; may be None."""


def add_live_graph(
    mesh: SendingSession,
    job: ClientJob,
    workspace: Workspace,
    source: object,
    keep: Iterable[Hashable],
    defaults: Mapping[str, Any],
    on_error: str,
    targets: Collection[Hashable],
    reuse: GraphReuse | None,
) -> dict[Hashable, Future[Any]] | None:
    """Do `add_graph` as for a workflow with ``--workspace``; None for a networkx graph of functions."""
    tasks, _, graph = read_graph(source, True, targets)
    is_command = [
        "command" in one.attributes or isinstance(one.attributes.get("task"), Program) for one in tasks
    ]
    if graph is source and not any(is_command):
        return None
    words, named = words_of(tasks), Selection()
    named.add_mentioned(mentions_of(words))
    mesh.following.command_needs = {*mesh.following.command_needs, *needs_of_command(words)}
    if mesh.shell_settings is not None:
        mesh.shell_settings.note(b"", script_texts(words))
    # A named job is the same on any computer, and a task may hold the slot in which home would repeat work.
    has_home = not (job.builder.is_named or NODE_ID_VARIABLE in os.environ)
    shell = this_shell(list(map(short, mesh.engine.local_nodes())) * has_home)
    shell = shell._replace(is_reviewed=True, is_checked=True, may_repeat=defaults.get("retries") != 0)
    job.meta["on_error"] = on_error or "continue"
    job.meta["origins"] = [origin_of(workspace)]
    job.files = GraphFiles(mesh, job, workspace)
    ahead = [*named.files, *files_of(tasks)]
    if job.builder.keys is not None:  # the script's next attempt could not serve the files of this one
        sizes = {name: entry.size for name, entry in workspace.refresh().items() if entry.state == ON_DEMAND}
        ahead += sizes if sum(sizes.values()) <= UNASKED_BYTES_MAX else []
    job.files.earlier_steps = reuse.earlier_steps(tasks, workspace) if reuse else None
    steps = Steps(job, workspace, shell.variables(), job.files.earlier_steps)
    steps.whole_graph = graph if targets else None
    with seeing(workspace, workspace.version_with(ahead)):
        return add_graph(job, source, keep, defaults, steps, targets)
