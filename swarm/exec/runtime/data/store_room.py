"""Room in the store for what a task leaves. Only the node can drop spare copies and saved jobs for it."""

from __future__ import annotations

import contextlib
import operator
import threading
import time
from pathlib import Path
from typing import Final

from swarm.exec.ipc.store_quota import check_room
from swarm.exec.ipc.wheels import ONLY_ROOM
from swarm.exec.runtime.current import current
from swarm.wire.executor_frames import WHEELS

_DELETION_S: Final = 5.0
"""How long the files that the node has dropped may take to disappear."""


def make_room(store: Path, size: int) -> None:
    """Do `check_room`, after the node has made room if that is needed."""
    # While a command runs, the untraced thread waits for the others.
    untraced = current.untraced if threading.current_thread() is threading.main_thread() else operator.call
    with contextlib.suppress(OSError):
        return check_room(store, size, untraced)
    is_promised = hasattr(current, "ask_node") and current.ask_node(WHEELS, [[ONLY_ROOM, size]]) == [""]
    give_up_at = time.monotonic() + _DELETION_S * is_promised
    while time.monotonic() < give_up_at:
        with contextlib.suppress(OSError):
            return check_room(store, size, untraced)
        time.sleep(0.05)
    return check_room(store, size, untraced)
