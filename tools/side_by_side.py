"""Run several commands at once, every line of theirs with its name in front; fail when one of them fails.

`python tools/side_by_side.py [--at-most=N] NAME "COMMAND" [NAME "COMMAND" ...]`: no shell is between. Beyond
the first N commands, each starts when another has ended. What waits most of its time (real meshes on real
networks) and what computes all of it (simulations) fill two cores so.
The last lines of what failed are said again at the end, where whoever reads only the end finds them.
"""

from __future__ import annotations

import contextlib
import os
import re
import shlex
import signal
import subprocess
import sys
import threading
import time
from collections import deque

_WRONG_USE = 2
# Handlers run in the main thread, and a signal that another thread gets does not end its wait.
_SIGNAL_POLL_S = 0.2
_REPEATED_LINES = 120  # of a command that failed; a summary of pytest with one or two tracebacks


class Lane:
    """One command, and the thread that passes on what it says.

    Args:
        name: stands in front of its lines.
        command: a program and its arguments, quoted as for a shell.
        width: columns for the name.
        room: is released when the command has ended.
    """

    def __init__(self, name: str, command: str, width: int, room: threading.Semaphore) -> None:
        self._room = room
        self._name = name
        self._width = width
        self._began = time.monotonic()
        self._last: deque[str] = deque(maxlen=_REPEATED_LINES)
        self._process = subprocess.Popen(
            shlex.split(command),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            errors="replace",
            # Linux divides the processor among sessions, and each daemon has its own. In one session,
            # all lanes together would get no more than one busy daemon.
            start_new_session=True,
        )
        self._thread = threading.Thread(target=self._pass_on)
        self._thread.start()

    def join(self) -> int:
        """Wait for the end, and return its exit code."""
        while self._thread.is_alive():
            self._thread.join(_SIGNAL_POLL_S)
        return self._process.wait()

    def send_signal(self, number: int) -> None:
        """Signal the command and its children, which the terminal's signals do not reach."""
        if self._thread.is_alive():
            with contextlib.suppress(ProcessLookupError, PermissionError):
                os.killpg(self._process.pid, number)

    def repeat_if_failed(self) -> None:
        """Say the last lines of a command that failed once more."""
        if self._process.returncode:
            self._say(f"failed; its last {len(self._last)} lines:")
            for line in self._last:
                self._say(line)

    def _pass_on(self) -> None:
        assert self._process.stdout is not None
        for line in self._process.stdout:
            self._last.append(line.rstrip("\n"))
            self._say(self._last[-1])
        code = self._process.wait()
        how = "done" if code == 0 else f"failed with {code}"
        self._say(f"{how} after {time.monotonic() - self._began:.0f} s")
        self._room.release()

    def _say(self, line: str) -> None:
        sys.stdout.write(f"{self._name:<{self._width}} | {line}\n")
        sys.stdout.flush()


def main(arguments: list[str]) -> int:
    """Run the commands; return 0 when all ended well, 1 when not, 2 for a wrong use."""
    limit = re.fullmatch(r"--at-most=([1-9]\d*)", arguments[0]) if arguments else None
    names, commands = arguments[bool(limit) :: 2], arguments[bool(limit) + 1 :: 2]
    room = threading.Semaphore(int(limit[1]) if limit else len(names))
    if not commands or len(names) != len(commands):
        print(__doc__, file=sys.stderr)
        return _WRONG_USE
    width = max(len(name) for name in names)
    lanes: list[Lane] = []
    received: list[int] = []

    def forward(number: int, _frame: object) -> None:
        received.append(number)
        for lane in lanes:
            lane.send_signal(number)

    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) is not signal.SIG_IGN:
            signal.signal(number, forward)
    for name, command in zip(names, commands, strict=True):
        while not room.acquire(timeout=_SIGNAL_POLL_S):
            pass
        if received:
            break
        lanes.append(Lane(name, command, width, room))
        if received:  # while it started
            lanes[-1].send_signal(received[0])
    codes = [lane.join() for lane in lanes]
    if received:
        return 128 + received[0]
    for lane in lanes:
        lane.repeat_if_failed()
    return 1 if any(codes) else 0


if __name__ == "__main__":
    raise SystemExit(main(sys.argv[1:]))
