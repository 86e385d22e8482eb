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

from sims.pool_invariants import check_scheduler
from sims.processor import Processor
from swarm.packages.pacing import PACKED_PER_S, SENT_PER_S
from swarm.pools.core import scheduler as core
from swarm.pools.core.account import CONNECT_CPU_S, Account
from swarm.pools.core.policy import BUDGET_S, TICK_S, remote_budget_s
from swarm.pools.core.state import ENDED, Batch, Chunk, Piece

_WHEEL_SHARE: Final = 1 / 3
"""The size of a wheel over that of its files."""
_DETECTION_S: Final = 6.0
_STALL_S: Final = 3600.0
_INPUTS_PER_CHECK: Final = 23
"""The invariants walk all calls. A lost or doubled call stays so until the next check."""


@dataclass(frozen=True)
class Machine:
    """A node, whose `speed` is that of a core over a local worker's.

    Attributes:
        cores: which its `slots` share; 0 for one each.
        start_s, worker_s: the seconds of a core for importing the packages once, and for starting a worker.
        install_s: what it needs to install the packages, 0 if it has them.
        cpu_s: the seconds of a core for each CPU second that the client spends on sending and receiving.
    """

    name: str
    speed: float
    slots: int = 1
    kind: str = "board"
    start_s: float = 1.0
    install_s: float = 0.0
    cpu_s: float = 0.0
    cores: float = 0.0
    worker_s: float = 0.0


@dataclass(frozen=True)
class House:
    """The client's workers, the nodes, and the link that they share.

    Attributes:
        cores: which the workers share; 0 for one each.
        core_share: how much of a core a worker gets while all compute.
        batch_cpu_s, bytes_per_cpu_s: what a batch and its bytes cost the client.
        pipe_s: how long a local worker waits for a piece that was not sent ahead.
    """

    workers: int
    nodes: Sequence[Machine] = ()
    bytes_per_s: float = 5e6
    round_trip_s: float = 0.02
    core_share: float = 1.0
    cores: int = 0
    batch_cpu_s: float = 0.012
    bytes_per_cpu_s: float = 50e6
    pipe_s: float = 0.0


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
        window: the program reads so many chunks ahead of those delivered; 0 if all are known at once.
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
    window: int = 0

    def speed_on(self, machine: Machine) -> float:
        """Return how fast a slot of a busy node runs these calls, over a local worker."""
        alone_s = (cpu_s := (1 - self.wait_share) / machine.speed) + self.wait_share
        return 1 / max(alone_s, cpu_s * machine.slots / (machine.cores or machine.slots))


