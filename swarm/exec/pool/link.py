"""The node's end of one executor: its channel, its permits, its output pipes, its shared page.

Everything is non-blocking; the tasks that wait for descriptors belong to `swarm.exec.pool.executors`.
"""

from __future__ import annotations

import contextlib
import os
import select
import socket
import time
from collections import deque
from collections.abc import Callable
from pathlib import Path
from typing import Final

import trio

from swarm.core.effects import ExecutorTask
from swarm.core.errors import DecodeError
from swarm.core.ids import DIGEST_SIZE, AttemptKey
from swarm.exec.ipc.outbox import FloodGauge, OutboxPage, create_page
from swarm.exec.ipc.permits import PermitPipe
from swarm.exec.ipc.withdrawal import end_start
from swarm.exec.pool.cgroups import ExecutorGroup
from swarm.exec.pool.pins import pins_in
from swarm.exec.pool.watchdog import NOTHING_ASKED, Asked
from swarm.exec.worker.run_frames import RunFrames
from swarm.wire.codec import Body
from swarm.wire.executor_frames import (
    BESIDE,
    CHECKPOINT,
    CLAIM,
    CPU_SHARE,
    DECLINED,
    DONE,
    EVIDENCE,
    FAILED,
    GRACE,
    HIBERNATE,
    LEFT,
    OUTPUT,
    RANGE,
    READY,
    RECALLED,
    SEEK,
    SNAPSHOT,
    STARTED,
    WHEELS,
    ExecutorFrameReader,
    pack_executor_frame,
)
from swarm.wire.live import STREAM_ITEMS, STREAM_PROGRESS, STREAM_SCRIPT
from swarm.wire.messages import KIND_PROCESS, KIND_PROGRAM, KIND_SCRIPT

_FRAME_SIZES: Final = {
    LEFT: 2,
    GRACE: 2,
    DECLINED: 2,
    STARTED: 2,
    EVIDENCE: 3,
    BESIDE: 4,
    CHECKPOINT: 4,
    CLAIM: 4,
    CPU_SHARE: 4,
    DONE: 4,
    FAILED: 4,
    OUTPUT: 4,
    SEEK: 3,
    SNAPSHOT: 6,
    HIBERNATE: 8,
}
_ENDS: Final = (DONE, FAILED, DECLINED)
_PROGRAMS: Final = (KIND_PROGRAM, KIND_SCRIPT)
RECEIVE_SIZE: Final = 256 * 1024
RAW_SIZE: Final = 65536
TAIL_SIZE_MAX: Final = 4096
"""Bytes of the last output of a run that are told when the executor ends in it."""

BACKLOG_SIZE_MAX: Final = 64 * 1024 * 1024
"""Bytes that may wait for an executor to read them."""

_READS_MAX: Final = 16
_ASKED_COUNT_MAX: Final = 256

Deliver = Callable[["ExecutorLink", list[list[object]]], None]


