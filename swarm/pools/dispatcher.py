"""Drives the scheduler of one pool, and gives its real workers their pieces.

Local results are handled in the real pool's own thread, so that no worker waits for another thread to wake.
The dispatcher's thread plans and commits. Whatever may wait for the mesh is in `swarm.pools.offload`.
"""

from __future__ import annotations

import io
import itertools
import math
import os
import signal
import sys
import threading
import time
from collections import deque
from collections.abc import Callable
from functools import partial
from queue import Empty, SimpleQueue
from typing import TYPE_CHECKING, Any, Final, final

from swarm.pools import summary
from swarm.pools.acceptance.shared_globals import SharedGlobals
from swarm.pools.acceptance.timeouts import wait_awake
from swarm.pools.calls import COMPARES_GLOBALS, IS_CHECK, is_lack
from swarm.pools.core.policy import BUDGET_S
from swarm.pools.core.scheduler import CONNECT, DELIVER, RUN, Scheduler
from swarm.pools.core.state import Chunk, Piece
from swarm.pools.driver import drivers, retire
from swarm.pools.early.learning import last_packages, take_gained
from swarm.pools.options import ON_MESH, Placement, may_spread, options
from swarm.pools.recording import timeline
from swarm.pools.recording.client_costs import start_costs
from swarm.pools.recording.recorder import recorder
from swarm.pools.replay.order import number_calls, script_id
from swarm.pools.work import Work

if TYPE_CHECKING:
    from swarm.pools.offload import Offload
    from swarm.pools.snapshot.standby import Standby

_START_S: Final = 60.0
_POLL_S: Final = 0.01
_IMPORT_S: Final = 5.0
_RESIGNAL_S: Final = 0.2
_PROGRESS_AFTER_S: Final = 3.0
_PROGRESS_S: Final = 0.5
_of_joblib: Final = SharedGlobals(keeps_script=False)
"""Its workers serve one `Parallel` after the other."""


