"""Performing the faults of a scenario on a cluster."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from math import log
from typing import Final, TypeAlias, final

from sims.cluster import Cluster
from sims.recording.excuses import Excuses
from sims.recording.rows import Event
from sims.scenario.churn import UP, read_churn
from sims.scenario.faults import Fault
from sims.scenario.mesh import FOLLOWERS, LEADER, RANDOM, HostNames, random_count
from sims.scenario.model import Scenario
from sims.staging.agenda import Agenda
from sims.staging.conditions import Conditions
from sims.staging.latest import Latest, Undo
from swarm.core.rng import Rng

Method: TypeAlias = Callable[[Fault, list[int], float, Rng], Undo | None]

MISSED: Final = "faults_without_leader"
GOODBYE_STEP_S: Final = 0.1
"""So often it is looked whether a node that is to start again has said its goodbye."""


@final
class Actor:
    """Starts the nodes of a scenario and lets its faults happen.

    Args:
        cluster: all hosts down.
        scenario: what happens.
        names: its hosts.
        agenda: where it is noted.
        excuses: told who is disturbed.

    Attributes:
        events: rows for the trace since they were taken last.
        counts: for the summary, if a fault names the leader: how often there was none.
    """

    def __init__(
        self, cluster: Cluster, scenario: Scenario, names: HostNames, agenda: Agenda, excuses: Excuses
    ) -> None:
        self._cluster: Final = cluster
        self._scenario: Final = scenario
        self._names: Final = names
        self._agenda: Final = agenda
        self._excuses: Final = excuses
        self._conditions: Final = Conditions(cluster.network, len(cluster.hosts), excuses)
        self._contacts: Final = self._contact_hosts()
        # By host: the faults that keep it down, and which of its lives is about to end by a goodbye.
        self._down: Final[dict[int, dict[int, bool]]] = {}
        self._leaving: Final[dict[int, int]] = {}
        self._next = 0
        self._rngs: Final = [Rng(f"{scenario.seed}:fault:{place}") for place in range(len(scenario.faults))]
        hosts = cluster.hosts
        self._paces: Final = [Latest(partial(cluster.set_pace, host.index), 0.0) for host in hosts]
        self._factors: Final = [Latest(partial(cluster.set_slowness, host.index), 1.0) for host in hosts]
        self._drifts: Final = [
            Latest(partial(cluster.set_drift, host.index), host.spec.drift_ppm) for host in hosts
        ]
        self._lies: Final = [Latest(host.set_lying_disk, False) for host in hosts]
        self.events: list[Event] = []
        self.counts: Final = {MISSED: 0} if any(map(_names_leader, scenario.faults)) else {}
        self._methods: Final[dict[str, Method]] = {
            "crash": self._end,
            "power-off": self._end,
            "restart": self._end,
            "leave": self._end,
            "start": self._begin_again,
            "partition": self._cut,
            "block": self._cut,
            "isolate": self._isolate,
            "flap": self._flap,
            "clog": self._clog,
            "heal": self._heal,
            "pause": self._pause,
            "suspend": self._suspend,
            "stuck-disk": self._stick_disk,
            "slow": self._slow,
            "drift": self._drift,
            "clock-jump": self._jump,
            "bit-flip": self._flip_bit,
            "lying-disk": self._lie,
            "clone": self._clone,
            "move": self._move,
            "deaf": self._deafen,
            "loss": self._lose,
            "latency": self._delay,
            "churn": self._churn,
            "churn-trace": self._follow_trace,
        }

    def form(self) -> None:
        """Start the hosts whose `start_s` is 0 as a mesh that has formed."""
        starts_s = [group.start_s for group in self._scenario.groups() for _ in group.host_names()]
        self._cluster.start_formed([host for host, at_s in enumerate(starts_s) if at_s == 0], self._contacts)

    def plan(self) -> None:
        """Note the starts of all nodes in the agenda, and the faults that wait for no event."""
        seed = self._scenario.seed
        number = 0
        for group in self._scenario.groups():
            rng = Rng(f"{seed}:starts:{group.name}")
            for _ in group.host_names():
                if group.start_s > 0 or (group.start_s == 0 and not self._scenario.formed):
                    time_s = group.start_s + rng.uniform(0.0, group.start_spread_s)
                    self._agenda.note(time_s, partial(self._start, number))
                number += 1
        for place, fault in enumerate(self._scenario.faults):
            if not fault.when:
                self.schedule(place, fault.at_s)

    def schedule(self, place: int, begin_s: float) -> None:
        """Note a fault of the scenario in the agenda, with its repetitions."""
        fault = self._scenario.faults[place]
        for time_s in fault.times(self._scenario.seconds, begin_s):
            self._agenda.note(time_s, partial(self._perform, fault, self._rngs[place]))

    def choose(self, word: str, rng: Rng, is_up: bool = True) -> list[int]:
        """Return the hosts that a word selects now; `random` chooses of those that run, or are down."""
        cluster = self._cluster
        if word == LEADER:
            return cluster.leaders()
        if word == FOLLOWERS:
            leaders = cluster.leaders()
            return [
                host.index for host in cluster.hosts if host.node is not None and host.index not in leaders
            ]
        named = self._names.named(word)
        if named is not None:
            return named
        assert word.startswith(RANDOM), f"scenarios check their words, {word!r} too"
        candidates = [host.index for host in cluster.hosts if (host.node is not None) == is_up]
        return rng.sample(candidates, random_count(word))

    # Starting and ending

    def _start(self, host: int, now: float) -> None:
        """Start a host, whatever keeps it down."""
        self._down.pop(host, None)
        self._resume(host, now)

    def _resume(self, host: int, now: float) -> None:
        """Start a host that no fault keeps down; one that says goodbye starts when it has ended."""
        if self._down.get(host):
            return
        if self._cluster.hosts[host].node is None:
            self._cluster.start(host, [contact for contact in self._contacts if contact != host])
        elif not self._is_up(host):
            self._agenda.note(now + GOODBYE_STEP_S, partial(self._resume, host))

    def _is_up(self, host: int) -> bool:
        """Return whether a node runs and was not told to leave."""
        state = self._cluster.hosts[host]
        return state.node is not None and self._leaving.get(host) != state.epoch

    def _contact_hosts(self) -> list[int]:
        found: dict[int, bool] = {}
        for word in self._scenario.contacts:
            for host in self._names.named(word) or []:
                found[host] = True
        return list(found)

    def _perform(self, fault: Fault, rng: Rng, now: float) -> None:
        targets = self._chosen(fault.targets, rng, fault.kind != "start")
        if _names_leader(fault) and not self._cluster.leaders():
            self.counts[MISSED] += 1
        for host in targets or [-1]:
            self._tell(now, host, "fault", _detail(fault))
        undo = self._methods[fault.kind](fault, targets, now, rng)
        if undo is not None and fault.for_s > 0:
            self._agenda.note(now + fault.for_s, partial(self._undo, fault, targets, undo))

    def _undo(self, fault: Fault, targets: list[int], undo: Undo, now: float) -> None:
        for host in targets or [-1]:
            self._tell(now, host, "fault_ends", fault.kind)
        undo(now)

    def _chosen(self, words: Sequence[str], rng: Rng, is_up: bool = True) -> list[int]:
        found: dict[int, bool] = {}
        for word in words:
            for host in self.choose(word, rng, is_up):
                found[host] = True
        return list(found)

    def _tell(self, now: float, host: int, event: str, detail: str) -> None:
        self.events.append(Event(now, host, event, -1, 0, detail))

    def _end(self, fault: Fault, targets: list[int], now: float, rng: Rng) -> Undo:
        self._next += 1
        for host in targets:
            self._down.setdefault(host, {})[self._next] = True
            self._end_one(host, fault.kind, fault.disk)
        return partial(self._let_up, targets, self._next)

    def _let_up(self, targets: list[int], number: int, now: float) -> None:
        """End a fault that took hosts down: those start that no other one keeps down."""
        for host in targets:
            if self._down.get(host, {}).pop(number, False):
                self._resume(host, now)

    def _end_one(self, host: int, how: str, disk: str) -> None:
        if how == "leave":
            if self._is_up(host):
                self._leaving[host] = self._cluster.hosts[host].epoch
                self._cluster.leave(host)
        else:
            self._cluster.kill(host, how == "power-off", disk)

    def _begin_again(self, fault: Fault, targets: list[int], now: float, rng: Rng) -> None:
        for host in targets:
            self._start(host, now)

    def _clone(self, fault: Fault, targets: list[int], now: float, rng: Rng) -> None:
        for host in self._chosen(fault.others, rng, is_up=False):
            if self._cluster.hosts[host].node is None and targets:
                self._excuses.disturb([targets[0], host])
                self._down.pop(host, None)
                self._cluster.clone(targets[0], host)

    def _move(self, fault: Fault, targets: list[int], now: float, rng: Rng) -> None:
        for host in targets:
            self._cluster.move(host)

    # Network

    def _cut(self, fault: Fault, targets: list[int], now: float, rng: Rng) -> Undo:
        others = self._chosen(fault.others, rng) if fault.others else None
        return self._conditions.cut(targets, others, fault.direction)

    def _isolate(self, fault: Fault, targets: list[int], now: float, rng: Rng) -> Undo:
        return self._conditions.isolate(targets, fault.direction)

    def _flap(self, fault: Fault, targets: list[int], now: float, rng: Rng) -> None:
        others = self._chosen(fault.others, rng) if fault.others else None
        count = 0
        lasts_s = min(fault.for_s, self._scenario.seconds - now)
        while count * fault.period_s < lasts_s:
            begin_s = now + count * fault.period_s
            end_s = min(begin_s + fault.share * fault.period_s, now + fault.for_s)
            self._agenda.note(begin_s, partial(self._flap_once, fault, targets, others, end_s))
            count += 1

    def _flap_once(
        self, fault: Fault, targets: list[int], others: list[int] | None, end_s: float, now: float
    ) -> None:
        self._agenda.note(end_s, self._conditions.cut(targets, others, fault.direction))

    def _clog(self, fault: Fault, targets: list[int], now: float, rng: Rng) -> Undo:
        others = self._chosen(fault.others, rng) if fault.others else None
        return self._conditions.clog(targets, others, fault.direction, now + fault.for_s)

    def _heal(self, fault: Fault, targets: list[int], now: float, rng: Rng) -> None:
        self._conditions.heal(now)

    def _deafen(self, fault: Fault, targets: list[int], now: float, rng: Rng) -> Undo:
        return self._conditions.deafen(targets)

    def _lose(self, fault: Fault, targets: list[int], now: float, rng: Rng) -> Undo:
        return self._conditions.set_loss(fault.share)

    def _delay(self, fault: Fault, targets: list[int], now: float, rng: Rng) -> Undo:
        return self._conditions.set_latency_factor(fault.factor)

    # Processes, clocks, disks

    def _pause(self, fault: Fault, targets: list[int], now: float, rng: Rng) -> Undo:
        for host in self._running(targets):
            self._cluster.pause(host, fault.for_s)
        return self._disturbed(targets)

    def _stick_disk(self, fault: Fault, targets: list[int], now: float, rng: Rng) -> None:
        for host in targets:
            self._cluster.hosts[host].stick_disk(now + fault.for_s)

    def _suspend(self, fault: Fault, targets: list[int], now: float, rng: Rng) -> Undo:
        for host in self._running(targets):
            self._cluster.suspend(host, fault.for_s, fault.counts_sleep)
        return self._disturbed(targets)

    def _slow(self, fault: Fault, targets: list[int], now: float, rng: Rng) -> Undo:
        undos: list[Undo] = []
        for host in targets:
            if fault.input_s > 0:
                undos.append(self._paces[host].begin(fault.input_s))
            if fault.factor != 1:
                undos.append(self._factors[host].begin(fault.factor))
        return partial(_undo_all, [*undos, self._disturbed(targets)])

    def _drift(self, fault: Fault, targets: list[int], now: float, rng: Rng) -> Undo:
        return partial(_undo_all, [self._drifts[host].begin(fault.drift_ppm) for host in targets])

    def _jump(self, fault: Fault, targets: list[int], now: float, rng: Rng) -> None:
        for host in targets:
            self._cluster.jump_clock(host, fault.seconds)

    def _flip_bit(self, fault: Fault, targets: list[int], now: float, rng: Rng) -> None:
        for host in targets:
            self._cluster.flip_bit(host)

    def _lie(self, fault: Fault, targets: list[int], now: float, rng: Rng) -> Undo:
        return partial(_undo_all, [self._lies[host].begin(True) for host in targets])

    def _running(self, targets: list[int]) -> list[int]:
        return [host for host in targets if self._cluster.hosts[host].node is not None]

    def _disturbed(self, targets: list[int]) -> Undo:
        self._excuses.disturb(targets)
        return partial(self._excuses.calm, targets)

    # Churn

    def _churn(self, fault: Fault, targets: list[int], now: float, rng: Rng) -> Undo:
        hosts = targets if fault.targets else list(range(len(self._cluster.hosts)))
        end_s = now + fault.for_s if fault.for_s else self._scenario.seconds
        for host in hosts:
            own = Rng(f"{self._scenario.seed}:churn:{now}:{host}:{rng.below(1 << 30)}")
            self._plan_churn(fault, host, end_s, own, now)
        return partial(_undo_all, [partial(self._resume, host) for host in hosts])

    def _plan_churn(self, fault: Fault, host: int, end_s: float, rng: Rng, now: float) -> None:
        mean_s = fault.up_s if self._is_up(host) else fault.down_s
        time_s = now - log(1.0 - rng.unit()) * mean_s
        if time_s < end_s:
            self._agenda.note(time_s, partial(self._churn_once, fault, host, end_s, rng))

    def _churn_once(self, fault: Fault, host: int, end_s: float, rng: Rng, now: float) -> None:
        if self._is_up(host):
            self._tell(now, host, "fault", f"churn {fault.ends}")
            self._end_one(host, fault.ends, fault.disk)
        elif not self._down.get(host):
            self._tell(now, host, "fault", "churn up")
            self._resume(host, now)
        self._plan_churn(fault, host, end_s, rng, now)

    def _follow_trace(self, fault: Fault, targets: list[int], now: float, rng: Rng) -> None:
        for time_s, name, event in read_churn(fault.file):
            action = partial(self._follow_once, self._names.number(name), event, fault.disk)
            self._agenda.note(now + time_s, action)

    def _follow_once(self, host: int, event: str, disk: str, now: float) -> None:
        self._tell(now, host, "fault", f"trace {event}")
        if event == UP:
            self._start(host, now)
        else:
            self._end_one(host, event, disk)


def _names_leader(fault: Fault) -> bool:
    return LEADER in (*fault.targets, *fault.others)


def _undo_all(undos: Sequence[Undo], now: float) -> None:
    for undo in undos:
        undo(now)


def _detail(fault: Fault) -> str:
    """Return a fault as words for the trace."""
    return f"{fault.kind} for {fault.for_s:g}" if fault.for_s else fault.kind
