"""Builds a program's graph so that its tasks see the program's files, and those of their ancestors."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Callable, Collection, Hashable, Iterable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from swarm.client.jobs.graphs import add_graph, read_graph
from swarm.client.specs import environments
from swarm.client.specs.options import changed
from swarm.client.steps.foresight import may_need_trace
from swarm.client.steps.graph_files import GraphFiles
from swarm.exec.ipc.environment import described
from swarm.exec.ipc.variables import AS_SUBMITTED_VARIABLE, PASSES_FILES_VARIABLE
from swarm.workspace.project import Workspace

if TYPE_CHECKING:
    from swarm.client.jobs.futures import Future
    from swarm.client.jobs.job import ClientJob
    from swarm.client.reuse.graph_reuse import GraphReuse
    from swarm.client.specs.own_folder import OwnFolder
    from swarm.client.steps.live_graph import SendingSession
    from swarm.wire.job_part import TaskOptions

LAYER_BYTES_MAX: Final = 32 * 1024 * 1024
"""If a script has written more, the tasks of its graph fetch from it what they open. Each graph would store
a copy otherwise, whether or not it reads a file."""


def add_graph_with_files(
    mesh: SendingSession,
    job: ClientJob,
    own: OwnFolder | None,
    source: object,
    keep: Iterable[Hashable],
    defaults: Mapping[str, Any],
    on_error: str,
    targets: Collection[Hashable],
    reuse: GraphReuse | None,
) -> dict[Hashable, Future[Any]]:
    """Do `add_graph`, as steps if the mesh has a live workspace, or the program has its `own` folder."""
    workspace = environments.workspace_of(mesh.environment)
    live = workspace if workspace is not None and workspace.is_live else None
    if live is not None:
        from swarm.client.steps.live_graph import add_live_graph  # few programs have one

        kept = add_live_graph(mesh, job, live, source, keep, defaults, on_error, targets, reuse)
        if kept is not None:
            return kept
    has_working_dir = bool(mesh.environment and described(mesh.environment).working_dir)
    if has_working_dir or workspace is not live:
        return add_graph(job, source, keep, defaults, None, targets)
    if own is not None and (live is None or live.root == own.root.resolve()):
        job.files = GraphFiles(mesh, job, own.root)
        live = _use_own_folder(job, own, live)
    elif live is not None:
        job.files = GraphFiles(mesh, job, live)
        job.meta["origins"] = [environments.origin_of(live)]
    else:
        return add_graph(job, source, keep, defaults, None, targets)
    job.builder.as_step = _steps_in(job)
    foresee = may_need_trace if any(peer.is_untraced for peer in mesh.engine.session.peers) else None
    with environments.seeing(live, live.refresh()) if live else contextlib.nullcontext():
        kept = add_graph(job, source, keep, defaults, None, targets, foresee)
    if targets:
        from swarm.client.steps.left_out import left_out_writers  # few graphs need it

        job.files.left_out = left_out_writers(job.mesh, read_graph(source)[2], job.builder.nodes)
    return kept


def _use_own_folder(job: ClientJob, own: OwnFolder, live: Workspace | None) -> Workspace | None:
    """Let a job run in the folder of this script or task; return the workspace if this process serves it."""
    builder = job.builder
    inherited = environments.in_own_folder(builder.environment, own.entered, job)
    layers = own.layers_for(inherited)
    if builder.is_named or (own.is_whole and sum([layer.size for layer in layers]) <= LAYER_BYTES_MAX):
        builder.environment = inherited
        builder.folder_layers = lambda environment: layers if layers and own.is_in(environment) else []
        return None
    live = live or _served(own.root)
    served = environments.packed_environment(live.environment(), job)
    builder.environment = environments.on_top_of(inherited, served)
    return live


@functools.cache
def _served(root: Path) -> Workspace:
    workspace = Workspace(root, in_place=True, live=True, flag="workspace=[{!r}]")
    environments.with_live_workspace(None, workspace)  # which sends the loaded modules ahead
    return workspace


def _steps_in(job: ClientJob) -> Callable[[TaskOptions], TaskOptions]:
    """Make steps of the tasks of a job, and return what does so for those with an environment or a quorum."""
    plain = job.builder.environment
    variables = {PASSES_FILES_VARIABLE: "1", AS_SUBMITTED_VARIABLE: "1"}
    job.builder.environment = environments.with_variables(plain, variables, job)

    @functools.cache
    def as_step(options: TaskOptions) -> TaskOptions:
        environment = environments.on_top_of(plain, options.environment or plain)
        # The runs of a quorum must have the same outputs, but each executor's records differ.
        is_step = (
            options.validation is None and described(environment).workspace == described(plain).workspace
        )
        return changed(
            options, environment=environments.with_variables(environment, variables if is_step else {}, job)
        )

    return as_step
