"""Own executors: programs in any language that stay warm and are called, over two pipes.

The owner of a node names them in ``swarm.toml``, or a job brings one along as a program. An own executor is a
child of the executor that needs it first, which keeps it for further calls and takes it along when it ends.
What it prints is the output of the task in progress. docs/guide/external-executors.md is for those who write
one.
"""

from __future__ import annotations

import json
import os
import resource
import selectors
import signal
import subprocess
import time
from collections import deque
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any, Final

from swarm.core.errors import DecodeError
from swarm.exec.ipc import external_frames
from swarm.exec.ipc.external_frames import OwnFrameReader, pack_own_frame
from swarm.exec.ipc.variables import COMMANDS_VARIABLE
from swarm.exec.isolation.killing import kill_children, kill_marked
from swarm.exec.isolation.usage import children_of, started_with
from swarm.exec.runtime.failures import AttemptFailed
from swarm.exec.runtime.files import InputFiles, inside, keep_place, wrong
from swarm.exec.runtime.programs import READS_MAX, TAIL_SIZE_MAX, Stream, map_of, verdict
from swarm.exec.runtime.start_errors import is_shortage, why_not_started
from swarm.exec.runtime.task_data import OutputWriter, TaskInput
from swarm.wire.facts import Failure, Output
from swarm.wire.messages import ENCODING_RAW, ERROR_RESULT, ERROR_TASK

READ_VARIABLE: Final = "SWARM_TASK_READ"
WRITE_VARIABLE: Final = "SWARM_TASK_WRITE"
MARK_VARIABLE: Final = "SWARM_TASK_MARK"
"""Differs for each own executor: by it, what one has started is found after its death."""

HELLO_PATIENCE_S: Final = 120.0
"""How long a command may take to say hello: a virtual machine on a busy Pi needs its time."""

CHILDREN_MAX: Final = 4
"""Own executors that one executor keeps warm; the one that was used least lately ends first."""

_PIECE_SIZE: Final = 65536
_POLL_S: Final = 0.5
_FAREWELL_S: Final = 2.0

_commands: Final[dict[str, list[str]]] = {}

TellProgress = Callable[[float, str], None]


def keep_commands() -> None:
    """Take the node's own executors out of the environment, where tasks would see them."""
    _commands.update(json.loads(os.environ.pop(COMMANDS_VARIABLE, "{}")))


class OwnExecutors:
    """The own executors that one executor keeps warm.

    Args:
        home: scratch folder of this executor.
        tell_progress: takes what they tell about their progress.
    """

    def __init__(self, home: Path, tell_progress: TellProgress) -> None:
        self._home = home
        self._tell_progress = tell_progress
        self._children: dict[str, _Child] = {}

    def run(
        self,
        payload: bytes,
        inputs: list[TaskInput],
        output_count: int,
        folder: Path,
        writer: OutputWriter,
        stream: Stream,
    ) -> list[Output]:
        """Run the call that `payload` describes and return its outputs.

        Args:
            payload: map with `executor` (its name, or ``{"input": index}`` for a program that the job
                brings), `method`, and `args`, a list of text and ``{"input": index}``.
            inputs, output_count, writer: of the task.
            folder: an empty one for it.
            stream: takes what is printed.

        Raises:
            AttemptFailed: the own executor could not be started, failed or died.
        """
        order = map_of(payload)
        files = InputFiles(inputs, folder)
        method = str(order.get("method", ""))
        args = order.get("args") or []
        if not isinstance(args, list):
            raise wrong(f"the arguments of {method!r} are a list")
        fields = [method.encode(), b"%d" % output_count, os.fsencode(folder)]
        fields += [_argument(item, inputs, files) for item in args]
        child = self._child(order.get("executor"), inputs, stream)
        try:
            answer = child.call(
                method, pack_own_frame(external_frames.CALL, fields), stream, self._tell_progress
            )
        finally:
            files.close()
            if child.is_over():
                self._forget(child)
        label = f"method {method!r} of {child.label}"
        if len(answer) != output_count:
            message = f"{label} should make {output_count} outputs and made {len(answer)}"
            raise AttemptFailed(Failure(ERROR_RESULT, "", message, "", b""))
        paths = [os.fsdecode(item[1:]) for item in answer if item[:1] == b"p" and 0 not in item]
        writer.expect([folder / path for path in paths])
        return [_output(item, index, label, folder, writer) for index, item in enumerate(answer)]

    def pids(self) -> list[int]:
        """Return the process ids of those that are kept warm."""
        return [child.pid() for child in self._children.values()]

    def _child(self, executor: Any, inputs: list[TaskInput], stream: Stream) -> _Child:
        """Return the warm child for an executor, started if there is none."""
        program: TaskInput | None = None
        if isinstance(executor, dict) and executor.get("input") in range(len(inputs)):
            program = inputs[executor["input"]]
            key, label = program.digest.hex(), "the job's own executor"
        elif isinstance(executor, str) and executor in _commands:
            key, label = executor, f"executor {executor!r}"
        else:
            known = ", ".join(_commands) or "none"
            raise wrong(f"this node has no executor {executor!r}; it has {known}")
        child = self._children.pop(key, None)
        if child is not None and child.is_over():
            child.end()
            child = None
        if child is None:
            while len(self._children) >= CHILDREN_MAX:
                self._children.pop(next(iter(self._children))).end()
            folder = self._home / f"own-{key}"
            folder.mkdir(exist_ok=True)
            command = _commands[key] if program is None else _unpacked(program, folder)
            child = _Child(label, command, folder)
            try:
                child.wait_for_hello(stream)
            except BaseException:
                child.end()
                raise
        self._children[key] = child
        return child

    def _forget(self, child: _Child) -> None:
        child.end()
        for key, other in list(self._children.items()):
            if other is child:
                del self._children[key]


