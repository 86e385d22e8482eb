"""The items of a long `map` of short calls, which travel as ranges (`swarm.wire.ranges`).

An item is held here, then is at a position of a range, whose report settles it or hands it back. It gets a
task of its own when ranges do not pay, or when something needs its number, such as a task that has it as an
argument. For a held item that task is the plain call. For one in a range that does not report in time it is a
sequel, which waits for the range in the mesh and makes the call only if the range has not. So no call is made
twice unless something fails.

The user's thread adds items, and a trio task of the session sends them. `_lock` guards where an item is. It
is taken before that of the builder, and no waker runs under it.
"""

from __future__ import annotations

import contextlib
import contextvars
import threading
import time
from collections import deque
from collections.abc import Awaitable, Callable, Iterable
from typing import Any, Final, final

import trio

from swarm.client.jobs.building.pending import PENDING_COUNT_MAX
from swarm.client.jobs.futures import Future, settle_quietly
from swarm.client.jobs.job import ClientJob, Owner
from swarm.client.jobs.maps.range_sizes import SIZE_MIN, RangeSizes
from swarm.client.jobs.task_errors import error_of
from swarm.client.specs.options import changed
from swarm.client.specs.parts import Data
from swarm.core.errors import DecodeError, SwarmError
from swarm.wire.codec import pack
from swarm.wire.facts import Failure, Output
from swarm.wire.job_part import TaskOptions
from swarm.wire.messages import ERROR_CANCELLED
from swarm.wire.ranges import (
    RANGE,
    SEQUEL,
    STOP_AGAIN,
    STOP_APART,
    STOP_END,
    STOP_OWN,
    STOP_STALLED,
    RangeReport,
    is_final,
    range_report_untrusted,
)

HEAD_COUNT: Final = 1000
"""The first items of every map are ordinary tasks; they measure the function."""
CALL_BYTES_MAX: Final = 4096
RANGE_BYTES_MAX: Final = 56 * 1024
HELD_BYTES_MAX: Final = 4 * 1024 * 1024
RANGES_PER_SLOT: Final = 3
SINGLES_PER_SLOT: Final = 32
TICK_S: Final = 0.25
BURST_MIN: Final = 16
BURST_MAX: Final = 2048
"""In each tick without progress of ranges, twice as many items become tasks as in the one before: those in
the mesh may be waiting for them, and slow ones belong where the leader can place them."""
OVERDUE_S: Final = 0.15
REPORT_WAIT_S: Final = 5.0
"""How long after it was sent a range is waited for by whoever passes one of its items to a task."""
_FULL_LOOK_S: Final = 0.005
_CANCELLED: Final = RangeReport([], b"", STOP_APART, Failure(ERROR_CANCELLED, "", "it was cancelled"))


def fits_ranges(options: TaskOptions) -> bool:
    """Return whether options mean the same for several calls together as for each."""
    has_limits = options.memory_bytes or options.disk_bytes or options.timeout_s or options.crashes_max
    is_placed = options.tags or options.resources or options.hints or options.cpus != 1
    has_copies = options.validation or options.is_speculative or options.replicas > 1
    return not (has_limits or is_placed or has_copies)


@final
class Item(Future[Any]):
    """The future of one call. Its `index` is -1 until it has a task of its own.

    Attributes:
        call: its pickled arguments, until it is done or has a task.
        range, position: where it is in the mesh; `range` is None while it is held and when it is done.
        host: the future of the range whose last call this is, if that is slow or has asked for its task.
        is_reported: a range has settled it, so that a task of its own only repeats the outcome.
        has_died: it was in a range that was interrupted.
    """

    __slots__ = ("array", "call", "is_reported", "position", "range")
    array: ArrayTask
    call: bytes
    is_reported: bool
    position: int
    range: _Range | None
    host: Future[Any] | None = None
    has_died = is_dismissed = False

    @property
    def task(self) -> int:
        """The number of its own task, which it gets now; after the job, a number that no task has."""
        try:
            return self.array.task_of(self)
        except SwarmError:
            if not self.array.job.is_finished():
                raise
        self.index = self.array.job.builder.task_count() + next(self.array.job.table.spare_numbers)
        return self.index

    def own_task(self) -> int:
        """Return the number of its own task, which it gets now if it has none."""
        if self.index < 0 and self.range is not None:
            self.array.wait_for_report(self)
        return self.array.task_of(self)

    def running_task(self) -> int:
        """Return the task that makes or made this call and no later one, -1 for none."""
        return self.host.index if self.host is not None else -1 if self.is_reported else self.index

    def task_name(self) -> str:
        """Return the name of the map's calls."""
        return self.array.name

    def dismiss(self) -> None:
        """As for any future; remembered until it has a task."""
        self.is_dismissed = True
        if self.index >= 0:
            super().dismiss()

    def cancel(self) -> bool:
        """As for any future. A range is cancelled once all its calls are."""
        is_cancelled = super().cancel()
        self.array.wake()
        return is_cancelled


