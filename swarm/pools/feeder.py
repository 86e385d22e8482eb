"""Reads the iterables of a `Pool` about as far ahead as the standard pool does, and further for nodes."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from typing import Final, final

from swarm.pools.dispatcher import Dispatcher
from swarm.pools.work import Work

PIPE_BYTES: Final = 64 * 1024
"""What the standard pool's pipe holds."""
_CHUNK_BYTES_MIN: Final = 128
_CHUNKS_MAX: Final = 4096
_WITH_NODES_BYTES: Final = 32 * 1024 * 1024
_POLL_S: Final = 0.25


@final
class Feeder:
    """Keeps account of the chunks that were read ahead and have not started."""

    def __init__(self, dispatcher: Dispatcher) -> None:
        self._dispatcher, self._has_room, self._lock = dispatcher, threading.Event(), threading.Lock()
        self._count = self._size_bytes = 0
        dispatcher.on_taken = self._on_taken

    def has_room(self, share: float = 1.0) -> bool:
        """Return whether less than a share of the allowance is used."""
        most = _WITH_NODES_BYTES if self._dispatcher.scheduler.backlog.nodes else PIPE_BYTES
        return self._size_bytes < share * most and self._count < share * _CHUNKS_MAX

    def add(self, name: str, work: Work) -> None:
        """Run a chunk that counts towards the allowance."""
        work.size_bytes += _CHUNK_BYTES_MIN
        with self._lock:
            self._count, self._size_bytes = self._count + 1, self._size_bytes + work.size_bytes
        self._dispatcher.add(name, [work])

    def feed(self, name: str, works: Iterator[Work], count: int | None) -> None:
        """Run chunks that may be slow to come, with so many calls in all if that is known."""
        self._dispatcher.apply(self._dispatcher.scheduler.on_source, name, count, True)
        threading.Thread(
            target=self._feed, args=(name, works, count), name="pool feeder", daemon=True
        ).start()

    def _feed(self, name: str, works: Iterator[Work], count: int | None) -> None:
        dispatcher = self._dispatcher
        try:
            for work in works:
                self.add(name, work)
                count = count and max(count - len(work.items), 0)
                while not self.has_room() and not dispatcher.is_stopped:
                    self._has_room.wait(_POLL_S)
                    self._has_room.clear()
                if dispatcher.is_stopped:
                    break
        finally:
            dispatcher.post(dispatcher.apply, dispatcher.scheduler.on_source, name, count, False)

    def _on_taken(self, work: Work) -> None:
        if work.size_bytes:
            with self._lock:
                self._count -= work.size_bytes > 0
                self._size_bytes, work.size_bytes = self._size_bytes - work.size_bytes, 0
            if not self._has_room.is_set() and self.has_room(0.5):
                self._has_room.set()
