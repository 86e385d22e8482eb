"""Counted resources: what a machine has one or a few of, and what one task at a time may hold.

A GPU, a pin, a camera, a licence. Each has a name and so many *units*, and is written ``gpu=2``: by owners,
by those who ask, in what nodes tell, and in orders. A node has whole units. A task may ask for a fraction,
``gpu=0.5``, and then shares one unit with others. A name that ends in a range, ``gpio:2..27``, stands for one
resource for each number.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from swarm.core.errors import ConfigError, DecodeError

Resources = tuple[tuple[str, float], ...]
"""Names with their units, > 0, in the order of names. Fractions are multiples of 2 ** -16: sums are exact."""

HeldUnits = tuple[tuple[str, tuple[int, ...]], ...]
"""Names with the numbers of the units that a run holds, from 0."""

RESOURCES: Final = "resources"
"""Fact: what a node has, as words; missing for nothing."""
RESOURCES_FREE: Final = "resources_free"
"""Fact: the same with the units that no task holds."""

RESOURCES_CLAIMED: Final = "claimed"
"""Fact: the id of each process that has taken units while it runs, followed by these as words."""

GPU: Final = "gpu"
"""The name by which tasks learn of their units in the way of CUDA, too; ``GPU`` means the same."""

PIN_PREFIX: Final = "gpio:"
"""How the names of GPIO pins begin; the Broadcom number follows."""

PROCESS_TAG: Final = "swarm:process"
"""Among the tags of a task: it is a long-lived process, which takes exactly its share of a core."""
PROCESSES_MAX: Final = 250
"""Processes on one node; each has a channel link and perhaps a session there."""

UNITS_MAX: Final = 1000
COUNT_MAX: Final = 16
"""Names that a task may ask for."""
OFFERED_MAX: Final = 64
"""Names that a node may have."""
NAME_SIZE_MAX: Final = 32
_STEPS: Final = 65_536
_MARKS: Final = "._:/-"


def whole_cores(cpus: float) -> float:
    """Return the cores that a task takes which asks for so many: whole ones, for leader and node alike."""
    if cpus == 1.0:  # nearly always, and a leader asks this of each node for each task
        return cpus
    whole = int(cpus)
    return cpus if whole == cpus else float(whole + 1)


def plain_count(count: float) -> object:
    """Return units as people and JSON show them: a whole number, or one with four decimals."""
    if count == int(count):
        return int(count)
    return round(count, 4)


def plain_counts(counts: Mapping[str, float]) -> dict[str, object]:
    """Return `plain_count` of each."""
    return {name: plain_count(count) for name, count in counts.items()}


def resource_words(resources: Sequence[tuple[str, float]]) -> list[str]:
    """Return resources as words ``gpu=2``."""
    return [f"{name}={plain_count(count)}" for name, count in resources]


def fact_words(resources: Sequence[tuple[str, float]]) -> list[str]:
    """Return resources as a node tells them: with ranges, if they are more than 0.2.0 could have."""
    return resource_words(resources) if len(resources) <= COUNT_MAX else ranged_words(resources)


def ranged_words(resources: Sequence[tuple[str, float]]) -> list[str]:
    """Return resources as words, with one range for consecutive numbers that have equal units."""
    counts = dict(resources)
    words: list[str] = []
    for name, count in resources:
        stem, colon, text = name.rpartition(":")
        if colon and text.isdecimal() and text == str(int(text)):
            last = int(text)
            if counts.get(f"{stem}:{last - 1}") == count:
                continue
            while counts.get(f"{stem}:{last + 1}") == count:
                last += 1
            words.append(f"{name}..{last}={plain_count(count)}")
        else:
            words.append(f"{name}={plain_count(count)}")
    return words


def _names_in(name: str) -> list[str]:
    """Return the names that a range stands for; any other name stands for itself."""
    stem, colon, span = name.rpartition(":")
    first, _, last = span.partition("..")
    if colon and first.isdecimal() and last.isdecimal() and 0 <= int(last) - int(first) < OFFERED_MAX:
        return [f"{stem}:{number}" for number in range(int(first), int(last) + 1)]
    return [name]


def whole_units(resources: Resources) -> Resources:
    """Return resources with fractions rounded up, as releases before 0.3 take them."""
    return tuple([(name, whole_cores(count)) for name, count in resources])


def counts_in(words: object) -> dict[str, float]:
    """Return the units by name that a node tells; what is no such word is left out."""
    counts: dict[str, float] = {}
    for word in words if isinstance(words, list) else []:
        name, _, count = str(word).partition("=")
        if _is_name(name) and _is_number(count) and float(count) < 10_000:
            for one in _names_in(name):
                counts[one] = int(float(count) * _STEPS) / _STEPS
    return counts


def claims_in(words: object) -> dict[str, list[str]]:
    """Return by name the ids of the processes that have claimed a unit, given the fact that tells them."""
    claims: dict[str, list[str]] = {}
    process = ""
    for word in words if isinstance(words, list) else []:
        if "=" not in str(word):
            process = str(word)
        for name in counts_in([word]):
            claims.setdefault(name, []).append(process)
    return claims


def resources_untrusted(words: list[object]) -> Resources:
    """Return the resources that somebody asks for.

    Raises:
        DecodeError: these are no such words, or no units.
    """
    counts = counts_in(words)
    if len(counts) != len(words) or len(counts) > COUNT_MAX or 0 in counts.values():
        raise DecodeError("resources are words such as gpu=1")
    return tuple(sorted(counts.items()))


def resources_of(value: object, where: str, may_share: bool = False) -> Resources:
    """Return the resources that people write: names with units, or words; ``gpu`` is ``gpu=1``.

    Args:
        value: what they wrote; no units of something mean nothing.
        where: what it is called in messages.
        may_share: whether a task asks: fractions are allowed, and rounded down to four decimals.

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
            written = plain_count(float(count)) if _is_number(count) else count
            pairs.append((name, written if equals else 1))
    else:
        raise ConfigError(f"{where} is {value!r}; write names with units, such as gpu=1")
    found: dict[str, float] = {}
    for key, asked in pairs:
        known, checked = _checked(key, asked, where, may_share)
        for one in _names_in(known):
            if one in found:
                raise ConfigError(f"{where} names {one} twice; write one number")
            found[one] = checked
    most = COUNT_MAX if may_share else OFFERED_MAX
    if len(found) > most:
        raise ConfigError(f"{where} has {len(found)} names; at most {most} are allowed")
    return tuple(sorted([(name, units) for name, units in found.items() if units]))