class ExecutorLink:
    """One executor, from the node's side.

    Args:
        executor: its number.
        generation: tells this process from earlier ones of the same number.
        home: its scratch folder.
        deliver: takes the frames that the executor sent, in order.
        output_bytes: see `Limits.output_bytes`; counted here is what passes by Python's streams.

    Attributes:
        group: its control group, None where there are none.
        environment: of the tasks that it was given.
        resources, claimed: names of the resources that its task was started with, and has taken since.
        offence: handle of the task for which it is killed, why, seconds it ran, and whose fault that is (one
            of the ERROR_ kinds).
        held: handle of the task for which it stands still (`swarm.exec.pool.cpu_throttle`), 0 for none.
        withdrawn: likewise of its last command, if that may have no effect (`swarm.exec.ipc.withdrawal`).
        has_started: it has begun its first task.
        wants_grace: it has to stop something, or to store files, before it is killed.
        has_told_grace: the frames being delivered say so, or that it has stopped.
        is_terminated: it was sent SIGTERM for that.
        process: its task, if that is a process.
        members: what the pool knew of the mesh when it was given that.
        successor: the process that has replaced the one that was started, 0 for none.
        is_own: see `SpawnExecutor`.
        is_hibernating: its process lives on without it, so its end is not told.
    """

    def __init__(
        self, executor: int, generation: int, home: Path, deliver: Deliver, output_bytes: int = 0
    ) -> None:
        self.executor = executor
        self.generation = generation
        self.home = home
        self.pid = self.successor = 0
        self.kill_reason = self.status = ""
        self.is_open = True
        self.scope = trio.CancelScope()
        self.held = self.withdrawn = 0
        self.has_started = False
        self.wants_grace = self.has_told_grace = self.is_terminated = False
        self.process: ExecutorTask | None = None
        self.members: object = None
        self.is_hibernating = self.is_own = False
        self._programs: dict[object, AttemptKey] = {}
        self._deliver = deliver
        self._gauge = FloodGauge(output_bytes)
        self._flooded = 0
        with contextlib.ExitStack() as opened:  # closes everything again when descriptors run out
            ours, theirs = socket.socketpair()
            opened.callback(ours.close)
            opened.callback(theirs.close)
            out, err = _open_pipe(opened), _open_pipe(opened)
            page = create_page(home.parent)
            opened.callback(os.close, page)
            reader, writer = _open_pipe(opened)
            theirs_reader = os.dup(reader)
            opened.callback(os.close, theirs_reader)
            self.page = OutboxPage(page)  # shared with the executor, which also tells its stack there
            opened.pop_all()
        self._channel = ours
        self._pipes = (out[0], err[0])
        self._permits = PermitPipe(reader, writer)
        self._open_count = 0
        self._ended: object = 0
        self._asked: deque[tuple[int, Asked]] = deque([(0, NOTHING_ASKED)], _ASKED_COUNT_MAX)
        """what tasks asked for, from the handle on with which it changed"""
        self.group: ExecutorGroup | None = None
        self.environment = b""
        self.resources: list[str] = []
        self.node_name = ""  # of the last frame RENAME
        self.claimed: list[str] = []
        self.wanted: list[tuple[bytes, int]] = []
        """digests and sizes of the wheels that it has just asked for"""
        self.wanted_range: list[object] = []
        self.offence: tuple[int, str, float, int] | None = None
        self._recalled: list[int] = []
        self._child_ends = [theirs.detach(), out[1], err[1], page, theirs_reader]
        self._reader = ExecutorFrameReader()
        self._received = 0
        self._read_ahead = 0  # of these bytes, how many came from the page and have yet to come as well
        self._frames = RunFrames()
        self._backlog = bytearray()
        self._wake = trio.Event()
        self._tail = b""
        self._tail_of: object = 0
        self._channel.setblocking(False)
        for pipe in (*self._pipes, reader, writer):
            os.set_blocking(pipe, False)
        self._printed = select.poll()
        for pipe in self._pipes:
            self._printed.register(pipe, select.POLLIN)

    def take_child_ends(self) -> list[int]:
        """Return the descriptors for the executor; whoever takes them closes them."""
        ends, self._child_ends = self._child_ends, []
        return ends

    def is_busy(self) -> bool:
        """Return whether it has a task, begun or not, and shall go on with it."""
        return self._open_count > 0 and self.is_open and not self.kill_reason

    def program(self) -> AttemptKey | None:
        """Return the attempt that it runs or is stopping, if that is a script or command."""
        return self._programs.get(self.page.handle()) if self.is_open else None

    def pins(self) -> list[str]:
        """Return the numbers of the GPIO pins that its task holds."""
        return pins_in(self.resources + self.claimed)

    def running(self) -> tuple[int, Asked, int, float]:
        """See `swarm.exec.pool.watchdog.Watched`."""
        handle = self.page.handle() if self.is_busy() else 0
        if handle in (0, self._ended):
            return 0, self._asked[0][1], 0, 0.0
        while len(self._asked) > 1 and self._asked[1][0] <= handle:
            self._asked.popleft()
        return handle, self._asked[0][1], self.page.before_bytes(), self.page.since()

    def flooded(self) -> int:
        """Return the handle of the task that has printed more than it may, 0 for none."""
        return self._flooded or self.page.flooded()

    # Sending

    def send_nowait(self, tasks: list[ExecutorTask]) -> bool:
        """Give tasks to the executor; False when too much is waiting already (nothing is sent then)."""
        data, handles = self._frames.pack(tasks)
        if len(self._backlog) + len(data) > BACKLOG_SIZE_MAX and self._backlog:
            return False
        for task in self._frames.changes:
            asked = Asked(task.memory_bytes, task.cpus, task.disk_bytes, task.kind == KIND_PROCESS)
            self._asked.append((task.handle, asked))
        self._frames.changes.clear()
        for task in tasks:
            if task.kind in _PROGRAMS:
                self._programs[task.handle] = (task.job, task.task, task.attempt)
        self._permits.give(handles)
        self._open_count += len(tasks)
        sent = 0
        if not self._backlog:
            try:
                sent = self._channel.send(data)
            except OSError:
                sent = 0  # full, or broken: `write` finds out
        if sent < len(data):
            self._backlog += memoryview(data)[sent:]
            self._wake.set()
        return True

    def answer(self, frame: list[object]) -> None:
        """Answer a frame WHEELS, RANGE or CLAIM, or send a RENAME."""
        self._backlog += pack_executor_frame(frame)
        self._wake.set()

    def recall(self, handles: list[int]) -> None:
        """Take back those of the tasks that the executor has not begun; see :meth:`tell_recalled`."""
        self._recalled += self._permits.recall(handles)

    def tell_recalled(self) -> None:
        """Deliver what the executor has finished and not sent, then the frame about the recalled tasks.

        Raises:
            DecodeError: what it has gathered are no frames.
        """
        if self.is_open:
            self._receive_gathered()
            recalled, self._recalled = self._recalled, []
            self._open_count -= len(recalled)
            for handle in recalled:
                self._programs.pop(handle, None)
            self._deliver(self, [[RECALLED, recalled]])

    async def write(self) -> None:
        """Write what did not fit at once, for as long as the executor lives."""
        while True:
            if not self._backlog:
                self._wake = trio.Event()
                await self._wake.wait()
            if not self.is_open:  # it may have closed since this task was woken
                return
            await trio.lowlevel.wait_writable(self._channel)
            try:
                with memoryview(self._backlog) as view:
                    sent = self._channel.send(view[:RECEIVE_SIZE])
            except BlockingIOError:
                continue
            except OSError:
                return  # its end is told by the fork server
            del self._backlog[:sent]

    # Receiving

    async def read(self) -> None:
        """Deliver frames until the executor closes its channel, or has printed too much.

        Raises:
            DecodeError: what it sent are no frames.
        """
        while self.is_open:
            await trio.lowlevel.wait_readable(self._channel)
            size = RECEIVE_SIZE
            while size >= RECEIVE_SIZE // 4 and self.is_open:
                size = self._receive()
            if size == 0 or self._flooded:
                return

    async def read_output(self, stream: int) -> None:
        """Deliver what the executor's code wrote to descriptor `stream` (1 or 2) past Python's streams.

        Returns at the end of the pipe, and when that was too much: then the task waits for its end.
        """
        while self.is_open:
            await trio.lowlevel.wait_readable(self._pipes[stream - 1])
            if not self._receive_output(stream):
                return

    def finish(self) -> None:
        """The executor has ended: deliver what it left behind and close everything.

        Raises:
            DecodeError: what it sent are no frames; everything is closed all the same.
        """
        try:
            while self._receive() > 0:
                pass
            for stream in (1, 2):
                self._receive_output(stream)
            self._receive_gathered()
            self._recalled += self._permits.recall()
            if self._recalled:
                self.tell_recalled()
        finally:
            self.close()

    def close(self) -> None:
        """Close every descriptor; twice does no harm."""
        for descriptor in self.take_child_ends():
            os.close(descriptor)
        if not self.is_open:
            return
        self.is_open = False
        self.scope.cancel()
        trio.lowlevel.notify_closing(self._channel)
        self._channel.close()
        for pipe in self._pipes:
            trio.lowlevel.notify_closing(pipe)
            os.close(pipe)
        self._permits.close()
        self.page.close()

    def last_output(self) -> str:
        """Return the end of what the run in progress has printed."""
        return self._tail.decode(errors="replace")

    def _receive(self) -> int:
        """Deliver what is there; returns its size in bytes, 0 at the end of the stream, -1 when none."""
        try:
            data = self._channel.recv(RECEIVE_SIZE)
        except BlockingIOError:
            return -1
        except OSError:
            return 0
        known = min(self._read_ahead, len(data))
        self._read_ahead -= known
        self._take(data[known:])
        return len(data)

    def _receive_gathered(self) -> None:
        """Deliver what waits in the shared page, unless earlier frames are still in the channel."""
        data = self.page.rest(self._received)
        self._read_ahead += len(data)
        self._take(data)

    def _take(self, data: bytes) -> None:
        self._received += len(data)
        frames = self._frames_of(data)
        if self._printed.poll(0):  # what was printed before a result is told before it
            for stream in (1, 2):
                self._receive_output(stream)
        self._hand_over(frames)

    def _frames_of(self, data: bytes) -> list[list[object]]:
        """Return the frames that are complete with `data`. A task can write into the channel what it likes.

        Raises:
            DecodeError: one is nothing that an executor says, or not now.
        """
        frames = self._reader.feed(data)
        for frame in frames:
            kind, size = frame[0], len(frame)
            if kind == READY:
                is_known = size == 2 and self.pid == 0 and frame is frames[0]
                lowest = 2  # process 1 is everybody's parent, and signals to 0 reach the node itself
            else:
                is_known = isinstance(kind, int) and size == _FRAME_SIZES.get(kind)
                lowest = 0
            if not is_known or not isinstance(frame[1], int) or frame[1] < lowest:
                if kind == RANGE and size == 4:
                    self.wanted_range = frame[1:]
                    continue
                if kind != WHEELS:
                    raise DecodeError(f"kind {kind} with {size} fields")
                rows = Body(frame[1:]).take_body()
                while rows.has_more():
                    row = rows.take_body()
                    self.wanted.append((row.take_id(DIGEST_SIZE), row.take_int()))
        return frames

    def _receive_output(self, stream: int) -> bool:
        for _ in range(_READS_MAX):
            if not self.is_open or self._flooded:
                return False
            handle = self.page.handle()
            try:
                data = os.read(self._pipes[stream - 1], RAW_SIZE)
            except BlockingIOError:
                return True
            if not data:
                return False
            if self._gauge.is_over(handle, len(data), time.monotonic()) and handle == self.running()[0]:
                self._flooded = handle
            if handle:
                self._hand_over([[OUTPUT, handle, stream, data]])
            else:
                self._remember(handle, data)
        return True

    def _hand_over(self, frames: list[list[object]]) -> None:
        for frame in frames:
            kind = frame[0]
            if kind in _ENDS:
                self._open_count -= 1
                self._ended = frame[1]
                self._programs.pop(frame[1], None)
                if frame[1] == self._flooded:  # its very last bytes were too many: nobody else shall pay
                    self._flooded = 0
                if frame[1] == self._tail_of:
                    self._tail = b""
            elif kind == OUTPUT and frame[2] not in (STREAM_PROGRESS, STREAM_ITEMS, STREAM_SCRIPT):
                self._remember(frame[1], frame[3])
            elif kind == STARTED:
                self.has_started = True
                end_start(self.home)
            elif kind == GRACE:
                self.has_told_grace = True
                self.wants_grace = frame[1] != 0 and (self._asked[-1][1].is_process or self.is_terminated)
        if frames:
            self._permits.push()
            self._deliver(self, frames)

    def _remember(self, handle: object, data: object) -> None:
        """Keep the end of what the run `handle` has printed, and forget that of an earlier one."""
        if handle != self._tail_of:
            self._tail = b""
            self._tail_of = handle
        if isinstance(data, bytes):
            self._tail = (self._tail + data)[-TAIL_SIZE_MAX:]


def _open_pipe(opened: contextlib.ExitStack) -> tuple[int, int]:
    """Return the reading and the writing end of a pipe, to be closed with `opened`."""
    ends = os.pipe()
    for end in ends:
        opened.callback(os.close, end)
    return ends
