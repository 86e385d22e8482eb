"""Tells what a program without a workspace has missed, such as the command of a plain `swarm map`.

Only one thread of the executor has the filter, and it starts these programs. So other tasks pay nothing.
"""

from __future__ import annotations

import contextlib
import ctypes
import errno
import functools
import mmap
import os
import pickle
import socket
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TYPE_CHECKING, Final, TypeVar, final

from swarm.exec.ipc.missed_files import PLAIN_CURE, MissNotes
from swarm.exec.isolation import priority
from swarm.exec.isolation.killing import kill_descendants
from swarm.exec.runtime import progress_reporting
from swarm.exec.runtime.this_task import this_task
from swarm.exec.runtime.workspace.outside_effects import guard_effects
from swarm.workspace import opens
from swarm.workspace.errors import NeedsPrivileges
from swarm.workspace.observer import TaskObserver
from swarm.workspace.tracer import Tracer
from swarm.workspace.tracer_process import fork_server, receive, send

if TYPE_CHECKING:
    from swarm.exec.runtime.workspace.setuid_proxy import SetuidPrograms

T = TypeVar("T")

_SHARED_BYTES: Final = 8192
_BEGUN, _QUIET, _HAS_NEWS = range(3)
"""The first byte that executor and tracer share. A program's folder and siblings follow, so that most
programs need no message between the two."""
_PROBE: Final = "/dev/null/"
_real_path: Final[Callable[[str], str]] = functools.lru_cache(8)(os.path.realpath)
_ACTIONS: Final = {*opens.TREE_ACTIONS} - {opens.LOCK}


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
            self._shared = mmap.mmap(-1, _SHARED_BYTES)
            self.pid = fork_server(lambda own: _Server(node_home, self._shared).serve(own), line)
            starter = ThreadPoolExecutor(1)
            opens.allow_tracer(self.pid)
            send(self._line, starter.submit(threading.get_native_id).result())
            if receive(self._line):
                starter.submit(_probe_library).result()
                send(self._line, None)
                starter.submit(opens.install_filter, _ACTIONS, False, receive(self._line)).result()
                self._starter = starter

    def is_tracing(self) -> bool:
        """Return whether the program of the task in progress will be traced."""
        return self._starter is not None and this_task().job != self._untraced_job

    def start(self, spawn: Callable[[], T], folder: Path, siblings: list[int]) -> T:
        """Return what `spawn` does, which starts a program in a folder beside some other children."""
        job = this_task().job
        self._job = "" if self._starter is None or job == self._untraced_job else job
        if self._starter is None or not self._job:
            return spawn()
        start = bytes([_BEGUN]) + pickle.dumps((str(folder), siblings))
        self._shared[: len(start)] = start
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
        if self._job and self._shared[0] == _HAS_NEWS:
            send(self._line, self._job)
            obstacle, note = receive(self._line)
            if obstacle:
                self._untraced_job = self._job
                raise NeedsPrivileges(obstacle)
            if note:
                progress_reporting.note(note)


def _probe_library() -> None:
    """Show the tracer from where the C library opens files, in a thread that ends with its filter.

    glibc has one place for its own files, such as those of a locale, which are most calls of a small program.
    Its mode "c" leads there too.
    """

    def probe() -> None:
        opens.install_filter([opens.OPEN], False)
        library, start = ctypes.CDLL(None), os.fsencode(_PROBE)
        library.fopen(start + b"own", b"rce")
        library.fopen(start + b"fopen", b"re")
        library.open(start + b"open", os.O_CLOEXEC)
        library.openat(0, start + b"openat", os.O_CLOEXEC)

    with ThreadPoolExecutor(1) as thread:
        thread.submit(probe).result()


@final
class _Server:
    """The child's side."""

    def __init__(self, node_home: Path, shared: mmap.mmap) -> None:
        self._shared, shared[0] = shared, _QUIET
        self._home, self._obstacle, self._siblings = str(node_home.resolve()), "", [os.getpid()]
        self._observer = TaskObserver(self._home)
        self._scratch: Path | None = None
        self._tracer, self._sites = Tracer(self._judge), dict[str, int]()

    def serve(self, line: socket.socket) -> None:
        priority.die_with_parent()
        priority.set_process_name("swarm-files")
        tracer, notes, is_attached = self._tracer, MissNotes(), False
        with contextlib.suppress(OSError):
            tracer.attach(receive(line))
            is_attached = True
        tracer.pass_libraries(self._home)
        send(line, is_attached)
        if is_attached:
            receive(line)
            own = self._sites.pop("own", -1)
            send(line, own if all([(own - other) % 4096 for other in self._sites.values()]) else -1)
        while is_attached:
            job = receive(line)
            with tracer.lock:
                note = (
                    "" if self._obstacle else notes.note(job, self._observer.lacking(self._home), PLAIN_CURE)
                )
            send(line, (self._obstacle, note))

    @functools.cached_property
    def _setuid(self) -> SetuidPrograms:
        from swarm.exec.runtime.workspace.setuid_proxy import SetuidPrograms  # few tasks need it

        return SetuidPrograms()

    def _judge(self, request: opens.Request | None) -> int | None:
        if self._shared[0] == _BEGUN:
            folder, self._siblings = pickle.loads(self._shared[1:])
            parent, name = os.path.split(folder)
            self._observer, self._obstacle = TaskObserver(f"{_real_path(parent)}/{name}"), ""
            self._shared[0], self._scratch = _QUIET, self._scratch or Path(_real_path(parent))
        if self._scratch is not None:
            guard_effects(request, self._scratch)
        if request and request.action in (opens.NETWORK, opens.CHANGE, opens.SIGNAL):
            return None
        if request and request.given.startswith(_PROBE):
            self._sites[request.given.removeprefix(_PROBE)] = self._tracer.site
        elif request and not self._obstacle and (obstacle := request.obstacle()):
            if request.action == opens.RUN:
                with contextlib.suppress(OSError):
                    if (
                        os.access(request.path, os.X_OK) and Path(request.path).is_file()
                    ):  # else it fails anyway
                        request.redirect(self._setuid.proxy_for(request.pid, request.path, request.given))
                    return None
            self._obstacle = obstacle
        if not self._obstacle:
            self._observer.note(request)
            self._shared[0] = _QUIET if self._observer.is_empty else _HAS_NEWS
            return None
        self._shared[0] = _HAS_NEWS
        kill_descendants(os.getppid(), self._siblings)
        return -errno.EIO
