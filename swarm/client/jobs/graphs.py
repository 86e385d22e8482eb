"""From a checked graph to the tasks of a job of its own.

What a node of a graph does is said by its attributes: "task" (from :func:`swarm.task`,
:func:`swarm.program`, or a callable), or "command" / "call" as in workflow files, or the durations and
sizes of a swarm-graph, which is replayed: each task sleeps and makes as many bytes.

How results flow: a reference :func:`swarm.result_of` says where the result of a node goes, and so does the
task or program that is the work of that node alone, or an output of it. An edge with the attribute `argument`
passes the result to that parameter or position. For a node with a "task" attribute, any other edge fills the
parameter that has the name of its node, else the only one that is left, or `*args`. An edge with
``order_only=True`` is only waited for. In workflows every value is placed by name, and `needs` is only waited
for.
"""

from __future__ import annotations

import contextlib
import getpass
import importlib
import operator
import os
import socket
import sys
import time
import traceback
from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Protocol, TypeAlias

from swarm import builtins
from swarm.client.console.stderr import say_once
from swarm.client.jobs.building.call_forms import CallForms
from swarm.client.jobs.building.edge_arguments import Parameters, with_results
from swarm.client.jobs.building.nested_tasks import nodes_used
from swarm.client.jobs.building.node_options import NodeOptions
from swarm.client.jobs.futures import Future
from swarm.client.jobs.job import ClientJob, Owner
from swarm.client.jobs.reruns import script_attempt
from swarm.client.replay import replay
from swarm.client.specs.external_calls import executor
from swarm.client.specs.local_inputs import read_input
from swarm.client.specs.options import WISHES
from swarm.client.specs.pickling.shared_arguments import SharedArguments
from swarm.client.specs.pickling.snapshots import Batch
from swarm.client.specs.sendable import checked_text, readable, shown
from swarm.client.specs.tasks import (
    Call,
    Preset,
    Program,
    call_of,
    program,
    result_of,
    with_options,
)
from swarm.client.state.job_rules import JobRules
from swarm.client.state.sharing import Sharing
from swarm.core.errors import ConfigError, GraphError, SerializationError
from swarm.core.ids import JOB_ID_SIZE
from swarm.serialization.serialize import Reference
from swarm.state.script_state import NO_RULES
from swarm.wire.job_part import ALLOWS_FAILURE, DIGEST_KEY
from swarm.wire.messages import INLINE_SIZE_MAX

if TYPE_CHECKING:
    import networkx

    from swarm.client.jobs.building.fan_outs import GraphFanOuts
    from swarm.client.jobs.graph_import import GraphTask
    from swarm.client.jobs.graph_plans import GraphPlan

PRIORITY_MAX: Final = 1_000_000_000

Sources: TypeAlias = tuple[tuple[int, int], ...]
"""Tasks, each with the number of an output."""


class StepBuilder(Protocol):
    """Adds the nodes of a graph as steps in the workspace; see `swarm.client.steps.building`."""

    def begin(
        self,
        plan: GraphPlan,
        build: Callable[[], list[Call | Program]],
        works: Mapping[Call | Program, Hashable],
    ) -> list[GraphTask]:
        """Take the whole graph and what makes the work of its nodes; return the nodes to add."""

    def is_in_turns(self) -> bool:
        """Return whether no two tasks may run at once."""

    def add(
        self,
        task: GraphTask,
        work: Call | Program,
        waits: Sources,
        is_kept: bool,
        fan_outs: GraphFanOuts | None,
        item: int,
    ) -> Future[Any]:
        """Add one node; `item` is that of its `ItemWork`, or -1."""

    def finish(self) -> None:
        """Take that all nodes are added."""


