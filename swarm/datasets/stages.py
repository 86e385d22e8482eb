"""Cutting a lineage into stages, and running those whose outputs do not exist yet.

A `Node` says how to compute the partitions of a dataset. Nodes are fused into one task up to a `Stage`, whose
tasks write outputs: for a shuffle, a cache or a split. The stage holds their futures, so the outputs last
as long as a dataset that reads them.
"""

from __future__ import annotations

import collections
import concurrent.futures
import dataclasses
import itertools
import threading
import weakref
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import Future
from contextlib import AbstractContextManager
from typing import Any, Final, Protocol, final

import swarm
import swarm.adapter
from swarm.adapter.progress import ProgressBar
from swarm.datasets.batches import records_of
from swarm.datasets.engines import Engine
from swarm.datasets.errors import DatasetError
from swarm.datasets.progress import StageProgress
from swarm.datasets.tasks import Counter, Counts, Program, Split

_REFRESH_S: Final = 0.2
_NAME_LENGTH_MAX: Final = 80
_STAGES_REMEMBERED: Final = 1000


@final
@dataclasses.dataclass(eq=False)
class Node:
    """One step of a lineage. Without `locate`, it maps each partition of its only parent.

    Attributes:
        id: greater than that of every node that it reads.
        function: a step or a start; see `Split`.
        locate: gives the data of a partition, and its inputs as the position of a parent and an index.
        stage: whose outputs it reads instead, if any.
        output: which output of the task with the partition's index; None for a shuffle, in which partition r
            is output r of every task.
        cache: the stage that stores its partitions.
        homes: the tag that the task of each partition prefers, in a stage that ends with this node.
    """

    id: int
    name: str
    count: int
    function: Callable[..., Iterable[Any]]
    parents: Sequence[Node] = ()
    locate: Callable[[int], tuple[Any, Iterable[tuple[int, int]]]] | None = None
    stage: Stage | None = None
    output: int | None = None
    cache: Stage | None = None
    homes: Sequence[str] = ()


@final
@dataclasses.dataclass(eq=False)
class Stage:
    """Tasks that each compute a partition of a node and pass it to `end`; see `Program`.

    Attributes:
        node: None once a checkpoint has cut the lineage.
        tasks: those that were started and have not failed, by partition.
        counted: the partitions whose tasks have ended and whose counts were added.
    """

    node: Node | None
    name: str
    end: Callable[[int, Iterator[Any]], Any]
    outputs: int
    is_cache: bool = False
    options: dict[str, Any] = dataclasses.field(default_factory=dict)
    number: int = -1
    tasks: dict[int, Future[Any]] = dataclasses.field(default_factory=dict)
    counted: set[int] = dataclasses.field(default_factory=set)

    def __post_init__(self) -> None:
        assert self.node is not None
        self.count = self.node.count
        self.order = (self.node.id, not self.is_cache)


class Settings(Protocol):
    """What a context may change between actions; `Context` describes them."""

    options: dict[str, Any]
    around_task: Callable[[], AbstractContextManager[Any]] | None
    progress: bool | Callable[[StageProgress], object] | None
    buffer_bytes: int | None


def read_outputs(_index: int, slices: Iterable[Any], _inputs: object) -> Iterator[Any]:
    """Start a partition from slices, in the order of the tasks that wrote them."""
    return records_of(itertools.chain.from_iterable(slices))


