"""The executor's end of its watcher: starts that process, calls it, and hears what it tells unasked."""

from __future__ import annotations

import contextlib
import os
import select
import socket
import threading
from collections.abc import Mapping
from functools import partial
from pathlib import Path
from typing import Any, Final, cast, final

from swarm.core.errors import SwarmError
from swarm.exec.ipc.cached_files import USED, mark_used
from swarm.exec.ipc.submitter import submitter
from swarm.exec.isolation.sandbox import ENVIRONMENTS
from swarm.exec.runtime import progress_reporting
from swarm.exec.runtime.attempt import Attempt
from swarm.exec.runtime.client_requests import ask_desk, ask_peer, tell_waiting
from swarm.exec.runtime.current import current
from swarm.exec.runtime.failures import AttemptFailed, sendable
from swarm.exec.runtime.watcher.server import Watcher
from swarm.exec.runtime.watcher.transfers import ClientAccess, NodeRequest, Waiting
from swarm.wire.facts import Failure
from swarm.wire.messages import ERROR_TASK, KIND_PYTHON
from swarm.workspace.errors import FileUnavailable, NeedsPrivileges
from swarm.workspace.inotify import FolderEvents
from swarm.workspace.tracer_process import MethodCall, Proxy, TracerProcess, receive, send
from swarm.workspace.tracing.support import WATCH_VARIABLE

_SETUID: Final = "setuid"


@final
class WatcherLink:
    """See the module's text.

    Args:
        root: of the tree.
        store: of the node.
        variables: of the tasks' environment.

    Attributes:
        attempt: the one in progress.
        watcher: its methods raise AttemptFailed in place of a SwarmError, except for NeedsPrivileges.
        pid: of its process.
        events: of the tree, which both processes see.
        lock: is held during each call; hold it to make several in a row.
        handles_privileges: whether the function itself handles `NeedsPrivileges`.
    """

    def __init__(self, attempt: Attempt, root: Path, store: Path, variables: Mapping[str, str]) -> None:
        self.attempt = attempt
        self.handles_privileges = False
        self.lock: Final = threading.RLock()
        self.events: Final = FolderEvents()
        self._store = store
        self._variables = variables
        self._side, side = socket.socketpair()
        self._alarm, alarm = socket.socketpair()
        self._process = TracerProcess[Watcher](
            partial(self._become_watcher, root), side, alarm, keeps_all=True
        )
        self.pid: Final = self._process.pid
        self.watcher: Final = cast(Watcher, Proxy(self._call))
        self._news = select.poll()
        self._news.register(self._alarm, select.POLLIN)
        if self.events.is_complete:
            self._news.register(self.events.descriptor, select.POLLIN)
        threading.Thread(target=self._assist, name="swarm-workspace", daemon=True).start()

    def trace_this_thread(self) -> None:
        """Have this thread and all that it starts traced; OSError if the system refuses."""
        self._process.trace_this_thread()

    def has_news(self) -> bool:
        """Return whether the tree has events, or `Watcher.check` has something to tell."""
        return bool(self._news.poll(0))

    def clear_alarm(self) -> None:
        """Call this before `Watcher.check`."""
        with contextlib.suppress(BlockingIOError):
            self._alarm.recv(4096, socket.MSG_DONTWAIT)

    def needs_privileges(self) -> bool:
        """Return whether an earlier executor of this node has found that the job cannot be traced."""
        return (self._store.parent / ENVIRONMENTS / f"{self.attempt.job}.{_SETUID}.{USED}").exists()

    def _call(self, call: MethodCall) -> Any:
        try:
            with self.lock:
                return self._process.call(call)
        except NeedsPrivileges:
            self._restart_if_function()
            raise
        except SwarmError as error:
            is_of_node = isinstance(error, FileUnavailable) and error.is_of_node
            self.attempt.lack = error.lack if isinstance(error, FileUnavailable) else ""
            text = str(error)
            if self.attempt.lack and len(submitter().unsent) > 1:
                text += f"; to send all that the work names, add {' '.join(submitter().unsent)}"
            failure = Failure(ERROR_TASK, type(error).__name__, sendable(text), is_of_node=is_of_node)
            raise AttemptFailed(failure) from None

    def _restart_if_function(self) -> None:
        """End this executor, whose filter cannot be removed. The task's next one here does without."""
        if self.attempt.kind == KIND_PYTHON and not self.handles_privileges:
            mark_used(self._store, self.attempt.job, _SETUID)
            os.write(2, f"swarm: setuid and ptrace need {WATCH_VARIABLE}=0; starting again\n".encode())
            os._exit(1)

    def _assist(self) -> None:
        with contextlib.suppress(EOFError, OSError):
            while True:
                match receive(self._side):
                    case Waiting(text, is_away):
                        tell_waiting(text, is_away)
                    case NodeRequest(kind, fields):
                        send(self._side, current.ask_node(kind, *fields))
                    case Warning() as warning:
                        progress_reporting.warn(str(warning))
                    case failure:
                        if isinstance(failure, NeedsPrivileges):
                            self._restart_if_function()
                        goes_home = isinstance(failure, FileUnavailable) and failure.lack and submitter().home
                        if (
                            self.attempt.kind == KIND_PYTHON and not goes_home
                        ):  # an actor or a service may never end
                            os.write(2, os.fsencode(f"swarm: {failure}\n"))
        os._exit(1)

    def _become_watcher(
        self, root: Path, calls: socket.socket, side: socket.socket, alarm: socket.socket
    ) -> None:
        self._side.close()
        access = ClientAccess(ask_desk, ask_peer)
        Watcher(root, self.events, self._store, self._variables, side, alarm, access).serve(calls)
