"""A remote shell that behaves like ssh."""

from __future__ import annotations

import contextlib
import getpass
import os
import shutil
import signal
import termios
import tty
from collections.abc import Iterator
from pathlib import Path
from queue import SimpleQueue
from typing import Final

from swarm.core.errors import SwarmError
from swarm.tools.agents import END, VALUE, Agent, Stream, in_thread
from swarm.tools.commands import run_command, send_input, show_output

FORWARDED: Final = ("SIGINT", "SIGTERM", "SIGHUP", "SIGQUIT", "SIGUSR1", "SIGUSR2")


def run_shell(agent: Agent, line: str, user: str, has_terminal: bool, has_input: bool) -> int:
    """Run a line of shell on a node with this process's streams and signals, and return its exit code.

    Args:
        agent: on the node.
        line: "" for a login shell.
        user: who the node has to run as, "" for anybody.
        has_terminal: give it a terminal, and pass on every key.
        has_input: False leaves standard input unread.

    Raises:
        SwarmError: the node is lost, or the shell could not start.
    """
    size = _terminal_size() if has_terminal else None
    stream = agent.open(_shell, line, user, size, os.environ.get("TERM", "dumb"))
    # Until it has begun, a signal ends this process as usual.
    if next(iter(stream), None) is not None:
        with _raw_input(has_terminal and has_input), _signals_forwarded(stream, has_terminal):
            in_thread(send_input, 0, stream) if has_input else in_thread(stream.send, END)
            show_output(stream)
    return int(stream.result())


def _shell(stream: Stream, line: str, user: str, size: tuple[int, int] | None, term: str) -> int:
    if user and user != getpass.getuser():
        raise SwarmError(f"the node runs as {getpass.getuser()!r}, not as {user!r}; leave out the user")
    shell = os.environ.get("SHELL") or "sh"
    if Path(shell).name in ("nologin", "false") or not shutil.which(shell):  # as system accounts have
        shell = shutil.which("bash") or "sh"
    try:
        next(Path.home().iterdir(), None)
        folder = str(Path.home())
    except (OSError, RuntimeError):  # it has none, or the sandbox hides it
        folder = None
    stream.send(VALUE)
    words = ["env", "-u", "OMP_NUM_THREADS"]  # the limit of tasks, which `nproc` would report
    words += [shell, "-c", line] if line else [shell, "-l"]
    return run_command(stream, words, {"TERM": term} if size else {}, folder, size)


def _terminal_size() -> tuple[int, int]:
    try:
        columns, rows = os.get_terminal_size(0)
    except OSError:
        return 24, 80
    return rows, columns


@contextlib.contextmanager
def _raw_input(is_wanted: bool) -> Iterator[None]:
    before = termios.tcgetattr(0) if is_wanted and os.isatty(0) else None
    if before:
        tty.setraw(0, termios.TCSADRAIN)
    try:
        yield
    finally:
        if before:
            with contextlib.suppress(termios.error):  # it was hung up
                termios.tcsetattr(0, termios.TCSADRAIN, before)


@contextlib.contextmanager
def _signals_forwarded(stream: Stream, has_terminal: bool) -> Iterator[None]:
    caught: SimpleQueue[int] = SimpleQueue()  # a handler must not take the locks of the stream

    def forward() -> None:
        for number in iter(caught.get, 0):
            if number == signal.SIGWINCH:
                stream.control(_terminal_size())
            else:
                stream.control(signal.Signals(number).name)

    # With a terminal, keys make the signals; an interactive shell would ignore most of these.
    numbers = [signal.SIGWINCH] if has_terminal else [signal.Signals[name] for name in FORWARDED]
    before = {
        number: signal.signal(number, lambda number, _frame: caught.put(number))
        for number in numbers
        if signal.getsignal(number) != signal.SIG_IGN  # as under nohup
    }
    in_thread(forward)
    try:
        yield
    finally:
        caught.put(0)
        for number, handler in before.items():
            signal.signal(number, handler)