@final
class _Fusion:
    """Builds the splits of one stage, and collects their functions and names.

    Args:
        read: returns the data for one output of some tasks of an earlier stage.
    """

    def __init__(self, stage: Stage, read: Callable[[Stage, Sequence[int], int], Any]) -> None:
        self.functions: list[Callable[..., Iterable[Any]]] = [read_outputs]
        self._positions: dict[Node, int] = {}
        self._stage = stage
        self._read = read

    def split(self, node: Node, index: int) -> Split:
        chain: list[Node] = []
        while not self._is_cached(node) and node.stage is None and node.locate is None:
            chain.append(node)
            node = node.parents[0]
        start, inputs = 0, []
        if node.cache is not None and self._is_cached(node):
            data = self._read(node.cache, [index], 0)
        elif node.stage is not None and node.output is None:
            data = self._read(node.stage, range(node.stage.count), index)
        elif node.stage is not None and node.output is not None:
            data = self._read(node.stage, [index], node.output)
        else:
            assert node.locate is not None
            data, wanted = node.locate(index)
            inputs = [self.split(node.parents[parent], at) for parent, at in wanted]
            start = self._position(node)
        return Split(index, start, data, inputs, [self._position(step) for step in reversed(chain)])

    def name(self) -> str:
        names = [node.name for node in self._positions] + [self._stage.name]
        name = ", ".join([name for name, _ in itertools.groupby(filter(None, names))])
        half = _NAME_LENGTH_MAX // 2
        return name if len(name) <= _NAME_LENGTH_MAX else f"{name[:half]} ... {name[-half:]}"

    def _is_cached(self, node: Node) -> bool:
        return node.cache is not None and node.cache is not self._stage

    def _position(self, node: Node) -> int:
        if node not in self._positions:
            self._positions[node] = len(self.functions)
            self.functions.append(node.function)
        return self._positions[node]


@dataclasses.dataclass
class _Wait:
    """The tasks of a stage that one action waits for, and those among them that it started."""

    stage: Stage
    tasks: dict[int, Future[Any]]
    started: list[int]
    progress: StageProgress


