"""A mesh with options chosen for its tasks: what `mesh.options(...)` returns."""

from __future__ import annotations

import contextlib
import itertools
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping
from types import FunctionType
from typing import TYPE_CHECKING, Any, Final, Protocol, cast, final

from swarm.client.jobs.building.builder import JobBuilder
from swarm.client.jobs.building.nested_tasks import asks_for_reuse
from swarm.client.jobs.futures import Future
from swarm.client.jobs.job import ClientJob, Owner
from swarm.client.jobs.maps.ranges import HEAD_COUNT, ArrayTask, fits_ranges
from swarm.client.processes.options import PROCESS_OPTIONS
from swarm.client.specs.options import OPTION_NAMES, pinned_to_python
from swarm.client.specs.pickling.shared_objects import may_share
from swarm.client.specs.pickling.snapshots import Batch, LazyBatch, Snapshots
from swarm.client.specs.signatures import check_call, password_position
from swarm.client.specs.tasks import Call, Preset, Program, split_options, why_no_more, with_options
from swarm.core.errors import ConfigError, LocalProtocolError
from swarm.serialization.sent_modules import SentModules, sending
from swarm.serialization.serialize import dump_plain_call, function_name
from swarm.wire.job_part import TaskOptions

if TYPE_CHECKING:
    from swarm.client.connection.engine import Engine
    from swarm.client.processes.handles import ActorHandle
    from swarm.client.processes.process import Process
    from swarm.client.processes.spawner import Spawner

Start = Callable[[tuple[Any, ...]], Future[Any]]
"""Submits one call with these positional arguments."""

_VIEWS: Final[tuple[type, ...]] = (type({}.keys()), type({}.values()), type({}.items()))
_AT_HAND: Final = (list, tuple, range, set, frozenset, dict, str, bytes, *_VIEWS)
"""Iterables whose items take no time to come."""


class Target(Owner, Protocol):
    """What a submitter needs of `swarm.Mesh`."""

    task_defaults: Mapping[str, Any]

    @property
    def engine(self) -> Engine:
        """Sends the calls."""

    @property
    def spawner(self) -> Spawner:
        """Starts processes and actors."""

    def sent_modules(self, environment: bytes) -> SentModules | None:
        """Return the modules that tasks import from an environment."""

    def folder_as_now(self) -> contextlib.AbstractContextManager[None]:
        """Return a block whose tasks see the folder as it is now."""

    def add_work(self, add: Callable[..., Any], *arguments: Any) -> Future[Any]:
        """Add something to the job and return its future."""

    def submit_reusing(self, tasks: list[Call | Program]) -> list[Future[Any]]:
        """Submit some tasks as a graph, which may take earlier results."""

    def results_of(
        self, start: Start, iterables: tuple[Any, ...], ordered: bool, in_flight: int | None
    ) -> Any:
        """Return the iterator of `imap`."""


