"""An executor as the worker of a pool. It serves one program, and one pool if that has an initializer."""

from __future__ import annotations

import functools
import logging
import multiprocessing
import os
import pickle
import sys
from pathlib import Path
from types import ModuleType
from typing import Any, Final, NamedTuple, final

import swarm
from swarm.adapter import workers
from swarm.pools.calls import NeedsClient, NeedsRerun, Outcome, run_calls
from swarm.pools.snapshot.inspection import Inspector
from swarm.pools.snapshot.libraries.settings import Settings
from swarm.pools.snapshot.process_state import apply_filters, enter_state
from swarm.pools.snapshot.worker_values import Unseeded
from swarm.pools.worker.guard import Guard
from swarm.pools.worker.misses import checking_misses
from swarm.pools.worker.new_folders import claim
from swarm.pools.worker.output import Capture, Output

_POOLS_MAX: Final = 2
"""Whose state an executor keeps: it is not told when a pool ends."""


class Order(NamedTuple):
    """How to run a chunk.

    Attributes:
        pool, number: count the program's pools, and the pool's chunks.
        is_serial: whether the pool runs one chunk at a time.
        tasks_max: after so many chunks the process ends; 0 for never.
        unchecked: the packages that the program has loaded and whose settings are not sent yet, with spaces.
        root: the client's folder, in hexadecimal so that it is not translated.
        layer_count, function_count: how many of the task's parts are layers, and belong to the function.
    """

    pool: int
    number: int
    is_serial: bool
    is_star: bool
    budget_s: float
    tasks_max: int
    variables: dict[str, str]
    unchecked: str
    root: str
    layer_count: int
    function_count: int


class Reply(NamedTuple):
    """From which node a chunk returns, and either its pickled `Outcome` and output, or why it did not run.

    Attributes:
        refusal: why it needs the client.
        lacked: the argument of `NeedsRerun`.
    """

    node: str
    data: bytes
    buffers: list[bytes]
    output: Output
    bytecode: dict[str, bytes]
    refusal: str = ""
    lacked: list[str] | None = None


@final
class _Worker:
    """The state of one pool in this process."""

    def __init__(self, state: bytes, number: int) -> None:
        self._state = pickle.loads(workers.paths_for_task(state))
        self._root = os.getcwd()
        enter_state(self._state, self._root)
        os.environ["PATH"] = workers.path_with_own_python()
        self._folder = self._state.folder
        self._image = workers.Image()
        self._variables: dict[str, str] = {}
        self.task_count, self.has_other_python = 0, self._state.minor != sys.version_info.minor
        process: Any = multiprocessing.current_process()
        process.name, process._identity = f"MeshPoolWorker-{number}", (number,)

    def prepare(self, order: Order) -> None:
        os.chdir(self._folder)
        os.environ.update(order.variables.items() - self._variables.items())
        self._variables = order.variables
        if self._state.umask is not None:
            os.umask(self._state.umask)

    def run(self, order: Order, parts: tuple[Any, ...], capture: Capture, guard: Guard) -> Outcome:
        if self._state.levels and not self.task_count:
            logging.root.addHandler(capture)
        image = self._image if order.layer_count else workers.Image()  # joblib's calls bring their globals
        sys.modules.update(image.modules)
        workers.enter_image(image)
        layers, middle = (
            parts[image.layer_count : order.layer_count],
            order.layer_count + order.function_count,
        )
        values = [image.add_layer(workers.paths_for_task(_content(layer))) for layer in layers]
        sys.modules.update(image.modules)
        for settings in [one for one in values if isinstance(one, Settings)]:
            settings.apply(image, guard.without_effects)
            workers.discard_writes()
        for unseeded in [one for one in values if isinstance(one, Unseeded)]:
            unseeded.apply()
        unchecked = frozenset(order.unchecked.split())
        with (
            checking_misses(self._root, bytes.fromhex(order.root), guard.temporary),
            guard.watching(unchecked),
        ):
            apply_filters(self._state)
            for initializer, initargs in [one for one in values if type(one) is tuple]:
                initializer(*initargs)
                if _has_finalizers():
                    raise NeedsClient("its initializer leaves work for the end of the worker")
            function, items = [
                image.load(workers.paths_for_task(data), buffers)
                for data, *buffers in (parts[order.layer_count : middle], parts[middle:])
            ]
            apply_filters(self._state)
            guard.check_packages()
            if not self.task_count:
                capture.announce()
            outcome = run_calls(function, order.is_star, items, order.budget_s)
        self._folder = os.getcwd()
        self.task_count += 1
        return outcome


_workers: Final[dict[int, _Worker]] = {}


@functools.cache
def _tools() -> tuple[Capture, Guard]:
    return Capture(), Guard(os.getcwd())


def _has_finalizers() -> bool:
    registry = getattr(sys.modules.get("multiprocessing.util"), "_finalizer_registry", ())
    return any([priority is not None for priority, _ in registry])


def _content(part: bytes | str | Path) -> bytes:
    return part if isinstance(part, bytes) else Path(part).read_bytes()


def run_chunk(fields: tuple[Any, ...], state: bytes, *parts: Any) -> Reply:
    """Be the task of a chunk, given its `Order`, the `ProcessState`, layers, function and items."""
    order, (capture, guard), node = Order(*fields), _tools(), swarm.this_task().node
    try:
        worker = _workers.pop(order.pool) if order.pool in _workers else _Worker(state, order.number)
        _workers[order.pool] = worker
        if len(_workers) > _POOLS_MAX:
            del _workers[next(iter(_workers))]
        worker.prepare(order)
        with capture.capturing() as output:
            outcome = worker.run(order, parts, capture, guard)
        for error, _ in outcome.errors.values():
            if _is_fault_of_node(error) or (
                worker.has_other_python and type(error) in (TypeError, AttributeError)
            ):
                raise error
        pickled = _dumped(outcome, not order.layer_count)
        guard.check_result(pickled.data)
        if not order.is_serial:
            claim(order.pool, order.number, guard.root, guard.folders)
    except BaseException as error:
        _workers.pop(order.pool, None)
        workers.discard_writes()
        if isinstance(error, NeedsRerun):
            return Reply(node, b"", [], [], {}, "", error.args[0])
        reason = str(error) if isinstance(error, NeedsClient) else f"it fails on {node} with {error!r}"
        return Reply(node, b"", [], [], {}, reason)
    if worker.task_count == order.tasks_max:
        workers.retire_executor()
    return Reply(node, pickled.data, pickled.buffers, output, guard.take_bytecode())


def _is_fault_of_node(error: BaseException) -> bool:
    """Return whether an error may come from this node's memory, packages or version of Python."""
    is_of_module = isinstance(error, AttributeError) and (
        isinstance(error.obj, ModuleType) or "main__'" in str(error)
    )
    return is_of_module or isinstance(error, ImportError | MemoryError)


def _dumped(outcome: Outcome, script_by_value: bool) -> workers.Pickled:
    try:
        return workers.dump_named(outcome, Inspector(), script_by_value=script_by_value)
    except Exception as error:
        raise NeedsClient(f"a result cannot be sent: {error}") from None