@final
class _Range:
    """A range in the mesh.

    Attributes:
        future: of its task.
        sent_at: by `time.monotonic`.
        items: those that it may still report on, in order.
    """

    def __init__(self, items: list[Item]) -> None:
        self.items = items
        self.sent_at = time.monotonic()
        self.future: Future[Any]


@final
class ArrayTask:
    """The items of one `map` behind its head.

    Args:
        job, mesh: of the session.
        function, name, options: of every call.
    """

    def __init__(self, job: ClientJob, mesh: Owner, function: Data, name: str, options: TaskOptions) -> None:
        self.job = job
        self.name = name
        self._mesh = mesh
        self._function = function
        # Held items leave later, but see the folder that the others see.
        self._options = changed(options, environment=options.environment or job.builder.setup.environment)
        self._context = contextvars.copy_context()
        self._lock = threading.Condition(threading.Lock())
        self._paused_until = 0.0
        self._held: deque[Item] = deque()  # those that are done or have a task are skipped
        self._ranges: list[_Range] = []
        self._singles: set[Future[Any]] = set()
        self._durations: deque[float] = deque()
        self._sizes = RangeSizes()
        self._slots = 0
        self._work = trio.Event()
        self._error: SwarmError | None = None
        self._is_open = True
        self._is_plain = False
        self._is_waking = self._is_hungry = self._has_progress = False

    # The user's thread

    def add_all(
        self,
        futures: list[Any],
        rows: Iterable[tuple[Any, ...]],
        dump: Callable[[tuple[Any, ...]], bytes | None],
        start: Callable[[tuple[Any, ...]], object],
        ask: Callable[[str, dict[str, object]], Awaitable[Any]],
    ) -> None:
        """Add an item for each row of arguments, and append its future to those of the head.

        Args:
            futures, rows: as said.
            dump: pickles arguments; returns None where that does not suffice.
            start: submits an ordinary task.
            ask: asks the mesh a question.
        """
        job, held, room = self.job, self._held, HELD_BYTES_MAX
        for future in futures:
            self._watch_single(future)
        job.table.arrays.append(self)
        try:
            self._mesh.in_session(lambda: trio.lowlevel.spawn_system_task(self._drive, ask))
            for args in rows:
                call = dump(args) if self._is_open and not self._is_plain else None
                if call is None or len(call) > CALL_BYTES_MAX:
                    futures.append(start(args))
                    continue
                item = Item(job, -1)
                item.array = self
                item.call = call
                item.range = None
                item.is_reported = False
                held.append(item)
                futures.append(item)
                if self._is_hungry:
                    self.wake()
                room -= len(call) + 200
                if room < 0:
                    room, most = HELD_BYTES_MAX, min(PENDING_COUNT_MAX, 8 * HELD_BYTES_MAX // len(call))
                    while len(held) > most and self._is_open and job.builder.link.hurry():
                        time.sleep(_FULL_LOOK_S)
        finally:
            self.close()
            if self._error is not None:
                self.end(self._error)

    def close(self) -> None:
        """Take no more items; those that are here go on."""
        self._is_open = False
        self.wake()

    def end(self, error: SwarmError) -> None:
        """Settle every item that is left with an error: the job has ended."""
        with self._lock:
            self._error = error
            self._is_open = False
            left = self.unsettled()
        for item in left:
            item.settle(error)
        with self._lock:
            self._lock.notify_all()
        self.wake()

    def unsettled(self) -> list[Item]:
        """Return the items that are held or in ranges."""
        return [*self._held.copy(), *[item for one in list(self._ranges) for item in one.items]]

    def has_range(self, task: int) -> bool:
        """Return whether a task is one of its ranges."""
        return any([one.future.index == task for one in list(self._ranges)])

    def surplus(self) -> int:
        """Return about how many more unfinished calls there are than the mesh has tasks for."""
        return len(self._held) + sum([len(one.items) - 1 for one in list(self._ranges)])

    def wake(self) -> None:
        """Have the items looked at soon."""
        if not self._is_waking:
            self._is_waking = True
            self._is_hungry = False
            self._mesh.in_session(lambda: self._work.set())  # noqa: PLW0108 - the event of that moment

    def wait_for_report(self, item: Item) -> None:
        """Wait until an item has left its range: a sequel would tie it to a slow call that may come before.

        No ranges leave meanwhile, or whoever passes all items to a task would wait for them all.
        """
        one = item.range
        if one is not None and self.job.builder.link.hurry():
            self._paused_until = one.sent_at + REPORT_WAIT_S
            with self._lock:
                self._lock.wait_for(
                    lambda: item.range is None or item.host or item.done(),
                    one.sent_at + REPORT_WAIT_S - time.monotonic(),
                )
            self._paused_until = time.monotonic() + TICK_S

    def task_of(self, item: Item) -> int:
        """Give an item a task of its own, unless it has one, and return the number of that."""
        with self._lock:
            self._adopt(item)
        return item.index

    def _adopt(self, item: Item) -> None:
        if item.index >= 0:
            return
        outcome, payload, inputs = item.outcome(), item.call, []
        if outcome is not None:
            report = _CANCELLED
            if isinstance(outcome, Output):
                report = RangeReport([outcome.data or b""], bytes([outcome.encoding]), STOP_END)
            payload = SEQUEL + pack([b"", 0, False, report.to_wire()])
        elif item.range is not None:
            payload = SEQUEL + pack([item.call, item.position, self._options.retries > 0, b""])
            inputs = [(item.range.future.index, 0), (item.range.future.index, 1)]
        add = self.job.builder.add_pickled
        self._context.run(add, item, self.name, self._function, payload, self._options, inputs)
        item.call = b""
        if item.cancelled():  # perhaps by another thread, which has not seen the number
            self.job.cancel_task(item.index)
        if item.is_dismissed:
            self.job.dismiss(item.index)

    def _watch_single(self, future: Future[Any]) -> None:
        self._singles.add(future)
        future.add_waker(self._on_single)

    def _on_single(self, future: Future[Any]) -> None:
        self._singles.discard(future)
        if future.ran is not None and not self._is_plain:
            self._durations.append(future.ran[1])
        self.wake()

    # The session's thread

    async def _drive(self, ask: Callable[[str, dict[str, object]], Awaitable[Any]]) -> None:
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._count_slots, ask)
                await self._send_all(nursery)
                nursery.cancel_scope.cancel()
        except* SwarmError as errors:  # the job is full, or has ended
            self.end(next(error for error in errors.exceptions if isinstance(error, SwarmError)))
        finally:
            self.job.table.arrays.remove(self)
            self._singles.clear()
            self._is_waking = True  # nobody is left to wake

    async def _count_slots(self, ask: Callable[[str, dict[str, object]], Awaitable[Any]]) -> None:
        while True:
            with contextlib.suppress(SwarmError):
                self._slots = slots_for_ranges(await ask("nodes", {}))
                self._is_plain = self._is_plain or not self._slots
                self._work.set()
            await trio.sleep(10 * TICK_S)

    async def _send_all(self, nursery: trio.Nursery) -> None:
        tick_at, burst = trio.current_time() + TICK_S, BURST_MIN
        while self._error is None and (self._is_open or self._held or self._ranges):
            self._work = trio.Event()
            self._is_waking = False
            while self._durations:
                self._sizes.take_calls(1, self._durations.popleft())
                self._has_progress = self._sizes.size() > 1
            for one in self._ranges:
                if all(map(Future.cancelled, one.items)):
                    one.future.cancel()  # it goes on while a sequel needs it
            self._send_some(nursery)
            if trio.current_time() >= tick_at:
                is_stuck = bool(self._held) and not self._has_progress
                self._send_singles(burst if is_stuck else 0)
                burst = min(2 * burst, BURST_MAX) if is_stuck else BURST_MIN
                tick_at = trio.current_time() + TICK_S
                self._has_progress = False
            if self._is_open or self._held or self._ranges:
                with trio.move_on_at(tick_at):
                    await self._work.wait()

    def _send_some(self, nursery: trio.Nursery) -> None:
        size = self._sizes.size()
        self._is_plain = self._is_plain or self._sizes.is_futile()
        self._is_hungry = True  # before the held items are counted, so that none added later is missed
        if self._is_plain:
            self._send_singles(len(self._held))
        elif size == 1:
            self._send_singles(SINGLES_PER_SLOT * self._slots - len(self._singles))
        elif time.monotonic() >= self._paused_until:
            share = -(-len(self._held) // max(self._slots, 1))
            while self._held and len(self._ranges) < RANGES_PER_SLOT * self._slots:
                if one := self._send_range(min(size, max(SIZE_MIN, share))):
                    nursery.start_soon(self._follow, one)
        self._is_hungry = not self._held

    def _send_singles(self, count: int) -> None:
        while count > 0 and self._held and not self.job.builder.pending.is_full():
            item = self._held[0]  # it stays here if the job refuses it, for `end` to settle
            if item.index < 0 and not item.done():
                self.task_of(item)
                self._watch_single(item)
                count -= 1
            _ = self._held.popleft()

    def _send_range(self, size: int) -> _Range | None:
        items: list[Item] = []
        one, held, room = _Range(items), self._held, RANGE_BYTES_MAX
        with self._lock:
            while held and len(items) < size and room > 0:
                item = held.popleft()
                if item.index < 0 and not item.done():
                    item.range = one
                    item.position = len(items)
                    items.append(item)
                    room -= len(item.call) + 3
            if not items:
                return None
            one.future = Future(self.job, -1)
            self._ranges.append(one)
            payload = RANGE + pack([[item.call for item in items], time.time(), self._sizes.lease_s])
            add = self.job.builder.add_pickled
            self._context.run(
                add, one.future, self.name, self._function, payload, self._options, (), ("0", "1")
            )
            self.job.dismiss(one.future.index)  # if it fails, each call meets its own fate
        return one

    async def _follow(self, one: _Range) -> None:
        def on_stall(told: tuple[bytes, int]) -> None:
            with contextlib.suppress(DecodeError):
                if not one.future.done():
                    self._take(one, range_report_untrusted(told[0]))

        with trio.move_on_after(OVERDUE_S):
            await one.future.wait_done()
        unsubscribe = one.future.subscribe(on_stall)
        await one.future.wait_done()
        unsubscribe()
        try:
            packed = one.future[1].outcome()
            if not isinstance(packed, Output):
                raise DecodeError("the range has failed")
            report = range_report_untrusted(packed.data or await self.job.fetch(one.future.index, 1))
        except SwarmError:
            self._is_plain = self._is_plain or not one.future.cancelled()
            report = RangeReport([], b"", STOP_END)
        if isinstance(error := one.future.outcome(), SwarmError) and (
            report.values or report.stop == STOP_APART
        ):
            # Files could not be committed. They are the last call's, since one that writes ends its range.
            last = len(report.values) - (report.stop != STOP_APART)
            for item in [item for item in one.items if item.position == last]:
                item.settle(error)
        self._take(one, report)

    def _take(self, one: _Range, report: RangeReport) -> None:
        """Settle the items that a range reports on, and hold those again that it leaves."""
        first, is_stalled = one.items[0].position, report.stop == STOP_STALLED
        if len(report.values) < first:  # of a second run, which has not come as far as the first
            if is_stalled:
                return
            report = RangeReport([], b"", STOP_AGAIN if report.stop == STOP_AGAIN else STOP_END)
        with self._lock:
            if self._error is not None:
                return
            values = zip(report.values[first:], report.encodings[first:], strict=True)
            outputs = [Output(b"", len(data), encoding, data) for data, encoding in values]
            made, rest = one.items[: len(outputs)], one.items[len(outputs) :]
            ran = (report.node, report.elapsed_s / max(len(report.values), 1))
            watched = settle_quietly(made, outputs, ran)
            for item in made:
                item.call = b""
                item.range = None
                item.is_reported = True
            if made and report.stop == STOP_OWN:
                made[-1].host = one.future
            last = rest.pop(0) if rest and (is_stalled or report.stop == STOP_APART) else None
            if last is not None:
                last.host = one.future if is_stalled else None
                if not is_stalled and not last.done():
                    self._adopt(last)  # its sequel has the large result, or the failure and the retries
                    last.range = None
            self._hand_back(rest, report.stop == STOP_AGAIN)
            if last is not None and is_stalled:
                one.items = [last]
            elif not is_stalled:
                self._ranges.remove(one)
            self._lock.notify_all()
        self.job.table.surplus_done += len(made) - (not is_stalled)
        self._sizes.take_report(report)
        self._has_progress = self._has_progress or (len(made) > 1 and self._sizes.size() > 1)
        self._work.set()
        for future in watched:
            future.notify()
        if last is not None and report.failure and is_final(report.failure, self._options.retries > 0):
            last.is_reported = True
            last.settle(error_of(report.failure, self.name, report.node))  # its sequel may wait for a slot

    def _hand_back(self, items: list[Item], has_died: bool) -> None:
        # The leader also counts an attempt when it moves a waiting task, so the first time is no proof.
        is_split = has_died and any([item.has_died or item.host for item in items])
        for item in reversed(items):
            item.range = None
            if has_died or item.host:
                item.has_died = has_died
                item.host = None
            if is_split and not item.done():
                self._adopt(item)
            else:
                self._held.appendleft(item)


def slots_for_ranges(nodes: object) -> int:
    """Return the slots in the mesh's answer to "nodes", at least 1; 0 if it is no list."""
    if not isinstance(nodes, list):
        return 0
    there = [node for node in nodes if node["state"] in ("alive", "suspect")]
    return max(1, round(sum([node["slots"] or 0 for node in there])))
