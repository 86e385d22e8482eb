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
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any, Final

from swarm.exec.ipc import external_frames
from swarm.exec.ipc.external_frames import OwnFrameReader, pack_own_frame
from swarm.exec.ipc.variables import COMMANDS_VARIABLE
from swarm.exec.runtime.data.files import InputFiles, inside, keep_place, wrong
from swarm.exec.runtime.data.task_data import OutputWriter, TaskInput
from swarm.exec.runtime.external_process import ExternalProcess
from swarm.exec.runtime.failures import AttemptFailed, wrong_result
from swarm.exec.runtime.programs.context import Stream
from swarm.exec.runtime.programs.orders import map_of
from swarm.exec.runtime.start_errors import is_shortage, why_not_started
from swarm.wire.facts import Failure, Output
from swarm.wire.messages import ENCODING_RAW, ERROR_TASK

READ_VARIABLE: Final = "SWARM_TASK_READ"
WRITE_VARIABLE: Final = "SWARM_TASK_WRITE"

HELLO_PATIENCE_S: Final = 120.0
"""How long a command may take to say hello: a virtual machine on a busy Pi needs its time."""

CHILDREN_MAX: Final = 4
"""Own executors that one executor keeps warm; the one that was used least lately ends first."""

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
                self._children.popitem()[1].end()  # the one that was used last
        label = f"method {method!r} of {child.label}"
        if len(answer) != output_count:
            message = f"{label} should make {output_count} outputs and made {len(answer)}"
            raise wrong_result(message)
        paths = [os.fsdecode(item[1:]) for item in answer if item[:1] == b"p" and 0 not in item]
        writer.expect([folder / path for path in paths])
        return [_output(item, index, label, folder, writer) for index, item in enumerate(answer)]

    def pids(self) -> list[int]:
        """Return the process ids of those that are kept warm."""
        return [child.process.pid for child in self._children.values()]

    def _child(self, executor: Any, inputs: list[TaskInput], stream: Stream) -> _Child:
        """Return the warm child for an executor, started if there is none."""
        program: TaskInput | None = None
        if isinstance(executor, dict) and executor.get("input") in range(len(inputs)):
            program = inputs[executor["input"]]
            key, label = program.digest.hex(), "the job's external executor"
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
        raise wrong_result(message)
    path = os.fsdecode(item[1:])
    relative = path.removeprefix(f"{folder}/")
    return keep_place(inside(folder, relative), index, label, relative, writer)


class _Child(ExternalProcess):
    """One own executor, which speaks `swarm.exec.ipc.external_frames` over two pipes."""

    def __init__(self, label: str, command: list[str], folder: Path) -> None:
        self._reader = OwnFrameReader()
        with ExitStack() as theirs, ExitStack() as ours:
            reads, requests = os.pipe()
            theirs.callback(os.close, reads)
            ours.callback(os.close, requests)
            answers, writes = os.pipe()
            theirs.callback(os.close, writes)
            ours.callback(os.close, answers)
            variables = {READ_VARIABLE: str(reads), WRITE_VARIABLE: str(writes)}
            try:
                super().__init__(label, command, folder, variables, (reads, writes))
            except (OSError, ValueError) as error:
                if is_shortage(error):
                    raise
                why = why_not_started(error, command[0], folder)
                raise wrong(f"{label} cannot be started: {why}") from None
            ours.pop_all()
        self.connect(answers, requests)

    def decode(self, data: bytes) -> list[Any]:
        return self._reader.feed(data)

    def is_answer(self, frame: Any) -> bool:
        kind, *_ = frame
        return kind in (external_frames.RESULT, external_frames.FAILED)

    def failure(self, message: str, details: str = "") -> AttemptFailed:
        last_words = (self.tails[2] or self.tails[1]).decode(errors="replace")
        return AttemptFailed(Failure(ERROR_TASK, "", message, details or last_words))

    def wait_for_hello(self, stream: Stream) -> None:
        """Wait until it is registered; AttemptFailed, with what it printed, if it ends or takes too long."""
        kind, fields = self.exchange(b"", stream, "before it said hello", HELLO_PATIENCE_S)
        if kind != external_frames.HELLO or fields[:1] != [external_frames.VERSION]:
            raise self.failure(f"{self.label} began with a frame of kind {kind}, not with hello of version 1")

    def call(self, method: str, request: bytes, stream: Stream, tell_progress: TellProgress) -> list[bytes]:
        """Send a call and return the outputs in its answer; AttemptFailed if the method fails, or it ends."""
        if hasattr(resource, "prlimit"):  # what this task may write, not the one that it was started for
            with suppress(OSError):
                resource.prlimit(
                    self.process.pid, resource.RLIMIT_FSIZE, resource.getrlimit(resource.RLIMIT_FSIZE)
                )
        while True:
            kind, fields = self.exchange(request, stream, f"while it ran {method!r}")
            request = b""
            if kind == external_frames.RESULT:
                return list(fields)
            if kind == external_frames.FAILED:
                message, details = [field.decode(errors="replace") for field in [*fields, b"", b""][:2]]
                raise self.failure(f"{method!r} of {self.label} failed: {message}", details)
            if kind == external_frames.PROGRESS and len(fields) > 1:
                with suppress(ValueError):
                    tell_progress(float(fields[0]), fields[1].decode(errors="replace"))
