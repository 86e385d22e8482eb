"""`swarm submit` for a workflow, with or without the workspace."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from swarm.cli.jobs.retrying.submissions import running_update
from swarm.cli.submit.arguments import SubmitArguments
from swarm.cli.submit.input_files import use_workspace, workspace_for
from swarm.cli.submit.launch import Kept, Work
from swarm.client.jobs.graphs import add_graph, read_graph

if TYPE_CHECKING:
    from swarm.client.jobs.job import ClientJob
    from swarm.client.specs.parts import Data


def workflow_work(path: str, options: dict[str, Any], args: SubmitArguments) -> Work:
    """Return what is submitted; raises GraphError and ConfigError for a faulty file."""
    tasks, _, graph = read_graph(path, args.workspace, args.targets)
    if not args.workspace:
        return Work("", lambda job: add_graph(job, path, (), options, None, args.targets))
    from swarm.client.reuse.forcing import forced_steps
    from swarm.client.specs.environments import packed_environment
    from swarm.client.steps.building import Steps
    from swarm.client.steps.scanning import files_of, words_of

    words = words_of(tasks) or [path]
    workspace, shared = workspace_for(words, args, in_place=True)
    for one in shared:
        workspace.add(one)
    workspace.scan(words, args.env, hides_made=False)
    workspace.send_ahead(files_of(tasks) if workspace.is_detached else ())
    use_workspace(workspace, options)
    environment = options.pop("environment")

    def fill(job: ClientJob) -> Kept:
        job.builder.environment = packed_environment(environment)
        steps = Steps(job, workspace, None, earlier_runs if running_update() else None, not args.unchecked)
        steps.whole_graph = graph if args.targets and not args.unchecked else None
        return add_graph(job, path, (), options, steps, args.targets)

    def earlier_runs(name: str, environment: bytes) -> Data | None:
        return running_update().steps.offer(forced, name, environment)  # type: ignore[no-any-return]  # an `Update`

    forced = forced_steps(args.rerun, tasks)
    reused_file = path if args.reuse else ""
    return Work(
        "", fill, "continue", has_steps=True, workspace=workspace, words=words, reused_file=reused_file
    )
