"""Killing what a process started, also when it multiplies: a fork bomb, or daemons that left their group.

Who is still below its starter is found by that. When the starter itself was killed, its orphans belong to
nobody; they are found by a *mark* among the variables that they were started with.
"""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Callable, Container
from contextlib import suppress
from typing import Final

from swarm.exec.isolation.usage import children_of, process_tree, started_with

_PATIENCE_S: Final = 5.0
_IDS_LAST_S: Final = 10.0
"""No Mac uses up its 99,999 process ids in so short a time."""
_PAUSE_S: Final = 0.001
"""For somebody who was killed to die."""


def kill_children(spared: Container[int]) -> int:
    """Kill and reap all that descends from this process, but `spared` children and what is below them.

    Everybody is stopped first, until a look finds nobody new: who is stopped has no more children, so that
    this ends however fast they fork. Works where orphans become children of this process (Linux); elsewhere
    only children are found.

    Returns:
        How many processes that were.
    """
    doomed = _kill_trees(lambda: children_besides(os.getpid(), spared))
    give_up = time.monotonic() + _PATIENCE_S
    while doomed and time.monotonic() < give_up:
        children = children_besides(os.getpid(), spared)
        if not children:
            break
        for pid in children:  # those of one that was reaped are ours now
            _send(pid, signal.SIGKILL)
            with suppress(ChildProcessError):
                if os.waitpid(pid, os.WNOHANG)[0] == 0:  # it dies soon, or waits for a disk
                    time.sleep(_PAUSE_S)
    return len(doomed)


def kill_descendants(parent: int, spared: Container[int]) -> None:
    """Kill all that descends from a process, but `spared` children and what is below them; reap nothing."""
    _kill_trees(lambda: children_besides(parent, spared))


def kill_marked(mark: str) -> int:
    """Kill all that was started with `mark`, as ``NAME=VALUE``, in its environment, and what is below it.

    This process and those above it are spared. Finds nobody where there is no /proc, and nobody who was
    started with an empty environment by somebody who has gone.

    Returns:
        How many processes that were.
    """
    return len(_kill_trees(lambda: started_with(mark)))


def may_have_left_processes(pid: int, started_at: float) -> bool:
    """Without /proc: return whether this process group may have members that a child has started.

    Args:
        pid: of the child. Later processes have higher ids, until the ids begin again.
        started_at: its `time.monotonic`.
    """
    with suppress(OSError):
        newest = os.posix_spawn("/bin/sh", ["sh", "-c", ""], {})
        os.waitpid(newest, 0)
        if pid < newest and time.monotonic() < started_at + _IDS_LAST_S:
            return any(map(_is_in_this_group, range(pid + 1, newest)))
    return True


def _is_in_this_group(pid: int) -> bool:
    with suppress(OSError):
        return os.getpgid(pid) == os.getpgrp()
    return False


def _kill_trees(find: Callable[[], list[int]]) -> list[int]:
    """Stop whoever is found, and all below, until a look finds nobody new; then kill them and say who."""
    doomed: dict[int, None] = {}
    give_up = time.monotonic() + _PATIENCE_S
    while time.monotonic() < give_up:
        fresh: list[int] = []
        for root in find():
            fresh += [pid for pid in process_tree(root) if pid not in doomed]
        if not fresh:
            break
        for pid in fresh:
            _send(pid, signal.SIGSTOP)
            doomed[pid] = None
    for pid in doomed:
        _send(pid, signal.SIGKILL)
    return list(doomed)


def children_besides(parent: int, spared: Container[int]) -> list[int]:
    """Return the child processes of `parent` that are not spared."""
    return [pid for pid in children_of(parent) if pid not in spared]


def _send(pid: int, number: signal.Signals) -> None:
    with suppress(OSError):
        os.kill(pid, number)


def status_text(status: int) -> str:
    """Return the exit code of a process, or the name of the signal that killed it; see `Failure.status`."""
    if status >= 0:
        return str(status)
    with suppress(ValueError):
        return signal.Signals(-status).name
    return f"signal {-status}"


def reason_of_end(status: int) -> str:
    """Return how a process ended, in words; `status` is as subprocess has it."""
    if status == -signal.SIGKILL:
        return "killed by SIGKILL, from outside or because memory ran out"
    return f"{'exited with' if status >= 0 else 'killed by'} {status_text(status)}"
