"""Predicts the time of a program with process pools, by `sims.pools`."""

from __future__ import annotations

import bisect
import itertools
import math
from collections import defaultdict
from dataclasses import dataclass, fields, replace
from typing import Final, NamedTuple

from sims.pools import Faults, House, Machine, Outcome, PoolSimulation, Stage, Workload, time_alone
from sims.prediction.machines import ADDED, Machines, check_range, workers_of
from sims.prediction.result import Prediction, split
from sims.scenario.mesh import HostGroup
from swarm.core.errors import ConfigError
from swarm.packages.pacing import PACKED_PER_S
from swarm.pools.core.account import CONNECT_CPU_S, Account

_SIMULATED_S: Final = 120.0
_ROUND_S: Final = 5.0
_CALLS_MAX: Final = 10_000
_CALLS_PER_SLOT: Final = 40
"""A larger program is simulated at this scale; see `_scaled`."""
# The steps of a start, as shares of the CPU time for connecting and of that for the program's imports.
# They are fitted to `swarm python --timeline` for a plain loop and for a forest of scikit-learn.
_CONNECTION: Final = (1.0, 0.25)
_SNAPSHOT: Final = (0.5, 0.55)
_FIRST_SNAPSHOT: Final = (0.5, 1.9)
"""It imports the packages again, to compare their settings."""
_TEMPLATE: Final = (0.8, 1.0)
_WORKER: Final = (0.25, 0.04)
_GAIN_MIN: Final = 1.05
_LEAD_MIN_S: Final = 3.0
"""After such a gain the next run connects at once, and with such a lead its nodes import before the pool."""
_COMPILING: Final = 3.0
"""How many times longer an import takes without cached bytecode."""


@dataclass(frozen=True, kw_only=True)
class Round(Stage):
    """A time in which a program has unfinished calls, such as one `Pool.map`.

    Attributes:
        counts, calls_s: in the program's order, so many calls take a local worker so many seconds each.
        main_s: the program's own CPU time meanwhile. The round cannot be shorter.
        extra_s: what the real pool adds to the calls, such as the start of its workers.
        is_local: whether no node may run the calls.
        repeat: for how many such rounds it stands; `serial_s` is their total.
    """

    counts: tuple[int, ...]
    calls_s: tuple[float, ...]
    main_s: float = 0.0
    extra_s: float = 0.0
    is_local: bool = False
    repeat: float = 1.0

    def __post_init__(self) -> None:
        _check_numbers(self, counts=(1, 1e12), workers=(1, 4096), wait_share=(0, 1), repeat=(1, 1e12))
        if not 0 < len(self.counts) == len(self.calls_s):
            raise ConfigError(
                f"counts has {len(self.counts)} numbers and calls_s {len(self.calls_s)}; "
                "give both the same number, at least one"
            )

    def work_s(self) -> float:
        """Return the seconds of all calls."""
        return sum([count * call_s for count, call_s in zip(self.counts, self.calls_s, strict=True)])

    def merged(self, count: int) -> tuple[list[float], int]:
        """Return the seconds of at most so many groups of consecutive calls, and the groups in a chunk."""
        starts = [0, *itertools.accumulate(self.counts)]
        sums = [
            0.0,
            *itertools.accumulate([n * one for n, one in zip(self.counts, self.calls_s, strict=True)]),
        ]
        count, totals = min(count, starts[-1]), [0.0]
        for group in range(1, count + 1):
            end = group * starts[-1] // count
            at = bisect.bisect_left(starts, end) - 1
            totals.append(sums[at] + (end - starts[at]) * self.calls_s[at])
        groups = [max(after - before, 1e-9) for before, after in itertools.pairwise(totals)]
        return groups, math.ceil(self.chunk_size * count / starts[-1])

    def alone_s(self) -> float:
        """Return the seconds that the local workers need for the calls."""
        calls, chunk_size = self.merged(_CALLS_MAX)
        return time_alone(
            Workload([calls], chunk_size=chunk_size), min(self.limit or self.workers, self.workers)
        )


