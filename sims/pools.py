"""A program with a process pool in a house, under a virtual clock. It drives the pools' real scheduler."""

from __future__ import annotations

import bisect
import heapq
import itertools
import math
import random
from collections import Counter, deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Final, final

from swarm.packages.pacing import PACKED_PER_S, SENT_PER_S
from swarm.pools.core import scheduler as core
from swarm.pools.core.account import CONNECT_CPU_S, Account
from swarm.pools.core.policy import BUDGET_S, TICK_S
from swarm.pools.core.state import ENDED, Batch, Chunk, Piece

_WHEEL_SHARE: Final = 1 / 3
"""The size of a wheel over that of its files."""
_TASK_CPU_S: Final = 0.012
_BYTES_PER_CPU_S: Final = 50e6
_DETECTION_S: Final = 6.0
_STALL_S: Final = 3600.0


@dataclass(frozen=True)
class Machine:
    """A node. Its `speed` is that of a slot over a local worker's, and a worker needs `start_s` to start.

    Attributes:
        install_s: what it needs to install the packages, 0 if it has them.
        cpu_s: its seconds for each CPU second that the client spends on sending and receiving.
    """

    name: str
    speed: float
    slots: int = 1
    kind: str = "board"
    start_s: float = 1.0
    install_s: float = 0.0
    cpu_s: float = 0.0


@dataclass(frozen=True)
class House:
    """The client's workers, the nodes, the link that they share, and how much of a core a worker gets."""

    workers: int
    nodes: Sequence[Machine] = ()
    bytes_per_s: float = 5e6
    round_trip_s: float = 0.02
    core_share: float = 1.0


@dataclass(frozen=True, kw_only=True)
class Stage:
    """How one map runs.

    Attributes:
        function, pool: nodes are measured for each function, and checked again in each pool.
        serial_s: what the program does before it.
        workers, limit: the pool's local workers, and how many calls may run at once (0 for any number).
        chunk_size: 0 for that of `Pool.map`.
        is_independent: whether the calls of a chunk share no mutable object.
        size_bytes: what a remote call transfers in both directions.
        read_bytes: the part of that for which the call waits, since files are fetched on demand.
        shared_bytes: what each node gets once.
        wait_share: the part of a call's time that is the same on any machine, such as sleep.
    """

    function: str = "f"
    pool: int = 0
    serial_s: float = 0.0
    workers: int = 1
    limit: int = 0
    chunk_size: int = 0
    is_independent: bool = True
    size_bytes: int = 0
    read_bytes: int = 0
    shared_bytes: int = 0
    wait_share: float = 0.0

    def speed_on(self, machine: Machine) -> float:
        """Return how fast a slot of a node runs these calls, over a local worker."""
        return machine.speed / (1 - self.wait_share + self.wait_share * machine.speed)


@dataclass(frozen=True)
class Workload:
    """Maps that follow one another, each with the local seconds of its calls.

    Attributes:
        size_bytes: what a remote call transfers.
        chunk_size: 0 for that of `Pool.map`.
        changing, raising: the positions of the calls that change a shared object, and of those that raise.
        stages: one for each map, if they differ. They replace the values here and the pool's size.
        setup_s: the CPU time that the client needs to connect and, if it `has_snapshot`, to take that.
        package_bytes: the size of the installed packages, for the nodes that lack them.
        omitted_s: local time that is not simulated, but counts when the scheduler asks what pays.
    """

    rounds: Sequence[Sequence[float]]
    size_bytes: int = 0
    chunk_size: int = 0
    is_independent: bool = True
    changing: frozenset[int] = frozenset()
    raising: frozenset[int] = frozenset()
    stages: Sequence[Stage] = ()
    setup_s: float = CONNECT_CPU_S
    has_snapshot: bool = True
    package_bytes: int = 0
    omitted_s: float = 0.0


@dataclass(frozen=True)
class Faults:
    """What goes wrong.

    Attributes:
        outages: a node's name, and from when until when it is off.
        sleeps: when the client falls asleep, and for how long.
        conflict_rate: the share of the commits that fail.
        wrong_kind: the nodes of this kind give other answers.
    """

    outages: Sequence[tuple[str, float, float]] = ()
    sleeps: Sequence[tuple[float, float]] = ()
    conflict_rate: float = 0.0
    wrong_kind: str = ""
    seed: int = 0