@final
class Submitter:
    """Submits calls with the same options. Every keyword of its methods goes to the function.

    Raises:
        ConfigError: an unknown option, or a faulty value.
    """

    def __init__(self, target: Target, chosen: Mapping[str, Any]) -> None:
        self.target: Final = target
        self._chosen: Final = dict(chosen)
        for key in chosen.keys() - OPTION_NAMES - PROCESS_OPTIONS:
            known = f"{', '.join(sorted(OPTION_NAMES))}; for spawn() and actor() also "
            raise ConfigError(
                f"unknown option {key!r}; known are {known}{', '.join(sorted(PROCESS_OPTIONS))}"
            )
        self._not_for_tasks: Final = sorted(PROCESS_OPTIONS & chosen.keys())
        for_tasks = {key: chosen[key] for key in chosen if key not in PROCESS_OPTIONS}
        self._split: Final = split_options({**target.task_defaults, **for_tasks})

    def options(self, **options: Any) -> Submitter:
        """Return a submitter with some options changed."""
        return Submitter(self.target, {**self._chosen, **options})

    def submit(self, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Future[Any]:
        """Submit a call, task or program and return its future; see :meth:`swarm.Mesh.submit`."""
        return self.call(function, args, kwargs)

    def call(
        self, function: Callable[..., Any], args: tuple[Any, ...], kwargs: dict[str, Any]
    ) -> Future[Any]:
        """Do what :meth:`submit` does."""
        if type(function) is FunctionType and not self._not_for_tasks:
            outputs, name, options = self._split
        elif isinstance(function, (Call, Program)):
            return self.submit_built(function, args, kwargs)
        else:
            outputs, name, options = self._split_for(function)
        name = name or function_name(function)
        if options.reuse_s > 0:
            return self._reusing(function, [args], kwargs)[0]
        return self.target.add_work(JobBuilder.add_call, function, args, kwargs, options, name, outputs)

    def _reusing(
        self, function: Callable[..., Any], rows: Iterable[tuple[Any, ...]], kwargs: dict[str, Any]
    ) -> list[Future[Any]]:
        outputs, name, options = self._split_for(function)
        own = function.chosen if isinstance(function, Preset) else {}
        chosen = {**self.target.task_defaults, **own, **self._chosen}
        function = function.function if isinstance(function, Preset) else function
        name = name or function_name(function)
        calls: list[Call | Program] = []
        for args in rows:
            check_call(function, args, kwargs)
            calls.append(Call(function, args, kwargs, options, name, outputs, chosen))
        return self.target.submit_reusing(calls)

    def map(
        self, function: Callable[..., Any], /, *iterables: Iterable[Any], **kwargs: Any
    ) -> list[Future[Any]]:
        """Submit one call for each item and return the futures in order; see :meth:`swarm.Mesh.map`."""
        if not iterables:
            raise LocalProtocolError("map() takes a function and at least one iterable")
        if self._split_for(function)[2].reuse_s > 0:
            return self._reusing(function, zip(*iterables, strict=False), kwargs)
        is_at_hand = all([type(items) in _AT_HAND for items in iterables])
        # Producing other items may write the files that they name.
        with self.target.folder_as_now() if is_at_hand else contextlib.nullcontext():
            return self._map(function, iterables, kwargs, is_at_hand)

    def _map(
        self,
        function: Callable[..., Any],
        iterables: tuple[Any, ...],
        kwargs: dict[str, Any],
        is_at_hand: bool,
    ) -> list[Future[Any]]:
        batch: Batch = {} if is_at_hand else LazyBatch()
        start, rows = self._starter(function, kwargs, batch), zip(*iterables, strict=False)
        with self.target.engine.bunch() if is_at_hand else contextlib.nullcontext():
            futures = [start(args) for args in itertools.islice(rows, HEAD_COUNT)]
            add_rest = self._ranger(function, kwargs, batch, futures) if len(futures) == HEAD_COUNT else None
            if add_rest is None:
                return futures + [start(args) for args in rows] if len(futures) == HEAD_COUNT else futures
        add_rest(rows, start)
        return futures

    def imap(
        self,
        function: Callable[..., Any],
        /,
        *iterables: Any,
        ordered: bool = True,
        in_flight: int | None = None,
        **kwargs: Any,
    ) -> Any:
        """Return an iterator of the results for each item; see :meth:`swarm.Mesh.imap`.

        It keeps `ordered` and `in_flight` for itself.
        """
        start = self.imap_starter(function, iterables, in_flight, kwargs)
        return self.target.results_of(start, iterables, ordered, in_flight)

    def imap_starter(
        self,
        function: Callable[..., Any],
        iterables: tuple[Any, ...],
        in_flight: object,
        kwargs: dict[str, Any],
    ) -> Start:
        """Check the arguments of :meth:`imap`, and return what submits one of its calls."""
        if not iterables:
            raise LocalProtocolError("imap() takes a function and at least one iterable")
        if in_flight is not None and (type(in_flight) is not int or in_flight < 1):
            raise ConfigError(f"in_flight is a whole number, at least 1, not {in_flight!r}")
        return self._starter(function, kwargs, LazyBatch())

    def submit_built(
        self, work: Call | Program, args: tuple[Any, ...], kwargs: dict[str, Any]
    ) -> Future[Any]:
        """Submit a new run of a task or program; as an argument it stands for that run from now on."""
        if args or kwargs:
            raise LocalProtocolError(why_no_more(work, kwargs))
        self._check_for_tasks()
        defaults = {key: value for key, value in self.target.task_defaults.items() if key not in work.chosen}
        changed = with_options(work, defaults | self._chosen)
        if asks_for_reuse(changed):
            (future,) = self.target.submit_reusing([changed])
        else:
            future = self.target.add_work(JobBuilder.add_task, changed)
        work.future = future
        return future

    def _check_for_tasks(self) -> None:
        if self._not_for_tasks:
            raise ConfigError(f"{self._not_for_tasks[0]} is an option of spawn() and actor(), not of tasks")

    def _split_for(self, function: Callable[..., Any]) -> tuple[tuple[str, ...], str, TaskOptions]:
        self._check_for_tasks()
        if isinstance(function, (Call, Program)):
            raise LocalProtocolError(f"{function!r} has its arguments already; give it to submit()")
        if isinstance(function, Preset):
            return split_options({**self.target.task_defaults, **function.chosen, **self._chosen})
        return self._split

    def spawn(self, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Process:
        """Start a long-lived process; see :meth:`swarm.Mesh.spawn`."""
        return self.target.spawner.spawn(self._chosen, function, args, kwargs)

    def try_spawn(self, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Process:
        """Do what :meth:`spawn` does, but raise `NoCapacity` when no node has room for it now."""
        return self.target.spawner.spawn(self._chosen, function, args, kwargs, must_fit_now=True)

    def actor(self, kind: type, /, *args: Any, **kwargs: Any) -> ActorHandle:
        """Start an actor; see :meth:`swarm.Mesh.actor`."""
        return self.target.spawner.actor(self._chosen, kind, args, kwargs)

    def _ranger(
        self, function: Callable[..., Any], kwargs: dict[str, Any], batch: Batch, head: list[Future[Any]]
    ) -> Callable[[Iterator[tuple[Any, ...]], Start], None] | None:
        """Return what appends the rest of a map to its head as an array task, None where that cannot be."""
        outputs, _, options = self._split_for(function)
        function = function.function if isinstance(function, Preset) else function
        job = cast(ClientJob, head[-1].job)
        snapshots = job.builder.snapshots
        data, python, is_constant, *_ = snapshots.take(function, outputs, batch)
        if data is None or outputs or not fits_ranges(options) or not job.builder.is_plain():
            return None
        if password_position(function) < sys.maxsize:
            return None  # its calls pass that by name
        if (job.writes or job.builder.files.returned) and options.retries:
            return None  # a range succeeds with the files of a call that fails in it
        options = pinned_to_python(options, python) if python else options
        array = ArrayTask(job, self.target, data, head[-1].task_name(), options)

        def dump(args: tuple[Any, ...]) -> bytes | None:
            if is_constant or not may_share(args, kwargs):
                return dump_plain_call(args, kwargs)
            is_shared = snapshots.sharing(function, outputs, batch, (args, kwargs)) is not None
            return None if is_shared else dump_plain_call(args, kwargs)

        return lambda rows, start: array.add_all(head, rows, dump, start, self.target.engine.call)

    def _starter(self, function: Callable[..., Any], kwargs: dict[str, Any], batch: Batch) -> Start:
        outputs, name, options = self._split_for(function)
        if options.reuse_s > 0:
            return lambda args: self._reusing(function, [args], kwargs)[0]
        name = name or function_name(function)
        # Now: producing the items may change the function.
        with sending(self.target.sent_modules(options.environment or self.target.environment)):
            Snapshots(self.target.shows_output).take(function, outputs, batch)
        add_work, add_call = self.target.add_work, JobBuilder.add_call

        def start(args: tuple[Any, ...]) -> Future[Any]:
            return add_work(add_call, function, args, kwargs, options, name, outputs, (), batch)

        return start
