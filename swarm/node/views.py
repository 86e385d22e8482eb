"""What a node says about itself and its mesh: its facts, and the values behind `swarm status` and `nodes`."""

from __future__ import annotations

from collections import Counter
from typing import Final

from swarm.core.hosts import address_for_others, address_text
from swarm.core.ids import Ballot, NodeId, short
from swarm.core.machines import ISOLATES, TRUSTS, cpu_features, trusted_ids
from swarm.core.quorums import STRICT
from swarm.core.resources import RESOURCES, RESOURCES_FREE, counts_in, fact_words, plain_counts
from swarm.election.base import ElectionBase
from swarm.exec.worker.core import ExecCore
from swarm.gossip.table.clones import instance_in
from swarm.gossip.table.members import Member
from swarm.node.capacity import (
    DISK_FAULTS,
    DISK_FULL,
    REASON,
    SLOTS_FREE,
    SLOW_SYNC,
    THROTTLED,
    UNDERVOLTAGE,
    capacity_row,
    own_reason,
)
from swarm.node.config import NodeConfig
from swarm.node.election import QUORUM
from swarm.node.members import PRESENT
from swarm.scheduler.leader.core import Scheduler
from swarm.scheduler.leader.status.subscriptions import shown_state
from swarm.scheduler.records.core import JobRecords
from swarm.scheduler.validation.ledger import NodeRecord
from swarm.wire.levels import LEVEL, LEVEL_FACT, level_of

NOTICES_MAX: Final = 10


def count_states(members: list[Member]) -> dict[str, int]:
    """Return how many members are alive, suspect, dead and left."""
    counts = {"alive": 0, "suspect": 0, "dead": 0, "left": 0}
    for member in members:
        counts[member.state] += 1
    return counts


def name_of(members: list[Member], node: NodeId) -> str:
    """Return a member's name, "" when it is unknown."""
    for member in members:
        if member.node_id == node:
            return member.name
    return ""


def hardware_notices(members: list[Member]) -> list[dict[str, str]]:
    """Return what `swarm status` and `swarm doctor` say about members' hardware: [{code, text, cure}]."""
    found: list[dict[str, str]] = []
    for member in members:
        count = member.facts.get(DISK_FAULTS)
        if member.state != "left" and isinstance(count, int):
            text = f"the disk of {member.name} has damaged data {'once' if count == 1 else f'{count} times'}"
            cure = "run `swarm fs check`, and replace that card or disk if it happens again"
            found.append({"code": "disk_failing", "text": text, "cure": cure})
        sync_ms = member.facts.get(SLOW_SYNC)
        if member.state == "alive" and isinstance(sync_ms, int):
            text = (
                f"the disk of {member.name} is slow: a sync takes {sync_ms / 1000:.1f} s, which delays writes"
            )
            cure = "stop other programs that write to it, or use a faster card or disk"
            found.append({"code": "disk_slow", "text": text, "cure": cure})
        if member.state == "alive":
            found += alarm_notices(member.name, member.facts)
    return found[:NOTICES_MAX]


def alarm_notices(name: str, facts: dict[str, object]) -> list[dict[str, str]]:
    """Return [{code, text, cure}] for the alarms among the facts of the machine `name`."""
    texts = {
        DISK_FULL: (
            f"the disk of {name} is full, so it takes no more files or results",
            "free some space on that machine, or remove data with `swarm fs rm` and `swarm rm`",
        ),
        UNDERVOLTAGE: (
            f"{name} has reported undervoltage, which slows it and can corrupt its card",
            "use a stronger power supply or a shorter cable, or unplug USB devices",
        ),
        THROTTLED: (
            f"{name} has been so hot that its processor was throttled",
            "add a heat sink or a fan, or open its case",
        ),
    }
    raised = [code for code in texts if facts.get(code) is True]
    return [{"code": code, "text": texts[code][0], "cure": texts[code][1]} for code in raised]


def as_notices(findings: list[dict[str, str]]) -> list[dict[str, str]]:
    """Return [{code, text, cure}] as `swarm status` shows them: [{code, text}]."""
    return [{"code": one["code"], "text": f"{one['text']}; {one['cure']}"} for one in findings]


