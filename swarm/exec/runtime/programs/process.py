"""The process of a command or script, from its start to its end.

What a program prints and nobody takes as an output is streamed; a program that ends badly fails the
attempt with the last it said. What it left running is killed.
"""

from __future__ import annotations

import os
import resource
import selectors
import subprocess
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack, nullcontext
from functools import partial
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any, Final, NamedTuple

from swarm.exec.ipc.node_requests import (
    ERROR,
    answer_snapshot_request,
    clear_snapshot_requests,
    is_stop_announced,
    take_snapshot_request,
)
from swarm.exec.ipc.submitter import may_go_home, submitter
from swarm.exec.ipc.withdrawal import Withdrawn, before_effect
from swarm.exec.isolation.killing import children_besides, kill_children, may_have_left_processes, status_text
from swarm.exec.isolation.usage import can_measure, children_of, is_ending, process_tree
from swarm.exec.runtime.cpu_share import CpuShare
from swarm.exec.runtime.current import current
from swarm.exec.runtime.data.files import wrong
from swarm.exec.runtime.failures import AttemptFailed
from swarm.exec.runtime.programs.context import Stream, TaskContext
from swarm.exec.runtime.start_errors import (
    is_first_step,
    is_shortage,
    not_found,
    reported_missing,
    why_not_started,
)
from swarm.exec.runtime.unfinished import stopping
from swarm.exec.runtime.unfinished.task_files import TaskFiles
from swarm.serialization.modules.package_versions import python_of_script
from swarm.wire.facts import Failure
from swarm.wire.messages import ERROR_TASK
from swarm.workspace.tracing.builds import interpreter_of
from swarm.workspace.tracing.judge import unstarted
from swarm.workspace.tracing.trace import Trace

if TYPE_CHECKING:
    from swarm.exec.runtime.programs.forked_script import ForkedScript
    from swarm.workspace.observations import Observations

TAIL_SIZE_MAX: Final = 4096
"""Bytes of the last output that a failure shows."""

FAILED_STDOUT_SIZE_MAX: Final = 4 * 1024 * 1024
"""Bytes of standard output that a failed command of `swarm map` passes on: many exit with 1 by design."""

UNREADABLE: Final = Path(os.devnull)
"""Stands for input that was not sent. As under nohup it is open for writing, so that reading it fails."""
PIECE_SIZE: Final = 65536
READS_MAX: Final = 16
"""Pieces that are read of a pipe at its end: it holds no more, and somebody may print into it for ever."""
_POLL_S: Final = 0.1
_SERVE_S: Final = 0.25
_EXIT_S: Final = 0.00005
"""About how long a process takes to end after its pipes have closed."""


class Command(NamedTuple):
    """What is started.

    Attributes:
        label: names it in messages.
        variables: None for those of the executor.
        stdin: None for an empty one.
        stdout: the file that takes it; None if it is streamed.
        inherited: the descriptors that it keeps.
        fork: starts it from a template, given its input; returns None if it has to start anew.
    """

    label: str
    argv: list[str]
    folder: Path
    variables: dict[str, str] | None
    is_shell: bool = False
    stdin: Path | None = None
    stdout: Path | None = None
    inherited: Sequence[int] = ()
    fork: Callable[[IO[bytes]], ForkedScript | None] | None = None

    def words(self) -> list[str]:
        """Return the arguments of its process."""
        return ["sh", "-c", *self.argv] if self.is_shell else self.argv


