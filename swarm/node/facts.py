"""What a node tells about itself, and how it is made to fit into a rumour.

Facts come from three sides: settings (once), the node itself (draining), and whoever watches the machine,
by `Node.update_facts`: capacity, services. A description has a bound of its own, far below a datagram, so
services are told as names only, as many as fit (:data:`SERVICES_SIZE_MAX`), the short ones first. How many
names were left out stands beside them, and a digest of all services with their parameters: whoever wants a
parameter, or a name that was left out, asks the node itself over a stream, and need not ask again until the
digest is another. What changes all the time (`swarm.node.capacity`) gives way to what stays: beside many long
tags the sensors that matter least are left out. That a node takes no tasks can always be told.
"""

from __future__ import annotations

from typing import Final

from swarm.core.errors import ConfigError
from swarm.core.machines import CPU, PACKAGES
from swarm.core.resources import RESOURCES_CLAIMED, RESOURCES_FREE
from swarm.node.capacity import (
    ALARMS,
    CHANGING,
    COPIES_NOTHING,
    DISK_FAULTS,
    FROZEN,
    HELD,
    METERED,
    SHARE,
    SLOW_SYNC,
    STRAIN,
)
from swarm.scheduler.leader.files.absences import AMNESIAC
from swarm.scheduler.records.budget import RECORDS_FACT
from swarm.wire.codec import pack
from swarm.wire.levels import LEVEL_FACT

SERVICES: Final = "services"
"""Fact: names of published services, all or as many as fit."""
SERVICES_LEFT_OUT: Final = "services_more"
"""Fact: how many names there are besides; missing for none."""
SERVICES_DIGEST: Final = "services_digest"
"""Fact: digest of all services with their parameters; missing when there are none."""
SERVICES_HIDDEN: Final = "services_hidden"
"""Fact: true when the node may find services of users in files that it has not looked at."""

SERVICES_SIZE_MAX: Final = 160
"""Bytes of packed names in a description."""
SERVICES_COUNT_MAX: Final = 32
_SPARE_BYTES: Final = 24
_GIVING_WAY: Final = (
    PACKAGES,
    AMNESIAC,
    RECORDS_FACT,
    CPU,
    "version",
    DISK_FAULTS,
    *ALARMS,
    SLOW_SYNC,
    RESOURCES_CLAIMED,
    RESOURCES_FREE,
    *CHANGING,
    "tz",
)
_GIVING_WAY_LAST: Final = (FROZEN, LEVEL_FACT, METERED, COPIES_NOTHING, SHARE, STRAIN, SERVICES_LEFT_OUT)


def merged(facts: dict[str, object], changes: dict[str, object]) -> dict[str, object]:
    """Return the facts with some of them changed, or taken away where the new value is None."""
    result = dict(facts)
    for name, value in changes.items():
        if value is None:
            result.pop(name, None)
        else:
            result[name] = value
    return result


def fitted(facts: dict[str, object], size_max: int) -> dict[str, object]:
    """Return facts with as many sensors, and then names of services, as there is room for.

    Args:
        facts: all names of services in them, in any order.
        size_max: bytes that all facts may take, packed.
    """
    names = facts.get(SERVICES)
    if not isinstance(names, list):
        return _squeezed(_without_surplus(facts, size_max, _GIVING_WAY), size_max)
    facts = _without_surplus(merged(facts, {SERVICES: None}), size_max - 2 * _SPARE_BYTES, _GIVING_WAY)
    result = merged(facts, {SERVICES: [], SERVICES_LEFT_OUT: None})
    room = min(SERVICES_SIZE_MAX, size_max - len(pack(result)) - _SPARE_BYTES)
    told: list[object] = []
    for name in sorted(names, key=_by_length):
        size = len(pack(name))
        if size > room or len(told) >= SERVICES_COUNT_MAX:
            break
        told.append(name)
        room -= size
    result[SERVICES] = told
    if len(told) < len(names):
        result[SERVICES_LEFT_OUT] = len(names) - len(told)
    if not told:
        del result[SERVICES]
    return _squeezed(result, size_max)


def check_room(facts: dict[str, object], size_max: int) -> None:
    """Check that what stays leaves room to say that the node takes no tasks.

    Raises:
        ConfigError: it does not.
    """
    least = _without_surplus(
        merged(facts, {SERVICES: None, LEVEL_FACT: None, "draining": True}), 0, _GIVING_WAY
    )
    excess = len(pack(least)) - size_max
    if excess > 0:
        raise ConfigError(
            f"name, tags and resources of this node are {excess} bytes longer than others can be told; "
            "give it fewer or shorter ones"
        )


def _squeezed(facts: dict[str, object], size_max: int) -> dict[str, object]:
    """Return the facts without what matters less than that, and why, the node takes no tasks."""
    result = _without_surplus(facts, size_max, _GIVING_WAY_LAST)
    excess = len(pack(result)) - size_max
    held = result.get(HELD)
    if excess > 0 and isinstance(held, str):
        result = merged(result, {HELD: None if "draining" in result else held[: max(1, len(held) - excess)]})
    return result


def _without_surplus(
    facts: dict[str, object], size_max: int, giving_way: tuple[str, ...]
) -> dict[str, object]:
    """Return the facts without those of `giving_way` for which there is no room, the last ones first."""
    result = facts
    for name in reversed(giving_way):
        if len(pack(result)) <= size_max:
            break
        result = merged(result, {name: None})
    return result


def _by_length(name: object) -> tuple[int, str]:
    text = str(name)
    return (len(text), text)