def mesh_status(me: NodeId, members: list[Member], election: ElectionBase) -> dict[str, object]:
    """Return who this node is, whom it follows, how many members it knows and whose hardware is faulty."""
    leader = election.leader()
    ballot = election.ballot()
    return {
        "node": short(me),
        "name": name_of(members, me),
        "leader": name_of(members, leader),
        "leader_id": short(leader) if leader else "",
        "ballot": [ballot[0], short(ballot[1]) if ballot[1] else ""],
        "members": count_states(members),
        "notices": as_notices(hardware_notices(members)),
    }


def work_status(scheduler: Scheduler, records: JobRecords, core: ExecCore) -> dict[str, object]:
    """Return what this node knows of jobs and what it runs."""
    running = len(core.attempts)
    jobs = dict(Counter(map(shown_state, scheduler.jobs.values())))
    known = jobs if scheduler.is_leading else {"known": len(records.jobs())}
    return {"jobs": known, "running": running, "is_idle": not running}


def has_told(
    election: ElectionBase, reported: tuple[Ballot, int], scheduler: Scheduler, core: ExecCore, clients: int
) -> bool:
    """Return whether nobody has to hear from this node any more what ended on it.

    Without a leader nobody hears anything. A leader whose beat has not grown since the last report may have
    died before it, and this node, when it leads, tells an end only when the keepers have it.

    Args:
        election: tells who leads.
        reported: ballot and beat at the last report.
        scheduler: of this node.
        core: what ran here.
        clients: how many are attached.
    """
    if election.is_leader():
        return not scheduler.is_collecting and not any(
            [job.end.is_withheld for job in scheduler.jobs.values()]
        )
    if not election.leader():
        return not clients and not core.may_report
    return not core.may_report and election.stamp() > reported


def own_capacity(facts: dict[str, object], core: ExecCore) -> dict[str, object]:
    """Return the capacity of this node as it is now, which others may learn a little later."""
    is_draining = facts.get("draining") is True
    row = capacity_row(facts, True)
    slots = core.statistics()
    row["slots"] = facts.get("cores")
    row[SLOTS_FREE] = slots["slots"] - slots["slots_used_now"]
    row[RESOURCES] = plain_counts(counts_in(facts.get(RESOURCES)))
    row[RESOURCES_FREE] = plain_counts(dict(core.units.free()))
    row[REASON] = own_reason(is_draining, core.holding.reason, len(core.attempts), core.quarantine[1])
    return row


def node_row(
    member: Member, leader: NodeId, record: NodeRecord | None = None, wall_s: float = 0.0
) -> dict[str, object]:
    """Return one object of `swarm nodes --json`; facts that the member did not tell are None."""
    facts = member.facts
    address = address_text(address_for_others(member.addresses)) if member.addresses else ""
    is_there = member.state in PRESENT
    record = record or NodeRecord()
    return {
        "id": short(member.node_id),
        "name": member.name,
        "address": address,
        "state": member.state,
        "incarnation": member.incarnation,
        "instance": instance_in(facts).hex(),
        "leader": member.node_id == leader,
        "slots": facts.get("cores"),
        "speed": facts.get("speed"),
        "version": facts.get("version"),
        LEVEL_FACT: level_of(facts),
        "python": facts.get("python"),
        "arch": facts.get("arch"),
        "platform": facts.get("platform"),
        "cpu_features": cpu_features(facts),
        "memory": facts.get("memory"),
        "tags": facts.get("tags"),
        RESOURCES: plain_counts(counts_in(facts.get(RESOURCES))),
        TRUSTS: trusted_ids(facts),
        ISOLATES: facts.get(ISOLATES) is True,
        "services": facts.get("services", []),
        "services_more": facts.get("services_more", 0),
        **capacity_row(facts, is_there),
        "record": record.row(),
        "credit": record.credit.row(wall_s),
    }


def own_facts(config: NodeConfig) -> dict[str, object]:
    """Return what a node tells the mesh about itself; every node has its name and its id among its tags."""
    facts = dict(config.facts)
    facts.setdefault(LEVEL_FACT, LEVEL)
    facts["cores"] = config.cores
    facts["memory"] = config.memory_bytes
    if config.resources:
        facts[RESOURCES] = fact_words(config.resources)
    if config.quorum == STRICT:
        facts[QUORUM] = STRICT
    own_tags = facts.get("tags")
    tags: list[object] = list(own_tags) if isinstance(own_tags, list) else []
    facts["tags"] = [*tags, f"node={config.name}", f"id={short(config.node_id)}"]
    return facts