def new_job(
    owner: Owner,
    name: str,
    *,
    is_session: bool,
    on_error: str = "",
    priority: int = 0,
    more: Mapping[str, object] | None = None,
) -> ClientJob:
    """Return an empty job with an id of its own.

    Args:
        owner: the mesh it is for.
        name: for people.
        is_session: the mesh cancels it when its client is gone for good.
        on_error: "fail" ends the whole job at the first failed task, "continue" only what needs it; ""
            is "continue" for sessions and "fail" otherwise.
        priority: higher goes first, between plus and minus a thousand million.
        more: metadata besides.

    Raises:
        ConfigError: the name is no UTF-8 text, or the priority no such number.
    """
    if not -PRIORITY_MAX <= priority <= PRIORITY_MAX:
        raise ConfigError(
            f"priority is a whole number from -{PRIORITY_MAX} to {PRIORITY_MAX}, not {shown(priority)}"
        )
    meta: dict[str, object] = {
        "name": checked_text(name, "the job's name"),
        "session": is_session,
        "submitter": own_submitter(),
        "on_error": on_error or ("continue" if is_session else "fail"),
        "priority": priority,
        "submitted_at": time.time(),
        DIGEST_KEY: owner.digest_key,
    }
    if os.environ.get("SWARM_JOB"):
        meta |= {"parent": readable(os.environ["SWARM_JOB"]), **script_attempt()}
    meta.update(more or {})
    return ClientJob(os.urandom(JOB_ID_SIZE), meta, owner)


def add_graph(
    job: ClientJob,
    plan: GraphPlan,
    keep: Iterable[Hashable],
    defaults: Mapping[str, Any],
    steps: StepBuilder | None = None,
    rules: JobRules | None = None,
) -> dict[Hashable, Future[Any]]:
    """Add every node of a graph to an empty job and return the futures of its sinks and of `keep`.

    Args:
        job: gets the tasks, and the name of the graph when it has none; complete afterwards.
        plan: of the graph.
        keep: further nodes whose results are wanted.
        defaults: options of nodes that do not say theirs.
        steps: adds the nodes if they run in the workspace.
        rules: by default those of a graph that has no script.

    Raises:
        GraphError: the graph is wrong, or keeps a node that it does not have; nothing is submitted.
        ConfigError: a faulty option or file.
        SerializationError: something in it cannot travel.
    """
    wanted = dict.fromkeys(keep)
    defaults = {**_own_defaults(plan), **defaults}
    options = NodeOptions(defaults)
    if rules is None:
        rules = JobRules(sharing_of(plan, is_judged=False), is_checked=True)
        plan = rules.sharing.submitted_plan
    futures: dict[Hashable, Future[Any]] = {}
    held: list[Future[Any]] = []
    builder = job.builder
    builder.snapshots.rules = rules.of_graph
    builder.snapshots.is_attended = job.is_graph and not job.is_detached
    # Without a bunch, each task wakes the session's thread, which has nothing to send.
    bunch = job.engine.bunch() if job.engine else contextlib.nullcontext()
    with bunch, builder.snapshots.sharing_arguments(), _works_of(plan.graph) as works:
        each = _Works(plan, options, works, builder.snapshots.shared(), steps is not None)
        tasks = steps.begin(plan, each.of_all, works) if steps else plan.tasks
        fan_outs = _fan_outs_of(job, plan, steps)
        nodes = _Nodes(job, each, steps, fan_outs, rules, may_slice=not allows_failure(plan))
        for graph_task in tasks:
            key = graph_task.key
            is_kept = graph_task.is_sink or key in wanted
            future, item = nodes.add(graph_task, is_kept)
            builder.graph.nodes[key] = future.task
            held.append(future)
            work = graph_task.attributes.get("task")
            if isinstance(work, (Call, Program)) and work in works:
                work.future = future  # where it is an argument of other nodes, it stands for this one
            if fan_outs is not None:
                fan_outs.take(graph_task, future if item >= 0 else None)
                if item >= 0 and is_kept and (job.is_graph or not steps):
                    future = fan_outs.collector(key)
            if is_kept:
                futures[key] = future
                wanted.pop(key, None)
        if fan_outs is not None:
            fan_outs.finish()
    refuse_unknown_kept(wanted)
    builder.next.tolerated = set()
    describe_graph(job, plan)
    if steps is not None:
        steps.finish()
    job.is_complete = True
    return futures


def sharing_of(plan: GraphPlan, is_judged: bool) -> Sharing:
    """Return that of a graph; raises ConfigError if a function that it names cannot be imported."""

    def function_of(task: GraphTask) -> object:
        if "call" not in task.attributes or "executor" in task.attributes:
            return None
        with naming_task(task.key):
            return import_function(str(task.attributes["call"]), plan.folder)

    return Sharing(plan, is_judged, function_of)