@dataclass
class Outcome:
    """The time without sleep, each call that took effect as (round, position, machine), and the results."""

    account: Account
    seconds: float = 0.0
    rounds_s: list[float] = field(default_factory=list)
    effects: list[tuple[int, int, str]] = field(default_factory=list)
    delivered: Counter[tuple[int, int]] = field(default_factory=Counter)


def chunks_of(workload: Workload | Stage, count: int, workers: int) -> list[range]:
    """Return the standard pool's chunks of a map."""
    size = workload.chunk_size or math.ceil(count / (4 * workers))
    return [range(start, min(start + size, count)) for start in range(0, count, size)]


def time_alone(workload: Workload, workers: int) -> float:
    """Return the seconds that the standard pool takes if no call raises."""
    total_s = 0.0
    for calls in workload.rounds:
        ends = [0.0] * workers
        for chunk in chunks_of(workload, len(calls), workers):
            heapq.heapreplace(ends, ends[0] + sum(calls[chunk.start : chunk.stop]))
        total_s += max(ends)
    return total_s


@final
class PoolSimulation:
    """One run; `limit`, `is_remote` and `is_checked` are the scheduler's."""

    def __init__(
        self,
        house: House,
        workload: Workload,
        faults: Faults,
        limit: int = 0,
        is_remote: bool = False,
        is_checked: bool = True,
    ) -> None:
        self._house, self._workload, self._faults = house, workload, faults
        self._outcome, self._random = Outcome(Account(house.workers)), random.Random(faults.seed)
        self._core = core.Scheduler(self._outcome.account, house.workers, limit, is_remote, is_checked)
        self._core.is_serial = limit == 1 and is_remote
        self._events: list[tuple[float, int, partial[object]]] = []
        self._numbers, self._round = itertools.count(), -1
        self._now = self._slept_s = self._link_at = self._owed_s = self._progress_at = 0.0
        self._pipe: deque[Piece] = deque()
        self._idle_count, self._is_connected = house.workers, False
        self._machines = {one.name: one for one in house.nodes}
        self._tasks: dict[str, list[Batch]] = {name: [] for name in self._machines}
        self._started: set[Batch] = set()
        self._warm: set[str] = set()
        self._off: set[str] = set()
        plain = Stage(
            workers=house.workers,
            limit=limit,
            chunk_size=workload.chunk_size,
            is_independent=workload.is_independent,
            size_bytes=workload.size_bytes,
        )
        self._stages = workload.stages or [plain] * len(workload.rounds)
        self._lacking = [one.name for one in house.nodes if one.install_s and workload.package_bytes]
        self._outcome.account.setup_s, self._outcome.account.rounds_s = workload.setup_s, workload.omitted_s

    def run(self) -> Outcome:
        """Return what happens; RuntimeError if the pool stalls."""
        for name, from_s, until_s in self._faults.outages:
            self._after(from_s, self._switch, name, False)
            self._after(until_s, self._switch, name, True)
        for at_s, seconds in self._faults.sleeps:
            self._after(at_s, self._sleep, seconds)
        for stage in self._stages:
            began_at = self._progress_at = self._now + stage.serial_s
            while self._now < began_at:
                self._step(began_at)
            self._begin_round(stage)
            while self._core.open_count:
                self._step(math.inf)
            self._outcome.rounds_s.append(self._now - began_at)
        self._outcome.seconds = self._now
        return self._outcome

    def _step(self, until: float) -> None:
        wake_at = min(self._core.wake_at - self._slept_s + 1e-9, until)
        if self._events and self._events[0][0] < wake_at:
            self._now, _, event = heapq.heappop(self._events)
            event()
        else:
            self._now = max(self._now, wake_at)
            self._apply(self._core.plan)
        if self._now > self._progress_at + _STALL_S:
            raise RuntimeError("the pool makes no progress")

    def _after(self, seconds: float, function: Callable[..., object], *args: object) -> None:
        heapq.heappush(self._events, (self._now + seconds, next(self._numbers), partial(function, *args)))

    def _begin_round(self, stage: Stage) -> None:
        backlog, costs, self._round = self._core.backlog, self._outcome.account.costs, self._round + 1
        self._idle_count += stage.workers - backlog.workers
        backlog.workers, backlog.limit = stage.workers, stage.limit
        costs[name := f"{stage.function} {stage.pool}"] = costs[stage.function]
        ranges = chunks_of(stage, len(self._workload.rounds[self._round]), stage.workers)
        chunks = [Chunk((self._round, one), len(one), stage.is_independent, True) for one in ranges]
        self._apply(self._core.add, name, chunks)

    def _apply(self, handler: Callable[..., None], *args: object) -> None:
        handler(*args, self._now + self._slept_s)
        effects, self._core.effects = self._core.effects, []
        for kind, subject in effects:
            if kind == core.RUN:
                self._pipe.append(subject)
            elif kind == core.DELIVER:
                values = [] if isinstance(subject.results[-1], Exception) else subject.results
                self._outcome.delivered.update([(subject.calls[0], at) for one in values for at in one])
            elif kind == core.CONNECT:
                cpu_s = self._workload.setup_s if self._workload.has_snapshot else CONNECT_CPU_S
                self._outcome.account.spent_s += cpu_s
                self._after(seconds := self._spend(cpu_s), self._list_nodes, True)
                if self._lacking:
                    self._after(seconds, self._pack)
            else:
                actions = {core.SEND: self._send, core.COMPARE: self._compare, core.COMMIT: self._commit}
                self._after(0, actions.get(kind, self._cancel), subject)
        while self._idle_count and self._pipe:
            self._run_locally(self._pipe.popleft())

    def _spend(self, cpu_s: float) -> float:
        """Have the client compute beside its workers, and return how long that takes."""
        stage, seconds = self._stages[self._round], cpu_s / self._house.core_share
        load = (1 - stage.wait_share) * (stage.workers >= self._house.workers)
        self._owed_s += seconds * load
        return seconds * (1 + load)

    def _transfer(self, size_bytes: float) -> float:
        """Queue bytes for the link, and return in how many seconds they have crossed it."""
        self._link_at = max(self._link_at, self._now) + size_bytes / self._house.bytes_per_s
        return self._link_at - self._now

    def _pack(self) -> None:
        cpu_s = self._workload.package_bytes * (1 / PACKED_PER_S + _WHEEL_SHARE / SENT_PER_S)
        if self._core.policy.can_afford_packages(cpu_s, self._now + self._slept_s):
            self._outcome.account.packages_s += cpu_s
            self._after(self._spend(cpu_s), self._send_packages)
        else:
            self._after(TICK_S, self._pack)

    def _send_packages(self) -> None:
        for name in self._lacking:
            seconds = self._transfer(self._workload.package_bytes * _WHEEL_SHARE)
            self._after(seconds + self._machines[name].install_s, self._on_installed, name)

    def _on_installed(self, name: str) -> None:
        self._lacking.remove(name)
        self._start_tasks(name)

    def _stage_of(self, batch: Batch) -> Stage:
        number: int = batch.calls[0][0].calls[0]
        return self._stages[number]

    def _tell(self, handler: Callable[..., None], *args: object) -> None:
        self._apply(handler, *args)
        self._apply(self._core.plan)

    def _run_locally(self, piece: Piece) -> None:
        (number, positions), workload = piece.chunk.calls, self._workload
        calls = positions[piece.start : piece.start + piece.count]
        calls = positions[piece.start :] if workload.changing.intersection(calls) else calls
        if piece.chunk.is_independent and self._core.policy.has_budget(piece):
            ends = list(itertools.accumulate(workload.rounds[number][calls.start : calls.stop]))
            calls = calls[: bisect.bisect(ends, BUDGET_S) + 1]
        if raising := workload.raising.intersection(calls):
            calls = range(calls.start, min(raising) + 1)
        self._outcome.effects += [(number, at, "") for at in calls]
        cpu_s = sum(workload.rounds[number][calls.start : calls.stop])
        stolen_s = min(self._owed_s, cpu_s)  # offloading shares the processor
        self._owed_s, self._idle_count = self._owed_s - stolen_s, self._idle_count - 1

        def end() -> None:
            self._idle_count, self._progress_at = self._idle_count + 1, self._now
            if raising:
                self._apply(self._core.on_local_error, piece, ValueError(), False)
            else:
                used_s = cpu_s * self._house.core_share * (1 - self._stages[number].wait_share)
                self._apply(self._core.on_local_result, piece, len(calls), cpu_s + stolen_s, used_s, calls)

        self._after(cpu_s + stolen_s, end)

    def _list_nodes(self, connects: bool = False) -> None:
        self._is_connected |= connects
        if self._is_connected:
            present = [one for one in self._house.nodes if one.name not in self._off]
            self._tell(self._core.on_nodes, [(one.name, one.kind, one.slots) for one in present])

    def _switch(self, name: str, is_on: bool) -> None:
        (self._off.discard if is_on else self._off.add)(name)
        self._lose(name, _DETECTION_S)
        self._after(_DETECTION_S, self._list_nodes)

    def _sleep(self, seconds: float) -> None:
        self._slept_s += seconds
        for name in self._machines:  # the job has expired
            self._lose(name, 1.0)

    def _lose(self, name: str, noticed_s: float) -> None:
        self._warm.discard(name)
        while self._tasks[name]:
            self._after(noticed_s, self._tell, self._core.on_failed, self._tasks[name].pop(), core.LOST)

    def _send(self, batch: Batch) -> None:
        stage = self._stage_of(batch)
        size_bytes = batch.count * stage.size_bytes if batch.count else stage.shared_bytes
        self._spend(_TASK_CPU_S + size_bytes / _BYTES_PER_CPU_S)

        def arrive() -> None:
            if batch.state != ENDED:
                self._tasks[batch.node.name].append(batch)
                self._start_tasks(batch.node.name)

        self._after(self._transfer(size_bytes) + self._house.round_trip_s / 2, arrive)

    def _start_tasks(self, name: str) -> None:
        machine, rounds = self._machines[name], self._workload.rounds
        for batch in [] if name in self._off or name in self._lacking else self._tasks[name][: machine.slots]:
            if batch not in self._started:
                self._started.add(batch)
                work_s = sum(
                    [rounds[one.calls[0]][at] for one, *span in batch.calls for at in _calls(one, *span)]
                )
                stage = self._stage_of(batch)
                run_s = (
                    work_s / stage.speed_on(machine)
                    + batch.count * stage.read_bytes / self._house.bytes_per_s
                )
                extra_s = machine.cpu_s * (_TASK_CPU_S + batch.count * stage.size_bytes / _BYTES_PER_CPU_S)
                extra_s += machine.start_s * (name not in self._warm)
                self._after(run_s + extra_s, self._reply, batch, run_s)

    def _reply(self, batch: Batch, run_s: float) -> None:
        workload, name, delay_s = self._workload, batch.node.name, self._house.round_trip_s / 2
        if batch not in self._tasks[name]:
            return
        self._tasks[name].remove(batch)
        self._warm.add(name)
        self._start_tasks(name)
        size_bytes = batch.count * self._stage_of(batch).size_bytes
        self._apply(self._core.on_cost, batch, _TASK_CPU_S + size_bytes / _BYTES_PER_CPU_S, size_bytes)
        for chunk, start, count in [] if batch.is_trial else batch.calls:
            raises = workload.raising.intersection(calls := _calls(chunk, start, count))
            if raises or (start + count < chunk.size and workload.changing.intersection(calls)):
                self._after(
                    delay_s, self._tell, self._core.on_failed, batch, core.RAISED if raises else core.CHANGED
                )
                return
        self._after(
            delay_s, self._tell, self._core.on_reply, batch, [one[2] for one in batch.calls], run_s, 0
        )

    def _cancel(self, batch: Batch) -> None:
        if batch in self._tasks[name := batch.node.name]:
            self._tasks[name].remove(batch)
            if batch in self._started:  # its process is killed
                self._warm.discard(name)
            self._start_tasks(name)

    def _compare(self, batch: Batch) -> None:
        if batch.node.kind == self._faults.wrong_kind:
            self._tell(self._core.on_failed, batch, core.UNFIT_KIND)
        else:
            self._tell(self._core.on_agreed, batch)

    def _commit(self, batch: Batch) -> None:
        if batch.state == ENDED or self._random.random() < self._faults.conflict_rate:
            self._tell(self._core.on_failed, batch, core.CONFLICT)
            return
        results, self._progress_at = list(itertools.starmap(_calls, batch.calls)), self._now
        self._outcome.effects += [(self._round, at, batch.node.name) for one in results for at in one]
        self._tell(self._core.on_committed, batch, results)


def _calls(chunk: Chunk, start: int, count: int) -> range:
    positions: range = chunk.calls[1]
    return positions[start : start + count]
