"""Replacing runs of a task's inputs by groups, so that M tasks which feed R others cost M + R edges.

The executor puts the members back in place of a group, so the pickled arguments stay as they are. Slices
always go through a group. Other inputs do from the second time that a run of `MEMBERS_MIN` is used, and at
once if a run is longer than `MEMBERS_MAX`: the leader handles a group in one step, without a heartbeat.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import chain, groupby
from typing import Final, final

from swarm.client.specs.parts import PendingTask
from swarm.wire.facts import Output, digest_of
from swarm.wire.job_part import GROUP_TAG, TaskOptions
from swarm.wire.messages import ENCODING_SLICE, KIND_GROUP
from swarm.wire.slices import slices_untrusted

MEMBERS_MIN: Final = 16
MEMBERS_MAX: Final = 1_000
SLICES_MIN: Final = 16
"""From so many numbered outputs on, a task writes them as one indexed object."""
_SEEN_MAX: Final = 100_000
_OPTIONS: Final = TaskOptions(tags=(GROUP_TAG,))

Source = tuple[int, int]
"""A task and an output."""
_Key = tuple[bool, tuple[Source, ...]]
"""Whether a group is one of slices, and its members."""


@final
class JobGroups:
    """The groups of one job; used under the lock of its builder.

    Args:
        append: adds a task to the job and returns its number.

    Attributes:
        sliced: the number of slices of each task whose outputs are one indexed object.
    """

    def __init__(self, append: Callable[[PendingTask], int]) -> None:
        self.sliced: dict[int, int] = {}
        self._append = append
        self._tasks: dict[_Key, int] = {}
        self._keys: dict[int, _Key] = {}
        self._by_member: dict[int, dict[int, None]] = {}
        self._by_first: dict[Source, tuple[Source, ...]] = {}
        self._seen: dict[Source, tuple[tuple[Source, ...], int]] = {}

    def number(
        self, sources: list[Source], flat: list[int], may_cut: bool, may_share: bool, is_kept: bool
    ) -> None:
        """Append inputs as numbers of task and output in turn.

        Args:
            sources: consecutive inputs of a task.
            flat: gets the numbers.
            may_cut, may_share: whether results that are no slices may go through groups because they are
                many, and because another task has them too.
            is_kept: whether the mesh keeps new groups until :meth:`forget` returns them.
        """
        sliced = self.sliced
        if not sliced and not may_share and len(sources) <= MEMBERS_MAX:
            flat += chain.from_iterable(sources)
            return
        runs = (
            groupby(sources, lambda source: source[1] if source[0] in sliced else -1)
            if sliced
            else [(-1, sources)]
        )
        for number, run in runs:
            same = tuple(run)
            if number >= 0:
                for members in _cut(tuple([(task, 0) for task, _ in same])):
                    flat += (self._task_of((True, members), is_kept), number)
            elif may_cut and len(same) > MEMBERS_MAX:
                for members in _cut(same):
                    flat += (self._task_of((False, members), is_kept), 0)
            else:
                flat += self._shared(same, is_kept) if may_share else chain.from_iterable(same)

    def members_of(self, task: int) -> list[int]:
        """Return the tasks in a group, none for any other task."""
        return [member for member, _ in self._keys.get(task, (False, ()))[1]]

    def forget(self, tasks: list[int]) -> list[int]:
        """Forget tasks that no later one can use, and return the groups that go with them."""
        gone: list[int] = []
        for member in tasks if self._by_member or self.sliced else ():
            self.sliced.pop(member, None)
            for task in list(self._by_member.get(member, ())):
                gone.append(task)
                key = self._keys.pop(task)
                del self._tasks[key]
                self._by_first.pop(key[1][0], None)
                for other, _ in key[1]:
                    self._by_member.get(other, {}).pop(task, None)
            self._by_member.pop(member, None)
        return gone

    def _shared(self, run: tuple[Source, ...], is_kept: bool) -> list[int]:
        flat: list[int] = []
        at = 0
        while len(run) - at >= MEMBERS_MIN:
            members = self._by_first.get(run[at], ())
            if not members or run[at : at + len(members)] != members:
                members = self._seen_before(run, at)
            if members:
                flat += (self._task_of((False, members), is_kept), 0)
                self._by_first[run[at]] = members
            else:
                flat += run[at]
                self._seen[run[at]] = (run, at)
            at += len(members) or 1
        if len(self._seen) > _SEEN_MAX:
            self._seen.clear()
        return [*flat, *chain.from_iterable(run[at:])]

    def _seen_before(self, run: tuple[Source, ...], at: int) -> tuple[Source, ...]:
        """Return the inputs from a position on that an earlier task had too, if they are enough."""
        earlier, start = self._seen.get(run[at], ((), 0))
        count, most = 0, min(len(run) - at, len(earlier) - start)
        while count < most and run[at + count] == earlier[start + count]:
            count += 1
        if count < MEMBERS_MIN or earlier is run:
            return ()
        for source in run[at : at + count]:
            self._seen.pop(source, None)
        return run[at : at + count]

    def _task_of(self, key: _Key, is_kept: bool) -> int:
        task = self._tasks.get(key)
        if task is None:
            is_sliced, members = key
            count = min([self.sliced[member] for member, _ in members]) if is_sliced else 1
            inputs, payload = [*chain.from_iterable(members)], b"\1" if is_sliced else b""
            task = self._append(
                PendingTask(KIND_GROUP, "group", -1, payload, inputs, count, _OPTIONS, is_kept)
            )
            self._tasks[key], self._keys[task] = task, key
            for member, _ in members:
                self._by_member.setdefault(member, {})[task] = None
        return task


def _cut(run: tuple[Source, ...]) -> list[tuple[Source, ...]]:
    return [run[start : start + MEMBERS_MAX] for start in range(0, len(run), MEMBERS_MAX)]


def slice_outcomes(output: Output, count: int) -> list[Output]:
    """Return what the futures of an indexed output know: each slice if it came inline, else one for all.

    The size of that one is the mean, and fetching it gives the future's own slice.
    """
    if output.data is None:
        return [Output(output.digest, output.size // count, ENCODING_SLICE, None)]
    return [Output(digest_of(data), len(data), kind, data) for data, kind in slices_untrusted(output.data)]
