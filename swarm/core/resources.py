"""Counted resources: what a machine has one or a few of, and what one task at a time may hold.

A GPU, a pin, a camera, a licence. Each has a name and so many *units*, and is written ``gpu=2``: by owners,
by those who ask, in what nodes tell, and in orders. Units are whole.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from swarm.core.errors import ConfigError, DecodeError

Resources = tuple[tuple[str, int], ...]
"""Names with their units, >= 1, in the order of names."""

HeldUnits = tuple[tuple[str, tuple[int, ...]], ...]
"""Names with the numbers of the units that a run holds, from 0."""

RESOURCES: Final = "resources"
"""Fact: what a node has, as words; missing for nothing."""
RESOURCES_FREE: Final = "resources_free"
"""Fact: the same with the units that no task holds."""

GPU: Final = "gpu"
"""The name by which tasks learn of their units in the way of CUDA, too; ``GPU`` means the same."""

PROCESS_TAG: Final = "swarm:process"
"""Among the tags of a task: it is a long-lived process, which takes exactly its share of a core."""
PROCESSES_MAX: Final = 250
"""Processes on one node; each has a channel link and perhaps a session there."""

UNITS_MAX: Final = 1000
COUNT_MAX: Final = 16
NAME_SIZE_MAX: Final = 32
_MARKS: Final = "._:/-"


def whole_cores(cpus: float) -> float:
    """Return the cores that a task takes which asks for so many: whole ones, for leader and node alike."""
    if cpus == 1.0:  # nearly always, and a leader asks this of each node for each task
        return cpus
    whole = int(cpus)
    return cpus if whole == cpus else float(whole + 1)


def resource_words(resources: Sequence[tuple[str, int]]) -> list[str]:
    """Return resources as words ``gpu=2``."""
    return [f"{name}={count}" for name, count in resources]


def counts_in(words: object) -> dict[str, int]:
    """Return the units by name that a node tells; what is no such word is left out."""
    counts: dict[str, int] = {}
    for word in words if isinstance(words, list) else []:
        name, _, count = str(word).partition("=")
        if _is_name(name) and count.isascii() and count.isdecimal() and len(count) <= 4:
            counts[name] = int(count)
    return counts


def resources_untrusted(words: list[object]) -> Resources:
    """Return the resources that somebody asks for.

    Raises:
        DecodeError: these are no such words, or no units.
    """
    counts = counts_in(words)
    if len(counts) != len(words) or len(counts) > COUNT_MAX or 0 in counts.values():
        raise DecodeError("resources are words such as gpu=1")
    return tuple(sorted(counts.items()))


def resources_of(value: object, where: str) -> Resources:
    """Return the resources that people write: names with units, or words; ``gpu`` is ``gpu=1``.

    Args:
        value: what they wrote; no units of something mean nothing.
        where: what it is called in messages.

    Raises:
        ConfigError: names the faulty value.
    """
    pairs: list[tuple[object, object]] = []
    if isinstance(value, Mapping):
        pairs = list(value.items())
    elif isinstance(value, (str, list, tuple)):
        words: Sequence[object] = [value] if isinstance(value, str) else value
        for word in words:
            name, equals, count = str(word).partition("=")
            is_whole = count.isascii() and count.isdecimal() and len(count) < 10
            written: object = int(count) if is_whole else count
            pairs.append((name, written if equals else 1))
    else:
        raise ConfigError(f"{where} is {value!r}; write names with units, such as gpu=1")
    found: dict[str, int] = {}
    for key, asked in pairs:
        known, checked = _checked(key, asked, where)
        if known in found:
            raise ConfigError(f"{where} names {known} twice; write one number")
        found[known] = checked
    if len(found) > COUNT_MAX:
        raise ConfigError(f"{where} has {len(found)} names; at most {COUNT_MAX} are allowed")
    return tuple(sorted([(name, units) for name, units in found.items() if units]))


def _checked(name: object, count: object, where: str) -> tuple[str, int]:
    if not isinstance(name, str) or not _is_name(name):
        raise ConfigError(
            f"{where} has the name {name!r}; a name has letters, digits and any of {_MARKS}, "
            f"at most {NAME_SIZE_MAX}"
        )
    units = int(count) if isinstance(count, float) and count.is_integer() else count
    if isinstance(units, bool) or not isinstance(units, int) or not 0 <= units <= UNITS_MAX:
        raise ConfigError(
            f"{where} has {count!r} of {name}; a task holds whole units: write a number up to {UNITS_MAX}"
        )
    return GPU if name.lower() == GPU else name, units


def _is_name(name: str) -> bool:
    if not 0 < len(name) <= NAME_SIZE_MAX or not name.isascii():
        return False
    for letter in name:
        if not letter.isalnum() and letter not in _MARKS:
            return False
    return True


def waiting_places(memory_bytes: int) -> int:
    """Return how many tasks may wait for others on a node that offers so much memory: 8 to 768.

    Each is a process with about 15 MB of its own and a session with the node, which serves 1,000 of those.
    """
    return min(max(memory_bytes // (16 * 1024 * 1024), 8), 768)
