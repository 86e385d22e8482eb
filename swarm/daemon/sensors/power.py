"""The tag ``power=mains``, which a node has while its power comes from outside."""

from __future__ import annotations

import sys
from typing import Final

from swarm.core.errors import ConfigError
from swarm.daemon.sensors.readings import Readings
from swarm.exec.isolation.android import is_android
from swarm.node.config import NodeConfig
from swarm.node.facts import check_room
from swarm.node.views import own_facts

MAINS_TAG: Final = "power=mains"


def is_on_mains(readings: Readings) -> bool:
    """Return whether power is known to come from outside; only on Linux no word of a battery means none."""
    if readings.charging is not None:
        return readings.charging
    return readings.battery is None and sys.platform == "linux" and not is_android()


def tags_beside_power(config: NodeConfig) -> list[str] | None:
    """Return all tags of a node; None when its owner has given ``power=`` himself, or left no room for it."""
    facts = own_facts(config)
    tags = facts["tags"]
    assert isinstance(tags, list), "every node has tags"
    try:
        check_room({**facts, "tags": [MAINS_TAG, *tags]}, config.gossip.facts_size_max_bytes)
    except ConfigError:
        return None
    return None if any([tag.startswith("power=") for tag in tags]) else tags
