"""From the nodes of a graph to the tasks of steps, whose files pass along its edges as ordinary results.

A step's inputs are the layers of its ancestors. Where those become many, a task merges them into one. So the
leader has a bounded number of inputs for each edge, and knows nothing of files. A last task checks the edges.
"""

from __future__ import annotations

import contextlib
import functools
from collections import Counter
from collections.abc import Callable, Hashable, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final, NamedTuple, TypeAlias, final

from swarm.client.jobs.building.groups import MEMBERS_MIN
from swarm.client.jobs.building.nested_tasks import inner_tasks
from swarm.client.jobs.graphs import naming_task, nodes_used
from swarm.client.jobs.tracing import ANYWHERE, SERIAL, avoid_untraced_helpers, choose_mode
from swarm.client.specs.environments import on_top_of, with_variables
from swarm.client.specs.local_inputs import read_input
from swarm.client.specs.options import changed, make_options
from swarm.client.specs.parts import Data, Inputs
from swarm.client.specs.tasks import Call, Program, SliceNames, program
from swarm.client.steps.fan_out import fan_out
from swarm.client.steps.left_out import left_out_writers
from swarm.core.errors import ConfigError, GraphError
from swarm.exec.ipc.environment import described
from swarm.exec.ipc.step_orders import CHECK, CHECK_NAME, CONCATENATE, MERGE, MERGE_NAME, RUN, StepOrder
from swarm.exec.ipc.variables import AS_SUBMITTED_VARIABLE
from swarm.exec.runtime.listing_order import STEP_VARIABLE
from swarm.wire.job_part import STEPS, TaskOptions
from swarm.workspace.steps.records import packed_records

if TYPE_CHECKING:
    import networkx

    from swarm.client.jobs.futures import Future
    from swarm.client.jobs.graph_import import GraphTask
    from swarm.client.jobs.job import ClientJob
    from swarm.client.specs.pickling.snapshots import Batch
    from swarm.workspace.project import Workspace

LAYERS_MAX: Final = 32
"""That a step passes on. With fewer, nodes copy files more often; with more, the leader has more inputs."""
ITEM_BYTES_MAX: Final = 1024**3
"""Of the files of fan-outs that travel as inputs, since the stores must hold all of those at once."""

Sources: TypeAlias = tuple[tuple[int, int], ...]
EarlierSteps: TypeAlias = Callable[[str, bytes], Data | None]
"""Returns the earlier runs of a task or of a whole step, given that name and the present environment."""


class _Node(NamedTuple):
    """What children get of a node: its step's number, the layers, and any result that they wait for."""

    needs: list[Hashable]
    numbers: tuple[int, ...]
    inherited: Sources
    own: Sources = ()
    awaited: Sources = ()