@dataclass(frozen=True, kw_only=True)
class Program:
    """What a program does besides its rounds.

    Attributes:
        serial_s: the seconds before the first round and after the last.
        lead_s: the former.
        short_s: how many of all serial seconds are rounds that were too short for nodes.
        core_share: how much of a core a computing local worker gets.
        setup_s: the CPU seconds for loading swarm and the program's modules.
        connect_s: swarm's part of that.
        has_snapshot: whether the client loads the modules once more, too.
        package_bytes: the size of its installed packages.
        is_remote, is_checked: `--remote`, and the opposite of `--unchecked`.
        is_submitted: whether it runs in the mesh, where the first host takes calls as any node does.
    """

    serial_s: float = 0.0
    lead_s: float = 0.0
    short_s: float = 0.0
    core_share: float = 1.0
    setup_s: float = CONNECT_CPU_S
    connect_s: float = CONNECT_CPU_S
    has_snapshot: bool = True
    package_bytes: int = 0
    is_remote: bool = False
    is_checked: bool = True
    is_submitted: bool = False

    def __post_init__(self) -> None:
        _check_numbers(self, core_share=(0.01, 1), setup_s=(0, 600), connect_s=(0.001, 600))

    def cpu_s(self, step: tuple[float, float]) -> float:
        """Return the CPU seconds of a step of the start, on a core of speed 1."""
        return step[0] * self.connect_s + step[1] * self.import_s()

    def import_s(self) -> float:
        """Return the CPU seconds for loading the program's modules."""
        return max(self.setup_s - self.connect_s, 0.0)


def _check_numbers(record: Round | Program, **ranges: tuple[float, float]) -> None:
    for field in fields(record):
        value = getattr(record, field.name)
        for one in value if isinstance(value, tuple) else () if isinstance(value, str) else (value,):
            check_range(field.name, one, *ranges.get(field.name, (0, 1e12)))


class _Scaled(NamedTuple):
    """A round as it is simulated, and how often that time counts."""

    calls: list[float]
    stage: Stage
    weight: float


@dataclass(frozen=True)
class PoolModel:
    """A program and its rounds."""

    program: Program
    rounds: tuple[Round, ...]

    def predict(self, machines: Machines) -> Prediction:
        """Return its time on some machines; ConfigError if it cannot run there."""
        program, first = self.program, machines.hosts[0]
        if not program.is_submitted and (not first.cores or first.speed != 1 or first.count > 1):
            raise ConfigError(
                f"{first.name!r} runs the program; keep it as one machine with cores and speed 1"
            )
        house = self._house(machines)
        spread = {at: one for at, one in enumerate(self.rounds) if house.nodes and not one.is_local}
        scaled = [_scaled(one, house, len(spread), program.is_remote) for one in spread.values()]
        # The first pass has the start of the nodes, which must count only once.
        passes = scaled + [one for one in scaled if one.weight > 1]
        outcome = self._simulate(house, workload := self._workload(passes, scaled, _SNAPSHOT))
        account = outcome.account
        if account.nodes and not program.is_remote and account.gain(outcome.seconds) >= _GAIN_MIN:
            lead_s = max(program.lead_s - program.cpu_s(_CONNECTION), 0.0) * (program.lead_s >= _LEAD_MIN_S)
            outcome = self._simulate(house, replace(workload, expected_s=account.rounds_s, lead_s=lead_s))
        times = outcome.rounds_s
        again = iter(times[len(scaled) :])
        simulated = {
            at: seconds + (next(again) * (one.weight - 1) if one.weight > 1 else 0.0)
            for at, one, seconds in zip(spread, scaled, times, strict=False)
        }
        serial_s = program.serial_s + sum([one.serial_s for one in self.rounds])
        parts = defaultdict(
            float, serial=max(serial_s - program.short_s, 0), short=min(program.short_s, serial_s)
        )
        for at, one in enumerate(self.rounds):
            seconds = simulated[at] / one.repeat if at in simulated else one.alone_s()
            bounds = {"local": seconds} if one.is_local else _bounds_s(one, house, program.is_remote)
            if at in simulated and not outcome.account.spent_s and max(bounds.values()) < seconds * 0.9:
                bounds = {"short": seconds}  # the scheduler has not even connected
            for cause, part_s in split(max(seconds + one.extra_s, one.main_s), bounds).items():
                parts[cause] += part_s * one.repeat
        loads_s = self._loads_s(first, outcome, scaled)
        if not any([ADDED in one.tags for one in machines.hosts]):
            return Prediction(dict(parts), loads_s)
        workload = self._workload(passes, scaled, _FIRST_SNAPSHOT)
        cold = self._simulate(house, replace(workload, package_bytes=program.package_bytes))
        return Prediction(dict(parts), loads_s, max(sum(cold.rounds_s) - sum(times), 0.0))

    def _loads_s(self, first: HostGroup, outcome: Outcome, scaled: list[_Scaled]) -> dict[str, float]:
        """Return `Prediction.loads_s`. Serial parts keep one core of the `first` host busy."""
        program, own = self.program, first.host_names()[0]
        cpu_s = program.serial_s + sum([one.serial_s for one in self.rounds])
        for one in self.rounds:
            if one.is_local or not scaled:
                cpu_s += one.work_s() * one.repeat * (1 - one.wait_share) * program.core_share
        loads_s = defaultdict(float, {own: cpu_s / (first.cores or 1)})
        weights = [1.0] * len(scaled) + [one.weight - 1 for one in scaled if one.weight > 1]
        for weight, loads in zip(weights, outcome.loads_s, strict=True):
            for name, busy_s in loads.items():
                loads_s[name or own] += weight * busy_s
        return dict(loads_s)

    def _house(self, machines: Machines) -> House:
        program = self.program
        compile_s = _COMPILING * program.import_s()
        install_s = program.package_bytes and program.package_bytes / PACKED_PER_S + compile_s
        nodes = [
            Machine(
                name,
                host.speed / program.core_share,
                workers_of(host),
                start_s=program.cpu_s(_TEMPLATE) / host.speed,
                install_s=install_s / host.speed * (ADDED in host.tags),
                cpu_s=1 / host.speed,
                cores=math.ceil(host.cores),
                worker_s=program.cpu_s(_WORKER) / host.speed,
            )
            for host in machines.hosts[0 if program.is_submitted else 1 :]
            for name in host.host_names()
            if host.cores
        ]
        cores = math.ceil(machines.hosts[0].cores) or 1
        house = House(cores, nodes, machines.bytes_per_s, machines.round_trip_s, program.core_share)
        slowness = program.connect_s / CONNECT_CPU_S
        return replace(
            house, batch_cpu_s=house.batch_cpu_s * slowness, bytes_per_cpu_s=house.bytes_per_cpu_s / slowness
        )

    def _workload(
        self, passes: list[_Scaled], scaled: list[_Scaled], snapshot: tuple[float, float]
    ) -> Workload:
        """Return that of a run without a hint, on nodes that have the packages."""
        program, account = self.program, Account(1)
        account.expect_setup(program.connect_s, program.import_s(), program.has_snapshot)
        snapshot_s = program.cpu_s(snapshot) * program.has_snapshot
        return Workload(
            [one.calls for one in passes],
            stages=[one.stage for one in passes],
            setup_s=program.cpu_s(_CONNECTION) + snapshot_s,
            snapshot_s=snapshot_s,
            estimate_s=account.setup_s,
            omitted_s=sum([sum(one.calls) * (one.weight - 1) / one.stage.workers for one in scaled]),
        )

    def _simulate(self, house: House, workload: Workload) -> Outcome:
        placement = self.program.is_remote, self.program.is_checked
        try:
            return PoolSimulation(house, workload, Faults(), 0, *placement).run()
        except RuntimeError:
            raise ConfigError(
                "the pool would stall for an hour; use faster machines or a faster link"
            ) from None


