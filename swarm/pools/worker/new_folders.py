"""Lets only one call succeed with `mkdir`, as on one computer, although each has its own copy of the files.

A chunk claims the folders that it has made before its files return. If another one was first, it starts
again on a version of the workspace that has the folder.
"""

from __future__ import annotations

import json
import os
import threading
from collections.abc import Collection
from pathlib import Path
from typing import Final, final

from swarm.adapter.workers import ask_client
from swarm.pools.calls import NeedsClient, NeedsRerun

_TAKEN: Final = b"taken"
_ARRIVAL_S: Final = 30.0
"""How long a claim waits for the files of an earlier one, whose node may be lost."""


def claim(pool: int, chunk: int, root: str, folders: Collection[str]) -> None:
    """On a node: claim some paths below `root`; raises NeedsRerun, and NeedsClient for a lock."""
    if folders:
        remains = {os.path.relpath(one, root): os.path.isdir(one) for one in folders}
        answer = ask_client(topic_of(pool), json.dumps([chunk, remains]).encode(), "to make a folder")
        if answer:
            raise NeedsRerun([]) if answer == _TAKEN else NeedsClient(os.fsdecode(answer))


def topic_of(pool: int) -> str:
    """Return the topic under which the client answers a pool's claims."""
    return f"pool folders {pool}"


@final
class Claims:
    """The client's record of the folders that the chunks of a pool have made below `root`."""

    def __init__(self, root: Path) -> None:
        self._root, self._changed = root, threading.Condition()
        self._arriving: dict[str, int] = {}
        self._removed: dict[str, int] = {}

    def answer(self, question: bytes) -> bytes:
        """Take a claim, and return b"" if it is granted."""
        chunk, remains = json.loads(question)
        with self._changed:
            self._changed.wait_for(
                lambda: all([self._arriving.get(one, chunk) == chunk for one in remains]), _ARRIVAL_S
            )
            for name, is_there in remains.items():
                if not is_there and self._removed.setdefault(name, chunk) != chunk:
                    return os.fsencode(f"several calls make and remove {name!r}, as a lock")
                if self._arriving.get(name, chunk) != chunk or (self._root / name).exists():
                    return _TAKEN
            self._arriving |= dict.fromkeys(remains, chunk)
        return b""

    def settle(self, chunk: int) -> None:
        """Take that a chunk has ended, so that its folders are in place or never will be."""
        with self._changed:
            self._arriving = {name: one for name, one in self._arriving.items() if one != chunk}
            self._changed.notify_all()