class ProgramProcess:
    """One run of a program: starts it, passes on what it prints, and waits for its end.

    Args:
        files: what it writes, if that returns.

    Attributes:
        trace, seen: what it has done and observed, once it has ended; `seen` is None if it was not traced.
    """

    def __init__(
        self,
        context: TaskContext,
        command: Command,
        stream: Stream,
        files: TaskFiles | None = None,
    ) -> None:
        self.trace = context.attempt.trace = Trace()
        self.seen: Observations | None = None
        self.cpu_share: CpuShare | None = None
        self._context = context
        self._folder = context.folder
        self._home = context.scratch.parent
        self._command = command
        self._stdout = command.stdout
        self._stream = stream
        self._tracer = context.folder.tracer()
        self._files = files
        self._write_error: OSError | None = None
        self._kill_at = 0.0
        self._started_at = time.monotonic()
        self._serve_at = self._started_at + _SERVE_S
        self.streamed_bytes = 0
        self._tail = {1: b"", 2: b""}
        self._used: resource.struct_rusage | None = None
        self._siblings = children_of(os.getpid())
        with ExitStack() as opened:
            source, target = self._open_streams(opened)
            try:
                self._process = self._start(source, target)
            except (OSError, ValueError) as error:
                self._end_trace()
                if is_shortage(error):
                    raise
                raise self._folder.traced(
                    _start_failure, error, command.label, command.argv[0], command.folder
                ) from None

    def _open_streams(self, opened: ExitStack) -> tuple[IO[bytes], int | IO[bytes]]:
        """Return the program's standard input and output."""
        stdin = self._command.stdin
        source: IO[bytes]
        if stdin is None or stdin is UNREADABLE:
            source = opened.enter_context(UNREADABLE.open("wb" if stdin else "r+b", 0))
        else:
            source = opened.enter_context(stdin.open("rb"))
            if self._folder.is_workspace:
                opened.callback(stdin.unlink)  # else it would return as a result
        if self._stdout is None:
            return source, subprocess.PIPE
        file = opened.enter_context(self._stdout.open("wb"))
        # Output that the client prints needs a pipe: `> /dev/stdout` would empty a file.
        return source, subprocess.PIPE if self._files else file

    def _end_leftovers(self) -> None:
        """Kill what the program has left running. A Mac cannot list that, so this process group must end."""
        kill_children(self._siblings)
        if not can_measure():
            current.is_retiring |= may_have_left_processes(self._process.pid, self._started_at)

    def _start(self, source: IO[bytes], target: int | IO[bytes]) -> subprocess.Popen[bytes] | ForkedScript:
        command = self._command
        spawn: Callable[..., subprocess.Popen[Any]] = partial(
            subprocess.Popen,
            command.argv,
            cwd=command.folder,
            env=command.variables,
            shell=command.is_shell,
            stdin=source,
            stdout=target,
            stderr=subprocess.PIPE,
            pass_fds=command.inherited,
            # So that `kill 0` ends only the command. Without /proc, the node needs the executor's group.
            process_group=0 if can_measure() else None,
        )
        if self._tracer is None:
            return spawn()
        home = str(self._folder.home)
        search = os.get_exec_path(command.variables)
        may_stop = may_go_home()
        if may_stop and not submitter().is_reviewed:  # its output is printed at once, and not held back
            may_stop = submitter().is_judged and self._context.attempt.number == 1 and bool(current.ticket)
            self._tracer.stop_early(may_stop)
        places = self._tracer.begin_command(home, str(command.folder), search, self._siblings, may_stop)
        if command.fork and (forked := command.fork(source)):
            return forked
        program = None if command.is_shell else _located(command.argv[0], search, places, home)
        return self._folder.traced(partial(spawn, executable=program))

    def _end_trace(self) -> None:
        if self._tracer is not None:
            self.trace, self.seen = self._tracer.end_command()
            self._context.attempt.trace = self.trace

    def pid(self) -> int:
        """Return the id of its process."""
        return self._process.pid

    def finish(self, logged_max: int = PIECE_SIZE) -> None:
        """Wait for the end; after a bad one, log so many bytes of standard output and raise AttemptFailed."""
        process, serve_at = self._process, self._serve_at
        if self._files is not None:
            self._files.stdout.pipe = process.stdout
        with selectors.DefaultSelector() as selector:
            for number, pipe in ((1, process.stdout), (2, process.stderr)):
                if pipe is not None:
                    os.set_blocking(pipe.fileno(), False)
                    selector.register(pipe, selectors.EVENT_READ, number)
            try:
                self._pass_on(selector)
            except Withdrawn:
                process.kill()
        self._reap(0)
        status = process.wait()
        self._end_trace()
        self._end_leftovers()
        for pipe in filter(None, (process.stdout, process.stderr)):
            pipe.close()
        if self._serve_at != serve_at:
            self._finish_serving()
        try:
            self._check_files()
        finally:  # a withdrawn command can only succeed, and leaves no files otherwise
            if status or is_stop_announced(self._home):
                before_effect(self._home)
        if self._stdout and self._tail[2]:  # streamed output would be shown again with each attempt
            self._check_begun(status)
        if status or self._kill_at:
            words, ended = verdict(self._command.label, status), status_text(status)
            if (size := self._log_stdout(logged_max)) >= PIECE_SIZE:
                words += f" after {size} bytes of standard output"
                words += f", of which the last {logged_max} are kept" if size > logged_max else ""
            last = (self._tail[2] or self._tail[1]).decode(errors="replace")
            python = python_of_script(self._command.words(), last)
            printed_bytes = size if size >= PIECE_SIZE else 0  # less is never cut
            raise AttemptFailed(
                Failure(ERROR_TASK, "", words, last, python, ended, printed_bytes=printed_bytes)
            )
        if self._context.settle is not None:
            self._context.settle(self._used)

    def _check_begun(self, status: int) -> None:
        """Fail a command that has never begun for lack of a program; it moves on unless it had an effect."""
        command = self._command
        said = self._tail[2].decode(errors="replace")
        if self.trace.is_complete:
            names = [name for name in unstarted(self.trace) if name in said]
        else:
            names = self._folder.traced(
                reported_missing, said, status, command.folder, (command.variables or {}).get("PATH")
            )
        for name in names:
            if self._folder.traced(is_first_step, name, command.words(), command.folder, status):
                may_move = self.trace.is_repeatable or not self.trace.is_complete
                raise AttemptFailed(not_found(name, said, status_text(127), may_move))

    def _check_files(self) -> None:
        """Fail a program that has lost output or missed a file; give its output the client's paths."""
        if self._write_error is not None:
            raise self._write_error
        if self._files is not None and self._stdout is not None:
            self._files.created.check_output(self._stdout)
        self._folder.printed(self._tail[2])  # a line may have come in pieces
        if self._stdout is not None:
            self._folder.rewrite_printed(self._stdout)
        self._folder.check()

    def _reap(self, options: int) -> bool:
        """Return whether the program has ended, and note what it used: `subprocess` throws that away."""
        process = self._process
        if process.returncode is None:
            try:
                pid, status, used = os.wait4(process.pid, options)
            except ChildProcessError:  # an earlier task has had SIGCHLD ignored
                return True
            if pid:
                process.returncode = os.waitstatus_to_exitcode(status)
                self._used = used
                if self.cpu_share is not None:
                    self.cpu_share.count(used.ru_utime + used.ru_stime)
        return process.returncode is not None

    def _pass_on(self, selector: selectors.BaseSelector) -> None:
        """Stream until the program has ended; something that it left behind may still hold the pipes."""
        wait_s = _POLL_S / 2  # the end of its pipes comes sooner, unless something holds them
        left = READS_MAX
        while True:
            is_over = self._reap(os.WNOHANG)
            if self._files is not None and stopping.is_requested():
                is_over = self._stop(self._files, is_over)
            elif time.monotonic() >= self._serve_at:
                self._serve()
            if self.cpu_share is not None and not is_over:
                self.cpu_share.look()
            if not (is_over or selector.get_map()):
                time.sleep(wait_s)  # a selector rounds up to milliseconds
            events = selector.select(0 if is_over else wait_s) if selector.get_map() else []
            wait_s = min(2 * wait_s, _POLL_S)
            for key, _ in events:
                if not self._pass_piece(key.fd, key.data):
                    selector.unregister(key.fileobj)
                    wait_s = _EXIT_S
            left -= is_over
            if is_over and (not events or left == 0):
                return

    def _pass_piece(self, pipe: int, number: int) -> bool:
        """Stream what a pipe has; return False at its end."""
        with self._files.stdout.reading if self._files else nullcontext():
            if not (data := os.read(pipe, PIECE_SIZE)):
                return False
            if number == 1 and self._stdout is not None:
                return self._append(self._stdout, data)
            self._tail[number] = (self._tail[number] + data)[-TAIL_SIZE_MAX:]
            self._stream(number, data := self._folder.printed(data))
            self.streamed_bytes += len(data)
        if stopping.is_requested() and number == 1 and self._files is not None:
            self._files.printed = (self._files.printed + data)[-PIECE_SIZE:]
        return True

    def _append(self, path: Path, data: bytes) -> bool:
        """Return whether a piece of output could be kept; if not, the program is killed."""
        try:
            with path.open("ab") as file:
                file.write(data)
        except OSError as error:
            self._write_error = error
            self._process.kill()
        return self._write_error is None

    def _serve(self) -> None:
        """Take the node's request for the files so far, if there is one."""
        self._serve_at = time.monotonic() + _SERVE_S
        if is_stop_announced(self._home):
            before_effect(self._home)  # which ends a withdrawn command
        if self._files is not None:
            self._files.serve()
        elif request := take_snapshot_request(self._home):
            token, _ = request
            answer_snapshot_request(self._home, token, ERROR)

    def _finish_serving(self) -> None:
        if self._files is not None:
            self._files.finish_serving()
        clear_snapshot_requests(self._home)

    def _stop(self, files: TaskFiles, has_ended: bool) -> bool:
        """Signal the program's processes once, and return whether they have ended or their time is up."""
        own = children_besides(os.getpid(), self._siblings)
        alive = [pid for top in own for pid in process_tree(top) if not is_ending(pid)]
        if not (alive or has_ended):
            alive = [self._process.pid]
        if not self._kill_at:
            with files.around_stop():
                stopping.interrupt(alive)
            self._kill_at = time.monotonic() + stopping.STOP_GRACE_S
        if time.monotonic() < self._kill_at:
            return not alive
        self._process.kill()
        return True

    def _log_stdout(self, size_max: int) -> int:
        """Stream the end of a standard output that was to be a result, and return its whole size."""
        if self._stdout is None or not self._stdout.is_file():
            return 0
        size = self._stdout.stat().st_size
        with self._stdout.open("rb") as file:
            file.seek(max(0, size - size_max))
            while data := file.read(min(PIECE_SIZE, size - file.tell())):
                self._tail[1] = (self._tail[1] + data)[-TAIL_SIZE_MAX:]
                self._stream(1, data)
        return size


def _start_failure(error: OSError | ValueError, label: str, command: str, folder: Path) -> AttemptFailed:
    if isinstance(error, FileNotFoundError):
        if "/" not in command or not (folder / command).exists():
            return AttemptFailed(not_found(command))
        if (name := interpreter_of(str(folder / command))) and not (folder / name).exists():
            return AttemptFailed(not_found(name))
    return wrong(f"{label} cannot be started: {why_not_started(error, command, folder)}")


def _located(program: str, search: list[str], places: list[str], home: str) -> str | None:
    """Return where PATH has a program, if that is plain: a traced search would stop at each folder.

    The `places` are where its folders lead, which may be into the executor's `home`.
    """
    for folder, place in () if "/" in program else zip(search, places, strict=True):
        if not place.startswith("/") or place.startswith(home):
            break
        if os.access(path := f"{folder}/{program}", os.X_OK) and not os.access(f"{path}/", os.F_OK):
            return path
    return None


def verdict(label: str, status: int) -> str:
    """Return how a process ended, in words; `status` as subprocess has it."""
    return f"{label} {'exited with' if status >= 0 else 'was killed by'} {status_text(status)}"
