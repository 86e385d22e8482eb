"""Tells what a program without a workspace has missed, such as the command of a plain `swarm map`.

Only one thread of the executor has the filter, and it starts these programs. So other tasks pay nothing.
"""

from __future__ import annotations

import contextlib
import errno
import os
import socket
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Final, TypeVar, final

from swarm.exec.ipc.missed_files import PLACEHOLDER, MissNotes
from swarm.exec.isolation import priority
from swarm.exec.isolation.killing import kill_descendants
from swarm.exec.runtime import progress_reporting
from swarm.exec.runtime.this_task import this_task
from swarm.workspace import opens
from swarm.workspace.errors import NeedsPrivileges
from swarm.workspace.observer import TaskObserver
from swarm.workspace.tracer import Tracer
from swarm.workspace.tracer_process import fork_server, receive, send

T = TypeVar("T")

_CURE: Final = f"to send it, add --with {PLACEHOLDER}"
_ACTIONS: Final = {*opens.TREE_ACTIONS} - {opens.NETWORK, opens.CHANGE, opens.LOCK, opens.SIGNAL}


@final
class ProgramTracer:
    """Starts the programs of an executor; where the system refuses, they run untraced.

    Attributes:
        pid: of the child that traces them, 0 for none.
    """

    def __init__(self, node_home: Path) -> None:
        self.pid, self._job, self._untraced_job = 0, "", ""
        self._starter: ThreadPoolExecutor | None = None
        with contextlib.suppress(OSError):
            opens.check_support()
            self._line, line = socket.socketpair()
            self.pid = fork_server(lambda own: _Server(node_home).serve(own), line)
            starter = ThreadPoolExecutor(1)
            opens.allow_tracer(self.pid)
            send(self._line, starter.submit(threading.get_native_id).result())
            if receive(self._line):
                starter.submit(opens.install_filter, _ACTIONS, False).result()
                self._starter = starter

    def start(self, spawn: Callable[[], T], folder: Path, siblings: list[int]) -> T:
        """Return what `spawn` does, which starts a program in a folder beside some other children."""
        job = this_task().job
        self._job = "" if self._starter is None or job == self._untraced_job else job
        if self._starter is None or not self._job:
            return spawn()
        send(self._line, (job, str(folder), siblings))
        receive(self._line)
        try:
            return self._starter.submit(spawn).result()
        except BaseException:
            self.finish()
            raise

    def finish(self) -> None:
        """Report the misses of the program, which has ended.

        Raises:
            NeedsPrivileges: it was killed, and has to start again. Its job is not traced any more.
        """
        if self._job:
            send(self._line, None)
            obstacle, note = receive(self._line)
            if obstacle:
                self._untraced_job = self._job
                raise NeedsPrivileges(obstacle)
            if note:
                progress_reporting.note(note)


@final
class _Server:
    """The child's side."""

    def __init__(self, node_home: Path) -> None:
        self._home, self._obstacle, self._siblings = str(node_home.resolve()), "", [os.getpid()]
        self._observer = TaskObserver(self._home)

    def serve(self, line: socket.socket) -> None:
        priority.die_with_parent()
        priority.set_process_name("swarm-files")
        tracer, notes, is_attached = Tracer(self._judge), MissNotes(), False
        with contextlib.suppress(OSError):
            tracer.attach(receive(line))
            is_attached = True
        tracer.pass_libraries(self._home)
        send(line, is_attached)
        while is_attached:
            job, folder, self._siblings = receive(line)
            self._observer, self._obstacle = TaskObserver(os.path.realpath(folder)), ""
            send(line, None)
            receive(line)
            with tracer.lock:
                note = "" if self._obstacle else notes.note(job, self._observer.lacking(self._home), _CURE)
            send(line, (self._obstacle, note))

    def _judge(self, request: opens.Request | None) -> int | None:
        self._obstacle = self._obstacle or (request.obstacle() if request else "")
        if not self._obstacle:
            self._observer.note(request)
            return None
        kill_descendants(os.getppid(), self._siblings)
        return -errno.EIO
