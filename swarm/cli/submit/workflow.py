"""`swarm submit` for a workflow, with or without the workspace."""

from __future__ import annotations

import contextlib
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from swarm.cli.jobs.retrying.submissions import running_update
from swarm.cli.shared import connect
from swarm.cli.submit.arguments import SubmitArguments
from swarm.cli.submit.input_files import use_workspace, workspace_for
from swarm.cli.submit.launch import Kept, Work
from swarm.client.jobs.graph_plans import GraphPlan, read_graph
from swarm.client.jobs.graphs import add_graph
from swarm.client.project.options import project_options
from swarm.core.errors import StorageError

if TYPE_CHECKING:
    from swarm.client.jobs.job import ClientJob
    from swarm.client.reuse.graph_reuse import GraphReuse
    from swarm.client.reuse.saved_changes import SavedWorkflow


def workflow_work(path: str, options: dict[str, Any], args: SubmitArguments) -> Work:
    """Return what is submitted; raises GraphError and ConfigError for a faulty file."""
    plan = read_graph(path, args.targets)
    if not args.workspace or _has_working_dir(plan):
        return Work("", lambda job: add_graph(job, plan, (), options))
    from swarm.client.reuse.graph_reuse import GraphReuse
    from swarm.client.specs.environments import packed_environment
    from swarm.client.steps.building import Steps
    from swarm.client.steps.scanning import files_of, words_of

    if args.reuse and not isinstance(duration := project_options().reuse, bool):
        options["reuse"] = duration
    saved = _saved_changes(args)
    words = words_of(plan.tasks) or [path]
    workspace, shared = workspace_for(words, args, in_place=True)
    for one in shared:
        workspace.add(one)
    workspace.scan(words, args.env, hides_made=False)
    workspace.send_ahead(files_of(plan.tasks) if workspace.is_detached else ())
    use_workspace(workspace, options)
    environment = options.pop("environment")
    reuse: GraphReuse | None = None

    def fill(job: ClientJob) -> Kept:
        nonlocal reuse
        job.builder.setup.use_environment(packed_environment(environment))
        if job.engine is not None and not job.builder.setup.is_named:
            updated = saved.changes if saved else None
            reuse = GraphReuse(job.mesh, job, "", args.reuse, list(args.rerun), args.dry_run, updated)
        steps = Steps(job, workspace, not args.unchecked, has_home=True)
        with reuse.pickling if reuse else contextlib.nullcontext():
            return add_graph(job, plan, (), options, steps)

    def offer() -> None:
        if reuse is not None:
            reuse.prepare([])
        if saved is not None:
            saved.hand_over()

    return Work(
        "", fill, has_steps=True, workspace=workspace, words=words, is_reusing=args.reuse, offer=offer
    )


def _has_working_dir(plan: GraphPlan) -> bool:
    environment = plan.graph.graph.get("environment")
    return isinstance(environment, dict) and bool(environment.get("working_dir"))


def _saved_changes(args: SubmitArguments) -> SavedWorkflow | None:
    """Under `swarm retry --update`, prepare the folder that the earlier job has changed."""
    if not (update := running_update()):
        return None
    from swarm.client.reuse.saved_changes import SavedWorkflow

    with connect(args.home, args.mesh, "swarm retry") as opened:
        saved = SavedWorkflow(opened, update.job, args.save or Path())
    click.get_current_context().call_on_close(saved.restore_appends)
    try:
        saved.remove_appends()
    except OSError as error:
        raise StorageError(
            f"cannot update {error.filename!r}: {error.strerror}; delete it and retry"
        ) from None
    return saved
