"""Finds the records of waiting calls, however those are cut into chunks this time. It does no I/O.

A record first serves the calls with its own keys and ordinals. If the program has changed its order, the
remaining calls take the earliest records with their keys. Each record is used once.
"""

from __future__ import annotations

import bisect
import itertools
import threading
from collections import Counter, defaultdict, deque
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Any, Final, NamedTuple, TypeAlias, final

from swarm.adapter.fingerprints import DIGEST_BYTES
from swarm.pools.core.state import Chunk

Call: TypeAlias = tuple[Chunk, int]
_TRIES_MAX: Final = 16
"""Of the records of equal calls at other ordinals: each round of a long run may have left one."""


@final
@dataclass(slots=True, eq=False)
class Entry:
    """What is needed to find the record of a batch.

    Attributes:
        series: see `Chunk`.
        runs: the first ordinal and the count of each piece.
        keys: a digest of the function and the arguments of each call.
        context: see `Context`.
        after: the keys of the calls that had changed its worker.
        shape: the start, count and chunk size of each piece, if its results depend on them.
        is_pure: it has neither files nor output, so its calls can be replayed one by one.
        offset: of its body.
    """

    series: str
    runs: list[tuple[int, int]]
    keys: bytes
    context: Any = None
    after: frozenset[bytes] = frozenset()
    shape: list[tuple[int, int, int]] | None = None
    is_pure: bool = False
    seconds: float = 0.0
    offset: int = 0

    @property
    def count(self) -> int:
        """The number of its calls."""
        return len(self.keys) // DIGEST_BYTES


class Run(NamedTuple):
    """Consecutive calls of a chunk, and the position of the first among those of a record."""

    chunk: Chunk
    start: int
    size: int
    position: int


def split_keys(keys: bytes) -> list[bytes]:
    """Return the key of each call."""
    return [keys[at : at + DIGEST_BYTES] for at in range(0, len(keys), DIGEST_BYTES)]


@final
class Index:
    """The earlier records of all pools. Whoever matches holds its `lock`.

    Attributes:
        left: how many records of each series are unused.
        by_key: the records by the key and the ordinal of their first calls, the oldest first.
        awaited: the calls that records come `after`, and that this attempt has not made yet.
    """

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.left: Counter[str] = Counter()
        self.awaited: set[bytes] = set()
        self.by_key: dict[bytes, dict[int, list[Entry]]] = {}
        self._shared: dict[Any, Any] = {}

    def add(self, entry: Entry) -> None:
        """Add the latest record."""
        entry.context, entry.after = [
            self._shared.setdefault(one, one) for one in (entry.context, entry.after)
        ]
        self.by_key.setdefault(entry.keys[:DIGEST_BYTES], {}).setdefault(entry.runs[0][0], []).append(entry)
        self.left[entry.series] += 1
        self.awaited |= entry.after

    def remove(self, entry: Entry) -> None:
        """Use a record up."""
        by_ordinal, ordinal = self.by_key[entry.keys[:DIGEST_BYTES]], entry.runs[0][0]
        by_ordinal[ordinal].remove(entry)
        if not by_ordinal[ordinal]:
            del by_ordinal[ordinal]
        self.left[entry.series] -= 1