def works_of_nodes(
    plan: GraphPlan, defaults: Mapping[str, Any]
) -> tuple[list[Call | Program], Mapping[Call | Program, Hashable]]:
    """Return the work of each node with all its arguments, and the tasks that stand for nodes.

    Raises:
        GraphError, ConfigError: the graph is faulty.
    """
    options = NodeOptions({**_own_defaults(plan), **defaults})
    counts = Counter([id(task.attributes.get("task")) for task in plan.tasks])
    standing: dict[Call | Program, Hashable] = {
        work: task.key
        for task in plan.tasks
        if isinstance(work := task.attributes.get("task"), Call | Program) and counts[id(work)] == 1
    }
    return _Works(plan, options, standing, SharedArguments(is_on=True), True).of_all(), standing


def allows_failure(plan: GraphPlan) -> bool:
    """Return whether an edge of a graph has `allow_failure`."""
    return any([edge.allows_failure for task in plan.tasks for edge in task.edges])


def refuse_unknown_kept(nodes: Iterable[Hashable]) -> None:
    """Raise GraphError if `keep` has named any nodes that the graph lacks."""
    for node in nodes:
        raise GraphError(f"keep names {node!r}, which is no node of the graph")


def _fan_outs_of(job: ClientJob, plan: GraphPlan, steps: StepBuilder | None) -> GraphFanOuts | None:
    if not any(task.fans_out() for task in plan.tasks):
        return None
    from swarm.client.jobs.building.fan_outs import GraphFanOuts  # most graphs need none of it

    return GraphFanOuts(job, plan.tasks, steps is not None and steps.is_in_turns())


def _linked(
    job: ClientJob,
    task: GraphTask,
    work: Call | Program,
    works: Mapping[Call | Program, Hashable],
    fan_outs: GraphFanOuts | None,
) -> tuple[Call | Program, Sources, int]:
    """Return the `ItemWork` of a node, with the item -1 unless it is a template; say what it tolerates."""
    builder = job.builder
    if fan_outs is None or task.is_replay():
        needs = () if task.is_replay() else task.edges
        builder.next.tolerated = _tolerated_tasks(job, task)
        return (
            work,
            tuple([(index, 0) for edge in needs for index in builder.graph.tasks_of(edge.source)]),
            -1,
        )
    _tolerated_tasks(job, task)
    used = nodes_used(work, works, builder.snapshots.shared())
    with naming_task(task.key):
        waits = fan_outs.waits_of(task, used)
        if fan_outs.is_template(task):
            return fan_outs.template_of(task, work, waits, used)
        return fan_outs.bounded(task, work), waits, -1


def describe_graph(job: ClientJob, plan: GraphPlan) -> None:
    """Give a job the name of its graph, and say what a failure ends."""
    about = plan.graph.graph
    if "on_error" in about:
        job.meta["on_error"] = about["on_error"]
    if allows_failure(plan):
        refuse_failing_whole(about.get("on_error"))
        job.meta.update({"on_error": "continue", ALLOWS_FAILURE: True})
    if not job.meta.get("name"):
        job.meta["name"] = checked_text(plan.name, "the job's name")


def _own_defaults(plan: GraphPlan) -> dict[str, Any]:
    environment = plan.graph.graph.get("environment")
    if environment and not (plan.is_document or isinstance(environment, Mapping)):
        say_once(f"the graph's attribute environment={shown(environment)} is ignored: it is no mapping")
        return {}
    return {"environment": _anchored(environment, plan.folder)} if environment else {}


def _tolerated_tasks(job: ClientJob, task: GraphTask) -> set[int]:
    sources = [edge.source for edge in task.edges if edge.allows_failure]
    tolerated = {index for source in sources for index in job.builder.graph.tasks_of(source)}
    if any(map(job.is_sliced, tolerated)):
        raise GraphError(f"task {task.key!r}: allow_failure does not go with slices=; use outputs= instead")
    return tolerated


def refuse_failing_whole(on_error: object) -> None:
    """Raise GraphError if a graph with `allow_failure` was told to end at its first failure."""
    if on_error == "fail":
        raise GraphError('on_error="fail" would cancel the tasks that have allow_failure; leave it out')


@contextlib.contextmanager
def _works_of(graph: networkx.DiGraph[Any]) -> Iterator[dict[Call | Program, Hashable]]:
    """Give the tasks and programs that are the work of one node each, with that node.

    Inside, their futures are those of the graph; afterwards they are what they were.
    """
    found: dict[Call | Program, list[Hashable]] = {}
    for key, attributes in graph.nodes(data=True):
        work = attributes.get("task")
        if isinstance(work, (Call, Program)):
            found.setdefault(work, []).append(key)
    before = [(known, known.future) for known in found]
    for known in found:
        known.future = None
    try:
        yield {work: keys[0] for work, keys in found.items() if len(keys) == 1}
    finally:
        for known, future in before:
            known.future = future


