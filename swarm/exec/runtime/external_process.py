"""A child process that stays warm and exchanges frames with this executor, in any codec."""

from __future__ import annotations

import math
import os
import selectors
import signal
import socket
import subprocess
import time
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import IO, Any, Final

from swarm.core.errors import DecodeError
from swarm.exec.isolation.killing import children_besides, kill_children, kill_marked
from swarm.exec.isolation.usage import started_with
from swarm.exec.runtime.programs.context import Stream
from swarm.exec.runtime.programs.process import READS_MAX, TAIL_SIZE_MAX, verdict

MARK_VARIABLE: Final = "SWARM_TASK_MARK"
"""Differs for each external process: by it, what one has started is found after its death."""

_PIECE_SIZE: Final = 65536
_POLL_S: Final = 0.5
_FAREWELL_S: Final = 2.0


class ExternalProcess(ABC):
    """The process of an external executor. A subclass is its codec, and calls `connect` or `accept`.

    Args:
        label: what messages call it.
        command, folder, variables, pass_fds: how it is started; raises as `subprocess.Popen` does.

    Attributes:
        tails: the last bytes that it printed, by stream.
    """

    def __init__(
        self,
        label: str,
        command: list[str],
        folder: Path,
        variables: Mapping[str, str],
        pass_fds: Sequence[int] = (),
    ) -> None:
        self.label: Final = label
        self.tails = {1: b"", 2: b""}
        self._frames: deque[Any] = deque()
        self._is_over = False
        self._answers = self._requests = -1
        self._mark = f"{os.getpid()}.{time.monotonic_ns()}"
        self.process: Final = subprocess.Popen(
            command,
            cwd=folder,
            env={**os.environ, **variables, MARK_VARIABLE: self._mark},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            pass_fds=pass_fds,
        )
        self._selector = selectors.DefaultSelector()
        self._printed = {self._watch(self.process.stdout): 1, self._watch(self.process.stderr): 2}

    @abstractmethod
    def decode(self, data: bytes) -> list[Any]:
        """Return the frames that further bytes complete; raises DecodeError or ValueError."""

    @abstractmethod
    def is_answer(self, frame: Any) -> bool:
        """Return whether a frame ends a call; others are dropped while the next call is being sent."""

    @abstractmethod
    def failure(self, message: str) -> Exception:
        """Return the error to raise when it has died or broken its protocol."""

    def connect(self, answers: int, requests: int) -> None:
        """Take over the descriptors from it and to it."""
        self._answers, self._requests = self._watch(answers, self._take_answers), requests
        os.set_blocking(requests, False)

    def accept(self, listener: socket.socket) -> None:
        """Let the first connection to a socket be its own; the socket stays open until the first frame."""

        def take() -> None:
            self._selector.unregister(listener.fileno())
            descriptor = listener.accept()[0].detach()
            self.connect(descriptor, os.dup(descriptor))

        self._watch(listener.fileno(), take)

    def is_over(self) -> bool:
        """Return whether it takes no more calls."""
        return self._is_over or self.process.poll() is not None

    def exchange(self, request: bytes, stream: Stream, when: str, patience_s: float = math.inf) -> Any:
        """Send a request, if any, and return the next frame; raises what `failure` returns.

        Args:
            request: the bytes of a call.
            stream: takes what it prints meanwhile.
            when: for messages, such as "before it said hello".
            patience_s: for its first frame. Time for which the owner has frozen both does not count.
        """
        left, waited_s = memoryview(request), 0.0
        if left:
            self.tails = {1: b"", 2: b""}
            self._take_answers()
            self._frames.clear()  # what came behind the last answer is none to this call
            self._selector.register(self._requests, selectors.EVENT_WRITE)
        while not self._has_frame(left):
            began = time.monotonic()
            for key, _ in self._selector.select(_POLL_S):
                if key.fd == self._requests:
                    left = self._write(left)
                elif key.data:
                    key.data()
                else:
                    self._take_printed(key.fd, stream)
            waited_s += min(time.monotonic() - began, 2 * _POLL_S)
            if not self._frames and self.process.poll() is not None:  # its children may hold the pipes
                self._take_answers()
                self._is_over = True
            if self._is_over and not self._frames:
                raise self._death(when, stream)
            if waited_s > patience_s and not self._frames:
                self._is_over = True
                raise self.failure(f"{self.label} did not say hello in {patience_s:g} s")
        for descriptor in list(self._printed):  # what was printed before the answer belongs to its task
            self._take_printed(descriptor, stream)
        if left:
            self._is_over = True  # it answered before it had read the call
        return self._frames.popleft()

    def end(self) -> None:
        """Kill it with all that it started, and close everything."""
        self._is_over = True
        self._selector.close()
        for descriptor in (self._requests, self._answers):
            if descriptor >= 0:
                os.close(descriptor)
        self._requests = self._answers = -1
        mark = f"{MARK_VARIABLE}={self._mark}"
        marked = started_with(mark)
        others = children_besides(os.getpid(), marked)
        kill_marked(mark)
        with suppress(OSError):
            self.process.send_signal(signal.SIGKILL)
        self.process.wait()
        kill_children(others)  # its orphans are children of this process, and have to be reaped
        for pipe in (self.process.stdout, self.process.stderr):
            if pipe is not None:
                pipe.close()

    def _watch(self, file: IO[bytes] | int | None, on_readable: Callable[[], None] | None = None) -> int:
        assert file is not None, "its pipes were asked for"
        descriptor = file if isinstance(file, int) else file.fileno()
        os.set_blocking(descriptor, False)
        self._selector.register(descriptor, selectors.EVENT_READ, on_readable)
        return descriptor

    def _has_frame(self, left: memoryview) -> bool:
        while left and self._frames and not self.is_answer(self._frames[0]):
            self._frames.popleft()
        return len(self._frames) > 0

    def _write(self, left: memoryview) -> memoryview:
        try:
            left = left[os.write(self._requests, left[: 1 << 20]) :]
        except BlockingIOError:
            return left
        except OSError:
            left = left[:0]
            self._is_over = True
        if not left:
            self._selector.unregister(self._requests)
        return left

    def _take_answers(self) -> None:
        if self._answers < 0:
            return
        try:
            data = os.read(self._answers, 1 << 20)
            self._frames.extend(self.decode(data))
        except BlockingIOError:
            return
        except ConnectionResetError:
            data = b""
        except (DecodeError, ValueError) as error:
            self._is_over = True
            raise self.failure(f"{self.label} sent something that is no frame: {error}") from None
        if not data:
            self._is_over = True

    def _take_printed(self, descriptor: int, stream: Stream) -> None:
        number = self._printed[descriptor]
        for _ in range(READS_MAX):
            try:
                data = os.read(descriptor, _PIECE_SIZE)
            except BlockingIOError:
                return
            if not data:
                self._selector.unregister(descriptor)
                del self._printed[descriptor]
                return
            self.tails[number] = (self.tails[number] + data)[-TAIL_SIZE_MAX:]
            stream(number, data)

    def _death(self, when: str, stream: Stream) -> Exception:
        try:
            status = self.process.wait(_FAREWELL_S)
        except subprocess.TimeoutExpired:
            message = f"{self.label} closed its pipe {when}"
        else:
            message = f"{verdict(self.label, status)} {when}"
        for descriptor in list(self._printed):
            self._take_printed(descriptor, stream)
        return self.failure(message)