def _bounds_s(one: Round, house: House, is_remote: bool) -> dict[str, float]:
    """Return the times below which a round cannot go, by their causes."""
    workers = 0 if is_remote and house.nodes else one.workers
    speeds = [1.0] * workers + [one.speed_on(node) for node in house.nodes for _ in range(node.slots)]
    speeds.sort(reverse=True)
    work_s, count = one.work_s(), sum(one.counts)
    carried = house.bytes_per_s * work_s / count / one.size_bytes if one.size_bytes else math.inf
    return {
        "cores": work_s / sum(speeds),
        "size": work_s / sum(speeds[: one.limit or None]),
        "tasks": max(max(one.calls_s) / speeds[0], work_s / sum(speeds[:count])),
        "link": work_s / (workers + carried) if work_s else 0.0,
        "serial": one.main_s,
    }


def _scaled(one: Round, house: House, round_count: int, is_remote: bool) -> _Scaled:
    """Shrink a long round: first the number of its calls, then their times and sizes."""
    least_s = max(_bounds_s(one, house, is_remote).values())
    factor = max(least_s / max(_SIMULATED_S / round_count, _ROUND_S), 1.0)
    count, slots = sum(one.counts), one.workers + sum([node.slots for node in house.nodes])
    calls, chunk_size = one.merged(
        max(int(min(count / factor, _CALLS_MAX / round_count)), _CALLS_PER_SLOT * slots)
    )
    share = count / len(calls) / factor
    stage = replace(
        one,
        serial_s=min(one.serial_s / one.repeat, _SIMULATED_S),
        chunk_size=chunk_size,
        size_bytes=round(one.size_bytes * share),
        read_bytes=round(one.read_bytes * share),
    )
    return _Scaled([call_s / factor for call_s in calls], stage, factor * one.repeat)
