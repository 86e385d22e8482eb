"""What pyspark's worker process does around a task: the task context, files, broadcasts and accumulators.

Most tasks never touch pyspark, and importing it costs a board seconds and 20 MB. So its state is set up when
it is imported, which may be in the middle of a task.
"""

from __future__ import annotations

import contextlib
import contextvars
import functools
import importlib.util
import pickle
import sys
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from decimal import Decimal
from importlib.machinery import ModuleSpec
from pathlib import Path
from types import ModuleType
from typing import Any, Final

from swarm.compat.spark.steps import Records
from swarm.datasets import current_task, stable_hash

Frozen = tuple[bytes, Mapping[int, Any]]
"""A pickle, and the broadcasts that it names by their numbers."""

_SAMPLE: Final = "swarm"
_broadcasts: Final[dict[int, Any]] = {}
_running: Final[list[tuple[TaskSetup, str]]] = []


@dataclass(frozen=True)
class TaskSetup:
    """Gives a context manager for one task.

    Attributes:
        updates: the counter that takes a list of (accumulator id, value), if there are accumulators.
        properties: the local properties of the thread that started the job.
        includes: the names of archives among the added files that Python imports from.
        cpus: of each task.
        driver_folders: on an embedded mesh, the driver's working folder and that of the added files. As in
            Spark's local mode, tasks use these. Elsewhere they run in a copy of the added files.
        written: unused; it keeps the place that it has in the pickles of release 0.9.
        driver_hash: the driver's :func:`sample_hash`, if the program's functions call `hash`.
    """

    updates: Any
    properties: Mapping[str, str]
    includes: tuple[str, ...]
    cpus: int
    driver_folders: tuple[str, str] | None
    written: Any = None
    driver_hash: int = 0

    @contextlib.contextmanager
    def __call__(self) -> Iterator[None]:
        folder, root = self.driver_folders or (str(Path.cwd()),) * 2
        for path in (folder, root, *[str(Path(root, name)) for name in self.includes]):
            if path not in sys.path:
                sys.path.insert(1, path)
        if self.driver_hash not in (0, hash(_SAMPLE), hash((_SAMPLE, None))):
            _warn_of_hashes()
        _running[:] = [(self, root)]
        if "pyspark" in sys.modules:
            _prepare_pyspark()
        elif _AfterImport not in sys.meta_path:
            sys.meta_path.insert(0, _AfterImport)
        registry: dict[int, Any] = {}
        try:
            with contextlib.chdir(folder):
                yield
        finally:
            _running.clear()
            _broadcasts.clear()
            if "pyspark" in sys.modules:
                sys.modules["pyspark"].TaskContext._setTaskContext(None)
                registry |= sys.modules["pyspark.accumulators"]._accumulatorRegistry
                sys.modules["pyspark.accumulators"]._accumulatorRegistry.clear()
        if registry and self.updates is not None:
            self.updates.add([(number, accumulator._value) for number, accumulator in registry.items()])


def sample_hash() -> int:
    """Return a number that is equal in processes whose `hash` agrees. Since 3.12, that includes None."""
    return hash((_SAMPLE, None) if sys.version_info >= (3, 12) else _SAMPLE)


@functools.cache
def _warn_of_hashes() -> None:
    sys.stderr.write(
        "swarm: hash() gives other values here than in the driver: of None if this node has Python 3.11, of "
        "text if it has 32 bits or a SWARM_HASH_SEED; use swarm.datasets.stable_hash instead\n"
    )


class _AfterImport:
    """A finder that prepares pyspark as soon as it has been imported."""

    @classmethod
    def find_spec(cls, name: str, *_where: object) -> ModuleSpec | None:
        if name != "pyspark":
            return None
        sys.meta_path.remove(cls)
        spec: Any = importlib.util.find_spec(name)
        if spec is None:
            return None
        execute = spec.loader.exec_module

        def exec_module(module: ModuleType) -> None:
            del spec.loader.exec_module
            execute(module)
            if _running:
                _prepare_pyspark()

        spec.loader.exec_module = exec_module
        return spec  # type: ignore[no-any-return]


def _prepare_pyspark() -> None:
    pyspark: Any = sys.modules["pyspark"]
    (setup, root), task = _running[0], current_task()
    assert task is not None, "it runs in tasks only"
    pyspark.resultiterable = sys.modules["pyspark.resultiterable"]  # `steps` may have loaded it before
    pyspark.rdd.portable_hash = stable_hash
    pyspark.SparkFiles._root_directory = root
    pyspark.SparkFiles._is_running_on_worker = True
    context = pyspark.TaskContext._getOrCreate()
    context._stageId = task.stage
    context._partitionId = task.partition
    context._attemptNumber = task.attempt - 1
    context._taskAttemptId = task.stage << 32 | task.partition << 8 | (task.attempt - 1) % 256
    context._localProperties = dict(setup.properties)
    context._cpus = setup.cpus
    context._cpuAmount = Decimal(setup.cpus)
    context._resources = {}


def broadcast_of(number: int) -> Any:
    """Return the broadcast that a pickle names."""
    return _broadcasts[number]


def thaw(data: bytes, broadcasts: Mapping[int, Any]) -> Any:
    """Return a new copy of what the driver pickled, which may refer to these broadcasts."""
    _broadcasts.update(broadcasts)
    # In the context of another pickle, functions from different moments would share their global variables.
    return contextvars.Context().run(pickle.loads, data)()


class PerTask:
    """A pickled function that each task loads when it first calls it."""

    def __init__(self, frozen: Frozen) -> None:
        self._frozen = frozen
        self._task: object = self
        self._function: Any = None

    def __call__(self, *args: Any) -> Any:
        if (task := current_task()) is not self._task:
            self._task, self._function = task, thaw(*self._frozen)
        return self._function(*args)


def thaw_records(split: Frozen) -> Any:
    """Return a partition of `parallelize`."""
    return iter(thaw(*split))


def run_step(frozen: Frozen, index: int, records: Records) -> Any:
    """Apply a pickled step; each partition gets its own copy, since steps change their zero values."""
    step, profiler = thaw(*frozen)
    if profiler is None:
        return iter(step(index, iter(records)))
    results: list[Any] = []
    profiler.profile(lambda: results.extend(step(index, iter(records))))
    return iter(results)


def itself(value: Any) -> Any:
    """Return the argument."""
    return value
