"""The process of a script that a template forks, and that the executor adopts and has traced."""

from __future__ import annotations

import contextlib
import os
import signal
import socket
from typing import IO, final

from swarm.exec.runtime.templates.messages import Launch, receive, send
from swarm.workspace.tracer import ADOPT_MARK


@final
class ForkedScript:
    """What `ProgramProcess` needs of a `subprocess.Popen`, for a child that this process has adopted."""

    def __init__(self, pid: int, stdout: IO[bytes], stderr: IO[bytes]) -> None:
        self.pid = pid
        self.stdout = stdout
        self.stderr = stderr
        self.returncode: int | None = None

    def kill(self) -> None:
        """Kill it, unless it has been reaped."""
        if self.returncode is None:
            os.kill(self.pid, signal.SIGKILL)

    def wait(self) -> int:
        """Return its status, once it has been reaped."""
        return self.returncode or 0


def fork_script(line: socket.socket, launch: Launch, stdin: IO[bytes]) -> ForkedScript | None:
    """Start a script; None if the template has ended, or its fork cannot be traced."""
    with contextlib.ExitStack() as on_failure:
        with contextlib.ExitStack() as writers:
            pipes = [os.pipe(), os.pipe()]
            readers = [on_failure.enter_context(os.fdopen(reader, "rb")) for reader, _ in pipes]
            streams = [writers.enter_context(os.fdopen(writer, "wb")).fileno() for _, writer in pipes]
            if not send(line, launch, [stdin.fileno(), *streams]):
                return None
        pid, _ = receive(line)
        if pid is None:
            return None
        if not os.access(b"%s%d" % (ADOPT_MARK, pid), os.F_OK):
            send(line, False)
            os.waitpid(pid, 0)
            return None
        send(line, True)
        on_failure.pop_all()
    return ForkedScript(pid, *readers)
