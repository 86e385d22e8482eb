"""The child process that traces an executor's work: pools' calls, commands, scripts and services.

By itself it only records. A workspace (`swarm.exec.runtime.watcher`) and a snapshot
(`swarm.fleet.watched_run`) add their files.
"""

from __future__ import annotations

import contextlib
import errno
import functools
import os
import socket
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Final

from swarm.core.errors import SwarmError
from swarm.exec.ipc.variables import SESSION_MARK
from swarm.exec.ipc.withdrawal import Withdrawn, before_effect
from swarm.exec.isolation import priority
from swarm.exec.isolation.killing import kill_descendants
from swarm.exec.isolation.sandbox import ENVIRONMENTS
from swarm.exec.runtime.workspace.outside_effects import effect_of, uses_only_scratch
from swarm.exec.runtime.workspace.outside_files import OutsideFiles
from swarm.trees.layout import OPTIONAL
from swarm.workspace.errors import NeedsPrivileges
from swarm.workspace.manifest import Entry
from swarm.workspace.observations import Observations
from swarm.workspace.observer import TaskObserver
from swarm.workspace.opens import NETWORK, RUN, UNKNOWN, VIEW_ACTIONS, Request
from swarm.workspace.tracer import Tracer
from swarm.workspace.tracer_process import MethodCall, receive, send
from swarm.workspace.tracing.trace import Trace

if TYPE_CHECKING:
    from swarm.exec.runtime.workspace.setuid_proxy import SetuidPrograms

_OUTSIDE_MAX: Final = 32
"""Of the paths in a trace."""


