"""The items of a long `map` of short calls, which travel as ranges (`swarm.wire.ranges`).

The future of an item has no task at first. The item is *held* here until it leaves in a range, whose report
settles it or hands it back, or until it becomes a task of its own. That it does whenever ranges do not pay or
do not come back, and whenever something needs its number, such as a task that has it as an argument.

An item that needs a number while it is in a range gets a *reserved* task, which keeps later tasks of the job
in the client until the range has reported. It then becomes the plain call, or a sequel if the call was made.
If the range is silent for `RESERVED_S`, it becomes a sequel that waits for the range in the mesh.
So no call is made twice unless something fails.

The thread of the user adds items, and a trio task in the thread of the session sends them. `_lock` guards
where an item is; it is taken before that of the builder, and no waker runs under it.
"""

from __future__ import annotations

import contextlib
import threading
import time
import weakref
from collections import OrderedDict, deque
from collections.abc import Awaitable, Callable, Iterable
from typing import Any, Final, TypeAlias, final

import trio

from swarm.client.interrupts import deferred_interrupts
from swarm.client.jobs.builder import PENDING_COUNT_MAX
from swarm.client.jobs.events import ItemFeed
from swarm.client.jobs.futures import BaseFuture, settle_quietly
from swarm.client.jobs.job import ClientJob, Owner
from swarm.client.jobs.range_sizes import SIZE_MIN, RangeSizes
from swarm.client.jobs.task_errors import error_of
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
RESERVED_S: Final = 5.0
"""A range may be queued behind calls that only a later task, or a cancellation behind that, will end."""
_FULL_LOOK_S: Final = 0.005

Item: TypeAlias = BaseFuture[Any]


def fits_ranges(options: TaskOptions) -> bool:
    """Return whether options mean the same for several calls together as for each."""
    has_limits = options.memory_bytes or options.disk_bytes or options.timeout_s or options.crashes_max
    is_placed = options.tags or options.resources or options.hints or options.cpus != 1
    has_copies = options.validation or options.is_speculative or options.replicas > 1
    return not (has_limits or is_placed or has_copies)


@final
class _Range:
    """A range in the mesh.

    Attributes:
        future: of its task.
        calls: the items that it may still report on, in order, with their pickled arguments.
        first: the position of the first of them in the range.
        reserved: those of them whose tasks wait for the report.
        reserved_s: for how long some have.
    """

    def __init__(self, future: Item, calls: dict[Item, bytes]) -> None:
        self.future: Final = future
        self.calls = calls
        self.first = 0
        self.reserved: Final[set[Item]] = set()
        self.reserved_s = 0.0


