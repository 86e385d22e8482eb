"""Collects a program's record from the inputs of its schedulers, in bounded memory and without any value.

A *round* lasts while any pool has unfinished calls. Its fields are those of `sims.prediction.program.Round`.
"""

from __future__ import annotations

import contextlib
import itertools
import os
import sys
import threading
import time
import weakref
from collections import defaultdict
from collections.abc import Callable, Hashable, Mapping
from typing import Any, Final, final

from swarm.pools.core.account import ROUND_MIN_S
from swarm.pools.core.estimates import NodeCosts
from swarm.pools.core.scheduler import Scheduler
from swarm.pools.core.state import Batch, Chunk, Piece
from swarm.pools.options import is_submitted, options
from swarm.pools.recording.inputs import Traffic
from swarm.pools.recording.store import runs_folder, save_record
from swarm.pools.summary import NOT_READY, account, reasons
from swarm.pools.usage import Usage

VERSION: Final = 1
ROUNDS_MAX: Final = 48
SAMPLES_MIN: Final = 3
"""Fewer calls say nothing about the speed of their node."""
_BUCKETS_MAX: Final = 128
_NAMES_MAX: Final = 5
_LOCK_S: Final = 2.0
_SIZES_AFTER_S: Final = 0.1
_WAIT_SHARE_MAX: Final = 0.5
"""Calls that wait for more of their time say little about a node's speed."""


