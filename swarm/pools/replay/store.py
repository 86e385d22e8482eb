"""The records of a script: those of earlier attempts, and new ones on their way to its journal.

A record is one batch: a frame, a pickled `Entry`, and a body. Bodies stay in temporary files.
"""

from __future__ import annotations

import atexit
import contextlib
import functools
import os
import pickle
import shutil
import struct
import tempfile
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator
from typing import IO, Final, final

import swarm
from swarm.adapter import make_private
from swarm.adapter.replay import Journal, changed_files
from swarm.adapter.traces import NodeFile
from swarm.pools import summary
from swarm.pools.options import may_spread
from swarm.pools.replay.matching import Entry, Index
from swarm.pools.replay.order import call_totals, script_id
from swarm.pools.replay.tally import Tally

BYTES_MAX: Final = 1024**3
CALLS_MAX: Final = 2_000_000
"""Of all attempts together."""
_DISK_SHARE: Final = 8
_FORMAT: Final = 3
"""Raise it when a record or a fingerprint changes: the nodes may be upgraded between two attempts."""
_FRAME: Final = struct.Struct("<BQQ")
_SEGMENT_BYTES: Final = 1024 * 1024
_PAUSE_MIN_S: Final = 0.5
_PAUSE_MAX_S: Final = 15.0
_PAUSE_SHARE: Final = 0.01
"""Records wait for this share of the script's age, which spares SD cards in a long run."""
_EXIT_S: Final = 4.0
_opening: Final = threading.Lock()


@final
class Store:
    """The records of this process; safe in any thread.

    Attributes:
        index: the earlier records that have not been used.
        is_open: whether it takes new ones.
        tally: what has become of each call.
    """

    def __init__(self, journal: Journal, bytes_max: int) -> None:
        self.index, self.is_open = Index(), True
        self._journal, self._bytes_max, self._size_bytes, self._call_count = journal, bytes_max, 0, 0
        self._earlier, self._unsent = tempfile.TemporaryFile(), tempfile.TemporaryFile()  # noqa: SIM115 - they last
        self._reading, self._changed, self._is_urgent = (
            threading.Lock(),
            threading.Condition(),
            threading.Event(),
        )
        self._sent = self._end = 0
        self._chunks = deque[range]()
        self.tally = Tally()
        self._programs: set[tuple[str, NodeFile]] = set()
        for segments in journal.earlier():
            self._load(segments)
        threading.Thread(target=self._keep_sending, name="swarm journal", daemon=True).start()

    @functools.cached_property
    def changed_programs(self) -> set[tuple[str, NodeFile]]:
        """Those of the earlier records, with their nodes. Its first use asks them, and raises SwarmError."""
        return changed_files(self._journal.mesh, self._programs)

    def report(self) -> None:
        """Say how many calls were reused, and why the others were not."""
        if may_spread() and (totals := call_totals()):
            summary.say(self.tally.line(totals, summary.reasons.get(summary.OBSTACLE, "")))

    @contextlib.contextmanager
    def body_of(self, entry: Entry) -> Iterator[IO[bytes]]:
        """Give a file at the body of an earlier record."""
        with self._reading:
            self._earlier.seek(entry.offset)
            yield self._earlier

    def add(self, entry: Entry, size_bytes: int, write_body: Callable[[IO[bytes]], list[range]]) -> None:
        """Record a batch whose body has about so many bytes.

        The function returns where it has written the chunks of files. If it raises, nothing is added.
        """
        with self._changed:
            if self._size_bytes + size_bytes > self._bytes_max or self._call_count + entry.count > CALLS_MAX:
                self._close(f"they have reached {self._bytes_max >> 20} MiB or {CALLS_MAX:,} calls")
            if not self.is_open:
                return
            file, head = self._unsent, pickle.dumps(entry, 5)
            start = file.seek(self._end + _FRAME.size) + file.write(head)
            chunks = write_body(file)
            end = file.tell()
            file.seek(self._end)
            file.write(_FRAME.pack(_FORMAT, len(head), end - start))
            file.flush()
            self._chunks += chunks
            self._size_bytes, self._end = self._size_bytes + end - self._end, end
            self._call_count += entry.count
            self._changed.notify_all()

    def flush(self, timeout_s: float = _EXIT_S) -> None:
        """Wait until the mesh has all records, as a script that fails or is stopped needs."""
        if may_spread():
            self._is_urgent.set()
            with self._changed:
                self._changed.wait_for(lambda: not self._end, timeout_s)

    def _close(self, why: str) -> None:
        if self.is_open:
            self.is_open = False
            summary.say(f"no more calls are recorded, so a restart will repeat those from here on: {why}")

    def _load(self, segments: Iterator[bytes]) -> None:
        file = self._earlier
        at = file.seek(0, os.SEEK_END)
        try:
            file.writelines(segments)
        except swarm.SwarmError as error:
            summary.say(f"some finished calls run again, since their records cannot be read: {error}")
        self._size_bytes = end = file.tell()
        while file.seek(at) + _FRAME.size <= end:
            layout, head_bytes, body_bytes = _FRAME.unpack(file.read(_FRAME.size))
            at += _FRAME.size + head_bytes + body_bytes
            if layout != _FORMAT or at > end:  # the attempt has ended in mid-record
                return
            entry = pickle.loads(file.read(head_bytes))
            entry.offset, self._call_count = at - body_bytes, self._call_count + entry.count
            self.index.add(entry)
            self.tally.on_loaded(entry.series, entry.runs)
            self._programs.update([(entry.context.node, one) for one in entry.context.programs])

    def _keep_sending(self) -> None:
        began_s = time.monotonic()
        try:
            while True:
                if self._send() < _SEGMENT_BYTES:
                    pause_s = _PAUSE_SHARE * (time.monotonic() - began_s)
                    self._is_urgent.wait(min(max(pause_s, _PAUSE_MIN_S), _PAUSE_MAX_S))
        except (swarm.SwarmError, OSError) as error:
            with self._changed:
                self.is_open &= not self._is_urgent.is_set()  # nothing follows the script's end
                self._close(str(error))
                self._end = 0
                self._changed.notify_all()

    def _send(self) -> int:
        with self._changed:
            self._changed.wait_for(lambda: self._end)
            start, chunks = self._unsent.seek(self._sent), list[slice]()
            end = limit = min(self._end, start + _SEGMENT_BYTES)
            while self._chunks and self._chunks[0].start < limit:
                chunk = self._chunks.popleft()
                chunks.append(slice(chunk.start - start, chunk.stop - start))
                end = max(end, chunk.stop)
            segment = self._unsent.read(end - start)
        stored_bytes = self._journal.append(segment, chunks)
        with self._changed:
            self._size_bytes += max(stored_bytes - len(segment), 0)
            self._sent += len(segment)
            if self._sent == self._end:
                self._sent = self._end = self._unsent.truncate(0)
                self._changed.notify_all()
        return len(segment)


def current_store() -> Store | None:
    """Return the store of this submitted script, None if it cannot be opened. The first call fetches it."""
    with _opening:
        return _opened()


@functools.cache
def _opened() -> Store | None:
    try:
        # On a connection of its own, no batch waits behind a segment, and the program cannot close it.
        journal = Journal(make_private(swarm.connect(output=False, workspace="inherit")), script_id())
        store = Store(journal, min(BYTES_MAX, shutil.disk_usage(".").free // _DISK_SHARE))
        if store.index.left or journal.is_restart():
            atexit.register(store.report)
    except (swarm.SwarmError, OSError) as error:
        summary.say(f"calls are not recorded, so a restart will repeat them: {error}")
        return None
    atexit.register(store.flush)
    return store