@contextlib.contextmanager
def naming_task(key: Hashable) -> Iterator[None]:
    """Begin the GraphError or ConfigError of a block with the node that it is about."""
    try:
        yield
    except (ConfigError, GraphError) as error:
        raise type(error)(f"task {key!r}: {error}") from None


class _Nodes:
    """Adds the nodes of one graph to its job."""

    def __init__(
        self,
        job: ClientJob,
        works: _Works,
        steps: StepBuilder | None,
        fan_outs: GraphFanOuts | None,
        rules: JobRules,
        may_slice: bool,
    ) -> None:
        self._rules = rules
        self._job = job
        self._works = works
        self._steps = steps
        self._fan_outs = fan_outs
        self._may_slice = may_slice and not fan_outs
        self._forms = CallForms(job.builder)
        self._batch: Batch = {}

    def add(self, task: GraphTask, is_kept: bool) -> tuple[Future[Any], int]:
        """Return the future of a node, and its item as `_linked` does; raises as `add_graph`."""
        is_special = task.key in self._rules.special
        if not is_special and (future := self._forms.add(task)) is not None:
            return future, -1
        builder, fan_outs, standing = self._job.builder, self._fan_outs, self._works.standing
        work = self._works.of(task)
        if isinstance(work, Call) and work.rules is None:  # it is this node's own copy
            work.rules = NO_RULES
            if is_special:
                work.rules = self._rules.of_call(task, work, lambda call: nodes_used(call, standing))
        built, waits, item = _linked(self._job, task, work, standing, fan_outs)
        builder.next.may_slice = self._may_slice and not (task.is_replay() or is_kept)
        try:
            if self._steps:
                future = self._steps.add(task, built, waits, is_kept, fan_outs, item)
            else:
                future = builder.add_task(built, waits, self._batch)
        except SerializationError as error:
            vars(error)["node"] = task.key  # which the script may run itself
            raise
        except TypeError as error:  # the arguments do not fit the function
            raise GraphError(f"task {task.key!r}: {error}") from None
        built.future = None
        if fan_outs is None and not is_special:
            self._forms.learn(task, built, future)
        return future, item


class _Works:
    """Gives the work of each node, with the results of its predecessors among its arguments.

    Attributes:
        standing: the tasks and programs that stand for nodes.
    """

    def __init__(
        self,
        plan: GraphPlan,
        options: NodeOptions,
        works: Mapping[Call | Program, Hashable],
        shared: SharedArguments,
        has_workspace: bool,
    ) -> None:
        self._plan = plan
        self._options = options
        self.standing = works
        self._shared = shared
        self._has_workspace = has_workspace
        self._signatures: dict[int, tuple[object, Parameters]] = {}
        self._ahead: dict[Hashable, Call | Program] = {}

    def of_all(self) -> list[Call | Program]:
        """Return that of all nodes, before any is added; raises GraphError."""
        self._ahead = self._ahead or {task.key: self.of(task) for task in self._plan.tasks}
        return list(self._ahead.values())

    def of(self, task: GraphTask) -> Call | Program:
        """Return that of one node; raises GraphError."""
        if self._ahead:
            return self._ahead[task.key]
        attributes = task.attributes
        with naming_task(task.key):
            if (
                not self._has_workspace
                and task.fans_out()
                and (task.is_command() or attributes.get("for_files"))
            ):
                raise GraphError("a step can fan out only in the workspace, which is turned off")
            if "allow_failure" in attributes:
                say_once("allow_failure is ignored on a node; use add_edge(FIRST, NEXT, allow_failure=True)")
            if "task" in attributes:
                built = _of_object(task, self._options)
                placed = _placed_nodes(built, task, self.standing, self._shared)
            else:
                built = _of_keys(task, self._plan.folder, self._options.defaults)
                placed = None
            if isinstance(built, Call):
                return with_results(built, _with_own_item(task), placed, self._signatures)
            if named := [edge for edge in task.edges if edge.argument != ""]:
                raise GraphError(
                    f"the edge from {named[0].source!r} names a parameter, and a command has none; "
                    "pass the result as its `stdin` or among its `inputs`"
                )
            return built


