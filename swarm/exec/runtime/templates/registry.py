"""The templates of a fork server or an executor: which serves a request, and what cannot be shared."""

from __future__ import annotations

import contextlib
import mmap
import os
import signal
import socket
import struct
import time
from collections.abc import Callable
from typing import Final, final

from swarm.exec.runtime.templates.messages import Request, Settings, send, socket_pair

COUNT_MAX: Final = 2
"""Two programs can take turns, and each template may hold 100 MB."""
REFUSAL_S: Final = 600.0
"""How long a module that has ended a template is left to the executors. It may be upgraded meanwhile."""
_STATUS: Final = struct.Struct("if248p")


@final
class Status:
    """Shared memory in which a template says what it would mean if it ended now.

    Args:
        file: a descriptor of that memory, for a template that is no fork; the caller closes it.
    """

    def __init__(self, file: int = -1) -> None:
        if file >= 0:
            os.ftruncate(file, _STATUS.size)
        self._page = mmap.mmap(file, _STATUS.size)
        self.begin(0)

    def close(self) -> None:
        """Give up the memory."""
        self._page.close()

    def begin(self, position: int) -> None:
        """Note that so many modules are imported, and that the next one would be to blame."""
        _STATUS.pack_into(self._page, 0, position, REFUSAL_S, b"its import has ended the process")

    def explain(self, reason: str, lasting_s: float = REFUSAL_S) -> None:
        """Note why that module cannot be shared, and for how long that holds."""
        _STATUS.pack_into(self._page, 0, self.read()[0], lasting_s, reason.encode(errors="replace"))

    def read(self) -> tuple[int, float, str]:
        """Return the position, the seconds and the reason."""
        position, lasting_s, reason = _STATUS.unpack(self._page)
        return position, lasting_s, reason.decode(errors="replace")


@final
class _Template:
    status: Status

    def __init__(self, request: Request, line: socket.socket) -> None:
        self.request = request
        self.line = line

    def is_importing(self) -> bool:
        return self.status.read()[0] < len(self.request.modules)


@final
class Registry:
    """Never waits for a template, which may be stopped.

    Args:
        start: starts a template, given settings and a socket; returns its id and status; raises OSError.
        count_max: how many templates it keeps.
    """

    def __init__(
        self, start: Callable[[Settings, socket.socket], tuple[int, Status]], count_max: int = COUNT_MAX
    ) -> None:
        self._start = start
        self._count_max = count_max
        self._templates: dict[int, _Template] = {}
        """by process id, the least recently used first"""
        self._refused: list[tuple[Request, float, str]] = []
        """requests whose last module cannot be shared, until when, and why"""

    def pids(self) -> list[int]:
        """Return the process ids of the templates."""
        return list(self._templates)

    def serve(self, request: Request, executor: socket.socket) -> None:
        """Pass a request to a template, or tell the executor why not."""
        self._refused = [one for one in self._refused if time.monotonic() < one[1]]
        reason = "no template can be started now"
        for refused, _, why in self._refused:
            if _begins_with(request, refused):
                request = request._replace(modules=refused.modules[:-1])
                reason = f"{refused.modules[-1]}: {why}"
        if request.is_ahead and any([_begins_with(one.request, request) for one in self._templates.values()]):
            send(executor, "a template has these modules already")
        elif request.modules and (pid := self._find(request) or self._add(request)):
            template = self._templates[pid] = self._templates.pop(pid)
            if send(template.line, request.modules, [executor.fileno()]):
                template.request = request
            else:  # it is just ending, and the executor asks again
                self.end(pid)
        else:
            send(executor, reason)

    def end(self, pid: int) -> None:
        """Kill a template; its forks go on."""
        if pid in self._templates:
            with contextlib.suppress(OSError):
                os.kill(pid, signal.SIGKILL)
            self.forget(pid)

    def forget(self, pid: int) -> None:
        """Take that a process has ended, which may be a template."""
        if template := self._templates.pop(pid, None):
            template.line.close()
            if template.is_importing():
                position, lasting_s, reason = template.status.read()
                refused = template.request._replace(modules=template.request.modules[: position + 1])
                self._refused.append((refused, time.monotonic() + lasting_s, reason))

    def close(self) -> None:
        """In a fork of the server: close the sockets, and forget the variables of other programs."""
        self._refused.clear()
        while self._templates:
            self._templates.popitem()[1].line.close()

    def _find(self, request: Request) -> int:
        """Only the same imports in the same order surely give the same modules; a template can add more."""
        found = [pid for pid, one in self._templates.items() if _begins_with(request, one.request)]
        return max(found, key=lambda pid: len(self._templates[pid].request.modules), default=0)

    def _add(self, request: Request) -> int:
        if len(self._templates) >= self._count_max:
            if not (idle := [pid for pid, one in self._templates.items() if not one.is_importing()]):
                return 0
            self.end(idle[0])
        try:
            ours, theirs = socket_pair()
            ours.setblocking(False)
            template = self._templates[0] = _Template(request, ours)  # so that the fork closes it
            with theirs:
                pid, template.status = self._start(request.settings, theirs)
        except OSError:
            return 0
        finally:
            self._templates.pop(0, None)
        self._templates[pid] = template
        return pid


def _begins_with(request: Request, other: Request) -> bool:
    return request.settings == other.settings and request.modules[: len(other.modules)] == other.modules