@final
class Dispatcher:
    """Runs the work of one pool, and holds the pool only while it has some. Any thread may call its methods.

    Args:
        standby, tasks_max: as for `Driver`.
        workers, limit: as for `Backlog`.

    Attributes:
        on_tick: is called a few times a second while there is work.
    """

    def __init__(
        self, standby: Standby | None, placement: Placement, workers: int, limit: int, tasks_max: int
    ) -> None:
        self.standby, self.placement, self.tasks_max = standby, placement, tasks_max
        self.scheduler = Scheduler(summary.account, workers, limit, *placement)
        self.scheduler.policy.interleaves = os.environ.get("SWARM_INTERLEAVE") == "1"
        if not _has_connected():
            summary.account.expect_setup(*start_costs(), standby is not None)
        self.scheduler.is_serial = limit == 1 and not options.workers
        self.is_replayed = self.scheduler.is_matching = placement == ON_MESH and bool(script_id())
        if tasks_max:
            self.scheduler.pieces_max = 1
        self.folder, self.environ = os.getcwd(), dict(os.environ)
        streams = [(1, sys.stdout, sys.__stdout__), (2, sys.stderr, sys.__stderr__)]
        self.redirected = {
            number: now or io.StringIO()
            for number, now, first in streams
            if standby and standby.is_forked and now is not first
        }
        self.handlers, self.started_at, self.has_initialized = _log_handlers(), time.time(), False
        self.shared_globals = SharedGlobals(standby.initializer) if standby else _of_joblib
        self.on_tick: Callable[[], object] = tuple
        self.on_taken: Callable[[Work], object] = id
        self.cancellation: BaseException | None = None
        self.is_stopped = False
        self.has_started, self._has_ended = threading.Event(), threading.Event()
        self._lock, self._starting, self.committing = threading.RLock(), threading.Lock(), threading.RLock()
        self._starts: deque[Piece] = deque()
        self._events: SimpleQueue[Callable[[], object]] = SimpleQueue()
        self._on_end: list[Callable[[], object]] = []
        self._offload: Offload | None = None
        self._packages: set[str] = set()  # that its calls are likely to need
        self._wake_at, self._shown_at = math.inf, 0.0
        self._thread = threading.Thread(target=self._run, name="swarm pool", daemon=True)
        drivers.add(self)
        timeline.mark(timeline.POOL)
        recorder.on_pool(standby)
        self._thread.start()
        summary.reasons[summary.TOO_SHORT] = (
            "too few seconds of calls were waiting; --remote uses the nodes anyway"
        )
        if standby is not None:
            standby.has_sibling, standby.is_serial = workers > 1, limit == 1
            if placement.is_remote and standby.has_initializer:  # which may be all that the workers are to do
                self.apply(self.scheduler.connect)

    def add(self, name: str, works: list[Work]) -> None:
        """Run chunks of a function."""
        if works and name not in self.shared_globals.roots:
            if reason := self.shared_globals.add(name, (works[0].function, works[0].items[0])):
                self._refuse(works, reason)
                return
            if take_gained(name):
                self._packages = last_packages()
                self.apply(self.scheduler.connect)
        chunks = []
        for work in works:
            is_splittable = len(work.items) > 1 and not (self.tasks_max or work.may_hold_handles())
            is_independent = is_splittable and not work.is_mutable()
            chunks.append(Chunk(work, len(work.items), is_independent, is_splittable))
            chunks[-1].owner = work.owner
        if self.is_replayed:
            number_calls(name, chunks)
        self.apply(self.scheduler.add, name, chunks)

    def apply(self, handler: Callable[..., None], *args: Any) -> None:
        """Give the scheduler an input and the time, and carry out the effects."""
        scheduler, later = self.scheduler, []
        with self._lock:
            if self.is_stopped and handler in (
                scheduler.add,
                scheduler.on_local_result,
                scheduler.on_local_error,
            ):
                return
            recorder.on_input(scheduler, handler, args)
            handler(*args, time.monotonic())
            recorder.after_input(scheduler)
            effects, scheduler.effects = scheduler.effects, []
            for kind, subject in effects:
                if kind == RUN:
                    self._starts.append(subject)
                elif kind == DELIVER:
                    later.append(subject)
                elif kind == CONNECT:
                    self.post(self._connect)
                elif self._offload is not None:
                    self._offload.handle(kind, subject)
            if scheduler.wake_at < self._wake_at:
                self._wake_at = scheduler.wake_at
                self.post(tuple)
        # One thread at a time starts pieces, which keeps their order.
        while self._starts and self._starting.acquire(False):
            try:
                while self._starts:
                    self._start(self._starts.popleft())
            finally:
                self._starting.release()
        for chunk in later:
            results, chunk.results = chunk.results, []
            is_one = len(results) == 1 or isinstance(results[-1], BaseException)
            chunk.calls.deliver(results[-1] if is_one else list(itertools.chain.from_iterable(results)))
        if self._on_end and later and not scheduler.open_count:
            self.post(tuple)

    def post(self, function: Callable[..., object], *args: Any) -> None:
        """Have the dispatcher's thread call a function, and plan. The garbage collector may call this."""
        self._events.put(partial(function, *args))

    def wait_for_start(self, timeout_s: float | None) -> None:
        """Come before a wait with a timeout, if no local worker is to take the calls meanwhile."""
        if timeout_s and timeout_s > 0 and self.placement.is_remote and not self.is_own_thread():
            deadline, scheduler = time.monotonic() + _START_S, self.scheduler
            while not self.has_started.wait(_POLL_S) and time.monotonic() < deadline:
                if self.is_replayed and not (scheduler.open_count or scheduler.has_sources()):
                    return  # records have needed no worker, but later calls may
            self.has_started.set()

    def is_own_thread(self) -> bool:
        """Return whether this is the thread that commits, as in a callback, and so must not wait for that."""
        return threading.current_thread() is self._thread

    def close(self, then: Callable[[], object] = tuple) -> None:
        """End after all work, and then call a function. The garbage collector may call this."""
        self._on_end.append(then)
        self.post(tuple)

    def stop(self) -> None:
        """Drop all calls that have not taken effect."""
        if not may_spread():  # in a fork, where another thread may have held the locks
            return
        with self.committing:
            was_stopped, self.is_stopped = self.is_stopped, True
        if not was_stopped:
            self._starts.clear()
            self.apply(self.scheduler.stop)
            self.has_started.set()
            self._show_progress()
            if self.scheduler.is_limited:
                limit = self.scheduler.backlog.limit
                summary.reasons[summary.LIMIT] = (
                    f"a pool was limited to {limit} at a time, which --workers all lifts"
                )
            if self.standby is not None:
                self.standby.close()
            self.close()

    def join(self) -> None:
        """Wait until the work is done or dropped, except in a callback."""
        if not self.is_own_thread() and self._thread.is_alive():
            wait_awake(self._has_ended.wait)

    def _refuse(self, works: list[Work], reason: str) -> None:
        from swarm.errors import SwarmError  # short programs do without

        summary.say(reason)
        for work in works:
            self.on_taken(work)
            self.post(work.deliver, SwarmError(reason))

    def _run(self) -> None:
        scheduler = self.scheduler
        try:
            while not self._has_ended.is_set() or scheduler.backlog.batches:
                self._step()
                if self._on_end and (
                    self.is_stopped or not (scheduler.open_count or scheduler.has_sources())
                ):
                    self.stop()
                    self.on_tick = tuple
                    while self._on_end:
                        self._on_end.pop()()
                    self._has_ended.set()
        finally:
            self._has_ended.set()
            retire(self)
            if self._offload is not None:
                self._offload.close()
            self._offload, self.on_taken = None, id  # without cycles, its pipes close with the pool

    def _step(self) -> None:
        wait_s = max(self._wake_at - time.monotonic(), 0.0)
        try:
            events = [self._events.get(timeout=wait_s if wait_s < math.inf else None)]
        except Empty:
            events = []
        events += [self._events.get() for _ in range(self._events.qsize())]
        events += [self.on_tick, partial(self.apply, self._plan), self._show_progress]
        for event in events:
            try:
                event()
            except BaseException:  # of a callback, which must not strand the other calls
                sys.excepthook(*sys.exc_info())

    def _plan(self, now: float) -> None:
        self.scheduler.plan(now)
        self._wake_at = self.scheduler.wake_at

    def _connect(self) -> None:
        def run() -> None:
            # The mesh's threads inherit this. If one took Ctrl-C, a waiting main thread would not wake.
            if hasattr(signal, "pthread_sigmask"):
                signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals() - {signal.SIGCHLD})
            try:
                if self.standby is not None:
                    self.standby.wake(self._packages)
                from swarm.pools.offload import Offload  # it loads the client

                self._offload = offload = Offload(self)
                offload.watch_nodes()
            except BaseException as error:
                give_up(error)

        def give_up(error: BaseException) -> None:
            summary.say_obstacle(error, "a pool")
            self.post(self.apply, self.scheduler.recall)
            if self.standby is not None:
                self.standby.release()

        timeline.mark(timeline.CONNECTING)
        not_ready = "the work was done before a node was ready; --remote waits for them"
        summary.reasons.setdefault(
            summary.NOT_READY, "no node could take the work" if self.placement.is_remote else not_ready
        )
        try:
            threading.Thread(target=run, name="swarm nodes", daemon=True).start()
        except RuntimeError as error:  # Python 3.12 starts none while it exits
            give_up(error)

    def _start(self, piece: Piece) -> None:
        chunk = piece.chunk
        work: Work = chunk.calls
        self.on_taken(work)
        if not work.is_wanted():  # there may be thousands, so without a detour over the dispatcher's thread
            self._on_local(piece, InterruptedError())
            return
        if self.placement.is_remote:
            self.has_started.set()
            if self.standby is not None:
                self.standby.release()
        end = piece.start + piece.count if chunk.is_independent else chunk.size
        has_budget = chunk.is_splittable and self.scheduler.policy.has_budget(piece)
        calls = work.for_worker(piece.start, end)
        # On demand, a worker may get no further call with which to report what the first function has left.
        may_matter = len(self.shared_globals.roots) > 1 or self.placement.is_remote
        flags = COMPARES_GLOBALS * (may_matter and self.scheduler.is_offloading) + IS_CHECK * bool(
            piece.check
        )
        try:
            if self.cancellation is not None:
                raise self.cancellation
            work.run_locally(
                (work.style, calls, piece.count, BUDGET_S * has_budget, piece.function.name, flags),
                partial(self._on_local, piece),
            )
        except Exception as error:
            self.post(self._on_local, piece, error)

    def _on_local(self, piece: Piece, result: Any) -> None:
        if not (self.has_initialized or isinstance(result, InterruptedError)):
            self.has_initialized = True
            timeline.mark(timeline.LOCAL_RESULT)
        if isinstance(result, BaseException):
            self.apply(self.scheduler.on_local_error, piece, result, is_lack(result))
            return
        values, count, run_s, cpu_s, piece.chunk.piece_min_s, usage, sample, changes = result
        if changes is not None:
            self.shared_globals.note_local(*changes)
        if usage is not None:
            recorder.on_usage(usage, count, run_s)
        if piece.check is not None and (offload := self._offload) is not None:
            offload.keep_local_result(piece.check, piece.order(), values[: piece.count], sample)
        count = count if len(values) == count else piece.count_to_end()
        self.apply(self.scheduler.on_local_result, piece, count, run_s, cpu_s, values)

    def _show_progress(self) -> None:
        scheduler, now = self.scheduler, time.monotonic()
        is_long = scheduler.open_count and now - scheduler.backlog.round_at >= _PROGRESS_AFTER_S
        if now >= self._shown_at + _PROGRESS_S if is_long else self._shown_at:
            from swarm.pools.progress import hide_progress, show_progress  # short programs do without

            self._shown_at = now if is_long else 0.0
            with self._lock:
                total, left_s = scheduler.total_count(), scheduler.policy.finish_s(now)
                nodes = sorted({one.node.name for one in scheduler.backlog.batches.values() if one.pieces})
            if is_long:
                show_progress(
                    scheduler.done_count, total, left_s if total and scheduler.done_count else None, nodes
                )
            else:
                hide_progress()


