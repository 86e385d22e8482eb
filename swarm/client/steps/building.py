"""From the nodes of a graph in the workspace to its steps.

A function is added as it is without files. A command gets a `StepOrder`, and one whose items are known
becomes a task for each. The leader passes the files along the edges (`swarm.scheduler.jobs.layers`).
"""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Callable, Hashable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, final

from swarm import builtins
from swarm.client.jobs import tracing
from swarm.client.jobs.building.nested_tasks import nodes_used
from swarm.client.jobs.graphs import Sources, naming_task
from swarm.client.specs.environments import on_top_of, with_variables
from swarm.client.specs.local_inputs import read_input
from swarm.client.specs.options import changed, make_options
from swarm.client.specs.tasks import Call, Program, SliceNames
from swarm.client.steps.foresight import may_need_trace
from swarm.core.errors import ConfigError, GraphError
from swarm.exec.ipc.environment import described
from swarm.exec.ipc.step_orders import StepOrder
from swarm.exec.ipc.variables import AS_SUBMITTED_VARIABLE, PASSES_FILES_VARIABLE
from swarm.wire.job_part import COMMANDS, TaskOptions
from swarm.workspace.project import Workspace

if TYPE_CHECKING:
    from swarm.client.jobs.building.fan_outs import GraphFanOuts
    from swarm.client.jobs.futures import Future
    from swarm.client.jobs.graph_import import GraphTask
    from swarm.client.jobs.graph_plans import GraphPlan
    from swarm.client.jobs.job import ClientJob
    from swarm.client.specs.parts import Data, Inputs
    from swarm.client.specs.pickling.snapshots import Batch

ITEM_BYTES_MAX: Final = 1024**3
"""Of the files of fan-outs that travel as inputs, since the stores must hold all of those at once."""
_ITEMS_ASSUMED: Final = 64
_OF_STEPS: Final = {PASSES_FILES_VARIABLE: "1", AS_SUBMITTED_VARIABLE: "1"}