@final
class Runner:
    """Runs the actions of one context. Any thread may use it."""

    def __init__(self, engine: Engine, settings: Settings) -> None:
        self.engine = engine
        self.settings = settings
        self.ids = itertools.count()
        self.counters: dict[int, Counter] = {}
        self.history: collections.deque[StageProgress] = collections.deque(maxlen=_STAGES_REMEMBERED)
        self._cancelled: dict[int, bool] = {}  # by the thread of each running action
        self._numbers = itertools.count()
        self._lock = threading.RLock()
        self._stages: weakref.WeakSet[Stage] = weakref.WeakSet()
        self._is_closed = False

    def run(self, last: Stage, partitions: Sequence[int]) -> list[Any]:
        """Run tasks of a stage and all that they need; return their results if it is that of an action."""
        if self._is_closed:
            raise DatasetError("the context of this dataset is closed; make the dataset again in an open one")
        waits: list[_Wait] = []
        shown = self.settings.progress
        bar = ProgressBar(False if callable(shown) else shown)
        memory_bytes = self.buffer_bytes()
        self._cancelled[threading.get_ident()] = False
        try:
            with self._lock:
                for stage, indices in self._plan(last, partitions):
                    waits.append(self._start(stage, indices, memory_bytes))
                    if not self.engine.takes_futures:
                        self._wait(waits[-1], bar)
            for wait in waits:
                self._wait(wait, bar)
            if last.outputs:
                return []
            outcomes = {index: self.engine.result(task) for index, task in last.tasks.items()}
            with self._lock:
                for _, counts in outcomes.values():
                    self._count(counts)
            return [outcomes[index][0] for index in partitions]
        except BaseException:
            self._abandon(waits)
            raise
        finally:
            self._cancelled.pop(threading.get_ident(), None)
            bar.erase()

    def buffer_bytes(self) -> int:
        """Return how much a sort or a table may hold in a task."""
        return self.settings.buffer_bytes or self.engine.capacity(self.settings.options)[1]

    def cancel(self, thread: int | None = None) -> None:
        """Cancel the action of a thread, or all."""
        for running in list(self._cancelled):
            if thread in (None, running):
                self._cancelled[running] = True

    def close(self) -> None:
        """Drop all outputs, which the mesh would otherwise download when it closes."""
        self._is_closed = True
        self.cancel()
        with self._lock:
            for stage in self._stages:
                stage.tasks.clear()

    def _plan(self, last: Stage, partitions: Sequence[int]) -> list[tuple[Stage, list[int]]]:
        """Return the tasks that have to end, each stage after those that it reads."""
        wanted: dict[Stage, set[int]] = {last: set(partitions)}
        plan = []

        def want(stage: Stage, indices: Sequence[int], _output: int) -> None:
            if len(wanted.setdefault(stage, set())) < stage.count:
                wanted[stage].update(indices)

        while wanted:  # no recursion: a loop in the program makes a lineage of any depth
            stage = max(wanted, key=lambda stage: stage.order)
            indices = sorted(wanted.pop(stage) - stage.counted)
            fusion = _Fusion(stage, want)
            for index in indices:
                if index not in stage.tasks:
                    assert stage.node is not None
                    fusion.split(stage.node, index)
            if indices:
                plan.append((stage, indices))
        return plan[::-1]

    def _start(self, stage: Stage, indices: list[int], memory_bytes: int) -> _Wait:
        def read(earlier: Stage, tasks: Sequence[int], output: int) -> Any:
            return self.engine.slices([earlier.tasks[index] for index in tasks], output)

        self._stages.add(stage)
        stage.number = next(self._numbers) if stage.number < 0 else stage.number
        fusion = _Fusion(stage, read)
        missing = [index for index in indices if index not in stage.tasks]
        if missing:
            assert stage.node is not None
            by_home: dict[str, dict[int, Split]] = {}
            for index in missing:
                home = stage.node.homes[index] if stage.node.homes else ""
                by_home.setdefault(home, {})[index] = fusion.split(stage.node, index)
            around = self.settings.around_task
            program = Program(stage.number, fusion.functions, stage.end, stage.outputs, memory_bytes, around)
            name = f"stage {stage.number}: {fusion.name()}"
            options = {**self.settings.options, **stage.options, "name": name}
            for home, splits in by_home.items():
                chosen = {**options, "prefer": home} if home else options
                tasks = self.engine.start(program, list(splits.values()), chosen)
                stage.tasks.update(zip(splits, tasks, strict=True))
        self.history.append(progress := StageProgress(stage.number, fusion.name(), len(indices)))
        return _Wait(stage, {index: stage.tasks[index] for index in indices}, missing, progress)

    def _wait(self, wait: _Wait, bar: ProgressBar) -> None:
        """Wait for the tasks and add their counts; raise the first error."""
        swarm.adapter.release_slot()  # if the driver is itself a task
        stage, pending = wait.stage, set(wait.tasks.values())
        while pending:
            ended, pending = concurrent.futures.wait(pending, _REFRESH_S, concurrent.futures.FIRST_EXCEPTION)
            if self._cancelled.get(threading.get_ident()):
                raise swarm.TaskCancelled(f"stage {stage.number} was cancelled")
            if errors := [
                error for task in wait.tasks.values() if task in ended and (error := task.exception())
            ]:
                wait.progress.failed = len(errors)
                raise errors[0]
            wait.progress.done = len(wait.tasks) - len(pending)
            bar.draw(
                f"stage {stage.number}", wait.progress.total, wait.progress.done, note=wait.progress.name
            )
            if callable(self.settings.progress):
                self.settings.progress(wait.progress)
        if stage.outputs:
            for index, task in wait.tasks.items():
                with self._lock:
                    if self.counters and index not in stage.counted:
                        self._count(*records_of(self.engine.fetch(task, stage.outputs)))
                    stage.counted.add(index)

    def _count(self, counts: Counts) -> None:
        for number, amount in counts.items():
            self.counters[number].add(amount)

    def _abandon(self, waits: list[_Wait]) -> None:
        """Stop what a failed action has started, so that the next one starts it again."""
        with self._lock:
            for wait in reversed(waits):
                for index in wait.started:
                    if index not in wait.stage.counted:
                        wait.stage.tasks.pop(index, None)
                        self.engine.abandon(wait.tasks[index])


def describe(node: Node) -> Iterator[str]:
    """Yield a line for each step of a lineage, last step first; the stages that it reads are indented."""
    pending, seen = [(node, "", "")], set()
    while pending:
        node, indent, mark = pending.pop()
        note = " (see above)" if node in seen else " (cached)" if node.cache else ""
        yield f"{indent}{mark}({node.count}) {node.name or 'step'} [{node.id}]{note}"
        if node not in seen:
            seen.add(node)
            indent += " " * len(mark)
            if node.stage is not None and node.stage.node is not None:
                pending.append((node.stage.node, indent, "+- "))
            pending += [(parent, indent, "") for parent in reversed(node.parents)]