def _with_own_item(task: GraphTask) -> GraphTask:
    """Return a node with an edge from itself for the item of ``for_each`` or ``for_files``, if any."""
    if not task.has_items():
        return task
    from swarm.client.jobs.graph_import import Edge

    return replace(task, edges=[*task.edges, Edge(task.key, is_each=True)])


def _of_keys(graph_task: GraphTask, folder: Path, defaults: Mapping[str, Any]) -> Call | Program:
    attributes: Mapping[str, Any] = graph_task.attributes
    options = {**defaults, **{name: attributes[name] for name in WISHES if name in attributes}}
    if "environment" in attributes:
        options["environment"] = _anchored(attributes["environment"], folder)
    if "compare" in attributes:
        options["compare"] = _comparer(attributes["compare"], folder)
    options["name"] = graph_task.name()
    if "command" in attributes:
        return _of_command(attributes, folder, options, str(graph_task.key))
    if "call" in attributes:
        args: tuple[Any, ...] = tuple(_placed(value) for value in attributes.get("args", ()))
        if "executor" in attributes:
            if attributes.get("kwargs"):
                raise GraphError("an external executor takes 'args' and no 'kwargs'")
            which: Any = _placed(attributes["executor"])
            return executor(which).call(str(attributes["call"]), *args, **options)
        function = import_function(str(attributes["call"]), folder)
        kwargs = {str(key): _placed(value) for key, value in dict(attributes.get("kwargs", {})).items()}
        return call_of(function, args, kwargs, options)
    if "duration_s" in attributes:
        return _of_replay(attributes, options)
    raise GraphError(
        "it has no attribute 'task', 'command' or 'call'; give it one with "
        f"graph.add_node({graph_task.key!r}, task=FUNCTION), or correct the edge that names it"
    )


def _of_object(graph_task: GraphTask, options: NodeOptions) -> Call | Program:
    attributes = graph_task.attributes
    work = attributes["task"]
    own = work.chosen if isinstance(work, (Call, Program, Preset)) else {}
    added = options.added_to(own, graph_task.key, attributes)
    if isinstance(work, (Call, Program)):
        work = with_options(work, added) if added else work
    elif isinstance(work, Preset):
        work = call_of(work.function, (), {}, {**added, **own})
    elif isinstance(work, Future):  # of `mesh.put`
        work = call_of(operator.getitem, ([work], 0), {}, added)
    elif callable(work) and not isinstance(work, Reference):
        work = call_of(work, (), {}, added)
    else:
        raise GraphError(f"its attribute 'task' is {work!r}; it is made by swarm.task(…) or swarm.program(…)")
    if isinstance(work, Program):
        return work
    name = graph_task.name()
    return Call(work.function, work.args, work.kwargs, work.options, name, work.outputs, rules=work.rules)


def _placed_nodes(
    work: Call | Program,
    graph_task: GraphTask,
    works: Mapping[Call | Program, Hashable],
    shared: SharedArguments,
) -> dict[Hashable, bool]:
    """Return `nodes_used`; raises GraphError if an edge is missing."""
    placed = nodes_used(work, works, shared)
    known = {edge.source for edge in graph_task.edges}
    for node in placed:
        if node not in known:
            raise GraphError(f"it uses the result of {node!r} and no edge comes from there; add that edge")
    return placed


def _of_command(attributes: Mapping[str, Any], folder: Path, options: dict[str, Any], key: str) -> Program:
    command = attributes["command"]
    outputs = attributes.get("outputs", {})
    return program(
        command if isinstance(command, str) else list(command),
        inputs=_inputs_of(attributes, folder, key),
        outputs=outputs if isinstance(outputs, Mapping) else list(outputs),
        stdin=_source(attributes["stdin"], folder, key) if "stdin" in attributes else None,
        checkpoint=attributes.get("checkpoint"),
        env=attributes.get("env"),
        shell=bool(attributes.get("shell", isinstance(command, str))),
        write=list(attributes.get("write", ())),
        variants=_variants(attributes["variants"], folder, key) if attributes.get("variants") else None,
        **options,
    )


def _variants(variants: Mapping[str, Any], folder: Path, key: str) -> dict[str, Any]:
    found: dict[str, Any] = {}
    for condition, variant in variants.items():
        found[condition] = {"inputs": _inputs_of(variant, folder, key), "env": variant.get("env")}
        if "command" in variant:
            found[condition]["argv"] = variant["command"]
    return found


