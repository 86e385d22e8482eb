"""What can be done to a mesh in a trial. An act is skipped where it does not apply: any can be left out."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Final

from sims.checkers.base import Truth
from sims.checkers.records import RecordChecker
from sims.cluster import Cluster
from sims.lending import Lender
from sims.mesh.disk import DESTROYED, KEEP, TORN
from sims.trials.case import Event
from swarm.exec.worker.pause import DRAINING, GOES_ON
from swarm.scheduler.replication.drain import only_on
from swarm.wire.files import is_block

SYNC_MIN_S: Final = 0.05
STORM_LOSS: Final = 0.2
"""The share of datagrams that networks of trials lose at most by themselves."""


class Stage:
    """The mesh of a trial, and what checkers must be told about what is done to it."""

    def __init__(self, cluster: Cluster, truth: Truth, records: RecordChecker) -> None:
        self.cluster: Final = cluster
        self.truth: Final = truth
        self.records: Final = records
        self.lenders: Final[list[Lender]] = []
        self.draining: Final[list[int]] = []

    def finish_drains(self) -> None:
        """Let the draining nodes leave that are idle and have nothing alone, as `swarm leave` does."""
        for index in list(self.draining):
            host, leaders = self.cluster.hosts[index], self.cluster.leaders()
            leader = self.cluster.hosts[leaders[0]].node if leaders else None
            if host.node is None:
                self.draining.remove(index)
            elif leader is not None and not any([one.queue for one in host.executors.values()]):
                term = leader.scheduler.term
                is_read = not (
                    term.is_collecting or any([job.pause.is_loading for job in term.jobs.values()])
                )
                alone = only_on(host.node_id, term.jobs, term.workers)
                if is_read and alone["is_known"] and not (alone["results"] or alone["records"]):
                    self.draining.remove(index)
                    self.truth.drained[index] = True
                    self.act(Event(at_s=self.cluster.engine.now, kind="leave", targets=(index,), value=1.0))

    def act(self, event: Event) -> None:
        """Do what an event says; what changes the network troubles everybody."""
        now = self.cluster.engine.now
        for index in event.targets:
            # It may be asleep for longer than now.
            self.truth.troubled_at[index] = max(now, self.truth.troubled_at[index])
        if event.kind in NETWORK_ACTS:
            # A factor is no time; a clog lasts for its value.
            until_s = now + event.value if event.kind == "clog" else now
            self.truth.net_troubled_at = max(self.truth.net_troubled_at, until_s)
            if event.kind in WIDE_ACTS:
                self.truth.wide_troubled_at = max(self.truth.wide_troubled_at, now)
            for index in event.targets:
                self.truth.troubled_at[index] = max(until_s, self.truth.troubled_at[index])
        ACTS[event.kind](self, event)


def _kill(stage: Stage, event: Event) -> None:
    for index in event.targets:
        stage.cluster.kill(index)


def _power(stage: Stage, event: Event) -> None:
    for index in event.targets:
        _cut_power(stage, index, TORN if event.value else KEEP)


def _cut_power(stage: Stage, index: int, disk: str) -> None:
    """Take the power of a host; a disk that lied loses what it had acknowledged."""
    host = stage.cluster.hosts[index]
    if host.disk.is_lying:
        _forget(stage, index)
    stage.cluster.kill(index, power=True, disk=disk)
    host.disk.is_lying = False


def _destroy(stage: Stage, event: Event) -> None:
    for index in event.targets:
        _end_clones_of(stage, index)
        _forget(stage, index)
        stage.cluster.kill(index, power=True, disk=DESTROYED)


def _forget(stage: Stage, index: int) -> None:
    """Take that a disk lost what it had acknowledged."""
    stage.records.lose(index)
    stage.truth.forget(stage.cluster.hosts[index].node_id)


def _clone(stage: Stage, event: Event) -> None:
    """Let a host come up with a copy of the disk and the identity of another one."""
    source, target = event.targets
    if source in stage.truth.clones.values() or target in stage.truth.clones.values():
        return
    if source in stage.truth.clones or target in stage.truth.clones:
        return
    _destroy(stage, replace(event, targets=(target,)))
    # What one of the two promises, the other does not know.
    stage.truth.forget(stage.cluster.hosts[source].node_id)
    stage.truth.clones[target] = source
    stage.truth.cloned[stage.cluster.hosts[source].node_id] = True
    stage.cluster.clone(source, target)


def _unclone(stage: Stage, event: Event) -> None:
    for index in event.targets:
        _end_clones_of(stage, index)


def _end_clones_of(stage: Stage, index: int) -> None:
    """Take the clone away that a host is, or has."""
    for target, source in list(stage.truth.clones.items()):
        if index in (source, target):
            stage.truth.end_clone(target)
            _forget(stage, target)  # it may have taken an identity of its own
            stage.cluster.end_clone(target)


def _describe(stage: Stage, event: Event) -> None:
    """Let nodes tell everybody anew what they are, as changes of their load would."""
    for index in event.targets:
        host = stage.cluster.hosts[index]
        if host.node is not None:
            stage.cluster.describe(index, {"told": int(1000 * stage.cluster.engine.now)})


def _start(stage: Stage, event: Event) -> None:
    cluster = stage.cluster
    for index in event.targets:
        if cluster.hosts[index].node is None:
            cluster.start(index, [(index + 1) % len(cluster.hosts)])


def _revive(stage: Stage, _event: Event) -> None:
    cluster = stage.cluster
    for host in cluster.hosts:
        if host.node is None:
            stage.truth.troubled_at[host.index] = cluster.engine.now
            cluster.start(host.index, [(host.index + 1) % len(cluster.hosts)])


def _kill_leader(stage: Stage, event: Event) -> None:
    for index in stage.cluster.leaders():
        stage.truth.troubled_at[index] = stage.cluster.engine.now
        if event.value > 0:
            _cut_power(stage, index, KEEP)
        else:
            stage.cluster.kill(index)


def _cut(stage: Stage, event: Event) -> None:
    stage.truth.is_cut = True
    stage.cluster.network.partition([list(group) for group in event.groups], event.value > 0)


def _heal(stage: Stage, _event: Event) -> None:
    stage.truth.is_cut = False
    stage.cluster.network.heal()


def _block(stage: Stage, event: Event) -> None:
    stage.truth.is_cut = True
    for source in event.groups[0]:
        for target in event.groups[1]:
            if source != target:
                stage.cluster.network.block(source, target)


def _clog(stage: Stage, event: Event) -> None:
    source, target = event.targets
    stage.cluster.network.clog(source, target, stage.cluster.engine.now + event.value)


def _pause(stage: Stage, event: Event) -> None:
    for index in event.targets:
        if stage.cluster.hosts[index].node is not None:
            stage.cluster.pause(index, event.value)
            _note_stall(stage, index)


def _suspend(stage: Stage, event: Event) -> None:
    for index in event.targets:
        if stage.cluster.hosts[index].node is not None:
            stage.cluster.suspend(index, event.value)
            _note_stall(stage, index)


def _suspend_leader(stage: Stage, event: Event) -> None:
    for index in stage.cluster.leaders():
        stage.cluster.suspend(index, event.value)
        _note_stall(stage, index)


def _note_stall(stage: Stage, index: int) -> None:
    """Note for how long a process stands still; it may have stood still already, and for longer."""
    now, end_s = stage.cluster.engine.now, stage.cluster.hosts[index].stalled_until
    begin_s, before_s = stage.truth.stalls.get(index, (now, now))
    stage.truth.troubled_at[index] = max(end_s, stage.truth.troubled_at[index])
    stage.truth.stalls[index] = (begin_s if before_s > now else now, end_s)


def _slow(stage: Stage, event: Event) -> None:
    """Let tasks take so many times longer than the speed of their hosts promises."""
    for index in event.targets:
        stage.cluster.set_slowness(index, event.value)


def _pace(stage: Stage, event: Event) -> None:
    for index in event.targets:
        stage.cluster.set_pace(index, event.value)
        stage.cluster.set_slowness(index, 1.0 + 20 * event.value)
        _note_starving(stage, index)


def _note_starving(stage: Stage, index: int) -> None:
    host, was_starving = stage.cluster.hosts[index], stage.truth.starving.pop(index, False)
    if host.input_s or host.slow_sync_s[1] or host.is_full:
        stage.truth.starving[index] = True
    if was_starving or index in stage.truth.starving:
        stage.truth.starved_at = max(stage.truth.starved_at, stage.cluster.engine.now)


def _slow_syncs(stage: Stage, event: Event) -> None:
    """Let syncs take up to `value` seconds, exactly so long if it is negative, or the usual time for 0."""
    for index in event.targets:
        least_s = SYNC_MIN_S if event.value > 0 else -event.value
        stage.cluster.hosts[index].slow_sync_s = (least_s, abs(event.value))
        _note_starving(stage, index)


def _fill(stage: Stage, event: Event) -> None:
    for index in event.targets:
        stage.cluster.hosts[index].is_full = event.value > 0
        _note_starving(stage, index)


def _flip_blocks(stage: Stage, event: Event) -> None:
    """Damage chunk number `value` in a quarter of the blocks, the same ones on every host."""
    for index in event.targets:
        host = stage.cluster.hosts[index]
        for name in [name for name in host.store if is_block(name[0]) and name[1] % 4 == 0]:
            stage.cluster.flip_block_bit(index, name, int(event.value))
            stage.truth.flipped[(host.node_id, name, int(event.value))] = True


def _scrub(stage: Stage, event: Event) -> None:
    for index in event.targets:
        stage.cluster.scrub(index)


def _set_wall_clock(stage: Stage, event: Event) -> None:
    """Step wall clocks. Clients date their files by them, and a node reads its own when it starts."""
    for index in event.targets:
        stage.cluster.hosts[index].wall_offset_s = event.value


def _print(stage: Stage, event: Event) -> None:
    """Let every running task print `value` bytes."""
    line = b"x" * int(event.value)
    for host in stage.cluster.hosts:
        if not host.is_halted:
            stage.truth.printed_bytes += len(line) * stage.cluster.print_line(host.index, line)


def _drift(stage: Stage, event: Event) -> None:
    for index in event.targets:
        stage.cluster.set_drift(index, event.value)


def _jump(stage: Stage, event: Event) -> None:
    for index in event.targets:
        stage.cluster.jump_clock(index, event.value)


def _flip(stage: Stage, event: Event) -> None:
    for index in event.targets:
        if stage.cluster.flip_bit(index):
            _forget(stage, index)


def _lie(stage: Stage, event: Event) -> None:
    for index in event.targets:
        stage.cluster.hosts[index].set_lying_disk(event.value > 0)


def _stick(stage: Stage, event: Event) -> None:
    """Let a disk be stuck: its process goes on, and stands still only where it has something to keep."""
    for index in event.targets:
        host = stage.cluster.hosts[index]
        host.stick_disk(stage.cluster.engine.now + event.value)
        stage.truth.troubled_at[index] = max(host.disk_stuck_until, stage.truth.troubled_at[index])
        stage.truth.starved_at = max(stage.truth.starved_at, host.disk_stuck_until)


def _deafen(stage: Stage, event: Event) -> None:
    for index in event.targets:
        stage.cluster.network.deafen(index)


def _loss(stage: Stage, event: Event) -> None:
    stage.cluster.network.set_loss(event.value)
    _note_storm(stage, "loss", event.value > STORM_LOSS)


def _latency(stage: Stage, event: Event) -> None:
    stage.cluster.network.set_latency_factor(event.value)
    _note_storm(stage, "latency", event.value > 1.0)


def _note_storm(stage: Stage, kind: str, is_on: bool) -> None:
    if is_on:
        stage.truth.storms[kind] = True
    else:
        stage.truth.storms.pop(kind, None)


def _move(stage: Stage, event: Event) -> None:
    for index in event.targets:
        stage.cluster.move(index)


def _leave(stage: Stage, event: Event) -> None:
    for index in event.targets:
        if stage.cluster.hosts[index].node is not None:
            stage.cluster.leave(index, event.value > 0)


def _drain(stage: Stage, event: Event) -> None:
    for index in event.targets:
        if stage.cluster.hosts[index].node is not None and index not in stage.draining:
            stage.cluster.hold_back(index, DRAINING, GOES_ON)
            stage.draining.append(index)


def _sleep_clients(stage: Stage, event: Event) -> None:
    """Let the clients that lend fall asleep without hanging up, or wake them with the value 0."""
    for lender in stage.lenders:
        lender.is_asleep = event.value > 0


def _move_files(stage: Stage, _event: Event) -> None:
    """Take away the files that clients have lent."""
    for lender in stage.lenders:
        lender.has_files = False


def _hold(stage: Stage, event: Event) -> None:
    """Let owners take their machines back: what runs there is frozen for `value` seconds, or ends (-1)."""
    for index in event.targets:
        if stage.cluster.hosts[index].node is not None:
            stage.cluster.hold_back(index, "its owner uses it", event.value)


def _release(stage: Stage, event: Event) -> None:
    for index in event.targets:
        if stage.cluster.hosts[index].node is not None:
            stage.cluster.hold_back(index, "", event.value)


ACTS: Final[dict[str, Callable[[Stage, Event], None]]] = {
    "kill": _kill,
    "power": _power,
    "destroy": _destroy,
    "start": _start,
    "revive": _revive,
    "kill-leader": _kill_leader,
    "cut": _cut,
    "heal": _heal,
    "block": _block,
    "clog": _clog,
    "pause": _pause,
    "suspend": _suspend,
    "suspend-leader": _suspend_leader,
    "pace": _pace,
    "slow": _slow,
    "drift": _drift,
    "jump": _jump,
    "flip": _flip,
    "lie": _lie,
    "stick": _stick,
    "slow-syncs": _slow_syncs,
    "fill": _fill,
    "flip-blocks": _flip_blocks,
    "scrub": _scrub,
    "wall-clock": _set_wall_clock,
    "print": _print,
    "deafen": _deafen,
    "loss": _loss,
    "latency": _latency,
    "move": _move,
    "leave": _leave,
    "drain": _drain,
    "sleep-clients": _sleep_clients,
    "move-files": _move_files,
    "clone": _clone,
    "unclone": _unclone,
    "describe": _describe,
    "hold": _hold,
    "release": _release,
}
NETWORK_ACTS: Final = (
    "cut",
    "heal",
    "block",
    "clog",
    "deafen",
    "loss",
    "latency",
    "move",
    "clone",
    "unclone",
)
WIDE_ACTS: Final = ("cut", "heal", "block", "loss", "latency", "clone", "unclone")
"""Those of them that concern everybody; the others concern their targets."""
