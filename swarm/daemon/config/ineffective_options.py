"""Options without effect: an interface that is not there, a name that nobody knows, a scan without a network.

None of them is an error, for interfaces, names and networks come and go; but somebody who wrote one of them
wrongly waits for ever. So each is said in the log, by `swarm status` and by `swarm doctor`, until it works.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from swarm.core.hosts import address_text
from swarm.core.ids import Address
from swarm.net.interfaces import Interface

INTERFACE_ABSENT: Final = "interface_absent"
PEER_UNKNOWN: Final = "peer_unknown"
SCAN_IDLE: Final = "scan_idle"


def absent_interfaces(named: Sequence[str], present: Sequence[str]) -> list[dict[str, str]]:
    """Return one entry for each interface that was named and is not among those that are present.

    An entry of this module is {code, option, text, cure}: what it is for programs, what was asked for, why
    that has no effect, and what to do.
    """
    there = ", ".join(sorted(present)) or "none"
    return [
        {
            "code": INTERFACE_ABSENT,
            "option": f"--interface {name}",
            "text": f"--interface {name} is not used: no interface of this name is up and has an address",
            "cure": f"bring it up (it is used as soon as it is there), or name another; there are: {there}",
        }
        for name in named
        if name not in present
    ]


def unknown_peers(names: Sequence[Address]) -> list[dict[str, str]]:
    """Return one entry for each address whose host is a name that could not be resolved."""
    return [
        {
            "code": PEER_UNKNOWN,
            "option": f"--peer {address_text(name)}",
            "text": f"{address_text(name)} (--peer or the invitation) is not tried: {name[0]} has no address",
            "cure": "correct the name, or give a number with --peer; the name is looked up again and again",
        }
        for name in names
    ]


def idle_scan(interfaces: Sequence[Interface]) -> dict[str, str]:
    """Return the entry for a scan that has no network to ask.

    Args:
        interfaces: those in use.
    """
    used = ", ".join(
        [f"{item.name} has {' and '.join([host for host, _ in item.ipv4]) or 'none'}" for item in interfaces]
    )
    return {
        "code": SCAN_IDLE,
        "option": "--scan",
        "text": f"--scan asks nobody: no IPv4 address in use is a private one ({used or 'none is up'})",
        "cure": "give the address of a node with --peer HOST:PORT; public networks are never scanned",
    }