class TraceServer:
    """Its parent calls the public methods through a `TracerProcess`.

    Args:
        node_home: holds the folders of all work.
    """

    def __init__(self, node_home: Path) -> None:
        self._tracer = Tracer(self._judge)
        self._node_home = str(node_home.resolve())
        self._tracer.pass_libraries(str(node_home), self._node_home, packages=str(node_home / ENVIRONMENTS))
        self._observer: TaskObserver | None = None
        self._outside: OutsideFiles | None = None
        self._failure: Exception | None = None
        self._spared = [os.getpid()]
        self._scratch: Path | None = None  # of the executor, once it has run a command
        self._temporary: set[str] = set()
        self._sessions: set[int] = set()  # the threads that connect a script to its mesh
        self._is_call = False  # whether the executor itself does the recorded work
        self._effect = ""

    def serve(self, calls: socket.socket) -> None:
        """Work until the parent hangs up; raises EOFError then."""
        priority.die_with_parent()
        priority.set_process_name("swarm-files")
        while True:
            # The lock is free during transfers, since the executor may need the tracer to get on with them.
            call: MethodCall = receive(calls)
            reply: tuple[object, Exception | None]
            try:
                with self._tracer.lock:
                    reply = (call.apply(self), None)
            except (SwarmError, OSError) as error:
                reply = (None, error)
            send(calls, reply)

    def trace(self, thread: int) -> None:
        """Trace a thread, which then installs the filter."""
        self._tracer.attach(thread)

    def begin_command(
        self,
        home: str,
        folder: str,
        search_path: list[str],
        siblings: list[int],
        may_go_home: bool = False,
        is_command: bool = True,
    ) -> list[str]:
        """Begin a record, and return where the search path leads; see `Recorder.begin`.

        The siblings are the executor's other children. See `OutsideFiles` for `may_go_home`.
        """
        self._scratch = self._scratch or Path(home).resolve()
        if folder.startswith(f"{home}/"):
            folder = f"{self._scratch}{folder[len(home) :]}"
        self._effect, self._spared = "", [os.getpid(), *siblings]
        self._temporary.clear()
        self._sessions.clear()
        self._observer = self._observer_for(folder)
        self._observer.records_all = True
        search_path, self._is_call = self._on_node(search_path), not is_command
        self._tracer.recorder.begin(str(self._scratch), folder, search_path, is_command)
        if self._outside is not None:
            self._outside.begin(search_path, may_go_home)
        return search_path

    def end_command(self) -> tuple[Trace, Observations]:
        """Return the record of the command, whose own process has ended."""
        assert self._observer is not None, "`begin_command` comes first"
        trace, self._is_call = self._tracer.recorder.end(), False
        if any(
            [one.status is None for one in trace.children]
        ):  # what they do from now on would be in no record
            kill_descendants(os.getppid(), self._spared)
        self._spared = [os.getpid()]
        differing = [] if self._outside is None else list(self._outside.confirm())
        left = sorted(filter(os.path.lexists, self._temporary))
        # What was meant for the client is of no use here, so it does not forbid a second run.
        if left and not any([finding.is_moved for finding in differing]):
            self._effect = self._effect or f"it leaves {left[0]!r}"
        if self._outside is not None:
            paths = {*self._outside.stopped_at, *[finding.shown for finding in differing]}
            trace = trace._replace(outside=tuple(sorted(paths)[:_OUTSIDE_MAX]))
        seen = self._observer.observations(self._entries())
        return self._observer.with_paths(trace._replace(effect=self._effect)), seen

    def raise_failure(self) -> None:
        """Raise why the work was killed, once."""
        failure, self._failure = self._failure, None
        if failure is not None:
            raise failure

    def _observer_for(self, folder: str, /) -> TaskObserver:
        return TaskObserver(folder)

    def _on_node(self, search_path: list[str]) -> list[str]:
        """Return the folders to which those of a task's search path lead."""
        return search_path

    def _entries(self) -> Mapping[str, Entry]:
        return {}

    @functools.cached_property
    def _setuid(self) -> SetuidPrograms:
        from swarm.exec.runtime.workspace.setuid_proxy import SetuidPrograms  # few tasks need it

        return SetuidPrograms()

    def _answer(self, request: Request | None) -> int | None:
        """Make the file of a call ready; see `Tracer`. SwarmError and OSError kill the work."""
        if self._failure is not None:
            raise self._failure
        if request and (obstacle := request.obstacle()):
            self._note(None)
            if request.action == RUN:
                with contextlib.suppress(OSError):
                    if os.access(request.path, os.X_OK) and Path(request.path).is_file():  # else it fails
                        request.redirect(self._setuid.proxy_for(request.pid, request.path, request.given))
                    return None
            raise NeedsPrivileges(obstacle)
        return None

    def _judge(self, request: Request | None) -> int | None:
        try:
            result = None if request and request.action == UNKNOWN else self._answer(request)
            if request is None or request.action not in VIEW_ACTIONS:
                self._note(request)
        except (SwarmError, OSError, Withdrawn) as error:
            if request is not None and OPTIONAL in request.given:
                return -errno.EIO
            if not isinstance(error, Withdrawn):
                self._fail(error)
            kill_descendants(os.getppid(), self._spared)
            return -errno.EIO
        return result

    def _fail(self, error: Exception) -> None:
        self._failure = self._failure or error

    def _note(self, request: Request | None) -> bool:
        """Record a call; return whether it changes only what is disposable, such as a library's cache."""
        is_of_executor = request is not None and self._tracer.recorder.is_of_executor(request.pid)
        is_own = is_of_executor and not self._is_call
        if is_own and self._observer is not None and self._observer.records_all:  # it only starts a command
            return False
        if request is not None and request.given == SESSION_MARK:
            self._sessions.add(request.pid)
        if request is not None and request.action == NETWORK and request.pid in self._sessions:
            return False
        is_harmless = False
        if self._outside is not None and request is not None:
            self._outside.may_go_home &= not self._effect
            is_harmless = self._outside.around.note(request, is_of_executor, self._is_pool())
        if self._scratch is not None and not (is_own or is_harmless or self._effect):
            if effect := effect_of(request, self._scratch):
                before_effect(self._scratch)
                self._effect = "" if uses_only_scratch(request, self._scratch, self._temporary) else effect
        if self._observer is not None:
            self._observer.note(request)
        return is_harmless

    def _is_pool(self) -> bool:
        """Return whether the executor is a pool's worker, whose calls are confined."""
        return False