def _unpacked(program: TaskInput, folder: Path) -> list[str]:
    """Put a program that a job brought into a folder and return its command."""
    path = folder / "executor"
    path.unlink(missing_ok=True)
    path.write_bytes(program.read())
    path.chmod(0o755)
    return [str(path)]


def _argument(item: Any, inputs: list[TaskInput], files: InputFiles) -> bytes:
    if isinstance(item, str):
        return b"d" + item.encode()
    index = item.get("input") if isinstance(item, dict) else None
    if not isinstance(index, int) or index not in range(len(inputs)):
        raise wrong(f"an argument is text or {{'input': index}}, not {item!r}")
    given = inputs[index]
    if given.encoding == ENCODING_RAW and given.data is not None:
        return b"d" + given.data
    place = files.place(index)
    if given.data is not None and place.is_file():
        return b"d" + place.read_bytes()
    return b"p" + os.fsencode(place)


def _output(item: bytes, index: int, label: str, folder: Path, writer: OutputWriter) -> Output:
    if item[:1] == b"d":
        return writer.keep(index, ENCODING_RAW, item[1:])
    if item[:1] != b"p":
        message = f"output {index} of {label} begins with {item[:1]!r}, and neither with b'd' nor with b'p'"
        raise AttemptFailed(Failure(ERROR_RESULT, "", message, "", b""))
    path = os.fsdecode(item[1:])
    relative = path.removeprefix(f"{folder}/")
    return keep_place(inside(folder, relative), index, label, relative, writer)


