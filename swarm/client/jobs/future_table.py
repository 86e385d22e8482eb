"""Which futures of a job somebody still holds, and whose results the mesh must keep.

Holds futures weakly: a future that is gone appends its task to `dropped` (any thread, no lock), and the
session's thread decides in :meth:`FutureTable.take_released` what that means.
"""

from __future__ import annotations

import itertools
import threading
import weakref
from collections import deque
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

from swarm.client.jobs.futures import Future, replaces
from swarm.client.jobs.outcomes import Outcomes
from swarm.core.errors import SwarmError
from swarm.wire.facts import Output


class FutureTable:
    """The futures of one job.

    Attributes:
        dropped: tasks whose future is gone.
        cancelled: tasks that were cancelled by their submitter, whatever became of them.
        unsent: those of them of which the mesh has not been told.
        remembers: whether all outcomes are kept, since futures may be made after their tasks have ended.
        arrays: the maps that have items without a task, or may get more.
        surplus_done: how many more calls have ended in ranges than ranges have.
        spare_numbers: counts the items that were asked for their task when the job had ended.
        bare: the tasks that do without futures, see :meth:`leave_bare`.
    """

    def __init__(self) -> None:
        self.dropped: Final[deque[int]] = deque()
        self.cancelled: Final[dict[int, None]] = {}
        self.unsent: Final[deque[int]] = deque()
        self._lock = threading.Lock()
        self._first: dict[int, weakref.ref[Future[Any]]] = {}
        self._others: dict[int, list[weakref.ref[Future[Any]]]] = {}
        self._outcomes: dict[int, Sequence[Output | SwarmError]] = {}
        self._kept: dict[int, None] = {}
        self._pinned: set[int] = set()
        self._error: SwarmError | None = None
        self.remembers = False
        self.arrays: Final[list[Any]] = []  # of `ArrayTask`, whose module imports this one
        self.surplus_done = 0
        self.spare_numbers: Final = itertools.count()
        self.bare: Final = Outcomes()

    def register(self, future: Future[Any]) -> None:
        """Take up the future of a task's first output."""
        if not self.remembers:
            self._first[future.index] = weakref.ref(future)
            return
        with self._lock:
            self._first[future.index] = weakref.ref(future)
            outcomes, error = self._outcomes.get(future.index), self._error
        if outcomes is not None:
            future.settle(outcomes[0])
        elif error is not None:
            future.settle(error)

    def register_other(self, future: Future[Any]) -> None:
        """Take up the future of another output, settling it when its task has ended already."""
        with self._lock:
            outcomes = self._outcomes.get(future.index)
            others = self._others.setdefault(future.index, [])
            while others and others[-1]() is None:
                others.pop()
            others.append(weakref.ref(future))  # it keeps the outputs, also when they exist already
        if outcomes is not None:
            future.settle(outcomes[min(future.output, len(outcomes) - 1)])
        elif self._error is not None:
            future.settle(self._error)

    def renumber(self, moved: Mapping[int, int]) -> None:
        """Give the futures of a graph that has not been sent the tasks of an equal one."""
        for future in self.held():
            future.index = moved[future.index]
        self._first = {moved[task]: future for task, future in self._first.items()}
        self._others = {moved[task]: futures for task, futures in self._others.items()}
        self._pinned = {moved[task] for task in self._pinned}
        self.dropped.clear()

    def has_outcome(self, task: int) -> bool:
        """Return whether a task has ended, in a table that `remembers`."""
        return task in self._outcomes

    def leave_bare(self, future: Future[Any]) -> None:
        """Have the outcome of the last task, which has not been sent, go to `bare` instead of its future."""
        self.bare.add(future.index)
        del self._first[future.index]
        future.index = -1  # its loss means nothing

    def is_wanted(self, task: int) -> bool:
        """Return whether somebody holds a future of the task, or may ask for one.

        One that was cancelled counts, for it may still become an argument.
        """
        reference = self._first.get(task)
        if self.remembers or (reference is not None and reference() is not None) or task in self._pinned:
            return True
        if task in self._others:
            return any(other() is not None for other in self._others.get(task, ()))
        return reference is None and task in self.bare

    def cancel(self, task: int) -> None:
        """Take that the submitter cancelled a future of the task."""
        self.cancelled[task] = None
        self.unsent.append(task)

    def is_given_up(self, task: int) -> bool:
        """Return whether the submitter cancelled the task, and holds no other future of it."""
        return task in self.cancelled and all([future.cancelled() for future in self.held_of([task])])

    def mark_kept(self, task: int) -> None:
        """Remember that the mesh was told to keep the task's result for us."""
        if task not in self._pinned and (task in self._first or task not in self.bare):
            self._kept[task] = None

    def pin(self, tasks: Iterable[int]) -> None:
        """Have the results of tasks kept as long as their job, whether or not their futures are held."""
        self._pinned.update(tasks)

    def has_kept(self) -> bool:
        """Return whether the mesh keeps results for us."""
        return bool(self._kept)

    def settle(
        self,
        task: int,
        outcomes: Sequence[Output | SwarmError],
        has_others: bool,
        ran: tuple[str, float] | None = None,
    ) -> None:
        """Give the futures of a task their outcomes; see `Future.settle` for later ones.

        Args:
            outcomes: one for each output, or a single error.
            has_others: the task has several outputs, so that futures of them may still be asked for.
            ran: see `Future.ran`.
        """
        reference = self._first.get(task)
        if reference is None and task in self.bare:
            files = outcomes[1] if len(outcomes) > 1 else None  # those of a map's command
            self.bare.settle(task, outcomes[0], isinstance(files, Output) and files.size > 0)
            return
        others: Sequence[weakref.ref[Future[Any]]] = ()
        if has_others or self.remembers:
            with self._lock:
                known = self._outcomes.setdefault(task, outcomes)
                if any(map(replaces, outcomes, known)):
                    known = self._outcomes[task] = outcomes
                outcomes = known
                others = self._others.get(task, ())
                reference = self._first.get(task)  # it may have been registered since
        future = None if reference is None else reference()
        if future is not None:
            future.ran = ran
            future.settle(outcomes[0])
        if others:
            for other in others:
                extra = other()
                if extra is not None:
                    extra.settle(outcomes[min(extra.output, len(outcomes) - 1)])

    def replace(self, task: int, outcomes: Sequence[Output | SwarmError]) -> None:
        """Give the futures of a task the outcomes that it has had in the script."""
        with self._lock:
            self._outcomes[task] = outcomes
        for future in self.held_of([task]):
            future.replace(outcomes[min(future.output, len(outcomes) - 1)])

    def take_released(self, gone: list[int] | None = None) -> list[int]:
        """Return the tasks whose kept results nobody wants any more, each once.

        Args:
            gone: gets every task of which no future is left, kept or not.
        """
        released: list[int] = []
        for _ in range(len(self.dropped)):
            task = self.dropped.popleft()
            if self.is_wanted(task):
                continue
            self._first.pop(task, None)
            self._others.pop(task, None)
            self._outcomes.pop(task, None)
            if gone is not None:
                gone.append(task)
            if task in self._kept:
                del self._kept[task]
                released.append(task)
        return released

    def held(self) -> list[Future[Any]]:
        """Return the futures that somebody holds."""
        references = [*self._first.values(), *[other for row in list(self._others.values()) for other in row]]
        return [future for reference in references if (future := reference()) is not None]

    def held_of(self, tasks: Iterable[int]) -> list[Future[Any]]:
        """Return the futures of these tasks that somebody holds, in their order."""
        references = [
            one for task in tasks for one in (self._first.get(task), *self._others.get(task, ())) if one
        ]
        return [future for reference in references if (future := reference()) is not None]

    def unsettled_count(self) -> int:
        """Return how many futures that somebody holds are not done."""
        count = 0
        for reference in list(self._first.values()):
            future = reference()
            count += future is not None and not future.done()
        return count

    def leave_behind(self, error: SwarmError) -> None:
        """Do what :meth:`end` does in a forked child: threads that held a lock are gone."""
        self._lock, self._error = threading.Lock(), error
        for future in [*self.held(), *[item for array in self.arrays for item in array.unsettled()]]:
            future.leave_behind(error)

    def end(self, error: SwarmError) -> None:
        """Settle every future that is left, and every later one, with an error."""
        with self._lock:
            self._error, self.bare.error = error, self.bare.error or error
            left = self.held()
        for future in left:
            future.settle(error)
        for array in list(self.arrays):
            array.end(error)