def _checked(name: object, count: object, where: str, may_share: bool) -> tuple[str, float]:
    if not isinstance(name, str) or not _is_name(name):
        raise ConfigError(
            f"{where} has the name {name!r}; a name has letters, digits and any of {_MARKS}, "
            f"at most {NAME_SIZE_MAX}"
        )
    units = -1.0
    if isinstance(count, (int, float)) and not isinstance(count, bool) and 0 <= count <= UNITS_MAX:
        units = float(count)
    if units < 0 or 0 < units < 0.0001 or (units != int(units) and not may_share):
        cure = "a number from 0.0001" if may_share else "a whole number"
        raise ConfigError(f"{where} has {count!r} of {name}; write {cure} up to {UNITS_MAX}")
    return GPU if name.lower() == GPU else name, int(int(units * 10_000 + 1e-6) / 10_000 * _STEPS) / _STEPS


def _is_number(text: str) -> bool:
    return text.isascii() and text.replace(".", "", 1).isdecimal() and len(text) < 20


def _is_name(name: str) -> bool:
    if not 0 < len(name) <= NAME_SIZE_MAX or not name.isascii():
        return False
    for letter in name:
        if not letter.isalnum() and letter not in _MARKS:
            return False
    return True


def waiting_places(memory_bytes: int) -> int:
    """Return how many tasks may wait for others on a node that offers so much memory: 4 to 768.

    Each is a process with up to 35 MB of its own (Python 3.15), a watcher of 12 MB, and a session with
    the node, which serves 1,000 of those.
    """
    return min(max(memory_bytes // (50 * 1024 * 1024), 4), 768)