class _Child:
    """One own executor: a process with a pipe to it, a pipe from it, and what it prints."""

    def __init__(self, label: str, command: list[str], folder: Path) -> None:
        self.label: Final = label
        self._tail = {1: b"", 2: b""}
        self._reader = OwnFrameReader()
        self._frames: deque[tuple[int, list[bytes]]] = deque()
        self._selector = selectors.DefaultSelector()
        self._is_over = False
        self._mark = f"{os.getpid()}.{time.monotonic_ns()}"
        with ExitStack() as theirs:
            requests, self._requests = os.pipe()
            theirs.callback(os.close, requests)
            self._answers, answers = os.pipe()
            theirs.callback(os.close, answers)
            environment = {**os.environ, READ_VARIABLE: str(requests), WRITE_VARIABLE: str(answers)}
            environment[MARK_VARIABLE] = self._mark
            try:
                self._process = subprocess.Popen(
                    command,
                    cwd=folder,
                    env=environment,
                    stdin=subprocess.DEVNULL,
                    stdout=subprocess.PIPE,
                    stderr=subprocess.PIPE,
                    pass_fds=(requests, answers),
                )
            except (OSError, ValueError) as error:
                self._selector.close()
                os.close(self._requests)
                os.close(self._answers)
                if is_shortage(error):
                    raise
                why = why_not_started(error, command[0], folder)
                raise wrong(f"{label} cannot be started: {why}") from None
        assert self._process.stdout is not None, "it was asked for"
        assert self._process.stderr is not None, "it was asked for"
        self._printed = {self._process.stdout.fileno(): 1, self._process.stderr.fileno(): 2}
        for descriptor in (self._requests, self._answers, *self._printed):
            os.set_blocking(descriptor, False)
        for descriptor in (self._answers, *self._printed):
            self._selector.register(descriptor, selectors.EVENT_READ)

    def is_over(self) -> bool:
        """Return whether it takes no more calls."""
        return self._is_over or self._process.poll() is not None

    def pid(self) -> int:
        """Return its process id."""
        return self._process.pid

    def wait_for_hello(self, stream: Stream) -> None:
        """Wait until it is registered.

        Raises:
            AttemptFailed: it ended before, or took too long; with what it printed.
        """
        kind, fields = self._next_frame(b"", stream, "before it said hello", HELLO_PATIENCE_S)
        if kind != external_frames.HELLO or fields[:1] != [external_frames.VERSION]:
            raise self._failed(f"{self.label} began with a frame of kind {kind}, not with hello of version 1")

    def call(self, method: str, request: bytes, stream: Stream, tell_progress: TellProgress) -> list[bytes]:
        """Send a call and return the outputs in its answer.

        Raises:
            AttemptFailed: the method failed, or the own executor ended.
        """
        self._tail = {1: b"", 2: b""}
        self._take_answers()
        self._frames.clear()  # what came behind the last answer is none to this call
        if hasattr(resource, "prlimit"):  # what this task may write, not the one that it was started for
            with suppress(OSError):
                resource.prlimit(
                    self._process.pid, resource.RLIMIT_FSIZE, resource.getrlimit(resource.RLIMIT_FSIZE)
                )
        when = f"while it ran {method!r}"
        while True:
            kind, fields = self._next_frame(request, stream, when)
            request = b""
            if kind == external_frames.RESULT:
                return fields
            if kind == external_frames.FAILED:
                message, details = [field.decode(errors="replace") for field in [*fields, b"", b""][:2]]
                text = f"{method!r} of {self.label} failed: {message}"
                raise AttemptFailed(Failure(ERROR_TASK, "", text, details or self._last_words(), b""))
            if kind == external_frames.PROGRESS and len(fields) > 1:
                with suppress(ValueError):
                    tell_progress(float(fields[0]), fields[1].decode(errors="replace"))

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
        others = [pid for pid in children_of(os.getpid()) if pid not in marked]
        kill_marked(mark)
        with suppress(OSError):
            self._process.send_signal(signal.SIGKILL)
        self._process.wait()
        kill_children(others)  # its orphans are children of this process, and have to be reaped
        for pipe in (self._process.stdout, self._process.stderr):
            if pipe is not None:
                pipe.close()

    def _next_frame(
        self, request: bytes, stream: Stream, when: str, patience_s: float = float("inf")
    ) -> tuple[int, list[bytes]]:
        """Send a request, then pass on what is printed until there is a frame, or patience is at its end.

        Time for which both stood still, because the owner of the machine said so, needs no patience.
        """
        left = memoryview(request)
        if left:
            self._selector.register(self._requests, selectors.EVENT_WRITE)
        while not self._has_answer(left):
            began = time.monotonic()
            for key, _ in self._selector.select(_POLL_S):
                if key.fd == self._requests:
                    left = self._write(left)
                elif key.fd == self._answers:
                    self._take_answers()
                else:
                    self._take_printed(key.fd, stream)
            patience_s -= min(time.monotonic() - began, 2 * _POLL_S)
            if not self._frames and self._process.poll() is not None:  # its children may hold the pipes
                self._take_answers()
                self._is_over = True
            if self._is_over and not self._frames:
                raise self._death(when, stream)
            if patience_s < 0 and not self._frames:
                self._is_over = True
                raise self._failed(f"{self.label} did not say hello in {HELLO_PATIENCE_S:g} s")
        for descriptor in list(self._printed):  # what was printed before the answer belongs to its task
            self._take_printed(descriptor, stream)
        if left:
            self._is_over = True  # it answered before it had read the call
        return self._frames.popleft()

    def _has_answer(self, left: memoryview) -> bool:
        """Return whether there is a frame. While a call is being sent, only answers count."""
        while (
            left
            and self._frames
            and self._frames[0][0] not in (external_frames.RESULT, external_frames.FAILED)
        ):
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
        try:
            data = os.read(self._answers, 1 << 20)
            self._frames.extend(self._reader.feed(data))
        except BlockingIOError:
            return
        except DecodeError as error:
            self._is_over = True
            raise self._failed(f"{self.label} sent something that is no frame: {error}") from None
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
            self._tail[number] = (self._tail[number] + data)[-TAIL_SIZE_MAX:]
            stream(number, data)

    def _death(self, when: str, stream: Stream) -> AttemptFailed:
        try:
            status = self._process.wait(_FAREWELL_S)
        except subprocess.TimeoutExpired:
            message = f"{self.label} closed its pipe {when}"
        else:
            message = f"{verdict(self.label, status)} {when}"
        for descriptor in list(self._printed):
            self._take_printed(descriptor, stream)
        return self._failed(message)

    def _failed(self, message: str) -> AttemptFailed:
        return AttemptFailed(Failure(ERROR_TASK, "", message, self._last_words(), b""))

    def _last_words(self) -> str:
        return (self._tail[2] or self._tail[1]).decode(errors="replace")
