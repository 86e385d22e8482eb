"""Starts commands that have no workspace under the tracer, as `TaskTree` does for those that have one.

Only one thread of the executor has the filter, and it starts them. So the executor's functions pay nothing.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TypeVar, final

from swarm.exec.runtime import import_probes, progress_reporting
from swarm.exec.runtime.current import current
from swarm.exec.runtime.workspace.trace_server import SITE_PROBE, TraceServer
from swarm.workspace import opens
from swarm.workspace.errors import NeedsPrivileges
from swarm.workspace.tracer_process import TracerProcess

T = TypeVar("T")


@final
class PlainCommands:
    """The `CommandTracer` of one executor; where the system refuses, its commands run untraced.

    Attributes:
        watcher: their tracer, if `pid`, the id of its process, is not 0.
    """

    def __init__(self, node_home: Path) -> None:
        self.pid = 0
        self._untraced_job = ""
        self._has_filter = False
        self._starter = ThreadPoolExecutor(1)
        with contextlib.suppress(OSError):
            opens.check_support()
            self._process = TracerProcess[TraceServer](lambda calls: TraceServer(node_home).serve(calls))
            self.watcher = self._process.server
            self.pid = self._process.pid
            self.traced(self._install_filter)
            self._has_filter = True

    def is_tracing(self) -> bool:
        """Return whether the command of the task in progress can be traced."""
        return self._has_filter and _job() != self._untraced_job

    def with_probes(self, variables: dict[str, str] | None) -> dict[str, str]:
        """Return a command's variables, with the path of the import probes."""
        given = variables or os.environ
        return {**given, "PYTHONPATH": import_probes.python_path(given)}

    def traced(self, work: Callable[[], T]) -> T:
        """Return what a function does that starts a process, which is then traced."""
        return self._starter.submit(work).result()

    def check_command(self) -> None:
        """Report the misses of the command, which has ended.

        Raises:
            NeedsPrivileges: it was killed, and has to start again. Its job is not traced any more.
        """
        try:
            if note := self.watcher.check_command(_job()):
                progress_reporting.note(note)
        except NeedsPrivileges:
            self._untraced_job = _job()
            raise

    def _install_filter(self) -> None:
        self._process.trace_this_thread()
        with ThreadPoolExecutor(1) as thread:
            thread.submit(_probe_library).result()
        opens.install_filter({*opens.TREE_ACTIONS} - {opens.LOCK}, False, self.watcher.quiet_site())


def _probe_library() -> None:
    """Show the tracer from where the C library opens files, in a thread that ends with its filter.

    glibc has one place for its own files, such as those of a locale, which are most calls of a small program.
    Its mode "c" leads there too.
    """
    opens.install_filter([opens.OPEN], False)
    library, start = ctypes.CDLL(None), os.fsencode(SITE_PROBE)
    library.fopen(start + b"own", b"rce")
    library.fopen(start + b"fopen", b"re")
    library.open(start + b"open", os.O_CLOEXEC)
    library.openat(0, start + b"openat", os.O_CLOEXEC)


def _job() -> str:
    assert current.attempt is not None, "a command is a task"
    return current.attempt.job
