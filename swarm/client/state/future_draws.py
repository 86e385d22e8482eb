"""The random numbers of futures.

A call goes on from the state of a generator, and moves it on when the script next reads a result. Until then,
other calls get streams of their own. So calls that wait for each other have the numbers of a local run.
"""

from __future__ import annotations

import itertools
import threading
import weakref
from collections import deque
from typing import TYPE_CHECKING, Any, Final, NamedTuple, final

from swarm.client.specs.pickling.capture import seeded_generators
from swarm.client.state.guard import StateGuard
from swarm.client.state.sharing import own_modules
from swarm.core.errors import GraphError
from swarm.state import generators
from swarm.state.contents import contents_of
from swarm.state.script_state import CallRules
from swarm.state.variables import VariableWatch, held_by

if TYPE_CHECKING:
    from swarm.client.jobs.futures import Future

_numbers: Final = itertools.count()


class _Holder(NamedTuple):
    """A call that has gone on from some generators, and the digests of their states."""

    task: int
    future: weakref.ref[Future[Any]]
    held: list[tuple[Any, bytes]]


@final
class FutureDraws:
    """Those of one job; safe in any thread."""

    def __init__(self, guard: StateGuard) -> None:
        self._guard: Final = guard
        self._lock: Final = threading.Lock()
        self._holders: Final = deque[_Holder]()
        self._busy: Final = set[int]()
        self._last: tuple[object, list[Any]] = (None, [])  # the pickle of a function, and its generators

    def rules_for(self, function: object, pickled: object, arguments: object) -> tuple[CallRules, list[Any]]:
        """Return those of the next call, and what to pass to :meth:`hold`.

        `pickled` and `arguments` are None if no generator can be in the function, or among the arguments.
        """
        if pickled is not None and self._last[0] is not pickled:
            self._last = pickled, VariableWatch(held_by(function), own_modules()).generators
        reached = [*seeded_generators(), *(self._last[1] if pickled is not None else ())]
        given = [] if arguments is None else contents_of(arguments, own_modules()).generators
        with self._lock:
            free = {id(one): one for one in [*reached, *given] if id(one) not in self._busy}
            self._busy.update(free)
        held = [(one, generators.digest_of_generator(one)) for one in free.values()]
        streamed = [generators.digest_of_generator(one) for one in given if id(one) not in free]
        exact = tuple([digest for _, digest in held])
        return CallRules(exact=exact, streamed=tuple(streamed), salt=b"%d" % next(_numbers)), held

    def hold(self, future: Future[Any], held: list[tuple[Any, bytes]]) -> None:
        """Take the future of that call."""
        if held:
            self._holders.append(_Holder(future.index, weakref.ref(future), held))

    def catch_up(self) -> None:
        """Move the generators on by what the ended calls have drawn.

        Raises:
            GraphError: a node of release 0.10 has given a call the numbers of another.
        """
        with self._lock:
            while self._guard.old_drawers:
                if self._guard.old_drawers.pop() not in [holder.task for holder in self._holders]:
                    raise GraphError(
                        "two calls have drawn the same numbers on a node of 0.10; run `swarm upgrade`"
                    )
            while self._holders and ((future := self._holders[0].future()) is None or future.done()):
                holder = self._holders.popleft()
                if future is not None:  # else it may yet draw, and all later calls get streams
                    self._apply(holder)

    def _apply(self, holder: _Holder) -> None:
        report = self._guard.reports.pop(holder.task, None)
        ends = {draw.start: draw.end for draw in report.draws.values()} if report else {}
        for generator, digest in holder.held:
            self._busy.discard(id(generator))
            if digest in ends and generators.digest_of_generator(generator) == digest:
                generators.set_state(generator, ends[digest])