@final
class Steps:
    """Adds the nodes of one graph to a job, whose default environment has the workspace.

    Args:
        variables: for all steps.
        earlier_runs: if the user has asked for reuse.
        is_checked: False under ``--unchecked``, where nothing depends on traces.

    Attributes:
        whole_graph: has to be set if `targets` may leave nodes out.
    """

    def __init__(
        self,
        job: ClientJob,
        workspace: Workspace,
        variables: Mapping[str, str] | None = None,
        earlier_runs: EarlierSteps | None = None,
        is_checked: bool = True,
    ) -> None:
        self._job = job
        self._builder = job.builder
        self._workspace = workspace
        self._earlier_runs = earlier_runs
        self._variables = {AS_SUBMITTED_VARIABLE: "1", STEP_VARIABLE: "1", **(variables or {})}
        self._nodes: dict[Hashable, _Node] = {}
        self._works: dict[Call | Program, Hashable] = {}
        self._children = Counter[Hashable]()
        self._used = set[Hashable]()
        self._merged: dict[Sources, Sources] = {}
        self._records: list[tuple[int, int]] = []
        self._inside = functools.cache(self._options_for)
        self._own_options = make_options()
        self._batch: Batch = {}
        self._content_of = functools.lru_cache(1)(self._read)  # the rows of one file follow each other
        self._room = ITEM_BYTES_MAX
        self._is_checked = is_checked
        self._mode = ANYWHERE
        self._allows_failure = False
        self._last_step: list[Hashable] = []
        self.whole_graph: networkx.DiGraph[Any] | None = None
        job.meta[STEPS] = True

    def begin(
        self, tasks: list[GraphTask], built: list[Call | Program], works: Mapping[Call | Program, Hashable]
    ) -> None:
        """Take the whole graph, the work of each node, and the tasks that stand for nodes."""
        self._works.update(works)
        if self._is_checked:
            self._mode = choose_mode(self._job, tasks, built, has_home=True)
        self._allows_failure = any(edge.allows_failure for task in tasks for edge in task.edges)
        self._children.update([tasks[at].key for one in tasks for at in one.needs])
        self._used.update(
            [key for one in built for key, is_first in nodes_used(one, works).items() if is_first]
        )

    def add(self, task: GraphTask, work: Call | Program, needs: list[Hashable], is_kept: bool) -> Future[Any]:
        """Add a node and return the future of its result; raises as `JobBuilder.add_task`."""
        for inner in inner_tasks(work, [self._job]):
            self._used.add(inner)
            inner.future = self._add_node(inner, {}, inner, [], False, set())
            self._works[inner] = inner
        is_wanted = task.key in self._used or (is_kept and self._job.is_graph)
        with naming_task(task.key):
            tolerated = {edge.source for edge in task.edges if edge.allows_failure}
            work = replace(work, name=task.name())
            return self._add_node(task.key, task.attributes, work, needs, is_wanted, tolerated)

    def finish(self) -> None:
        """Add the check of the edges."""
        others = b""
        if self.whole_graph and self._records and not self._builder.is_named:
            numbers = {key: node.numbers[0] for key, node in self._nodes.items() if node.own}
            others = packed_records(left_out_writers(self._job.mesh, self.whole_graph, numbers))
        if others or len(self._records) > 1:
            _ = self._add_own(CHECK, CHECK_NAME, tuple(self._records), others or None)
        if self._is_checked:
            avoid_untraced_helpers(self._job)

    def _add_node(
        self,
        key: Hashable,
        attributes: Mapping[str, Any],
        work: Call | Program,
        needs: list[Hashable],
        is_wanted: bool,
        tolerated: set[Hashable],
    ) -> Future[Any]:
        needs = list(dict.fromkeys([*needs, *nodes_used(work, self._works)]))
        if self._mode == SERIAL and self._last_step and self._last_step[0] not in needs:
            needs += self._last_step
            tolerated = tolerated | set(self._last_step) if self._allows_failure else tolerated
        # A step that never ran leaves no record, through which the check of edges would find its ancestors.
        optional = self._with_ancestors(tolerated)
        parents = tuple(
            sorted({number for one in (*needs, *optional) for number in self._nodes[one].numbers})
        )
        required = [one for one in needs if one not in tolerated]
        layers = tuple(sorted({layer for one in required for layer in self._passed_on(one)}))
        if optional:
            layers += self._surviving(
                tuple(sorted([layer for one in optional for layer in self._nodes[one].own]))
            )
            self._builder.tolerated |= {task for one in tolerated for task, _ in self._nodes[one].own}
        awaited = tuple([source for one in needs for source in self._nodes[one].awaited])
        is_shown = key not in self._used and (isinstance(work, Program) or not self._children[key])
        order = StepOrder(RUN, len(self._nodes), parents, work.name, is_shown)
        if why := self._why_outside(work):
            if not self._job.is_graph or attributes.keys() & {"for_each", "for_files"}:
                raise GraphError(f"it has {why}, so it cannot run in the workspace; leave out one of them")
            waits = [(task, 0) for one in needs for task, _ in self._nodes[one].own]
            future = self._builder.add_task(work, (*awaited, *waits), self._batch)
            self._nodes[key] = _Node(needs, parents, layers, (), ((future.task, 0),))
            return future
        options = self._inside(work.options)
        if not self._records:  # where the first step can run, and has an executor already
            self._own_options = changed(make_options(), environment=options.environment, tags=options.tags)
        order = order._replace(is_compared=options.validation is not None)
        width = sum([len(self._nodes[one].own) for one in needs])
        tasks = fan_out(attributes, replace(work, options=options), order, self._workspace, width)
        # More would become a group, whose members each node copies whole.
        layers = self._bounded(layers, is_kept=True, most=MEMBERS_MIN - 1) if len(tasks) > 1 else layers
        count = len(work.output_names()) or 1
        if self._mode == SERIAL:
            futures = self._add_in_turn(tasks, awaited, layers, count)
            self._last_step = [key]
        else:
            futures = [self._add_task(*one, awaited, layers) for one in tasks]
        self._job.table.pin([one.task for one in futures])
        self._nodes[key] = _Node(
            needs, (order.number,), layers, tuple([(one.task, count) for one in futures])
        )
        self._records += [(one.task, count + 1) for one in futures]
        if is_wanted and len(futures) > 1:
            return self._add_own(CONCATENATE, work.name, tuple([(one.task, 0) for one in futures]))
        return futures[0]

    def _add_in_turn(
        self,
        tasks: list[tuple[Call | Program, StepOrder]],
        awaited: Sources,
        layers: Sources,
        layer_output: int,
    ) -> list[Future[Any]]:
        """Add the tasks of a step so that each also has the layers of those before it."""
        futures: list[Future[Any]] = []
        siblings: Sources = ()
        for work, order in tasks:
            siblings = self._surviving(siblings) if self._allows_failure else self._bounded(siblings, False)
            serial = order._replace(is_serial=True, sibling_count=len(siblings))
            futures.append(self._add_task(work, serial, awaited, layers + siblings))
            siblings += ((futures[-1].task, layer_output),)
        return futures

    def _with_ancestors(self, keys: set[Hashable]) -> set[Hashable]:
        found, waiting = set(keys), list(keys)
        for key in waiting:
            waiting += [need for need in self._nodes[key].needs if need not in found]
            found.update(self._nodes[key].needs)
        return found

    def _surviving(self, layers: Sources) -> Sources:
        """Return one layer with those whose tasks succeed; it never fails itself."""
        if not layers:
            return ()
        before = self._builder.tolerated
        self._builder.tolerated = {task for task, _ in layers}
        merge = self._add_own(MERGE, MERGE_NAME, layers)
        self._builder.tolerated = before
        return ((merge.task, 0),)

    def _why_outside(self, work: Call | Program) -> str:
        if isinstance(work, Program) and work.executor is not None:
            return "an external executor"
        if isinstance(work.output_names(), SliceNames):
            return "slices"
        own = described(work.options.environment) if work.options.environment else None
        shared = described(self._builder.environment).workspace
        return "a working_dir" if own and (own.working_dir or own.workspace not in (b"", shared)) else ""

    def _options_for(self, options: TaskOptions) -> TaskOptions:
        shared = self._builder.environment
        environment = on_top_of(shared, options.environment) if options.environment else shared
        return changed(options, environment=with_variables(environment, self._variables, self._job))

    def _passed_on(self, key: Hashable) -> Sources:
        node = self._nodes[key]
        own = self._bounded(node.own, is_kept=True) if self._children[key] > 1 else node.own
        return self._bounded(node.inherited, is_kept=False) + own

    def _bounded(self, layers: Sources, is_kept: bool, most: int = LAYERS_MAX) -> Sources:
        """Return few layers in place of many. A retry repeats the users of one that is not kept."""
        if len(layers) > most and layers not in self._merged:
            task = self._add_own(MERGE, MERGE_NAME, layers).task
            self._job.table.pin([task] * is_kept)
            self._merged[layers] = ((task, 0),)
        return self._merged.get(layers, layers)

    def _add_own(self, action: int, name: str, sources: Sources, stdin: bytes | None = None) -> Future[Any]:
        work = replace(
            program([name], stream=action != CONCATENATE, stdin=stdin), name=name, options=self._own_options
        )
        return self._add_task(work, StepOrder(action), sources, ())

    def _read(self, name: str) -> Data | None:
        """Return a submitted file as an input; None if it is sent ahead, or stays until a task opens it."""
        path = None if self._workspace.is_detached else self._workspace.path_on_demand(name)
        if path is None or not self._builder.mesh_level():
            return None
        entry = self._workspace.entries()[name]
        with contextlib.suppress(ConfigError):  # a task that opens it then hears why
            if entry.size <= self._room and (data := read_input(path)).file is not None:
                self._room -= entry.size
                return data if (data.size, data.file.mtime_ns) == (entry.size, entry.mtime_ns) else None
        return None

    def _add_task(
        self, work: Call | Program, order: StepOrder, awaited: Sources, layers: Sources
    ) -> Future[Any]:
        def extend(payload: bytes, inputs: Inputs, environment: bytes) -> tuple[bytes, int]:
            earlier = None
            if self._earlier_runs is not None and order.action == RUN:
                earlier = self._earlier_runs(order.step if order.batches else work.name, environment)
            file = self._content_of(order.file) if order.file and earlier is None else None  # it may not run
            inputs.sources += [one for one in (file, *layers, earlier) if one is not None]
            whole = order._replace(layer_count=len(layers), has_earlier_runs=earlier is not None)
            whole = whole._replace(file=order.file if file else "")
            return whole.added_to(payload, isinstance(work, Program)), 2 * (order.action == RUN)

        return self._builder.add_task(work, awaited, self._batch, extend)
