"""The machines and the link of a prediction, and how options change them."""

from __future__ import annotations

import itertools
import math
import re
from dataclasses import dataclass, replace
from typing import Any, Final

from sims.scenario.boards import BOARDS
from sims.scenario.mesh import HostGroup
from swarm.core.errors import ConfigError

ESTIMATE: Final = "estimated-speed"
ADDED: Final = "added"
"""Tags of hosts. One that was added has none of the program's packages."""
HOSTS_MAX: Final = 64
CORES_MAX: Final = 256
ROUND_TRIP_MAX_S: Final = 2
BYTES_PER_S: Final = 12.5e6
_WORKERS_TAG: Final = "workers="
_RANGES: Final[dict[str, tuple[float, float]]] = {
    "speed": (0.01, 100),
    "cores": (1, CORES_MAX),
    "workers": (1, CORES_MAX),
    "idle_watts": (0, 10_000),
    "busy_watts": (0, 10_000),
}
_NUMBER: Final = r"(\d{1,9}(?:\.\d*)?|\.\d+)"


@dataclass(frozen=True)
class Machines:
    """The hosts, of which the first submits the work, and the link between that one and all others.

    Attributes:
        speed: what a host of speed 1 shows in `swarm nodes`.
    """

    hosts: tuple[HostGroup, ...]
    speed: float = 1.0
    bytes_per_s: float = BYTES_PER_S
    round_trip_s: float = 0.004

    def __post_init__(self) -> None:
        check_range("the link's rate in bytes a second", self.bytes_per_s, 1e3, 1e12)
        check_range("the round trip in seconds", self.round_trip_s, 0, ROUND_TRIP_MAX_S)
        check_range("the first host's speed in `swarm nodes`", self.speed, 0.001, 1000)
        if not self.count():
            raise ConfigError("no machine is left; keep one, or add one with --add")

    def count(self) -> int:
        """Return how many hosts take work."""
        return sum([one.count or 1 for one in self.hosts if one.cores])

    def changed(self, added: tuple[str, ...], removed: tuple[str, ...]) -> Machines:
        """Return them after --remove and --add; the first host only loses its cores. Raises ConfigError."""
        names, (first, *others) = [one.name for one in self.hosts], self.hosts
        for name in removed:
            if name not in (*names, "all"):
                raise ConfigError(
                    f"--remove {name!r}: no such machine; use one of {', '.join(names)}, or all"
                )
        hosts = [replace(first, cores=0.0) if first.name in removed else first]
        hosts += [one for one in others if not {one.name, "all"} & set(removed)]
        for text in added:
            hosts += _copies(*self._parsed(text), hosts)
        return replace(self, hosts=tuple(hosts))

    def series(self) -> list[Machines]:
        """Return ever more of them, and then copies of the last, up to twice as many."""
        count = len(self.hosts)
        more = max(min(max(count - 1, 4), HOSTS_MAX - count), 0)
        hosts = (*self.hosts, *_copies(more, self.hosts[-1], list(self.hosts)))
        sizes = {1, 2, count, len(hosts), *range(1, len(hosts), math.ceil(len(hosts) / 6))}
        parts = [hosts[:size] for size in sorted(sizes)]
        return [replace(self, hosts=part) for part in parts if any(one.cores for one in part)]

    def _parsed(self, text: str) -> tuple[int, HostGroup]:
        found = re.fullmatch(r"(\d{1,9}) ?[x*\u00d7] ?(.+)", text.strip(), re.IGNORECASE)
        count, kind = (int(found[1]), found[2]) if found else (1, text.strip())
        check_range(f"--add {text!r}: the number", count, 1, HOSTS_MAX)
        for host in self.hosts:
            if host.name == kind:
                return count, host
        if board := BOARDS.get(kind := kind.lower().replace(" ", "")):
            speed = float(f"{board.speed / self.speed:.2g}")
            return count, HostGroup(name=kind, speed=speed, cores=board.cores, board=kind, tags=(ESTIMATE,))
        fields = [re.fullmatch(f"({'|'.join(_RANGES)})={_NUMBER}", one) for one in kind.split(",")]
        values: dict[str, Any] = {one[1]: float(one[2]) for one in fields if one}
        if len(values) < len(fields):
            raise ConfigError(
                f"--add {text!r}: unknown machine; use {', '.join(BOARDS)}, the name of a node, "
                f"or some of {', '.join(_RANGES)}, as in 2xspeed=0.5,cores=4"
            )
        for key, value in values.items():
            check_range(f"--add {text!r}: {key}", value, *_RANGES[key])
        if values.get("idle_watts", 0) > values.get("busy_watts", 0):
            raise ConfigError(f"--add {text!r}: give busy_watts, and at least as many as idle_watts")
        tags = (f"{_WORKERS_TAG}{math.ceil(values.pop('workers'))}",) if "workers" in values else ()
        return count, HostGroup(name="new", tags=tags, **values)


def workers_of(host: HostGroup) -> int:
    """Return how many workers of a pool share the cores of a host; ConfigError for a faulty tag."""
    for tag in host.tags:
        if tag.startswith(_WORKERS_TAG):
            if (count := tag.removeprefix(_WORKERS_TAG)) not in map(str, range(1, CORES_MAX + 1)):
                raise ConfigError(f"the tag {tag!r} of {host.name!r} needs a number from 1 to {CORES_MAX}")
            return int(count)
    return math.ceil(host.cores)


def _copies(count: int, host: HostGroup, present: list[HostGroup]) -> list[HostGroup]:
    taken, stem = {one.name for one in present}, re.sub(r"-\d+$", "", host.name)[:56]
    names = itertools.filterfalse(taken.__contains__, (f"{stem}-{at}" for at in itertools.count(1)))
    tags = tuple(dict.fromkeys([*host.tags, ADDED]))
    return [replace(host, name=name, count=0, site="", tags=tags) for name in itertools.islice(names, count)]


def link_rate(text: str) -> float:
    """Return the bytes a second of a text such as ``40Mbit`` or ``5MB/s``; raises ConfigError."""
    found = re.fullmatch(rf"{_NUMBER} ?([kKmMgG])((?i:bits?|bps)|B)(?:/s)?", text.strip())
    if not found:
        raise ConfigError(f"--link {text!r} is no rate; write it as 40Mbit, 1Gbit or 5MB/s")
    return float(found[1]) * {"k": 1e3, "m": 1e6, "g": 1e9}[found[2].lower()] / (1 if found[3] == "B" else 8)


def check_range(what: str, value: float, least: float, most: float) -> None:
    """Raise ConfigError unless a value is within two bounds."""
    if not least <= value <= most:
        raise ConfigError(f"{what} is {value:g}, it must be in {least:g} to {most:g}")