def _of_replay(attributes: Mapping[str, Any], options: dict[str, Any]) -> Call:
    sizes = [int(output["size_bytes"]) for output in attributes["outputs"]]
    options["outputs"] = max(1, len(sizes))
    inputs = tuple(result_of(producer, str(output)) for producer, output in attributes["inputs"])
    return call_of(replay, (options["name"], attributes["duration_s"], sizes, *inputs), {}, options)


def _inputs_of(attributes: Mapping[str, Any], folder: Path, key: str) -> dict[str, bytes | Reference]:
    return {path: _source(value, folder, key) for path, value in attributes.get("inputs", {}).items()}


def _source(value: object, folder: Path, key: str) -> bytes | Reference:
    from swarm.client.jobs.graph_import import input_source

    kind, name, output = input_source(value, key)
    if kind == "task":
        return result_of(name, output)
    if kind == "text":
        return checked_text(name, "the text").encode()
    path = folder / name
    try:
        if path.stat().st_size <= INLINE_SIZE_MAX:
            return path.read_bytes()
    except (OSError, ValueError) as error:  # ValueError: a name that no file can have
        reason = getattr(error, "strerror", None) or error
        raise ConfigError(f"cannot read the input file {str(path)!r}: {reason}") from None
    return read_input(path)


def import_function(text: str, folder: Path) -> Any:
    """Return the function that ``module:function`` names; modules may lie in `folder`.

    A name alone is one of `swarm.builtins`.

    Raises:
        ConfigError: there is no such module or function, or importing the module fails.
    """
    if ":" not in text:
        if text not in builtins.__all__:
            raise ConfigError(
                f"'call' names {text!r}; without a module there are {', '.join(builtins.__all__)}"
            )
        return getattr(builtins, text)
    module_name, _, name = text.partition(":")
    is_added = str(folder) not in sys.path
    if is_added:
        sys.path.insert(0, str(folder))
    try:
        found = importlib.import_module(module_name)
        for part in name.split("."):
            found = getattr(found, part)
    except (Exception, SystemExit) as error:  # importing runs the code of the user
        raise ConfigError(f"'call' names {text!r}: {_import_problem(error, folder)}") from None
    finally:
        if is_added:
            sys.path.remove(str(folder))
    return found


def _import_problem(error: BaseException, folder: Path) -> str:
    """Return why an import failed, with the innermost line that lies in `folder`."""
    frames = traceback.extract_tb(error.__traceback__)[1:]
    places = [(frame.filename, frame.lineno) for frame in frames if folder in Path(frame.filename).parents]
    problem = str(error)
    if isinstance(error, SyntaxError) and error.filename:
        places, problem = [(error.filename, error.lineno)], error.msg
    if not places and isinstance(error, (ImportError, AttributeError)):
        return problem
    place = f"{places[-1][0]}, line {places[-1][1]}: " if places else ""
    return f"{place}{type(error).__name__}: {' '.join(problem.split())[:300]}"


def _placed(value: object) -> object:
    """Return an argument of a workflow with every ``{"task": id}`` replaced by a reference."""
    if isinstance(value, Mapping):
        if "task" in value and set(value) <= {"task", "output"}:
            return result_of(str(value["task"]), str(value.get("output", "")))
        return {str(key): _placed(item) for key, item in value.items()}
    if isinstance(value, (list, tuple)):
        return [_placed(item) for item in value]
    return value


def _anchored(environment: Any, folder: Path) -> Any:
    """Return the environment of a workflow with its paths as the workflow means them."""
    if not isinstance(environment, Mapping):
        return environment
    from swarm.client.specs.environments import anchored

    return anchored(environment, folder)


def _comparer(compare: Any, folder: Path) -> Any:
    """Return the option `compare` of a workflow with its function or scripts as the workflow means them."""
    if isinstance(compare, str):
        compare = {"script": compare}
    if isinstance(compare, Mapping) and set(compare) == {"call"}:
        return import_function(str(compare["call"]), folder)
    if isinstance(compare, Mapping) and compare and set(compare) <= {"script", "init"}:
        from swarm.validators import script

        return script(compare.get("script"), compare.get("init"), folder=folder)
    return compare


def own_submitter() -> str:
    """Return ``user@host``, as whom this program submits."""
    return readable(f"{_user_name()}@{socket.gethostname()}")


def _user_name() -> str:
    try:
        return getpass.getuser()
    except (ImportError, KeyError, OSError):
        return "somebody"
