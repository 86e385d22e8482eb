"""Has a second node cache the snapshots that a failed or stopped script has left in this node's cache.

The leader cannot replicate them: it has dropped a stopped attempt, and may have ended its job, by then.
"""

from __future__ import annotations

import contextlib
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Final

import trio

from swarm.core.errors import DecodeError
from swarm.exec.ipc.cached_files import UNCOPIED, USED, marks_in
from swarm.exec.isolation.sandbox import ENVIRONMENTS

LOOK_S: Final = 5.0
RETRY_S: Final = 120.0


async def run(store: Path, copy: Callable[[str], Awaitable[bool]]) -> None:
    """Call a function with the mark of each such snapshot until it returns True; ends when cancelled."""
    seen_ns, retry_at = 0, 0.0
    while True:
        await trio.sleep(LOOK_S)
        changed_ns = _changed_ns(store)
        if changed_ns == seen_ns and not 0 < retry_at <= trio.current_time():
            continue
        seen_ns, retry_at = changed_ns, 0.0
        for request, mark in await trio.to_thread.run_sync(_uncopied, store):
            retry_at = trio.current_time() + RETRY_S
            with contextlib.suppress(OSError, DecodeError):  # it was removed or evicted
                if await copy(mark):
                    request.unlink()


def _changed_ns(store: Path) -> int:
    with contextlib.suppress(OSError):
        return (store.parent / ENVIRONMENTS).stat().st_mtime_ns
    return 0


def _uncopied(store: Path) -> list[tuple[Path, str]]:
    found: list[tuple[Path, str]] = []
    with contextlib.suppress(OSError):
        for mark in marks_in(store):
            job, digest, *_, kind = mark.name.split(".")
            if kind != USED and (request := mark.with_name(f"{job}.{UNCOPIED}{digest}.{USED}")).exists():
                found.append((request, mark.name))
    return found
