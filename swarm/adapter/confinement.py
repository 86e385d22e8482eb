"""Keeping a part of a task to effects that its client can discard; see `swarm.adapter.files.holding_writes`.

It needs a live workspace. A system call with another effect fails, and the executor's children are killed.
The executor gets :func:`stop_signal` until it calls :func:`end`, and is killed if that takes seconds.
"""

from __future__ import annotations

import os
import signal
import sys
import tempfile
from collections.abc import Iterable
from types import FrameType
from typing import TYPE_CHECKING, Any

from swarm.exec.runtime.current import current
from swarm.exec.runtime.folders.entered import entered
from swarm.exec.runtime.import_probes import sitecustomize as import_probes
from swarm.exec.runtime.workspace.locked_opens import EVENTS, Audited, audit_tests
from swarm.workspace.errors import Outdated, Refused
from swarm.workspace.observations import Footprint, Observations

if TYPE_CHECKING:
    from swarm.exec.runtime.watcher.confined_calls import ConfinedCalls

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


def can_trace() -> bool:
    """Return whether this executor's system calls are seen. If not, only what is reported is confined."""
    return current.is_traced


def path_to_top() -> str:
    """Return the path from the project to where the names of a footprint begin; "." with one folder."""
    return _calls().path_to_top()


def divert_caches() -> None:
    """Let a traced executor write libraries' caches into a folder of swarm's; :func:`begin` does too."""
    _calls().divert_caches()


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
    temporary = tempfile.gettempdir()
    if can_trace():
        import_probes.install()
    number = stop_signal() if can_trace() else 0
    if home := _calls().begin(allows_network, number, libraries, os.get_exec_path(), temporary):
        os.environ["HOME"] = home


def end_setup() -> Observations:
    """Return `Footprint.seen` so far. The processes that run now may stay, unless they are writing a file."""
    return _calls().end_setup()


def inodes_of(names: Iterable[str]) -> set[tuple[int, int]]:
    """Return the device and inode of some files of a footprint. Unlike ``stat``, this observes nothing."""
    return set(_calls().inodes_of(list(names)))


def end() -> Footprint | Exception:
    """Return what was done since :func:`begin`, or what stopped it: Refused, Outdated or a node's fault."""
    from swarm.exec.runtime.workspace.open_files import open_to_write  # it needs POSIX

    return _calls().end({} if can_trace() else open_to_write())


def report(event: str, args: tuple[Any, ...]) -> str | Exception:
    """Have one of the `EVENTS` judged; return its absolute path or "", or why it must not go on."""
    from swarm.exec.runtime.workspace.audited_calls import request_for  # it needs POSIX

    if (request := request_for(event, args)) is None:
        return ""
    return _calls().judge_reported(request) or request.given


def _calls() -> ConfinedCalls:
    assert entered.tree is not None, "confinement needs a workspace"
    return entered.tree.watcher.confined


def is_audited_test(frame: FrameType) -> bool:
    """Return whether a frame only raises ``swarm.stat`` for its caller."""
    return frame.f_code is Audited.__call__.__code__
