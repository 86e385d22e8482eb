"""A command on a node, with its standard streams and signals connected to the client's."""

from __future__ import annotations

import contextlib
import fcntl
import os
import select
import signal
import struct
import subprocess
import termios
from collections.abc import Mapping, Sequence
from typing import IO, Any

from swarm.tools.agents import CHUNK_BYTES, DATA, END, ERRORS, Stream, in_thread
from swarm.tools.programs import shell_status, system_shell


def read_some(descriptor: int) -> bytes:
    """Return the next bytes of a file, b"" at its end; rsync hands its shell non-blocking sockets."""
    while True:
        try:
            return os.read(descriptor, CHUNK_BYTES)
        except BlockingIOError:
            select.select([descriptor], [], [])
        except OSError:  # a terminal that nobody has open any more, or a connection that was reset
            return b""


def write_all(descriptor: int, data: bytes | memoryview) -> None:
    """Write all bytes to a file, blocking or not."""
    while data:
        try:
            data = data[os.write(descriptor, data) :]
        except BlockingIOError:
            select.select([], [descriptor], [])


def send_from(descriptor: int, stream: Stream, kind: int = DATA) -> None:
    """Copy a file into a stream, until either ends."""
    with contextlib.suppress(OSError, AttributeError):  # a pipe on Linux: fewer and larger messages
        fcntl.fcntl(descriptor, fcntl.F_SETPIPE_SZ, CHUNK_BYTES)
    while data := read_some(descriptor):
        stream.send(kind, data)


def send_input(descriptor: int, stream: Stream) -> None:
    """Copy a file into a stream, and then mark its end."""
    send_from(descriptor, stream)
    stream.send(END)


def show_output(stream: Stream) -> None:
    """Write what a command prints to this process's standard output and error, until it has ended."""
    for kind, data in stream:
        write_all(2 if kind == ERRORS else 1, data)


def run_command(
    stream: Stream,
    words: Sequence[str],
    variables: Mapping[str, str] | None = None,
    folder: str | None = None,
    size: tuple[int, int] | None = None,
) -> int:
    """Run a command in an agent, and return its exit code, or 128 and the number of its signal.

    Args:
        stream: carries input and output. A control is the name of a signal, or a new size. The command's
            process group is killed when the client closes it.
        words: the program and its arguments.
        variables: added to the environment.
        folder: where it starts, by default the agent's.
        size: rows and columns of its terminal; None for pipes.
    """
    how: dict[str, Any] = {"env": {**os.environ, **(variables or {})}, "cwd": folder, "bufsize": 0}
    if size is None:
        how |= dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        child = subprocess.Popen(words, process_group=0, pipesize=CHUNK_BYTES, **how)
        assert child.stdin is not None and child.stdout is not None and child.stderr is not None  # noqa: PT018
        target, sources = child.stdin, {DATA: child.stdout, ERRORS: child.stderr}
    else:
        master, slave = os.openpty()
        _resize(master, size)
        # The first terminal that the leader of a session opens becomes its controlling one.
        opening = [system_shell(), "-c", 'exec "$@" <>"$0" >&0 2>&0', os.ttyname(slave)]
        child = subprocess.Popen([*opening, *words], start_new_session=True, stdin=slave, **how)
        os.close(slave)
        target = os.fdopen(os.dup(master), "wb", 0)
        sources = {DATA: os.fdopen(master, "rb", 0)}
    in_thread(_feed, stream, target)
    in_thread(_obey, stream, child, sources[DATA])
    readers = [in_thread(send_from, source.fileno(), stream, kind) for kind, source in sources.items()]
    code: int = child.wait()
    for reader in readers:
        reader.join(None if size is None else 1.0)  # a background job may keep a terminal open for ever
    return shell_status(code)


def _feed(stream: Stream, target: IO[bytes]) -> None:
    is_in_line = False
    with target:
        for kind, data in stream:
            if kind == END:
                if target.isatty():  # within a line, the first Ctrl-D only passes that line on
                    target.write(b"\x04\x04" if is_in_line else b"\x04")
                return
            write_all(target.fileno(), data)
            is_in_line = bytes(data[-1:]) != b"\n"


def _obey(stream: Stream, child: subprocess.Popen[bytes], output: IO[bytes]) -> None:
    for control in iter(stream.controls.get, None):
        with contextlib.suppress(OSError):
            if isinstance(control, str):
                os.killpg(child.pid, signal.Signals[control])  # by name: the numbers differ between systems
            else:
                _resize(output.fileno(), control)
    if child.returncode is None:
        os.killpg(child.pid, signal.SIGKILL)


def _resize(terminal: int, size: tuple[int, int]) -> None:
    fcntl.ioctl(terminal, termios.TIOCSWINSZ, struct.pack("HHHH", *size, 0, 0))
