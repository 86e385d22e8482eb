"""What a node tells of its capacity, as facts that change while it runs, and how people are shown it.

A sensor that is not there, or says nonsense, is no fact: unknown is never zero, false or "low" (US-17). What
others tell is not trusted to have the right type: a wrong one counts as unknown. How far numbers move before
they are told again stands in `swarm.gossip.config.FACT_BANDS`.
"""

from __future__ import annotations

import math
from typing import Final

from swarm.core.resources import RESOURCES, RESOURCES_FREE, counts_in, plain_counts
from swarm.exec.worker.pause import DRAINING

SLOTS_FREE: Final = "slots_free"
"""Fact: slots that no task holds, 0 to all."""
LOAD: Final = "load"
"""Fact: processes that run or want to, averaged over a minute; of the whole machine, tasks too."""
MEMORY_FREE: Final = "memory_free"
"""Fact: bytes that programs could still take without others being swapped out."""
BATTERY: Final = "battery"
"""Fact: charge in percent, 1 to 100; missing for a machine that has no battery."""
CHARGING: Final = "charging"
"""Fact: whether power comes from outside, the battery being charged or full; false when it is drained."""
TEMPERATURE: Final = "temperature"
"""Fact: degrees Celsius of the processor, or of a phone's battery where nothing else can be read."""
NETWORK: Final = "network"
"""Fact: the best kind of network that the machine is on: ``wired``, ``wifi`` or ``cellular``."""
REASON: Final = "reason"
"""Fact: why the node runs nothing, "" while it does."""
FITNESS: Final = "fitness"
"""Fact: how fit the machine is for the council; more is better, and it changes seldom."""
STRAIN: Final = "strain"
"""Fact: why this machine should not lead at present (heat, a battery nearly empty); missing as a rule."""

HELD: Final = "held"
"""Fact: why the owner's policy lets this node compute nothing now; missing while it may."""

FROZEN: Final = "frozen"
"""Fact: true while its running tasks stand still for that reason; missing otherwise."""

COPIES_NOTHING: Final = "no_copies"
"""Fact: true while the owner's rules let this node copy no objects; missing while it may."""

METERED: Final = "metered"
"""Fact: true while it is on mobile data that its owner does not want spent; missing otherwise."""

SHARE: Final = "share"
"""Fact: share of the time for which the owner lets tasks run; missing for all. ``speed`` has it in it."""

DISK_FAULTS: Final = "disk_faults"
"""Fact: how often its disk has damaged data lately; missing for never."""

SLOW_SYNC: Final = "slow_sync"
"""Fact: about how many milliseconds a sync takes on its disk; missing unless that is slow."""

DISK_FULL: Final = "disk_full"
"""Fact: true while its disk has no room for more objects; missing otherwise."""

UNDERVOLTAGE: Final = "undervoltage"
"""Fact: true if its supply voltage has been too low lately; missing otherwise."""

THROTTLED: Final = "throttled"
"""Fact: true if heat has slowed its processor lately; missing otherwise."""

ALARMS: Final = (DISK_FULL, UNDERVOLTAGE, THROTTLED)

CHANGING: Final = (CHARGING, REASON, BATTERY, NETWORK, TEMPERATURE, SLOTS_FREE, LOAD, MEMORY_FREE)
"""All of them, those first that matter most when a description has no room for all."""

IDLE: Final = "idle"
NETWORKS: Final = ("wired", "wifi", "cellular")
_REASON_SIZE_MAX: Final = 64


def own_reason(is_draining: bool, held: str, running_count: int, quarantine: str) -> str:
    """Return the one reason for which this node runs nothing or will soon, "" when it simply works.

    Args:
        is_draining: whether it is about to leave.
        held: why its owner's policy holds it back, "" when it does not.
        running_count: tasks that it has.
        quarantine: why the leader gives it none, "" when it does.
    """
    if is_draining:
        return DRAINING
    if held:
        return held[:_REASON_SIZE_MAX]
    if quarantine:
        return quarantine[:_REASON_SIZE_MAX]
    return "" if running_count > 0 else IDLE


def capacity_row(facts: dict[str, object], is_there: bool) -> dict[str, object]:
    """Return what is shown of a node's capacity: every name, None for what is unknown.

    Args:
        facts: what it told.
        is_there: whether it lives; of others everything is unknown, and the reason is "".
    """
    row: dict[str, object] = dict.fromkeys(CHANGING)
    row[REASON] = row[STRAIN] = ""
    row[RESOURCES_FREE] = None
    row[DISK_FAULTS] = _whole(facts.get(DISK_FAULTS))
    for alarm in ALARMS:
        row[alarm] = is_there and facts.get(alarm) is True
    if not is_there:
        return row
    row[SLOTS_FREE] = _whole(facts.get(SLOTS_FREE))
    if RESOURCES_FREE in facts or RESOURCES not in facts:
        row[RESOURCES_FREE] = plain_counts(counts_in(facts.get(RESOURCES_FREE)))
    row[LOAD] = _number(facts.get(LOAD))
    row[MEMORY_FREE] = _whole(facts.get(MEMORY_FREE))
    battery = _whole(facts.get(BATTERY))
    row[BATTERY] = battery if battery is None or battery <= 100 else None
    charging = facts.get(CHARGING)
    row[CHARGING] = charging if isinstance(charging, bool) else None
    row[TEMPERATURE] = _number(facts.get(TEMPERATURE))
    network = facts.get(NETWORK)
    row[NETWORK] = network if isinstance(network, str) and network in NETWORKS else None
    row[REASON] = _reason_in(facts)
    row[STRAIN] = _text_in(facts, STRAIN)
    return row


def _reason_in(facts: dict[str, object]) -> str:
    """Return the reason that is true now: who holds back says so at once, before anything else it told."""
    if facts.get("draining") is True:
        return DRAINING
    return _text_in(facts, HELD) or _text_in(facts, REASON)


def _text_in(facts: dict[str, object], name: str) -> str:
    text = facts.get(name)
    is_text = isinstance(text, str) and len(text) <= _REASON_SIZE_MAX and text.isprintable()
    return str(text) if is_text else ""


def _number(value: object) -> float | None:
    if isinstance(value, bool) or not isinstance(value, (int, float)) or not math.isfinite(value):
        return None
    return float(value)


def _whole(value: object) -> int | None:
    return value if isinstance(value, int) and not isinstance(value, bool) and value >= 0 else None