@dataclass(frozen=True)
class Workload:
    """Maps that follow one another, each with the local seconds of its calls.

    Attributes:
        size_bytes: what a remote call transfers.
        chunk_size: 0 for that of `Pool.map`.
        changing, raising: the positions of the calls that change a shared object, and of those that raise.
        stages: one for each map, if they differ. They replace the values here and the pool's size.
        setup_s: the CPU time that the client needs to connect and to take the snapshot.
        snapshot_s: the last part of that, during which the nodes import already.
        lead_s: for so long they have done so before the first map.
        estimate_s: what the scheduler expects for `setup_s`; 0 if it is right.
        expected_s: as that of `Account`. With it, the pool connects at once.
        first_call_s: the local seconds that a worker's first call takes longer, as for a late import.
        is_varying: whether results hold a time or the like, so that a check runs twice.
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
    snapshot_s: float = 0.0
    lead_s: float = 0.0
    estimate_s: float = 0.0
    expected_s: float = 0.0
    first_call_s: float = 0.0
    is_varying: bool = False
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
    """The time without sleep, each call that took effect as (round, position, machine), and the results.

    Attributes:
        loads_s: for each round, `Processor.take_busy_s` by machine. The client's name is "".
        first_at: when each node's first call took effect.
    """

    account: Account
    seconds: float = 0.0
    rounds_s: list[float] = field(default_factory=list)
    loads_s: list[dict[str, float]] = field(default_factory=list)
    first_at: dict[str, float] = field(default_factory=dict)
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
class _Node:
    """A machine's tasks in order, those that have `started`, and how many warm workers are idle."""

    def __init__(self, machine: Machine, processor: Processor) -> None:
        self.machine, self.processor = machine, processor
        self.tasks: list[Batch] = []
        self.started: set[Batch] = set()
        self.shared: Counter[str] = Counter()
        self.unused_count = machine.slots
        self.idle_count, self.is_importing, self.has_imported = 0, False, False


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
        self._outcome, self._random = (
            Outcome(Account(house.cores or house.workers)),
            random.Random(faults.seed),
        )
        self._core = core.Scheduler(self._outcome.account, house.workers, limit, is_remote, is_checked)
        self._core.is_serial = limit == 1 and is_remote
        self._events: list[tuple[float, int, partial[object]]] = []
        self._numbers, self._round = itertools.count(), -1
        self._now = self._slept_s = self._link_at = self._progress_at = 0.0
        self._pipe: deque[Piece] = deque()
        self._idle_count, self._is_connected = house.workers, False
        processor = partial(Processor, speed=1.0, clock=lambda: self._now, after=self._after)
        self._client, self._input_count = processor(1), 0
        self._nodes = {one.name: _Node(one, processor(one.cores or one.slots)) for one in house.nodes}
        self._unused_count, self._repeated = house.workers, set[Batch]()
        self._unread: deque[Chunk] = deque()
        self._chores: deque[tuple[float, Callable[[], object]]] = deque()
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
        account = self._outcome.account
        account.setup_s, account.rounds_s = workload.estimate_s or workload.setup_s, workload.omitted_s
        account.expected_s = workload.expected_s

    def run(self) -> Outcome:
        """Return what happens; RuntimeError if the pool stalls."""
        for name, from_s, until_s in self._faults.outages:
            self._after(from_s, self._switch, name, False)
            self._after(until_s, self._switch, name, True)
        for at_s, seconds in self._faults.sleeps:
            self._after(at_s, self._sleep, seconds)
        for node in self._nodes.values() if self._workload.lead_s else ():
            self._import(node, self._workload.lead_s)
        for stage in self._stages:
            began_at = self._progress_at = self._now + stage.serial_s
            while self._now < began_at:
                self._step(began_at)
            self._begin_round(stage)
            while self._core.open_count or self._unread:
                self._step(math.inf)
            self._outcome.rounds_s.append(self._now - began_at)
            loads_s = {name: one.processor.take_busy_s() for name, one in self._nodes.items()}
            self._outcome.loads_s.append(loads_s | {"": self._client.take_busy_s()})
            check_scheduler(self._core)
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
        costs[name := _name_of(stage)] = costs[stage.function]
        ranges = chunks_of(stage, len(self._workload.rounds[self._round]), stage.workers)
        chunks = [Chunk((self._round, one), len(one), stage.is_independent, True) for one in ranges]
        cores, busy = self._outcome.account.cores, min(stage.workers, stage.limit or math.inf, len(chunks))
        capacity = self._house.core_share * max(busy, cores)
        self._client.resize(max(cores, capacity), min(capacity / cores, 1.0))
        if 0 < stage.window < len(chunks):
            self._unread.extend(chunks[stage.window :])
            self._apply(self._core.on_source, name, None, True)
        self._apply(self._core.add, name, chunks[: stage.window or None])
        if self._workload.expected_s:
            self._apply(self._core.connect)

    def _read_chunk(self) -> None:
        if self._unread:
            self._apply(self._core.add, name := _name_of(self._stages[self._round]), [self._unread.popleft()])
            if not self._unread:
                self._apply(self._core.on_source, name, None, False)

    def _apply(self, handler: Callable[..., None], *args: object) -> None:
        handler(*args, self._now + self._slept_s)
        self._input_count += 1
        if not self._input_count % (_INPUTS_PER_CHECK + self._core.open_count // 8):
            check_scheduler(self._core)
        effects, self._core.effects = self._core.effects, []
        for kind, subject in effects:
            if kind == core.RUN:
                self._pipe.append(subject)
            elif kind == core.DELIVER:
                values = [] if isinstance(subject.results[-1], Exception) else subject.results
                self._outcome.delivered.update([(subject.calls[0], at) for one in values for at in one])
                if self._unread:
                    self._after(0, self._read_chunk)
            elif kind == core.CONNECT:
                self._client.run(self._workload.setup_s - self._workload.snapshot_s, self._on_connected)
            else:
                actions = {core.SEND: self._send, core.COMPARE: self._compare, core.COMMIT: self._commit}
                self._after(0, actions.get(kind, self._cancel), subject)
        while self._idle_count and self._pipe:
            self._run_locally(self._pipe.popleft(), self._house.pipe_s)

    def _on_connected(self) -> None:
        self._outcome.account.spent_s += self._workload.setup_s
        self._client.run(self._workload.snapshot_s, partial(self._list_nodes, True))
        for node in self._nodes.values():
            self._start_tasks(node)
        if self._lacking:
            self._pack()

    def _spend(self, cpu_s: float, then: Callable[[], object]) -> None:
        """Have the client compute beside its workers. Its threads share one core, under Python's lock."""

        def end() -> None:
            _, done = self._chores.popleft()
            if self._chores:
                self._client.run(self._chores[0][0], end)
            done()

        self._chores.append((cpu_s, then))
        if len(self._chores) == 1:
            self._client.run(cpu_s, end)

    def _cost_s(self, size_bytes: int) -> float:
        return self._house.batch_cpu_s + size_bytes / self._house.bytes_per_cpu_s

    def _transfer(self, size_bytes: float) -> float:
        """Queue bytes for the link, and return in how many seconds they have crossed it."""
        self._link_at = max(self._link_at, self._now) + size_bytes / self._house.bytes_per_s
        return self._link_at - self._now

    def _pack(self) -> None:
        cpu_s = self._workload.package_bytes * (1 / PACKED_PER_S + _WHEEL_SHARE / SENT_PER_S)
        if self._core.policy.can_afford_packages(cpu_s, self._now + self._slept_s):
            self._outcome.account.packages_s += cpu_s
            self._client.run(cpu_s, self._send_packages)
        else:
            self._after(TICK_S, self._pack)

    def _send_packages(self) -> None:
        for name in self._lacking:
            seconds = self._transfer(self._workload.package_bytes * _WHEEL_SHARE)
            self._after(seconds + self._nodes[name].machine.install_s, self._on_installed, name)

    def _on_installed(self, name: str) -> None:
        self._lacking.remove(name)
        self._start_tasks(self._nodes[name])

    def _stage_of(self, batch: Batch) -> Stage:
        number: int = batch.calls[0][0].calls[0]
        return self._stages[number]

    def _tell(self, handler: Callable[..., None], *args: object) -> None:
        self._apply(handler, *args)
        self._apply(self._core.plan)

    def _run_locally(self, piece: Piece, delay_s: float) -> None:
        (number, positions), workload = piece.chunk.calls, self._workload
        calls = positions[piece.start : piece.start + piece.count]
        calls = positions[piece.start :] if workload.changing.intersection(calls) else calls
        if piece.chunk.is_independent and self._core.policy.has_budget(piece):
            ends = list(itertools.accumulate(workload.rounds[number][calls.start : calls.stop]))
            calls = calls[: bisect.bisect(ends, BUDGET_S) + 1]
        if raising := workload.raising.intersection(calls):
            calls = range(calls.start, min(raising) + 1)
        self._outcome.effects += [(number, at, "") for at in calls]
        work_s: float = sum(workload.rounds[number][calls.start : calls.stop])
        began_at = self._now + delay_s
        if self._unused_count:
            work_s, self._unused_count = work_s + workload.first_call_s, self._unused_count - 1
        wait_s, self._idle_count = work_s * self._stages[number].wait_share, self._idle_count - 1
        cpu_s = (work_s - wait_s) * self._house.core_share

        def end() -> None:
            self._idle_count, self._progress_at = self._idle_count + 1, self._now
            if self._pipe:
                self._run_locally(self._pipe.popleft(), 0.0)
            if raising:
                self._apply(self._core.on_local_error, piece, ValueError(), False)
            else:
                self._apply(self._core.on_local_result, piece, len(calls), self._now - began_at, cpu_s, calls)

        self._after(delay_s + wait_s, self._client.run, cpu_s, end)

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
        for name in self._nodes:  # the job has expired
            self._lose(name, 1.0)

    def _lose(self, name: str, noticed_s: float) -> None:
        node = self._nodes[name]
        for owner in (node, *node.tasks):
            node.processor.cancel(owner)
        self._nodes[name] = _Node(node.machine, node.processor)
        while node.tasks:
            self._after(noticed_s, self._tell, self._core.on_failed, node.tasks.pop(), core.LOST)

    def _send(self, batch: Batch) -> None:
        stage, shared = self._stage_of(batch), self._nodes[batch.node.name].shared
        size_bytes = max(stage.shared_bytes - shared[stage.function], 0)
        shared[stage.function] += size_bytes
        size_bytes += batch.count * stage.size_bytes

        def arrive() -> None:
            if batch.state != ENDED:
                (node := self._nodes[batch.node.name]).tasks.append(batch)
                self._start_tasks(node)

        self._spend(
            self._cost_s(size_bytes),
            lambda: self._after(self._transfer(size_bytes) + self._house.round_trip_s / 2, arrive),
        )

    def _start_tasks(self, node: _Node) -> None:
        machine = node.machine
        if machine.name in self._off or machine.name in self._lacking:
            return
        if not node.is_importing:
            self._import(node, 0.0)
        for batch in node.tasks[: machine.slots * node.has_imported]:
            if batch not in node.started:
                node.started.add(batch)
                cpu_s = machine.cpu_s * self._cost_s(batch.count * self._stage_of(batch).size_bytes)
                cpu_s += 0.0 if node.idle_count else machine.worker_s
                node.idle_count = max(node.idle_count - 1, 0)
                node.processor.run(cpu_s, partial(self._run_on, node, batch), batch)

    def _import(self, node: _Node, done_s: float) -> None:
        node.is_importing = True
        node.processor.run(max(node.machine.start_s - done_s, 0.0), partial(self._on_imported, node), node)

    def _on_imported(self, node: _Node) -> None:
        node.has_imported = True
        self._start_tasks(node)

    def _run_on(self, node: _Node, batch: Batch) -> None:
        stage, counts, work_s = self._stage_of(batch), list[int](), 0.0
        most_s = math.inf if batch.is_trial else remote_budget_s(batch) * stage.speed_on(node.machine)
        for chunk, start, count in batch.calls:
            if work_s <= most_s:
                calls, times = _calls(chunk, start, count), self._workload.rounds[chunk.calls[0]]
                ends = list(itertools.accumulate(times[calls.start : calls.stop], initial=work_s))
                counts.append(min(bisect.bisect(ends, most_s), count) if chunk.is_independent else count)
                work_s = ends[counts[-1]]
        if batch.count and node.unused_count:
            work_s, node.unused_count = work_s + self._workload.first_call_s, node.unused_count - 1
        wait_s = work_s * stage.wait_share + sum(counts) * stage.read_bytes / self._house.bytes_per_s
        reply = partial(self._after, wait_s, self._reply, node, batch, counts, self._now)
        node.processor.run(work_s * (1 - stage.wait_share) / node.machine.speed, reply, batch)

    def _reply(self, node: _Node, batch: Batch, counts: list[int], began_at: float) -> None:
        workload, tell = self._workload, partial(self._after, self._house.round_trip_s / 2, self._tell)
        if batch not in node.tasks:
            return
        node.tasks.remove(batch)
        node.started.remove(batch)
        node.idle_count += 1
        self._start_tasks(node)
        size_bytes = batch.count * self._stage_of(batch).size_bytes
        error = batch.number * 7 % 11 / 10 - 0.5  # the client measures several batches at once
        self._apply(self._core.on_cost, batch, self._cost_s(size_bytes) * (1 + error), size_bytes)
        for (chunk, start, _), count in [] if batch.is_trial else zip(batch.calls, counts, strict=False):
            raises = workload.raising.intersection(calls := _calls(chunk, start, count))
            if raises or (start + count < chunk.size and workload.changing.intersection(calls)):
                tell(self._core.on_failed, batch, core.RAISED if raises else core.CHANGED)
                return
        tell(self._core.on_reply, batch, counts, self._now - began_at, 0)

    def _cancel(self, batch: Batch) -> None:
        if batch in (node := self._nodes[batch.node.name]).tasks:
            node.tasks.remove(batch)
            node.started.discard(batch)
            node.processor.cancel(batch)  # its worker is killed
            self._start_tasks(node)

    def _compare(self, batch: Batch) -> None:
        if batch.node.kind == self._faults.wrong_kind:
            self._tell(self._core.on_failed, batch, core.UNFIT_KIND)
        elif self._workload.is_varying and batch not in self._repeated:
            self._repeated.add(batch)
            self._tell(self._core.repeat, batch)
        else:
            self._tell(self._core.on_agreed, batch)

    def _commit(self, batch: Batch) -> None:
        if batch.state == ENDED or self._random.random() < self._faults.conflict_rate:
            self._tell(self._core.on_failed, batch, core.CONFLICT)
            return
        results, self._progress_at = (
            [_calls(one.chunk, one.start, one.count) for one in batch.pieces],
            self._now,
        )
        self._outcome.first_at.setdefault(batch.node.name, self._now)
        self._outcome.effects += [(self._round, at, batch.node.name) for one in results for at in one]
        self._tell(self._core.on_committed, batch, results)


def _name_of(stage: Stage) -> str:
    return f"{stage.function} {stage.pool}"


def _calls(chunk: Chunk, start: int, count: int) -> range:
    positions: range = chunk.calls[1]
    return positions[start : start + count]
