"""Builds a program's graph so that its tasks see the program's files, and those of their ancestors."""

from __future__ import annotations

import contextlib
import functools
import os
from collections.abc import Hashable, Iterable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Protocol

from swarm.client.jobs.graphs import add_graph
from swarm.client.management.session import WorkSession
from swarm.client.specs import environments
from swarm.client.steps.building import Steps
from swarm.client.steps.graph_files import GraphFiles
from swarm.core.ids import short
from swarm.exec.ipc.environment import described
from swarm.exec.ipc.submitter import Submitter, inherited_shell, this_shell
from swarm.exec.ipc.variables import NODE_ID_VARIABLE, UNCHECKED_VARIABLE
from swarm.workspace.project import Workspace

if TYPE_CHECKING:
    from swarm.client.jobs.futures import Future
    from swarm.client.jobs.graph_plans import GraphPlan
    from swarm.client.jobs.job import ClientJob
    from swarm.client.specs.own_folder import OwnFolder
    from swarm.client.state.job_rules import JobRules

LAYER_BYTES_MAX: Final = 32 * 1024 * 1024
"""If a script has written more, the tasks of its graph fetch from it what they open. Each graph would store
a copy otherwise, whether or not it reads a file."""


class SendingSession(WorkSession, Protocol):
    """An open mesh that sends what its work needs."""

    environment: bytes

    @property
    def following(self) -> Any:
        """Chooses the packages."""

    @property
    def shell_settings(self) -> Any:
        """Chooses the variables; may be None."""


def add_graph_with_files(
    mesh: SendingSession,
    job: ClientJob,
    own: OwnFolder | None,
    plan: GraphPlan,
    keep: Iterable[Hashable],
    defaults: Mapping[str, Any],
    rules: JobRules,
) -> dict[Hashable, Future[Any]]:
    """Do `add_graph`, as steps if the mesh has a live workspace, or the program has its `own` folder."""
    workspace = environments.workspace_of(mesh.environment)
    live = workspace if workspace is not None and workspace.is_live else None
    if described(mesh.environment).working_dir or workspace is not live:
        return add_graph(job, plan, keep, defaults, None, rules)
    folder: Workspace | Path
    if own is not None and (live is None or live.root == own.root.resolve()):
        folder = own.root
        live = _use_own_folder(job, own, live)
    elif live is not None:
        folder = live
        job.meta["origins"] = environments.origins_of(live)
    else:
        return add_graph(job, plan, keep, defaults, None, rules)
    job.files = GraphFiles(mesh, job, folder)
    job.meta["has_workspace"] = True
    shell = _shell_for(mesh, job, defaults)
    job.builder.setup.use_environment(
        environments.with_variables(job.builder.setup.environment, shell.variables(), job)
    )
    steps = Steps(job, live or folder, shell.is_checked, shell.is_reviewed and bool(shell.home))
    named = _follow_commands(mesh, plan) if plan.has_commands() else []
    with (
        environments.seeing(live, live.version_with(named) if named else live.refresh())
        if live
        else contextlib.nullcontext()
    ):
        return add_graph(job, plan, keep, defaults, steps, rules)


def _shell_for(mesh: SendingSession, job: ClientJob, defaults: Mapping[str, Any]) -> Submitter:
    """Return what the steps are to know of the user's shell, and whether their runs are reviewed."""
    if NODE_ID_VARIABLE in os.environ:
        shell = inherited_shell()
    else:  # a named job is the same on any computer
        shell = this_shell([] if job.builder.setup.is_named else list(map(short, mesh.engine.local_nodes())))
    return shell._replace(
        is_reviewed="caller" not in job.meta,  # a task may hold the slot in which home would repeat work
        is_checked=UNCHECKED_VARIABLE not in os.environ,
        may_repeat=defaults.get("retries") != 0,
    )


def _follow_commands(mesh: SendingSession, plan: GraphPlan) -> list[str]:
    """Send the packages and variables that a graph's commands name, and return the files that they name."""
    from swarm.client.packages.commands import needs_of_command  # graphs of functions need none of these
    from swarm.client.steps.scanning import files_of, words_of
    from swarm.trees.scripts import script_texts
    from swarm.trees.selection import Selection, mentions_of

    words = words_of(plan.tasks)
    named = Selection()
    named.add_mentioned(mentions_of(words))
    mesh.following.command_needs = {*mesh.following.command_needs, *needs_of_command(words)}
    if mesh.shell_settings is not None:
        mesh.shell_settings.note(b"", script_texts(words))
    return [*named.files, *files_of(plan.tasks)]


def _use_own_folder(job: ClientJob, own: OwnFolder, live: Workspace | None) -> Workspace | None:
    """Let a job run in the folder of this script or task; return the workspace if this process serves it."""
    builder = job.builder
    inherited = environments.in_own_folder(builder.setup.environment, own.entered, job)
    layers = own.layers_for(inherited)
    if job.is_detached or (own.is_whole and sum([layer.size for layer in layers]) <= LAYER_BYTES_MAX):
        builder.setup.use_environment(inherited)
        builder.files.folder_layers = lambda environment: layers if layers and own.is_in(environment) else []
        return None
    live = live or _served(own.root)
    served = environments.packed_environment(live.environment(), job)
    builder.setup.use_environment(environments.on_top_of(inherited, served))
    return live


@functools.cache
def _served(root: Path) -> Workspace:
    workspace = Workspace(root, in_place=True, live=True, flag="workspace=[{!r}]")
    environments.with_live_workspace(None, workspace)  # which sends the loaded modules ahead
    return workspace