def _log_handlers() -> dict[str, list[Any]]:
    if "logging" not in sys.modules:
        return {}
    from swarm.state.loggers import all_loggers  # it loads `logging`

    return {name: one.handlers[:] for name, one in all_loggers().items() if one.handlers}


def _has_connected() -> bool:
    return summary.NOT_READY in summary.reasons or "swarm.pools.offload" in sys.modules


def _is_importing(thread: threading.Thread) -> bool:
    frame = sys._current_frames().get(thread.ident or 0)
    while frame is not None and not frame.f_code.co_filename.startswith("<frozen importlib"):
        frame = frame.f_back
    return frame is not None


def _wait_for_imports() -> None:
    """Come before a fork, whose child would wait for ever for a module that our threads were importing."""
    deadline, own = time.monotonic() + _IMPORT_S, threading.current_thread()
    while _has_connected() and time.monotonic() < deadline:
        if not any(
            [
                _is_importing(one)
                for one in threading.enumerate()
                if one.name.startswith("swarm") and one is not own
            ]
        ):
            return
        time.sleep(0.005)


def _before_fork() -> None:
    try:
        _wait_for_imports()
    except KeyboardInterrupt:  # Python drops what such a hook raises
        threading.Timer(_RESIGNAL_S, signal.pthread_kill, (threading.get_ident(), signal.SIGINT)).start()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_before_fork)
