"""The thread of a pool: starts chunks as workers have room, delivers results, and runs the callbacks.

Chunks go to the mesh until one needs the user's computer. From then on they all go to the real pool.
"""

from __future__ import annotations

import contextlib
import io
import itertools
import math
import os
import pickle
import sys
import threading
from collections import Counter, defaultdict, deque
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import CancelledError
from dataclasses import dataclass, field
from functools import partial
from importlib import import_module
from queue import Empty, SimpleQueue
from typing import Any, Final, final

import swarm
from swarm.adapter import release_slot
from swarm.pools.calls import NeedsClient, Outcome
from swarm.pools.remote import Remote
from swarm.pools.session import current_session, say
from swarm.pools.snapshot.standby import Standby
from swarm.pools.work import BUDGET_S, Pace, Work
from swarm.pools.worker.output import AHEAD_S, Output, show

_CHUNKS_PER_SLOT: Final = 6
"""The leader gives a slow node work only if it sees enough of it."""
_RUNNING_BYTES_MAX: Final = 64 * 1024 * 1024
_STOP_S: Final = 5.0
_START_S: Final = 60.0
_QUIET_S: Final = 15.0
_STALE_MAX: Final = 5
"""So often a chunk starts again for a folder that another has made; a hidden one never reaches it."""


@dataclass(eq=False)
class _Chunk:
    work: Work
    start: int
    items: Sequence[Any]
    size_bytes: int = 0
    node: str = ""
    stale_count: int = 0
    future: swarm.Future[Any] | None = None
    unsubscribe: Callable[[], object] = tuple
    shown: Output = field(default_factory=list)


