"""Boards for real tools: all are called raspberrypi."""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.mesh_processes import COMMAND_TIMEOUT_S, clean_environment, wait_for
from tests.netns.boards import Boards

OWN_NAME = 'hostname raspberrypi; exec "$@"'


def needs(*programs):
    missing = [name for name in programs if not shutil.which(name)]
    return pytest.mark.skipif(bool(missing), reason=f"{', '.join(missing)} is not installed")


class ToolBoards(Boards):
    """The client has the commands of this Python first in its PATH, and `work` as an empty folder."""

    def __init__(self, count, cores=2, memory_mib=1000):
        super().__init__(count, f"--cores={cores}", memory_mib=memory_mib, cpu=None, mbit=None)
        self.path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
        for board in self:
            (board.host.folder / "bin").mkdir()
            board.host.prefix += ["unshare", "--uts", "sh", "-ec", OWN_NAME, "name", "env"]
            board.host.prefix += [f"HOME={board.host.folder}", f"PATH={board.host.folder}/bin:{self.path}"]
        self.work = self.client.folder / "work"
        self.work.mkdir()

    @contextlib.contextmanager
    def running(self, line, **how):
        """Run a command in `work` on the client's host, with pipes of bytes; kill all of it in the end."""
        own = self.client.folder
        environment = clean_environment(SWARM_HOME=str(own / "none"), HOME=str(own), PATH=self.path)
        how = {**dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE), **how}
        words = [*self.client.prefix, "bash", "-ec", line]  # bash becomes its only command
        with subprocess.Popen(words, cwd=self.work, env=environment, process_group=0, **how) as process:
            try:
                yield process
            finally:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)

    def sh(self, line, given=b"", code=0, seconds=COMMAND_TIMEOUT_S):
        """Run a line of shell, check its exit code, and return its output and its errors as text."""
        with self.running(line) as process:
            output, errors = process.communicate(given, seconds)
        assert process.returncode == code, errors.decode()
        return output.decode(), errors.decode()

    def install(self, board, name, text):
        """Put a script in front of a board's program."""
        path = board.host.folder / "bin" / name
        path.write_text(f"#!/bin/sh\n{text}\n")
        path.chmod(0o755)

    def programs(self):
        """Return the names of the living processes on the boards that are not swarm's own."""
        found = []
        for board in self:
            for pid in board.group.pids():
                with contextlib.suppress(OSError):
                    name, _, rest = Path(f"/proc/{pid}/stat").read_text().partition("(")[2].rpartition(") ")
                    state, parent = rest.split()[:2]
                    is_own = name.startswith("swarm") or board.node.pid in (pid, int(parent))
                    found += [] if state == "Z" or is_own else [name]
        return found

    def wait_idle(self):
        """Wait until no command is left on any board, and no process in the mesh."""
        wait_for(lambda: not self.programs(), 10.0, "the end of all commands")
        node = next(board.node for board in self if board.is_running())
        states = ("running", "waiting")
        wait_for(
            lambda: not [row for row in node.ask("processes") if row["state"] in states], 10.0, "no process"
        )
