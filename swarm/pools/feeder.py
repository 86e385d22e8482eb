"""Reads the iterables of a `Pool` about as far ahead as the standard pool does, and further for nodes."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Iterator
from typing import Final, final

from swarm.pools.dispatcher import Dispatcher
from swarm.pools.work import Work

PIPE_BYTES: Final = 64 * 1024
"""What the standard pool's pipe holds."""
CHUNK_BYTES_MIN: Final = 128
_CHUNKS_MAX: Final = 4096
_WITH_NODES_BYTES: Final = 32 * 1024 * 1024
_POLL_S: Final = 0.25


@final
class Feeder:
    """Keeps account of the chunks that were read ahead and have not started.

    As in the standard pool, one iterable is read at a time, and later calls wait behind it.
    """

    def __init__(self, dispatcher: Dispatcher) -> None:
        self._dispatcher, self._has_room, self._lock = dispatcher, threading.Event(), threading.Lock()
        self._count = self._size_bytes = 0
        self._sources: deque[tuple[str, Iterator[Work], int | None]] = deque()
        dispatcher.on_taken = self._on_taken

    def has_room(self, share: float = 1.0) -> bool:
        """Return whether less than a share of the allowance is used."""
        most = _WITH_NODES_BYTES if self._dispatcher.scheduler.backlog.nodes else PIPE_BYTES
        return self._size_bytes < share * most and self._count < share * _CHUNKS_MAX

    def add(self, name: str, works: list[Work]) -> None:
        """Run chunks that are in memory."""
        if self._sources:
            self.feed(name, iter(works), sum([len(one.items) for one in works]))
        else:
            self._dispatch(name, works)

    def freeze(self, work: Work) -> None:
        """Pickle a chunk that has to wait, if the standard pool may have done so by now."""
        is_remote = self._dispatcher.placement.is_remote  # real workers would be emptying the pipe
        has_room = self._size_bytes < _WITH_NODES_BYTES if is_remote else self.has_room()
        if has_room and not self._sources and work.is_mutable():
            work.freeze()

    def feed(self, name: str, works: Iterator[Work], count: int | None) -> None:
        """Run chunks that may be slow to come, with so many calls in all if that is known."""
        self._dispatcher.apply(self._dispatcher.scheduler.on_source, name, count, True)
        with self._lock:
            self._sources.append((name, works, count))
            is_first = len(self._sources) == 1
        if is_first:
            threading.Thread(target=self._feed_all, name="pool feeder", daemon=True).start()

    def _dispatch(self, name: str, works: list[Work]) -> None:
        for work in works:
            if work.size_bytes:
                with self._lock:
                    self._count, self._size_bytes = self._count + 1, self._size_bytes + work.size_bytes
        self._dispatcher.add(name, works)

    def _feed_all(self) -> None:
        has_more = True
        while has_more:
            if not self._dispatcher.is_stopped:
                self._feed(*self._sources[0])
            with self._lock:
                source = self._sources.popleft()
                has_more = bool(self._sources)
            del source  # outside the lock, since a generator's end runs the program's code

    def _feed(self, name: str, works: Iterator[Work], count: int | None) -> None:
        dispatcher = self._dispatcher
        try:
            for work in works:
                work.size_bytes += CHUNK_BYTES_MIN
                self._dispatch(name, [work])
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