@final
class Dispatcher:
    """Runs the work of one pool, and holds the pool only while it has some. Any thread may call its methods.

    Args:
        standby, tasks_max: as for `Remote`.
        limit: how many calls may run at once on the mesh, 0 for any number.
        local_count: how many workers the real pool has.
        traceback: makes the cause of a call's error from the text of its traceback.
    """

    def __init__(
        self,
        standby: Standby | None,
        limit: int,
        local_count: int,
        tasks_max: int,
        traceback: Callable[[str], BaseException],
    ) -> None:
        self._standby, self._limit, self._local_count, self._traceback = (
            standby,
            limit,
            local_count,
            traceback,
        )
        self._events: SimpleQueue[Callable[[], object]] = SimpleQueue()
        self._queue: deque[Work] = deque()
        self._running: set[_Chunk] = set()
        self._feeding: set[Work] = set()
        self._paces: defaultdict[str, Pace] = defaultdict(Pace)
        self._on_end: list[Callable[[], object]] = []
        self._is_local = self._is_closed = self._is_stopped = False
        self._cancellation: BaseException | None = None
        self._remote: Remote | None = None
        self._slots: list[str] = []
        self._has_started = threading.Event()
        streams = (
            [(1, sys.stdout, sys.__stdout__), (2, sys.stderr, sys.__stderr__)]
            if standby and standby.is_forked
            else []
        )
        self._redirected = {
            number: now or io.StringIO() for number, now, first in streams if now is not first
        }
        self.thread: Final = threading.Thread(target=self._run, name="swarm pool", daemon=True)
        try:
            if (session := current_session()) is None:
                raise NeedsClient("")
            self._remote, self._slots = Remote(session, standby, tasks_max, limit == 1), session.slots()
            self._remote.workspace.refresh()
            self.thread.start()
        except (NeedsClient, swarm.SwarmError, OSError, RuntimeError) as reason:
            self._remote = None
            self._go_local(reason)
            return
        session.stops.add(self.stop)
        if 0 < limit < len(self._slots):
            session.why_one_node = f"the pool is limited to {limit} at a time, which --workers overrides"

    def is_bypassed(self) -> bool:
        """Return whether new calls should go straight to the real pool."""
        return self._is_local and (self._remote is None or (not self._queue and self._events.empty()))

    def add(self, work: Work, items: Sequence[Any]) -> None:
        """Run calls that see the files as they are now."""
        assert self._remote is not None, "else it is bypassed"
        with contextlib.suppress(swarm.SwarmError):  # the thread meets it again
            work.version = self._remote.workspace.refresh()
        self._events.put(partial(self._add, work, 0, items))
        release_slot()

    def feed(
        self, work: Work, items: Iterable[Any], on_end: Callable[[int, Exception | None], object]
    ) -> None:
        """Run calls for items that may be slow to come; `on_end` gets their number and any error."""
        self._events.put(partial(self._feeding.add, work))
        threading.Thread(
            target=self._feed, args=(work, items, on_end), name="swarm imap", daemon=True
        ).start()
        release_slot()

    def wait_for_start(self, timeout_s: float | None) -> None:
        """Come before a wait with a timeout, which does not allow for the start of remote workers."""
        if timeout_s and timeout_s > 0 and threading.current_thread() is not self.thread:
            self._has_started.wait(_START_S)
            self._has_started.set()

    def close(self, then: Callable[[], object] = tuple) -> None:
        """End after all work, and then call a function. The garbage collector may call this."""
        self._on_end.append(then)
        self._events.put(partial(setattr, self, "_is_closed", True))

    def stop(self) -> None:
        """Kill the running calls, and drop the others."""
        self._is_stopped = True
        self._events.put(tuple)
        self.join(_STOP_S)

    def join(self, timeout_s: float | None = None) -> None:
        """Wait for the end, except in a callback."""
        if self.thread.is_alive() and threading.current_thread() is not self.thread:
            self.thread.join(timeout_s)

    def _feed(self, work: Work, items: Iterable[Any], on_end: Callable[..., object]) -> None:
        count, error, has_room = 0, None, threading.Event()
        work.has_room = has_room
        try:
            source, size = iter(items), work.fixed_size or 1
            while not self._is_stopped and (run := list(itertools.islice(source, size))):
                self._events.put(partial(self._add, work, count, run))
                count += len(run)
                while count - work.taken_count > 2 * self._width() * work.size_max() and not self._is_stopped:
                    has_room.wait(AHEAD_S)
                    has_room.clear()
        except Exception as raised:
            error = raised
        self._events.put(partial(on_end, count, error))
        self._events.put(partial(self._feeding.discard, work))

    def _run(self) -> None:
        assert self._remote is not None, "else there is no thread"
        try:
            self._remote.start()
        except BaseException as reason:
            self._go_local(reason)
        try:
            while not self._is_stopped and (
                not self._is_closed or self._queue or self._running or self._feeding
            ):
                self._step()
        finally:
            self._has_started.set()
            if self._standby is not None:
                self._standby.release(to_work=False)
            self._remote.close(cancel=bool(self._running))
            self._remote.session.stops.discard(self.stop)
            self._queue.clear()
            self._running.clear()
            while self._on_end:
                self._on_end.pop()()

    def _step(self) -> None:
        events = []
        try:  # nodes may join while calls wait
            events.append(self._events.get(timeout=_QUIET_S if self._running else None))
        except Empty:
            if not self._has_started.is_set():
                say("a pool is waiting for its first worker; `swarm jobs` shows why")
        for event in events + [self._events.get() for _ in range(self._events.qsize())]:
            try:
                if not self._is_stopped:
                    event()
            except BaseException:  # of a callback, which must not strand the other calls
                sys.excepthook(*sys.exc_info())
        while self._queue and not self._is_stopped and self._has_room(work := self._queue[0]):
            claim, work.claim = work.claim, None
            if claim is None or claim():
                self._start(_Chunk(work, *work.take(self._width())))
            else:
                work.waiting.clear()
            if not work.waiting:
                self._queue.popleft()

    def _add(self, work: Work, start: int, items: Sequence[Any], is_back: bool = False) -> None:
        if items:
            if not work.waiting:
                (self._queue.appendleft if is_back else self._queue.append)(work)
            work.pace = self._paces[work.name]
            work.add(start, items, is_back)

    def _width(self) -> int:
        return self._local_count if self._is_local else min(len(self._slots), self._limit or sys.maxsize)

    def _has_room(self, work: Work) -> bool:
        if not self._is_local and self._remote is not None:
            with contextlib.suppress(swarm.SwarmError, TimeoutError):  # the running calls will tell
                self._slots = self._remote.session.slots() or self._slots
        width, count = self._width(), len(self._running)
        if count < width or (not self._is_local and width < len(self._slots)):
            return count < width
        # A call that has left can no longer be cancelled, and the first chunks only measure.
        depth = min(2 + work.pace.count // (4 * width if work.claim else width), _CHUNKS_PER_SLOT)
        return count < depth * width and sum([one.size_bytes for one in self._running]) < _RUNNING_BYTES_MAX

    def _start(self, chunk: _Chunk) -> None:
        work = chunk.work
        self._running.add(chunk)
        budget_s = math.inf if work.fixed_size else BUDGET_S
        if not self._is_local and self._cancellation is None:
            try:
                self._send(chunk, budget_s)
            except BaseException as reason:
                self._go_local(reason)
            else:
                return

        def done(outcome: Outcome | BaseException) -> None:
            self._events.put(partial(self._finish, chunk, outcome))

        try:
            if self._cancellation is not None:
                raise self._cancellation
            work.run_locally((work.function, work.is_star, chunk.items, budget_s), done)
        except Exception as error:
            done(error)

    def _send(self, chunk: _Chunk, budget_s: float) -> None:
        work, remote = chunk.work, self._remote
        assert remote is not None, "else there is no thread"
        is_first = work.pickled is None
        work.pickled = work.pickled or remote.dump(work.function, is_first)
        items = remote.dump(chunk.items, is_first)
        chunk.size_bytes = len(items.data) + sum(map(len, items.buffers))
        if 0 < self._limit < len(self._slots):  # the same few workers, since they have state
            free = Counter(self._slots[: self._limit]) - Counter([one.node for one in self._running])
            chunk.node = next(iter(free), "")
        chunk.future = remote.submit(
            work.pickled,
            items,
            work.is_star,
            budget_s,
            work.version,
            name=work.name,
            prefer=chunk.node and f"node={chunk.node}",
            expected_s=float(f"{round(work.pace.call_s() * len(chunk.items), 2):.1g}"),  # few values
        )
        chunk.unsubscribe = chunk.future.subscribe(
            lambda item: self._events.put(partial(self._show, chunk, item[0]))
        )
        chunk.future.add_waker(lambda _: self._events.put(partial(self._receive, chunk)))

    def _show(self, chunk: _Chunk, piece: bytes) -> None:
        self._has_started.set()
        if chunk in self._running:
            chunk.shown.append(pickle.loads(piece))
            show(chunk.shown[-1:], self._redirected)

    def _receive(self, chunk: _Chunk) -> None:
        future, chunk.future = chunk.future, None
        assert future is not None and self._remote is not None, "it was sent"  # noqa: PT018 - no test
        chunk.unsubscribe()
        chunk.unsubscribe = tuple
        reply = None
        try:
            reply = future.result()
            if reply.refusal:
                raise NeedsClient(reply.refusal)
            if reply.lacked is not None:
                self._supply(chunk, reply.lacked, self._remote)
                self._start(chunk)
                return
        except BaseException as error:
            self._recover(chunk, error, self._remote, is_saved=reply is None and future.ran is not None)
            return
        show(reply.output, self._redirected, chunk.shown)
        chunk.size_bytes += len(reply.data) + sum(map(len, reply.buffers))
        try:
            outcome: Outcome | Exception = self._remote.outcome_of(reply)
        except BaseException as error:
            outcome = import_module("concurrent.futures.process").BrokenProcessPool(
                f"a result cannot be loaded: {error!r}"
            )
        self._finish(chunk, outcome)

    def _recover(self, chunk: _Chunk, error: BaseException, remote: Remote, is_saved: bool) -> None:
        """Run a chunk that the mesh has not completed on this computer, unless that would be wrong."""
        is_cancelled = isinstance(error, (swarm.TaskCancelled, CancelledError))
        if is_cancelled and not remote.has_expired():  # by `swarm cancel`
            self._cancellation = error
            self._finish(chunk, error)
        elif isinstance(error, swarm.TaskFailed) and error.failure_code == "commit_failed":
            self._finish(chunk, error)  # some of its files may be in place
        elif is_saved and remote.workspace.has_edits:  # only its large result was lost
            self._finish(chunk, error)
        else:
            self._go_local(
                NeedsClient("it was out of the mesh's reach for too long") if is_cancelled else error
            )
            self._start(chunk)

    def _supply(self, chunk: _Chunk, packages: list[str], remote: Remote) -> None:
        """Provide what a chunk has lacked, also for those that follow; see `NeedsRerun`."""
        if packages:
            remote.add_packages(set(packages))
            return
        chunk.stale_count += 1
        if chunk.stale_count > _STALE_MAX:
            raise NeedsClient("it makes a folder that this computer has, and the workspace lacks")
        version = remote.workspace.refresh()
        for work in (chunk.work, *self._queue):
            work.version = work.version and version

    def _finish(self, chunk: _Chunk, outcome: Outcome | BaseException) -> None:
        work, items, chunk.items = chunk.work, chunk.items, ()
        self._running.discard(chunk)
        self._has_started.set()
        if isinstance(outcome, BaseException):
            work.deliver(chunk.start, [None] * len(items), dict.fromkeys(range(len(items)), outcome))
            return
        count = len(outcome.values)
        work.pace.add(count, outcome.seconds, chunk.size_bytes)
        self._add(work, chunk.start + count, items[count:], is_back=True)
        for error, text in outcome.errors.values():
            error.__cause__ = self._traceback(f'\n"""\n{text}"""')
        work.deliver(chunk.start, outcome.values, {at: error for at, (error, _) in outcome.errors.items()})

    def _go_local(self, reason: BaseException) -> None:
        if not self._is_local and not self._is_stopped:
            self._is_local = True
            self._has_started.set()
            if str(reason):
                place = "the script's node" if "SWARM_JOB" in os.environ else "this computer"
                say(f"a pool runs on {place}: {' '.join(str(reason).split())[:400]}")
            if self._standby is not None:
                self._standby.release(to_work=True)
