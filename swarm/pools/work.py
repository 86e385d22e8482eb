"""The calls of a chunk, as a pool gives them to its dispatcher."""

from __future__ import annotations

import contextlib
import functools
import io
import pickle
from collections.abc import Callable, Sequence
from multiprocessing.reduction import ForkingPickler
from typing import TYPE_CHECKING, Any, TypeAlias, final

from swarm.pools.calls import NeedsClient, load_calls
from swarm.pools.sharing import is_immutable, is_stateless

if TYPE_CHECKING:
    from concurrent.futures import Future

Done: TypeAlias = Callable[[Any], object]
"""Takes a result, or an exception."""
RunLocally: TypeAlias = Callable[[tuple[Any, ...], Done], object]
"""Has the real pool call `run_piece` with some arguments."""


@final
class _FrozenCalls:
    """Unpickles as the result of `load_calls`."""

    def __init__(self, data: bytes, start: int, end: int) -> None:
        self._arguments = data, start, end

    def __reduce__(self) -> tuple[Any, ...]:
        return load_calls, self._arguments


class _Thawing(pickle.Unpickler):
    def find_class(self, module: str, name: str) -> Any:
        # Besides `partial`, its reducers are for handles, which can be loaded only once.
        if module.partition(".")[0] == "multiprocessing" and name != "_rebuild_partial":
            raise NeedsClient(f"it shares an object of {module} between processes")
        return super().find_class(module, name)


@final
class Work:
    """The calls of one chunk. It keeps its pool alive through `run_locally`.

    Attributes:
        style: see `swarm.pools.calls`.
        deliver: takes the list of values, or the exception.
        claim: returns False if the calls were cancelled; afterwards they cannot be.
        frozen: the pickle of the function and the items as they were submitted.
        owner: as that of `Chunk`.
        size_bytes: what it counts towards reading ahead, until it starts.
    """

    __slots__ = (
        "claim",
        "deliver",
        "frozen",
        "function",
        "items",
        "owner",
        "run_locally",
        "size_bytes",
        "style",
    )

    def __init__(
        self, style: int, function: Any, items: Sequence[Any], deliver: Done, run_locally: RunLocally
    ) -> None:
        self.style, self.function, self.items = style, function, items
        self.deliver, self.run_locally = deliver, run_locally
        self.claim: Callable[[], bool] | None = None
        self.frozen: bytes | None = None
        self.size_bytes = self.owner = 0

    def freeze(self) -> None:
        """Pickle the calls now, as the standard pool would, since the program may change their arguments."""
        try:
            self.frozen = self._pickled()
        except Exception:  # the real pool reports it
            return
        self.size_bytes = len(self.frozen)

    def is_mutable(self) -> bool:
        """Return whether the function or an item can change."""
        return not (is_stateless(self.function) and is_immutable(self.items))

    def may_hold_handles(self) -> bool:
        """Return whether the frozen calls may have a pipe or the like, which can be loaded only once."""
        return self.frozen is not None and b"multiprocessing" in self.frozen

    def for_worker(self, start: int, end: int) -> object:
        """Return what a real worker unpickles as the function and some items."""
        if self.frozen:
            return _FrozenCalls(self.frozen, start, end)
        return self.function, self.items[start:end]

    def for_node(self, dump: Callable[[Any, Sequence[Any]], Any]) -> Any:
        """Return `dump(function, items)` as submitted; raises NeedsClient, and what unpickling does."""
        if not self.frozen:
            return dump(self.function, self.items)
        # A copy is the last resort: its `__setstate__` and `__del__` would run in the program's process.
        with contextlib.suppress(Exception):
            if not self.may_hold_handles() and self._pickled() == self.frozen:
                dumped = dump(self.function, self.items)
                if self._pickled() == self.frozen:
                    return dumped
        return dump(*_Thawing(io.BytesIO(self.frozen)).load())

    def _pickled(self) -> bytes:
        return bytes(ForkingPickler.dumps((self.function, self.items)))

    def is_wanted(self) -> bool:
        """Claim the calls, and return whether they are to run."""
        return self.claim is None or self.claim()


def name_of(function: Any) -> str:
    """Return the module and the name of a callable, with a colon between them."""
    while isinstance(function, functools.partial):
        function = function.func
    named = function if hasattr(function, "__qualname__") else type(function)
    return f"{getattr(named, '__module__', '')}:{named.__qualname__}"


def pass_on(done: Done, future: Future[Any]) -> None:
    """Give a function the result or the exception of a future that has ended."""
    try:
        error = future.exception()
    except Exception as cancelled:
        error = cancelled
    done(future.result() if error is None else error)