@final
class Matching:
    """One pass over waiting calls.

    Args:
        keys: those of each waiting chunk, in the program's order.
        taken: for each of them, which calls have a record. It is updated.
        suits: returns whether a record's context holds, and with True also whether its files do.
        may_wait: whether the program may still submit the other calls of a record.

    Attributes:
        is_incomplete: whether a record waits for that.
    """

    def __init__(
        self,
        index: Index,
        keys: dict[Chunk, bytes],
        taken: dict[Chunk, bytearray],
        suits: Callable[[Entry, bool], bool],
        may_wait: bool,
    ) -> None:
        self._index = index
        self._keys = keys
        self._taken = taken
        self._suits = suits
        self._may_wait = may_wait
        self._chunks = sorted(keys, key=_place)
        self._by_key: defaultdict[bytes, deque[Call]] = defaultdict(deque)
        self.is_incomplete = False

    def decide(self) -> tuple[list[Any], list[Chunk]]:
        """Return the arguments of `Scheduler.on_matched`, and forget the chunks that wait no longer."""
        with self._index.lock:
            found = [
                ([one[:3] for one in some], (entry, some), entry.seconds)
                for entry, runs in self._matches()
                for some in ([[one] for one in runs] if entry.is_pure else [runs])
            ]
        done = [chunk for chunk, taken in self._taken.items() if not self.is_incomplete or 0 not in taken]
        for chunk in done:
            del self._keys[chunk], self._taken[chunk]
        return found, done

    def _matches(self) -> Iterator[tuple[Entry, list[Run]]]:
        by_key = self._index.by_key
        for chunk, at in self._free_calls():
            entries = by_key.get(self._key(chunk, at), {}).get(chunk.ordinal + at, [])
            # A batch that ran twice has counted the second time.
            yield from self._first_of(entries[::-1], self._in_place, len(entries) > 1)
        for chunk, at in () if self.is_incomplete else self._free_calls():
            others = itertools.islice(by_key.get(self._key(chunk, at), {}).values(), _TRIES_MAX)
            yield from self._first_of([one[-1] for one in others], self._anywhere, True)

    def _first_of(
        self, entries: list[Entry], find: Callable[[Entry], list[Call | None]], with_files: bool
    ) -> Iterator[tuple[Entry, list[Run]]]:
        for entry in entries:
            if not (self._suits(entry, with_files) and self._index.awaited.isdisjoint(entry.after)):
                continue
            calls = find(entry)
            if self._may_wait and None in calls:
                self.is_incomplete = True
                return
            may_split = entry.is_pure and find == self._anywhere
            if (may_split or None not in calls) and _fits(entry, runs := _runs_of(calls)):
                for one in runs:
                    self._taken[one.chunk][one.start : one.start + one.size] = b"\1" * one.size
                self._index.remove(entry)
                yield entry, runs
                return

    def _key(self, chunk: Chunk, at: int) -> bytes:
        return self._keys[chunk][at * DIGEST_BYTES : (at + 1) * DIGEST_BYTES]

    def _free_calls(self) -> Iterator[Call]:
        for chunk in self._keys:
            at = -1
            while (at := self._taken[chunk].find(0, at + 1)) >= 0:
                yield chunk, at

    def _in_place(self, entry: Entry) -> list[Call | None]:
        calls: list[Call | None] = []
        ordinals = [one for first, count in entry.runs for one in range(first, first + count)]
        for ordinal, key in zip(ordinals, split_keys(entry.keys), strict=True):
            chunk = self._chunks[bisect.bisect(self._chunks, (entry.series, ordinal), key=_place) - 1]
            at = ordinal - chunk.ordinal
            is_there = at >= 0 and self._key(chunk, at) == key and not self._taken[chunk][at]
            calls.append((chunk, at) if is_there else None)
        return calls

    def _anywhere(self, entry: Entry) -> list[Call | None]:
        for call in () if self._by_key else self._free_calls():
            self._by_key[self._key(*call)].append(call)
        keys = split_keys(entry.keys)
        for calls in map(self._by_key.__getitem__, keys):
            while calls and self._taken[calls[0][0]][calls[0][1]]:
                calls.popleft()
        sources = {key: iter(self._by_key[key]) for key in keys}
        return [next(sources[key], None) for key in keys]


def _place(chunk: Chunk) -> tuple[str, int]:
    return chunk.series, chunk.ordinal


def _runs_of(calls: Iterable[Call | None]) -> list[Run]:
    rows: list[list[Any]] = []
    following: Call | None = None  # the call that would continue the last run
    for position, call in enumerate(calls):
        if call is None:
            following = None
            continue
        chunk, at = call
        if call == following:
            rows[-1][2] += 1
        else:
            rows.append([chunk, at, 1, position])
        following = (chunk, at + 1)
    return sorted(itertools.starmap(Run, rows), key=lambda one: (one.chunk.number, one.start))


def _fits(entry: Entry, runs: list[Run]) -> bool:
    """Return whether the calls can take effect as one batch; only its first piece may wait for others."""
    if entry.shape is not None and entry.shape != [(one.start, one.size, one.chunk.size) for one in runs]:
        return False
    return entry.is_pure or not any([one.start for one in runs[1:]])
