"""Keeping a part of a task to effects that its client can discard; see `swarm.adapter.files.holding_writes`.

It needs a live workspace. A system call with another effect fails, and the executor's children are killed.
The executor gets :func:`stop_signal` until it calls :func:`end`, and is killed if that takes seconds.
"""

from __future__ import annotations

import functools
import os
import signal
import sys
import tempfile
from collections.abc import Iterable
from types import FrameType
from typing import Any, Final, final

from swarm.exec.runtime.client_requests import call_watcher, is_traced
from swarm.exec.runtime.import_probes import sitecustomize as import_probes
from swarm.workspace.errors import Outdated, Refused
from swarm.workspace.observations import Footprint, Observations

__all__ = [
    "EVENTS",
    "Footprint",
    "Outdated",
    "Refused",
    "audit_tests",
    "begin",
    "can_trace",
    "divert_caches",
    "end",
    "end_setup",
    "has_connection",
    "inodes_of",
    "is_audited_test",
    "path_to_top",
    "report",
    "stop_signal",
]

EVENTS: Final = frozenset(
    [
        *("open", "swarm.stat", "sqlite3.connect", "tempfile.mkstemp", "tempfile.mkdtemp"),
        *("os.listdir", "os.scandir", "os.chdir", "os.mkdir", "os.remove", "os.rmdir", "os.rename"),
        *("os.link", "os.symlink", "os.truncate", "os.chmod", "os.chown", "os.utime"),
        *("fcntl.flock", "fcntl.lockf", "socket.connect", "socket.sendto"),
    ]
)
"""The audit events that :func:`report` takes."""


def can_trace() -> bool:
    """Return whether this executor's system calls are seen. If not, only what is reported is confined."""
    return is_traced[0]


def path_to_top() -> str:
    """Return the path from the project to where the names of a footprint begin; "." with one folder."""
    return str(call_watcher[0]("path_to_top"))


def divert_caches() -> None:
    """Let a traced executor write libraries' caches into a folder of swarm's; :func:`begin` does too."""
    call_watcher[0]("divert_caches")


def has_connection() -> bool:
    """Return whether a traced executor has an IP socket open, whose use no `Footprint` shows."""
    from swarm.exec.runtime.workspace.open_files import has_ip_socket  # it needs POSIX

    return can_trace() and has_ip_socket()


def stop_signal() -> int:
    """Return the signal that a traced executor must handle before :func:`begin`."""
    return signal.SIGRTMAX - 3


def begin(allows_network: bool) -> None:
    """Confine this executor and its children, whose ``~`` is then the client's if they are traced.

    `allows_network` lets them reach other computers.
    """
    libraries = [*map(str, sys.path), sys.prefix, os.path.dirname(os.path.dirname(__file__))]  # noqa: PTH120
    places = (libraries, os.get_exec_path(), tempfile.gettempdir())
    if can_trace():
        import_probes.install()
    if home := call_watcher[0]("confine", allows_network, stop_signal() if can_trace() else 0, places):
        os.environ["HOME"] = home


def end_setup() -> Observations:
    """Return `Footprint.seen` so far. The processes that run now may stay, unless they are writing a file."""
    seen: Observations = call_watcher[0]("end_setup")
    return seen


def inodes_of(names: Iterable[str]) -> set[tuple[int, int]]:
    """Return the device and inode of some files of a footprint. Unlike ``stat``, this observes nothing."""
    return set(call_watcher[0]("inodes_of", list(names)))


def end() -> Footprint | Exception:
    """Return what was done since :func:`begin`, or what stopped it: Refused, Outdated or a node's fault."""
    from swarm.exec.runtime.workspace.open_files import open_to_write  # it needs POSIX

    ended: Footprint | Exception = call_watcher[0]("release", {} if can_trace() else open_to_write())
    return ended


def report(event: str, args: tuple[Any, ...]) -> str | Exception:
    """Have an audit event judged; return the absolute path that it uses or "", or why it must not go on."""
    from swarm.exec.runtime.workspace.audited_calls import request_for  # it needs POSIX

    if (request := request_for(event, args)) is None:
        return ""
    error: Exception | None = call_watcher[0]("judge_reported", request)
    return error or request.given


@final
class _AuditedTest:
    """Stands for a function of `os` that tests a path."""

    def __init__(self, function: Any) -> None:
        functools.update_wrapper(self, function)
        self._function = function
        for able in (
            os.supports_fd,
            os.supports_dir_fd,
            os.supports_follow_symlinks,
            os.supports_effective_ids,
        ):
            able.update([self] * (function in able))

    def __call__(self, path: object, *more: object, **options: object) -> Any:
        sys.audit("swarm.stat", path if options.get("dir_fd") is None else -1)
        return self._function(path, *more, **options)


def audit_tests() -> None:
    """Let `os.stat` and the like, for which Python has no audit event, raise ``swarm.stat``; call it once."""
    for name in ("stat", "lstat", "access", "readlink"):
        setattr(os, name, _AuditedTest(getattr(os, name)))


def is_audited_test(frame: FrameType) -> bool:
    """Return whether a frame only raises that event for its caller."""
    return frame.f_code is _AuditedTest.__call__.__code__
