"""Tells the data that many calls share, and that reaches each node once, from that of single calls."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Hashable, Mapping
from typing import Any, Final, final

from swarm.pools.core.estimates import Mean
from swarm.pools.core.state import Piece
from swarm.pools.recording.sizes import object_sizes
from swarm.pools.usage import Usage
from swarm.state.global_uses import Reach, definitions_in, own_modules

_UNNAMED_MIN_BYTES: Final = 1_000_000
_INPUTS_MAX: Final = 4096
_SHARED_MIN: Final = 4
"""An input of fewer samples will hardly reach the same node twice."""


@final
class _Inputs:
    """The files and pickles that samples of calls have used.

    Attributes:
        sample_count, call_count: of all samples.
    """

    def __init__(self) -> None:
        self.sample_count = self.call_count = self._total_bytes = 0
        self._uses: Counter[tuple[Hashable, int]] = Counter()

    def add(self, count: int, sizes: Mapping[Hashable, int]) -> None:
        """Add so many calls, with the bytes of each of their inputs by whatever identifies it."""
        self.sample_count += 1
        self.call_count += count
        self._total_bytes += sum(sizes.values())
        self._uses.update(sizes.items())
        if len(self._uses) > _INPUTS_MAX:
            self._uses = Counter(dict(self._uses.most_common(_INPUTS_MAX // 2)))

    def split(self) -> tuple[int, float]:
        """Return the bytes that calls share, and the other bytes of one call."""
        least = max(min(_SHARED_MIN, self.sample_count), 2)
        shared = [(size, count) for (_, size), count in self._uses.items() if count >= least]
        own = self._total_bytes - sum([size * count for size, count in shared])
        return sum([size for size, _ in shared]), own / (self.call_count or 1)


@final
class Traffic:
    """The bytes that the calls of a round would move.

    Attributes:
        opaque: the types in their values whose size is unknown.
    """

    def __init__(self) -> None:
        self.opaque: Final[set[str]] = set()
        self._local, self._fetched, self._pickles = _Inputs(), _Inputs(), _Inputs()
        self._means: defaultdict[str, Mean] = defaultdict(Mean)
        self._globals: dict[int, float] = {}
        self._arguments: dict[int, float] = {}
        self._functions: set[str] = set()

    def add_usage(self, usage: Usage, count: int) -> None:
        """Add a sample of so many local calls."""
        means = self._means
        means["written"].add(count, usage.written)
        means["read" if usage.kept is None else "first"].add(count, usage.read)
        if usage.kept is not None:
            means["kept"].add(1, usage.kept)
        if usage.files is not None:
            self._local.add(count, usage.files)
            means["unnamed"].add(count, usage.unnamed)

    def add_batch(
        self, count: int, files: Mapping[Hashable, int], pickles: Mapping[Hashable, int], result_bytes: int
    ) -> None:
        """Add what so many calls on a node have needed, and have returned or written."""
        self._fetched.add(count, files)
        self._pickles.add(count, pickles)
        self._means["results"].add(count, result_bytes)

    def add_values(self, piece: Piece, values: list[Any], initargs: object) -> None:
        """Sample a call, its globals, and what it shares with a waiting one."""
        work, later = piece.chunk.calls, piece.function.queue.pieces
        own = object_sizes(item := work.items[piece.start], self.opaque)
        other = object_sizes(later[-1].chunk.calls.items[-1]) if later else {}
        shared = {key: size for key, size in own.items() if key in other}
        if later or not self._means["values"].count:
            result = sum(object_sizes(values[:1], self.opaque).values())
            self._means["values"].add(1, sum(own.values()) - sum(shared.values()) + result)
            self._arguments = shared | object_sizes(work.function, self.opaque)
        if piece.function.name not in self._functions:
            self._functions.add(piece.function.name)
            for value in [initargs, *Reach(definitions_in((work.function, item)), own_modules()).values()]:
                self._globals |= object_sizes(value, self.opaque)

    def is_measured(self) -> bool:
        """Return whether nodes have run enough batches to tell what those share."""
        return self._pickles.sample_count > 1

    def has_unnamed_reads(self, count: int) -> bool:
        """Return whether so many calls read much of which it is unknown if they share it."""
        return not self.is_measured() and count * self._unnamed() >= _UNNAMED_MIN_BYTES

    def to_json(self, has_snapshot: bool) -> dict[str, int]:
        """Return the sizes of a `Stage`. Without a snapshot, the pickles of calls hold their globals."""
        means, loaded = self._means, self._means["kept"].value
        if means["read"].count and means["kept"].count:  # a worker's first call may load a model and keep it
            first = means["first"]
            loaded += max(first.value - means["read"].value, 0.0) * first.count / means["kept"].count
        if self.is_measured():
            (files, read), (pickles, own) = self._fetched.split(), self._pickles.split()
            shared = max(files, loaded) + pickles + sum(self._globals.values()) * has_snapshot
            own += means["results"].value
        else:
            files, read = self._local.split()
            shared = files + loaded + sum((self._globals | self._arguments).values())
            read += self._unnamed()
            own = means["written"].value + means["values"].value or means["results"].value
        return {"size_bytes": round(read + own), "read_bytes": round(read), "shared_bytes": round(shared)}

    def _unnamed(self) -> float:
        means = [self._means[name] for name in ("unnamed", "read", "first")]
        return next((one.value for one in means if one.count), 0.0)