@final
class _Times:
    """The times of calls in order. Neighbours share a bucket, which keeps its slowest piece apart."""

    def __init__(self) -> None:
        self._width = 1
        self._buckets: dict[int, list[Any]] = {}  # count and seconds; the same for the slowest piece

    def add(self, position: int, count: int, seconds: float) -> None:
        self._merge(position // self._width, [count, seconds, count, seconds])
        self._shrink()

    def add_all(self, other: _Times, factor: float) -> None:
        for key, (count, seconds, slow_count, slow_s) in other._buckets.items():
            bucket = [count, seconds * factor, slow_count, slow_s * factor]
            self._merge(key * other._width // self._width, bucket)
        self._shrink()

    def total(self) -> tuple[int, float]:
        """Return the number of calls, and their seconds."""
        buckets = self._buckets.values()
        return sum([one[0] for one in buckets]), sum([one[1] for one in buckets])

    def _shrink(self) -> None:
        while len(self._buckets) > _BUCKETS_MAX:
            self._width, self._buckets, before = 2 * self._width, {}, self._buckets
            for key, bucket in before.items():
                self._merge(key // 2, bucket)

    def _merge(self, key: int, new: list[Any]) -> None:
        if (old := self._buckets.setdefault(key, new)) is not new:
            old[0] += new[0]
            old[1] += new[1]
            if new[3] * old[2] > old[3] * new[2]:
                old[2:] = new[2:]

    def runs(self) -> list[tuple[int, float]]:
        """Return numbers of calls, and the seconds of each."""
        pairs = []
        for _, (count, seconds, slow_count, slow_s) in sorted(self._buckets.items()):
            pairs += [(slow_count, slow_s), (count - slow_count, max(seconds - slow_s, 0.0))]
        return [(count, float(f"{seconds / count:.4g}")) for count, seconds in pairs if count]


@final
class _Round:
    """The round in progress."""

    def __init__(self, pool: int, standby: Callable[[], Any]) -> None:
        self.began_at, self.began_cpu_s = time.monotonic(), _own_cpu_s()
        self.pool, self.times, self.sizes_at = pool, _Times(), self.began_at + _SIZES_AFTER_S
        self.workers = self.limit = self.chunk_size = self.chunk_count = self.open_max = 0
        self.is_independent, self.is_helped, self.is_inline, self.has_source = True, False, False, False
        self.work_s: defaultdict[str, float] = defaultdict(float)
        self.traffic, self.standby, self.has_snapshot = Traffic(), standby, standby() is not None
        self.node_times: defaultdict[str, _Times] = defaultdict(_Times)  # only in a submitted script
        self.kept_here: set[str] = set()
        self.sampled_s = self.waited_s = 0.0

    def add_calls(self, piece: Piece, count: int, seconds: float, node: str | None = None) -> None:
        times = self.times if node is None else self.node_times[node]
        times.add(piece.chunk.number * self.chunk_size + piece.start, count, seconds)
        self.work_s[piece.function.name] += seconds
        if piece.function.is_local:
            self.kept_here.add(piece.function.name)

    def add_sizes(self, piece: Piece, values: list[Any]) -> None:
        """Sample the sizes of a call, at doubling intervals."""
        if (now := time.monotonic()) >= self.sizes_at:
            self.sizes_at, standby = 2 * now - self.began_at, self.standby()
            with contextlib.suppress(Exception):  # the program's objects may be anything
                self.traffic.add_values(piece, values, standby and standby.initargs[-1])

    def merge_nodes(self) -> dict[str, tuple[int, float]]:
        """Add the nodes' calls to `times` as if all were equally fast; return the total of each."""
        totals = {node: times.total() for node, times in self.node_times.items()}
        mean_s = sum([one[1] for one in totals.values()]) / sum([one[0] for one in totals.values()])
        for node, (count, seconds) in totals.items():
            factor = mean_s * count / seconds if count >= SAMPLES_MIN and seconds else 1.0
            self.times.add_all(self.node_times[node], factor)
        return totals

    def to_json(self, seconds: float) -> dict[str, Any]:
        nodes = {"nodes": self.merge_nodes()} if self.node_times else {}
        name, runs = max(self.work_s, key=self.work_s.__getitem__), self.times.runs()
        # A program that submits a call whenever one ends has a limit of its own.
        window = self.open_max if 2 * self.open_max < self.chunk_count and not self.has_source else 0
        own_s = 0.0 if self.is_inline else max(_own_cpu_s() - self.began_cpu_s, 0.0)
        return {
            "function": name[:100],
            "pool": self.pool,
            "counts": [count for count, _ in runs],
            "calls_s": [call_s for _, call_s in runs],
            "workers": self.workers,
            "limit": min(filter(None, (self.limit, window)), default=0),
            "chunk_size": self.chunk_size,
            "is_independent": self.is_independent,
            "is_local": name in self.kept_here,
            **self.traffic.to_json(self.has_snapshot),
            "wait_share": round(self.waited_s / (self.sampled_s or 1.0), 3),
            "main_s": round(min(own_s, seconds), 4),
            "alone_s": 0.0 if self.is_helped else round(seconds, 4),
            "repeat": 1.0,
            **nodes,
        }


@final
class Recorder:
    """All pools of a program. Any thread may call its handlers."""

    def __init__(self) -> None:
        self._lock = threading.RLock()
        self._round: _Round | None = None
        self._busy: set[Scheduler] = set()
        self._rounds: list[tuple[float, dict[str, Any]]] = []  # each with its seconds of work
        self._nodes: dict[str, dict[str, Any]] = {}
        self._packages: set[str] = set()
        self._opaque: set[str] = set()
        self._with_unnamed_reads: set[str] = set()
        self._standby: Callable[[], Any] = lambda: None
        self._pool_count = self._module_count = self._added_count = self._done_count = 0
        self._ended_at = self._first_at = self._short_s = self._cpu_s = self._queued_s = 0.0
        self._has_failed = self._has_snapshot = self._has_replayed = False

    def on_pool(self, standby: object) -> None:
        """Handle the start of a pool, given its `Standby`; None for joblib, which takes no snapshot."""
        self._has_snapshot |= standby is not None
        self._standby = weakref.ref(standby) if standby else lambda: None
        self._pool_count += 1
        if NOT_READY not in reasons and len(sys.modules) != self._module_count:  # else the client is loaded
            self._module_count = len(sys.modules)
            self._packages.update([str(name).partition(".")[0] for name in list(sys.modules)])

    def on_input(self, scheduler: Scheduler, handler: object, args: tuple[Any, ...]) -> None:
        """Handle an input, before the scheduler gets it."""
        if handler == scheduler.on_local_result:
            self._guarded(self._on_local, *args)
        elif handler == scheduler.add and args[1]:
            self._guarded(self._on_chunks, scheduler, args[1])
        elif handler == scheduler.on_committed:
            self._guarded(self._on_committed, args[0])

    def after_input(self, scheduler: Scheduler) -> None:
        """Notice that a pool has no unfinished call any more."""
        if not scheduler.open_count and scheduler in self._busy:
            self._guarded(self._on_idle, scheduler)
            self._busy.discard(scheduler)

    def on_usage(self, usage: Usage, count: int, run_s: float) -> None:
        """Handle a sample of so many local calls."""
        self._guarded(self._on_usage, usage, count, run_s)

    def on_batch(
        self, count: int, files: Mapping[Hashable, int], pickles: Mapping[Hashable, int], result_bytes: int
    ) -> None:
        """Handle the sizes of a batch; see `Traffic.add_batch`."""
        if (current := self._round) is not None and count:
            self._guarded(current.traffic.add_batch, count, files, pickles, result_bytes)

    def save(self, seconds: float) -> None:
        """Store the record of a program that has run for so long, if the home can be written."""
        self._guarded(self._save, seconds)

    def packed(self) -> bytes:
        """Return the record of a submitted script as compressed JSON, b"" if the recording has failed.

        Its `seconds` reach from the first round to the last.
        """
        found: list[bytes] = []
        self._guarded(lambda: found.append(self._pack()))
        return b"".join(found)

    def to_json(self, seconds: float) -> dict[str, Any]:
        """Return the record of a program that has run for so long."""
        self._end_round()
        program = {
            "serial_s": round(max(seconds - (self._ended_at - self._first_at), 0.0), 4),
            "lead_s": round(max(seconds - (time.monotonic() - self._first_at), 0.0), 3),
            "short_s": round(self._short_s, 4),
            "core_share": self._core_share(),
            "setup_s": round(account.connect_s + account.import_s, 3),
            "connect_s": round(account.connect_s, 3),
            "has_snapshot": self._has_snapshot,
            "is_remote": options.remote,
            "is_checked": not options.unchecked,
            "rounds": [one for _, one in self._rounds],
        }
        return {
            "version": VERSION,
            "name": _NAME,
            "ended_at": time.time(),
            "seconds": round(seconds, 3),
            "unfinished": max(self._added_count - self._done_count, 0),
            "has_replayed": self._has_replayed,
            "opaque_types": sorted(self._opaque)[:_NAMES_MAX],
            "unnamed_reads": sorted(self._with_unnamed_reads)[:_NAMES_MAX],
            "cores": account.cores,
            "nodes": list(self._nodes.values()),
            "modules": sorted(self._packages - sys.stdlib_module_names - {"swarm"}),
            "path": [one for one in map(str, sys.path) if one.endswith("-packages")],
            "program": program,
        }

    def _guarded(self, function: Callable[..., None], *args: Any) -> None:
        """Call a function under the lock. Any failure ends the recording, and never reaches the program."""
        # The holder may be in a finalizer or signal handler that waits for the caller's dispatcher.
        if self._has_failed or not self._lock.acquire(True, _LOCK_S):
            self._has_failed = True
            return
        try:
            function(*args)
        except Exception:
            self._has_failed = True
        finally:
            self._lock.release()

    def _pack(self) -> bytes:
        import json
        import zlib

        self._end_round()
        return zlib.compress(json.dumps(self.to_json(self._ended_at - self._first_at)).encode())

    def _save(self, seconds: float) -> None:
        if self._added_count:
            save_record(os.path.join(options.root, runs_folder(options.environ)), self.to_json(seconds))

    def _on_usage(self, usage: Usage, count: int, run_s: float) -> None:
        if (current := self._round) is not None and count:
            self._cpu_s, self._queued_s = self._cpu_s + usage.cpu_s, self._queued_s + usage.queued_s
            current.sampled_s += run_s
            current.waited_s += max(run_s - usage.cpu_s - usage.queued_s, 0.0)
            current.traffic.add_usage(usage, count)
            current.is_inline |= usage.process == os.getpid()
            if not (current.is_inline and NOT_READY in reasons):
                self._packages.update(usage.packages)

    def _on_idle(self, scheduler: Scheduler) -> None:
        self._busy.discard(scheduler)
        for node in scheduler.backlog.nodes.values():
            self._nodes.setdefault(node.name, {"name": node.name, "cores": node.slots, "speed": 0})
        if not self._busy:
            self._end_round()

    def _core_share(self) -> float:
        return max(round(self._cpu_s / (self._cpu_s + self._queued_s), 3), 0.01) if self._cpu_s else 1.0

    def _on_chunks(self, scheduler: Scheduler, chunks: list[Chunk]) -> None:
        current = self._round = self._round or _Round(self._pool_count, self._standby)
        if scheduler not in self._busy:
            self._busy.add(scheduler)
            limits = [one.backlog.limit for one in self._busy]
            if (workers := sum([one.backlog.workers for one in self._busy])) > current.workers:
                current.workers, current.limit = workers, sum(limits) * all(limits)
        if chunks[0].size > current.chunk_size:
            current.chunk_size, current.is_independent = chunks[0].size, chunks[0].is_independent
        current.chunk_count += len(chunks)
        current.open_max = max(current.open_max, scheduler.open_count + len(chunks))
        current.has_source |= scheduler.has_sources()
        for chunk in chunks:
            self._added_count += chunk.size

    def _on_local(self, piece: Piece, count: int, run_s: float, _cpu_s: float, values: list[Any]) -> None:
        self._done_count += count
        if (current := self._round) is not None:
            current.add_calls(piece, count, run_s)
            current.add_sizes(piece, values)

    def _on_committed(self, batch: Batch) -> None:
        count = sum([piece.count for piece in batch.pieces])
        self._done_count += count
        if (current := self._round) is not None and count:
            current.is_helped, costs = True, batch.function.costs
            remote_s = batch.run_s / count
            call_s = remote_s * _speed(costs.nodes[batch.node.name]) or costs.local.value or remote_s
            node = None
            if _IS_SUBMITTED:  # no local worker tells the nodes' speeds
                node, call_s = batch.node.name, remote_s
                self._has_replayed |= batch.record is not None
            for piece in batch.pieces:
                current.add_calls(piece, piece.count, piece.count * call_s, node)
            if batch.function.is_remote:
                current.add_sizes(batch.pieces[0], [])

    def _end_round(self) -> None:
        current, self._round, now = self._round, None, time.monotonic()
        if current is None:
            return
        seconds, work_s = now - current.began_at, sum(current.work_s.values())
        if work_s <= 0 or (seconds < ROUND_MIN_S and not current.is_helped):
            self._short_s += seconds * (work_s > 0)
            return
        if not self._rounds:
            self._first_at = self._ended_at = current.began_at
        new = current.to_json(seconds)
        new["serial_s"] = round(max(current.began_at - self._ended_at, 0.0), 4)
        self._ended_at = now
        self._opaque |= current.traffic.opaque
        if current.traffic.has_unnamed_reads(sum(new["counts"])):
            self._with_unnamed_reads.add(new["function"].partition(":")[2])
        for name, costs in list(account.costs[new["function"]].nodes.items()):
            if name in self._nodes and _speed(costs) and (waits := new["wait_share"]) < _WAIT_SHARE_MAX:
                speed = (1 - waits) / max(1 / _speed(costs) - waits, 0.01)
                self._nodes[name]["speed"] = speed * self._core_share()
        self._rounds.append((work_s, new))
        if len(self._rounds) > ROUNDS_MAX:
            self._fold()

    def _fold(self) -> None:
        """Count one of the two most similar rounds as a repetition of the other."""
        rounds = self._rounds
        order = sorted(range(len(rounds)), key=lambda at: (rounds[at][1]["function"], rounds[at][0]))

        def distance(pair: tuple[int, int]) -> tuple[bool, float]:
            (first_s, first), (second_s, second) = rounds[pair[0]], rounds[pair[1]]
            return first["function"] != second["function"], max(first_s / second_s, second_s / first_s)

        closest = min(itertools.pairwise(order), key=distance)
        earlier, later = sorted(closest)
        (kept_s, kept), (gone_s, gone) = rounds[earlier], rounds.pop(later)
        more = gone["repeat"] * gone_s / kept_s
        alone_s = (kept["alone_s"] * kept["repeat"] + gone["alone_s"] * gone["repeat"]) / (
            kept["repeat"] + more
        )
        kept["alone_s"] = kept["alone_s"] and gone["alone_s"] and alone_s
        kept["repeat"] += more
        kept["serial_s"] += gone["serial_s"]


def _speed(costs: NodeCosts) -> float:
    """Return a node's speed over a local worker's, 0 if it is unknown."""
    return costs.reference.value / costs.run.value if costs.run.count else 0.0


def _own_cpu_s() -> float:
    return time.process_time() - account.spent_s - account.packages_s


_IS_SUBMITTED: Final = is_submitted()
_NAME: Final = os.path.basename(str(sys.argv[0])) if sys.argv else ""
recorder: Final = Recorder()