@final
class ArrayTask:
    """The items of one `map` behind its head.

    Args:
        job, mesh: of the session.
        function, name, options: of every call.

    Attributes:
        name: of every call.
    """

    def __init__(self, job: ClientJob, mesh: Owner, function: Data, name: str, options: TaskOptions) -> None:
        self.name: Final = name
        self._job, self._mesh = job, mesh
        self._function, self._options = function, options
        self._lock = threading.Lock()
        self._held: OrderedDict[Item, bytes] = OrderedDict()
        self._ranges: list[_Range] = []
        self._singles: set[Item] = set()
        self._durations: deque[float] = deque()
        self._suspects: weakref.WeakSet[Item] = weakref.WeakSet()
        self._hosts: weakref.WeakKeyDictionary[Item, Item] = weakref.WeakKeyDictionary()
        self._reported: weakref.WeakSet[Item] = weakref.WeakSet()  # their tasks only repeat an outcome
        self._sizes = RangeSizes()
        self._slots = 0
        self._work = trio.Event()
        self._error: SwarmError | None = None
        self._is_open, self._is_plain = True, False
        self._is_waking = self._is_hungry = self._has_cancels = self._has_progress = False

    # The thread of the user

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
        job, held, make_future = self._job, self._held, self._mesh.make_future
        for future in futures:
            self._watch_single(future)
        job.table.arrays.append(self)
        room = HELD_BYTES_MAX
        try:
            self._mesh.in_session(lambda: trio.lowlevel.spawn_system_task(self._drive, ask))
            for args in rows:
                call = dump(args) if self._is_open and not self._is_plain else None
                if call is None or len(call) > CALL_BYTES_MAX:
                    futures.append(start(args))
                    continue
                future = make_future(job, -1, 0)
                future.array = self
                held[future] = call
                futures.append(future)
                if self._is_hungry:
                    self._wake()
                room -= len(call) + 200
                if room < 0:
                    room = HELD_BYTES_MAX
                    self._wait_for_room(len(call))
        finally:
            self.close()
            if self._error is not None:
                self.end(self._error)

    def close(self) -> None:
        """Take no more items; those that are here go on."""
        self._is_open = False
        self._wake()

    def end(self, error: SwarmError) -> None:
        """Settle every item that is left with an error: the job has ended."""
        with self._lock:
            self._error, self._is_open = error, False
            left = self.unsettled()
        for future in left:
            future.settle(error)
        self._wake()

    def unsettled(self) -> list[Item]:
        """Return the items that are held or in ranges."""
        return [*list(self._held), *[future for one in list(self._ranges) for future in list(one.calls)]]

    def surplus(self) -> int:
        """Return how many more unfinished calls there are than the mesh has tasks for."""
        return len(self._held) + sum([len(one.calls) - 1 for one in list(self._ranges)])

    def on_cancel(self, future: Item) -> None:
        """Take that an item was cancelled."""
        with self._lock:
            self._held.pop(future, None)
            self._has_cancels = True
        self._wake()

    def running_task(self, future: Item) -> int:
        """Return the task that makes or made the call of an item and no later one, -1 for none."""
        host = self._hosts.get(future)
        if host is not None:
            return host.index
        return -1 if future in self._reported else future.index

    def task_of(self, future: Item) -> int:
        """Give an item a task of its own, unless it has one, and return the number of that."""
        with deferred_interrupts(), self._lock:  # a task left reserved would keep back all later ones
            outcome = future.outcome()
            if future.index >= 0:
                pass
            elif isinstance(outcome, Output):
                self._repeat(future, outcome)
            elif outcome is not None:
                failure = Failure(ERROR_CANCELLED, "", "it was cancelled", "", b"")
                report = RangeReport([], b"", STOP_APART, failure).to_wire()
                self._adopt(future, SEQUEL + pack([b"", 0, False, report]))
            elif future in self._held:
                self._adopt(future, self._held[future])
                del self._held[future]
            else:
                one = next(one for one in self._ranges if future in one.calls)
                if future in self._hosts:
                    self._continue(one, future, one.first)
                else:
                    self._adopt(future, None)
                    one.reserved.add(future)
        return future.index

    def number_of(self, future: Item) -> int:
        """Do what :meth:`task_of` does; when the job has ended, the item gets a number that no task has."""
        try:
            return self.task_of(future)
        except SwarmError:
            if not self._job.is_finished():
                raise
        future.index = self._job.builder.task_count() + next(self._job.table.spare_numbers)
        return future.index

    def _wait_for_room(self, call_bytes: int) -> None:
        most = min(PENDING_COUNT_MAX, 8 * HELD_BYTES_MAX // call_bytes)
        while len(self._held) > most and self._is_open and self._job.builder.hurry():
            time.sleep(_FULL_LOOK_S)

    def _wake(self) -> None:
        if not self._is_waking:
            self._is_waking, self._is_hungry = True, False
            self._mesh.in_session(lambda: self._work.set())  # noqa: PLW0108 - the event of that moment

    # Tasks of single items; under the lock

    def _adopt(self, future: Item, payload: bytes | None, inputs: Iterable[int] = ()) -> None:
        """Make an item a task, or fill the one that is reserved for it; without a payload reserve one."""
        builder = self._job.builder
        if future.index < 0:
            builder.reserve(future, self.name, self._function, self._options)
            if future.cancelled():  # by another thread, which may not have seen the number
                self._job.cancel_task(future.index)
        if payload is not None:
            builder.fill(future.index, payload, inputs)

    def _repeat(self, future: Item, output: Output) -> None:
        """Make an item a sequel that returns its result."""
        report = RangeReport([output.data or b""], bytes([output.encoding]), STOP_END)
        self._adopt(future, SEQUEL + pack([b"", 0, False, report.to_wire()]))
        self._reported.add(future)

    def _continue(self, one: _Range, future: Item, position: int) -> None:
        """Make an item a sequel that waits for its range."""
        payload = SEQUEL + pack([one.calls[future], position, self._options.retries > 0, b""])
        self._adopt(future, payload, (one.future.index, 0, one.future.index, 1))
        one.reserved.discard(future)

    def _watch_single(self, future: Item) -> None:
        self._singles.add(future)
        future.add_waker(self._on_single)

    def _on_single(self, future: Item) -> None:
        self._singles.discard(future)
        if future.ran is not None and not self._is_plain:
            self._durations.append(future.ran[1])
        self._wake()

    # The thread of the session

    async def _drive(self, ask: Callable[[str, dict[str, object]], Awaitable[Any]]) -> None:
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._count_slots, ask)
                await self._send_all(nursery)
                nursery.cancel_scope.cancel()
        except* SwarmError as errors:  # the job is full, or has ended
            self.end(next(error for error in errors.exceptions if isinstance(error, SwarmError)))
        finally:
            self._job.table.arrays.remove(self)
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
            self._work, self._is_waking = trio.Event(), False
            while self._durations:
                self._sizes.take_calls(1, self._durations.popleft())
                self._has_progress = self._sizes.size() > 1
            self._cancel_ranges()
            self._send_some(nursery)
            if trio.current_time() >= tick_at:
                self._fill_overdue()
                is_stuck = bool(self._held) and not self._has_progress
                self._send_singles(burst if is_stuck else 0)
                burst = min(2 * burst, BURST_MAX) if is_stuck else BURST_MIN
                tick_at, self._has_progress = trio.current_time() + TICK_S, False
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
        else:
            size = min(
                size, max(SIZE_MIN, -(-len(self._held) // max(self._slots, 1)))
            )  # a share for each slot
            while len(self._held) > 1 and len(self._ranges) < RANGES_PER_SLOT * self._slots:
                nursery.start_soon(self._follow, self._send_range(size))
            if len(self._held) == 1:
                self._send_singles(1)
        self._is_hungry = not self._held

    def _send_singles(self, count: int) -> None:
        for _ in range(count):
            with self._lock:
                if not self._held or self._job.builder.is_full():
                    return
                future, call = self._held.popitem(last=False)  # in one step: items are added without the lock
                try:
                    self._adopt(future, call)
                except SwarmError:
                    self._held[future] = call  # `end` settles it
                    raise
            self._watch_single(future)

    def _send_range(self, size: int) -> _Range:
        calls: dict[Item, bytes] = {}
        room, take = RANGE_BYTES_MAX, self._held.popitem
        with self._lock:
            one = _Range(self._mesh.make_future(self._job, -1, 0), calls)
            self._ranges.append(one)
            for _ in range(min(size, len(self._held))):
                future, call = take(False)
                calls[future] = call
                room -= len(call) + 3
                if room < 0:
                    break
            payload = RANGE + pack([list(calls.values()), time.time(), self._sizes.lease_s])
            self._job.builder.reserve(one.future, self.name, self._function, self._options, ("0", "1"))
            self._job.builder.fill(one.future.index, payload, ())
        return one

    def _fill_overdue(self) -> None:
        with self._lock:
            for one in [one for one in self._ranges if one.reserved]:
                one.reserved_s += TICK_S
                if one.reserved_s >= RESERVED_S:
                    for position, future in enumerate(one.calls, one.first):
                        if future in one.reserved:
                            self._continue(one, future, position)

    def _cancel_ranges(self) -> None:
        if self._has_cancels:
            self._has_cancels = False
            for one in list(self._ranges):
                if not one.reserved and all(map(BaseFuture.cancelled, one.calls)):
                    one.future.cancel()

    async def _follow(self, one: _Range) -> None:
        ended = trio.Event()
        one.future.add_waker(lambda _future: self._mesh.in_session(ended.set))
        with trio.move_on_after(OVERDUE_S):
            await ended.wait()
        if not one.future.done():
            feed = ItemFeed(one.future.index, lambda told: self._on_stall(one, told[0]))
            self._job.open_feed(feed)
            await ended.wait()
            self._job.close_feed(feed)
        try:
            packed = self._job.output_future(one.future, 1).outcome()
            if not isinstance(packed, Output):
                raise DecodeError("the range has failed")
            report = range_report_untrusted(packed.data or await self._job.fetch(one.future.index, 1))
        except SwarmError:  # as on a node of an older release; each call will meet its own fate
            self._is_plain = self._is_plain or not one.future.cancelled()
            report = RangeReport([], b"", STOP_END)
        self._take(one, report)

    def _on_stall(self, one: _Range, told: bytes) -> None:
        with contextlib.suppress(DecodeError):
            if not one.future.done():
                self._take(one, range_report_untrusted(told))

    def _take(self, one: _Range, report: RangeReport) -> None:
        """Settle the items that a range reports on, and hold those again that it leaves."""
        with self._lock:
            if self._error is not None:
                return
            if len(report.values) < one.first:  # of a second run, which has not come as far as the first
                if report.stop == STOP_STALLED:
                    return
                report = RangeReport([], b"", STOP_AGAIN if report.stop == STOP_AGAIN else STOP_END)
            values, encodings = report.values[one.first :], report.encodings[one.first :]
            futures = list(one.calls)
            made, rest = futures[: len(values)], futures[len(values) :]
            outputs = [
                Output(b"", len(data), code, data) for data, code in zip(values, encodings, strict=True)
            ]
            if report.stop == STOP_OWN and made:
                self._hosts[made[-1]] = one.future
            for future, output in zip(made, outputs, strict=False) if one.reserved else ():
                if future in one.reserved:
                    self._repeat(future, output)
            ran = (report.node, report.elapsed_s / max(len(report.values), 1))
            watched = settle_quietly(made, outputs, ran)
            last = rest.pop(0) if rest and report.stop in (STOP_APART, STOP_STALLED) else None
            self._hand_back(one, rest, report.stop == STOP_AGAIN)
            self._take_last(one, last, report)
        self._job.table.surplus_done += len(made) - (report.stop != STOP_STALLED)
        self._sizes.take_report(report)
        self._has_progress = self._has_progress or (len(made) > 1 and self._sizes.size() > 1)
        self._work.set()
        for future in watched:
            future.notify()
        failure = report.failure
        if last is not None and failure is not None and is_final(failure, self._options.retries > 0):
            self._reported.add(last)
            last.settle(error_of(failure, self.name, report.node))  # its sequel may wait for a slot

    def _take_last(self, one: _Range, last: Item | None, report: RangeReport) -> None:
        """Take the item behind the values of a report: it still runs, or its outcome needs a task."""
        is_stalled = report.stop == STOP_STALLED
        if last is not None:
            is_needed = not is_stalled and last.index < 0 and not last.done()
            if is_needed or last in one.reserved:
                self._continue(one, last, len(report.values))
            if not is_stalled:
                self._hosts.pop(last, None)
        if last is not None and is_stalled:
            self._hosts[last], self._has_cancels = one.future, True
            one.calls, one.first = {last: one.calls[last]}, len(report.values)
        else:
            one.calls = {}
        one.reserved.clear()
        if not is_stalled:
            self._ranges.remove(one)

    def _hand_back(self, one: _Range, rest: list[Item], has_died: bool) -> None:
        # The leader also counts an attempt when it moves a waiting task, so the first time is no proof.
        is_split = has_died and any([future in self._suspects or future in self._hosts for future in rest])
        if has_died:
            self._suspects.update(rest)
        for future in reversed(rest):
            self._hosts.pop(future, None)
            if future in one.reserved or (is_split and future.index < 0 and not future.done()):
                self._adopt(future, one.calls[future])
            elif future.index < 0 and not future.done():
                self._held[future] = one.calls[future]
                self._held.move_to_end(future, last=False)


def slots_for_ranges(nodes: object) -> int:
    """Return the slots in the mesh's answer to "nodes", at least 1; 0 if a node is too old for ranges."""
    if not isinstance(nodes, list):
        return 0
    there = [node for node in nodes if node["state"] in ("alive", "suspect")]
    if not all([node.get("version") for node in there]):
        return 0
    return max(1, round(sum([node["slots"] or 0 for node in there])))
