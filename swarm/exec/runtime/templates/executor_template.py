"""The template whose forks replace executors. It is a fork of the server."""

from __future__ import annotations

import contextlib
import io
import os
import pickle
import signal
import socket
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final, final

from swarm.exec.ipc.time_zones import enter_zone
from swarm.exec.isolation import priority
from swarm.exec.runtime import preload
from swarm.exec.runtime.templates.handover import Inherited, handover
from swarm.exec.runtime.templates.messages import (
    Place,
    Settings,
    Takeover,
    receive,
    send,
    socket_pair,
)
from swarm.exec.runtime.templates.registry import Status
from swarm.exec.runtime.templates.template import Template
from swarm.serialization.modules.local_modules import set_aside_loaded

_GAPS_BYTES, _FRESH_BYTES = 1024 * 1024, 14 * 1024
"""So much is filled for each size at most, or until so much lies in a row."""
_OF_THE_ENVIRONMENT: Final = ("prefix", "exec_prefix", "executable")


@final
class ExecutorTemplate(Template):
    """Turns a fork of the server into a template.

    Args:
        server: the socket on which all of the server's descendants reach it.
        leave_group: gives a fork a process group of its own.
    """

    def __init__(
        self,
        settings: Settings,
        requests: socket.socket,
        status: Status,
        server: socket.socket,
        leave_group: Callable[[], None],
    ) -> None:
        super().__init__(settings, requests, status)
        self._server = server
        self._leave_group = leave_group
        self._before = dict(os.environ), sys.path[:], {one: getattr(sys, one) for one in _OF_THE_ENVIRONMENT}
        self._filling: list[object] = []
        self._hook: Any = None

    def serve(self) -> tuple[Place, list[int]] | None:
        """Return None when the template is to end. In a fork, return the executor's place and descriptors."""
        self._enter()
        if given := self._serve():
            _, descriptors = given
            with os.fdopen(descriptors.pop(), "rb") as file:
                inherited: Inherited = pickle.load(file)
            handover.inherited = inherited._replace(variables=self._leave(), lookups=self._found)
        return given

    def _enter(self) -> None:
        priority.forbid_core_dumps()
        os.chdir("/")
        os.dup2(1, 2)  # which is /dev/null
        sys.stdout, sys.stderr = _Stream(1, "stdout"), _Stream(2, "stderr")
        if self._settings.prefix:
            from swarm.exec.runtime.packages import import_hook, late_imports, virtual

            self._hook = import_hook.ImportHook(
                self._settings.prefix, late_imports.is_for_client, self._fetch
            )
            virtual.enter(Path(self._settings.prefix), self._hook, False)
        sys.path[:] = self._settings.path
        _set_variables(dict(self._settings.variables))
        for patch in pickle.loads(self._settings.setup):
            patch()

    def _leave(self) -> tuple[tuple[str, str | None], ...]:
        """In a fork, which enters its environment as any executor; return what the imports did to that."""
        names = {name for name, _ in os.environ.items() ^ set(self._settings.variables)}
        changed = tuple([(name, os.environ.get(name)) for name in names])
        variables, sys.path[:], attributes = self._before
        vars(sys).update(attributes)
        _set_variables(variables)
        if self._hook is not None:
            sys.meta_path.remove(self._hook)
        return changed

    def _after_imports(self) -> None:
        preload.note_imported(self._checks.modules & sys.modules.keys())
        set_aside_loaded()
        self._filling += _fill_gaps()

    def _fork(self, order: Place) -> bool:
        """Return True in a new process that has become the server's child and the executor of a place."""
        reader, writer = socket_pair()
        with reader, writer:
            if parent := os.fork():
                writer.close()
                self._forks += filter(None, [receive(reader)[0]])
                os.waitpid(parent, 0)
                return False
            self._requests.close()
            parent = os.getpid()
            if child := os.fork():  # until the server knows the child, it would kill it as an orphan
                send(writer, child)
                os.waitid(os.P_PID, child, os.WEXITED | os.WNOWAIT)
                os._exit(0)
        self._leave_group()
        line, theirs = socket_pair()
        with line:
            with self._server, theirs:
                send(self._server, Takeover(order.generation, os.getpid()), [theirs.fileno()])
            if not receive(line)[0]:
                os._exit(0)
        receive(self._executor)  # until the predecessor is gone
        while os.getppid() == parent:
            with contextlib.suppress(ProcessLookupError):
                os.kill(parent, signal.SIGKILL)
            time.sleep(0.001)
        return True


@final
class _Stream(io.TextIOWrapper):
    """A standard stream that packages may keep. In an executor, it writes to the stream of that."""

    def __init__(self, descriptor: int, name: str) -> None:
        file: Any = io.FileIO(descriptor, "w", closefd=False)
        super().__init__(file, "utf-8", "backslashreplace", write_through=True)
        self._name = name

    def write(self, text: str) -> int:
        current = getattr(sys, self._name)
        with contextlib.suppress(OSError, ValueError):  # the task has redirected it
            if (
                current is not self
                and isinstance(current, io.TextIOWrapper)
                and current.fileno() == self.fileno()
            ):
                return current.write(text)
        return super().write(text)


def _fill_gaps() -> list[object]:
    """Return objects that take the scattered free blocks, for each of which a fork would copy a page."""
    filling: list[object] = []
    for size in range(48, 513, 16):  # those of pymalloc
        adjacent = last = 0
        for _ in range(_GAPS_BYTES // size):
            filling.append(one := bytes(size - sys.getsizeof(b"")))
            adjacent, last = adjacent + 1 if id(one) - last == size else 0, id(one)
            if adjacent * size > _FRESH_BYTES:
                break
    return filling


def _set_variables(variables: dict[str, str]) -> None:
    os.environ.clear()
    os.environ.update(variables)
    enter_zone()