@final
class Steps:
    """Adds the nodes of one graph to a job, whose default environment has the workspace.

    Args:
        folder: the workspace, or the folder of the script or task that this program is.
        is_checked: False under ``--unchecked``, where nothing depends on traces.
        has_home: whether this computer's own node repeats tasks to check the others.
    """

    def __init__(self, job: ClientJob, folder: Workspace | Path, is_checked: bool, has_home: bool) -> None:
        self._job = job
        self._builder = job.builder
        self._folder = folder
        self._is_copy = isinstance(folder, Path)
        self._is_checked = is_checked
        self._has_home = has_home
        self._plain = job.builder.setup.environment
        self._plan: GraphPlan | None = None
        self._mode = tracing.ANYWHERE
        self._commands = set[Hashable]()
        self._used = set[Hashable]()  # the nodes whose first outputs are arguments
        self._command_count = 0
        self._batch: Batch = {}
        self._content_of = functools.lru_cache(1)(self._read)  # the rows of one file follow each other
        self._room = ITEM_BYTES_MAX
        job.builder.setup.use_environment(with_variables(self._plain, _OF_STEPS, job))
        job.builder.files.as_step = functools.cache(self._as_step)

    def begin(
        self,
        plan: GraphPlan,
        build: Callable[[], list[Call | Program]],
        works: Mapping[Call | Program, Hashable],
    ) -> list[GraphTask]:
        """Take the graph, what makes its work, and the tasks that stand for nodes; return the nodes."""
        tasks = plan.tasks
        self._plan = plan
        self._commands = {task.key for task in tasks if task.is_command()}
        if self._commands or not self._job.is_graph:
            built = build()
            shared = self._builder.snapshots.shared()
            self._used = {
                key for work in built for key, is_first in nodes_used(work, works, shared).items() if is_first
            }
            edges = [edge for task in tasks for edge in task.edges]
            self._used |= {edge.source for edge in edges if edge.is_each and not edge.is_order_only}
        peers = self._job.engine.session.peers if self._job.engine else []
        if self._is_checked and any(peer.is_untraced for peer in peers) and may_need_trace(tasks):
            built = build()
            self._mode = tracing.choose_mode(self._job, tasks, built, self._has_home and bool(self._commands))
            tasks = tracing.in_turns(tasks, built) if self._mode == tracing.SERIAL else tasks
        return tasks

    def is_in_turns(self) -> bool:
        """Return whether no two tasks may run at once."""
        return self._mode == tracing.SERIAL

    def add(
        self,
        task: GraphTask,
        work: Call | Program,
        waits: Sources,
        is_kept: bool,
        fan_outs: GraphFanOuts | None,
        item: int,
    ) -> Future[Any]:
        """Add a node and return the future of its result; raises as `JobBuilder.add_task`.

        `item` is that of its `ItemWork`, or -1.
        """
        builder = self._builder
        builder.next.may_slice &= self._mode != tracing.SERIAL
        waits = self._with_unended_ancestors(task, waits, fan_outs)
        is_command = isinstance(work, Program)
        # A submitted workflow has no program to print its results, so the records of its functions say more.
        is_plain = not is_command and (self._job.is_graph or task.is_replay())
        if (not is_command and (is_plain or self._why_outside(work))) or (
            self._why_outside(work) and not task.fans_out()
        ):
            return builder.add_task(work, waits, self._batch)
        from swarm.client.steps.fan_out import fan_out, takes_item  # graphs of functions need none of it

        order = StepOrder(
            step=task.name(),
            is_shown=task.key not in self._used and (is_command or task.is_sink),
            is_compared=work.options.validation is not None,
            is_serial=self._mode == tracing.SERIAL,
            is_stacked=True,
            is_chained=fan_outs is not None and fan_outs.is_chained(task),
        )
        with naming_task(task.key):
            if why := self._why_outside(work):
                raise GraphError(f"it has {why}, so it cannot fan out; leave out one of them")
            name = task.name() if item < 0 else work.name
            work = replace(work, name=name)
            items = fan_out(task, work, order, self._files_for, item >= 0)
        futures = self._add_items(items, waits, item if is_command and takes_item(task, work) else -1)
        self._command_count += (len(futures) if item < 0 else _ITEMS_ASSUMED) if is_command else 0
        if item < 0 and task.has_items() and self._job.is_graph:
            builder.graph.commands[task.key] = [work for work, _ in items]
        if len(futures) == 1:
            return futures[0]
        builder.graph.fan_outs[task.key] = [future.task for future in futures]
        if task.key not in self._used and not (is_kept and self._job.is_graph):
            return futures[0]
        builder.next.tolerated = set()
        joined = builder.add_call(builtins.concat, tuple(futures), {}, make_options(), task.name())
        builder.graph.fan_outs[task.key].append(joined.task)
        builder.graph.collectors[task.key, False] = joined.task
        return joined

    def finish(self) -> None:
        """Take that all nodes are added; raises SwarmError if the mesh is out of reach."""
        job = self._job
        plan = self._plan
        assert plan is not None, "`begin` comes first"
        if 2 * self._command_count > job.builder.run_count:
            job.meta[COMMANDS] = True
        tracing.restrict_nodes(job, self._mode)
        if self._is_checked and self._commands:
            tracing.avoid_untraced_helpers(job)
        if self._is_checked and len(plan.tasks) < len(plan.graph) and job.engine is not None:
            from swarm.client.steps.left_out import note_left_out  # few graphs have targets

            note_left_out(job, plan.graph)

    def _with_unended_ancestors(
        self, task: GraphTask, waits: Sources, fan_outs: GraphFanOuts | None
    ) -> Sources:
        """Let a task that allows a failure wait for the commands behind it, which may still write files."""
        sources = [edge.source for edge in task.edges if edge.allows_failure and not edge.is_each]
        if not (sources and self._commands) or self._mode == tracing.SERIAL:  # a chain has one parent
            return waits
        import networkx  # the plan has loaded it

        assert self._plan is not None, "`begin` comes first"
        nodes = {node for source in sources for node in networkx.ancestors(self._plan.graph, source)}
        ends_of = fan_outs.ends_of if fan_outs else self._builder.graph.tasks_of
        commands = {
            index
            for node in sorted(nodes & self._commands, key=self._builder.graph.nodes.__getitem__)
            for index in ends_of(node)
        }
        commands -= {index for index, _ in waits}
        self._builder.next.tolerated |= commands
        return (*waits, *[(index, 0) for index in sorted(commands)])

    def _add_items(
        self, items: list[tuple[Call | Program, StepOrder]], waits: Sources, item: int
    ) -> list[Future[Any]]:
        builder = self._builder
        tolerated = builder.next.tolerated
        builder.next.may_slice = False
        futures: list[Future[Any]] = []
        for work, order in items:
            before = [future.task for future in futures[-1:] if order.is_serial]
            builder.next.tolerated = tolerated.union(before)
            extend = functools.partial(self._extend, order, isinstance(work, Program), item)
            futures.append(
                builder.add_task(work, (*waits, *[(task, 0) for task in before]), self._batch, extend)
            )
        self._job.table.pin([future.task for future in futures])
        return futures

    def _extend(
        self, order: StepOrder, is_program: bool, item: int, payload: bytes, inputs: Inputs
    ) -> tuple[bytes, list[Data]]:
        whole = order._replace(
            input_count=len(inputs.sources), item_input=inputs.add((item, 0)) if item >= 0 else -1
        )
        content = self._content_of(order.file) if order.file else None
        return whole.added_to(payload, is_program), [content] if content else []

    def _as_step(self, options: TaskOptions, has_order: bool) -> TaskOptions:
        """Complete the options of a task that has an environment or a quorum."""
        environment = on_top_of(self._plain, options.environment or self._plain)
        # The runs of a quorum must have the same outputs. Only an order keeps an executor's records out.
        is_step = has_order or options.validation is None
        is_step &= described(environment).workspace == described(self._plain).workspace
        return changed(
            options, environment=with_variables(environment, _OF_STEPS if is_step else {}, self._job)
        )

    def _why_outside(self, work: Call | Program) -> str:
        if isinstance(work, Program) and work.executor is not None:
            return "an external executor"
        if isinstance(work.output_names(), SliceNames):
            return "slices"
        own = described(work.options.environment) if work.options.environment else None
        shared = described(self._plain).workspace
        return "a working_dir" if own and (own.working_dir or own.workspace not in (b"", shared)) else ""

    def _workspace(self) -> Workspace:
        if isinstance(self._folder, Path):
            self._folder = Workspace(self._folder)  # a detached one would read the files, also withheld ones
        return self._folder

    def _files_for(self, patterns: Sequence[str]) -> list[str]:
        from swarm.client.steps.fan_out import files_for

        return files_for(patterns, self._workspace(), self._is_copy)

    def _read(self, name: str) -> Data | None:
        """Return a submitted file as an input; None if it is sent ahead, or stays until a task opens it."""
        workspace = self._workspace()
        if self._is_copy or workspace.is_detached or (path := workspace.path_on_demand(name)) is None:
            return None
        entry = workspace.entries()[name]
        with contextlib.suppress(ConfigError):  # a task that opens it then hears why
            if entry.size <= self._room and (data := read_input(path)).file is not None:
                self._room -= entry.size
                return data if (data.size, data.file.mtime_ns) == (entry.size, entry.mtime_ns) else None
        return None
