"""The calls of a chunk, as a pool gives them to its dispatcher."""

from __future__ import annotations

import functools
import io
import pickle
from collections.abc import Callable, Sequence
from multiprocessing.reduction import ForkingPickler
from typing import TYPE_CHECKING, Any, TypeAlias, final

from swarm.pools.calls import NeedsClient

if TYPE_CHECKING:
    from concurrent.futures import Future

Done: TypeAlias = Callable[[Any], object]
"""Takes a result, or an exception."""
RunLocally: TypeAlias = Callable[[tuple[Any, ...], Done], object]
"""Has the real pool call `run_piece` with some arguments."""


@final
class Frozen:
    """A function and its items as they were when they were submitted; unpickling gives that pair."""

    def __init__(self, function: object, items: Sequence[Any]) -> None:
        self.data = bytes(ForkingPickler.dumps((function, items)))

    def __reduce__(self) -> tuple[Any, ...]:
        return pickle.loads, (self.data,)


class _Thawing(pickle.Unpickler):
    def find_class(self, module: str, name: str) -> Any:
        if module.partition(".")[0] == "multiprocessing":  # a handle in it can be loaded only once
            raise NeedsClient(f"it shares an object of {module} between processes")
        return super().find_class(module, name)


@final
class Work:
    """The calls of one chunk. It keeps its pool alive through `run_locally`.

    Attributes:
        style: see `swarm.pools.calls`.
        deliver: takes the list of values, or the exception.
        claim: returns False if the calls were cancelled; afterwards they cannot be.
        size_bytes: what it counts towards reading ahead, until it starts.
    """

    __slots__ = ("claim", "deliver", "frozen", "function", "items", "run_locally", "size_bytes", "style")

    def __init__(
        self, style: int, function: Any, items: Sequence[Any], deliver: Done, run_locally: RunLocally
    ) -> None:
        self.style, self.function, self.items = style, function, items
        self.deliver, self.run_locally = deliver, run_locally
        self.claim: Callable[[], bool] | None = None
        self.frozen: Frozen | None = None
        self.size_bytes = 0

    def freeze(self) -> None:
        """Pickle the calls now, as the standard pool would, since the program may change their arguments."""
        try:
            self.frozen = Frozen(self.function, self.items)
        except Exception:  # the real pool reports it
            return
        self.size_bytes = len(self.frozen.data)

    def thawed(self) -> tuple[Any, Sequence[Any]]:
        """Return the function and the items for a node; raises NeedsClient, and what unpickling does."""
        return _Thawing(io.BytesIO(self.frozen.data)).load() if self.frozen else (self.function, self.items)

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
