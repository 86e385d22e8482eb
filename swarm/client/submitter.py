"""A mesh with options chosen for its tasks: what `mesh.options(...)` returns."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final, Generic, Protocol, TypeVar, final

from swarm.client.connection.engine import Engine
from swarm.client.jobs.builder import JobBuilder
from swarm.client.jobs.futures import BaseFuture
from swarm.client.specs.snapshots import Batch, Snapshots
from swarm.client.specs.tasks import Call, Preset, Program, split_options
from swarm.core.errors import ConfigError, LocalProtocolError
from swarm.serialization.serialize import function_name

F = TypeVar("F", bound=BaseFuture[Any])
F_co = TypeVar("F_co", bound=BaseFuture[Any], covariant=True)

Start = Callable[[tuple[Any, ...]], F]
"""Submits one call with these positional arguments."""

_AT_HAND: Final = (list, tuple, range, set, frozenset, dict, str, bytes)
"""Iterables whose items take no time to come."""


class Target(Protocol[F_co]):
    """What calls are submitted to."""

    @property
    def engine(self) -> Engine:
        """Sends them."""

    @property
    def shows_output(self) -> bool:
        """Whether what tasks print and log appears here."""

    def add_work(self, add: Callable[[JobBuilder], BaseFuture[Any]]) -> F_co:
        """Add something to the job and return its future."""

    def results_of(
        self, start: Start[Any], iterables: tuple[Any, ...], ordered: bool, in_flight: int | None
    ) -> Any:
        """Return the iterator of `imap` of this face."""


@final
class Submitter(Generic[F]):
    """Submits calls with the same options. Every keyword of its methods goes to the function.

    Raises:
        ConfigError: an unknown option, or a faulty value.
    """

    def __init__(self, target: Target[F], chosen: Mapping[str, Any]) -> None:
        self._target: Final = target
        self._chosen: Final = dict(chosen)
        self._split: Final = split_options(chosen)

    def options(self, **options: Any) -> Submitter[F]:
        """Return a submitter with some options changed."""
        return Submitter(self._target, {**self._chosen, **options})

    def submit(self, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> F:
        """Submit a call and return its future; see :meth:`swarm.Mesh.submit`."""
        return self._starter(function, kwargs, None)(args)

    def map(self, function: Callable[..., Any], /, *iterables: Iterable[Any], **kwargs: Any) -> list[F]:
        """Submit one call for each item and return the futures in order; see :meth:`swarm.Mesh.map`."""
        if not iterables:
            raise LocalProtocolError("map() takes a function and at least one iterable")
        start = self._starter(function, kwargs, {})
        is_at_hand = all([type(items) in _AT_HAND for items in iterables])
        with self._target.engine.bunch() if is_at_hand else contextlib.nullcontext():
            return [start(args) for args in zip(*iterables, strict=False)]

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
        if not iterables:
            raise LocalProtocolError("imap() takes a function and at least one iterable")
        if in_flight is not None and (type(in_flight) is not int or in_flight < 1):
            raise ConfigError(f"in_flight is a whole number, at least 1, not {in_flight!r}")
        return self._target.results_of(self._starter(function, kwargs, {}), iterables, ordered, in_flight)

    def _starter(self, function: Callable[..., Any], kwargs: dict[str, Any], batch: Batch | None) -> Start[F]:
        if isinstance(function, (Call, Program)):
            raise LocalProtocolError(f"{function!r} has its options already; give it to mesh.submit()")
        outputs, name, options = self._split
        if isinstance(function, Preset):
            outputs, name, options = split_options({**function.chosen, **self._chosen})
        name = name or function_name(function)
        if batch is not None:  # now: producing the items may change the function
            Snapshots(self._target.shows_output).take(function, outputs, batch)

        def start(args: tuple[Any, ...]) -> F:
            return self._target.add_work(
                lambda builder: builder.add_call(function, args, kwargs, options, name, outputs, (), batch)
            )

        return start
