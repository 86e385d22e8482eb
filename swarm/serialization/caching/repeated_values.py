"""What `Fingerprints` remembers of values that are inside many others, and do not change meanwhile.

An encoding names an object that it has met before by its number. So one can be used again only where all
numbers come out the same, and a digest never depends on what was remembered.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple, TypeAlias, final

if TYPE_CHECKING:
    from swarm.serialization.stand_ins import Called

Seen: TypeAlias = dict[int, tuple[int, object]]
"""By `id`, the number of an object, and the object itself, so that no other gets its id."""

_PLACES_MAX: Final = 8


class Encoding(NamedTuple):
    """The bytes of a value behind a certain number of other objects.

    Attributes:
        own: the objects that were first met in it.
        earlier: those that it names, and that were met before it.
        named: its functions, classes and variables.
    """

    data: bytes
    own: Seen
    earlier: Seen
    named: dict[str, object]

    def fits(self, seen: Seen) -> bool:
        """Return whether the value has the same bytes behind so many objects as then, which are these."""
        for address, (number, _) in self.earlier.items():
            if address not in seen or seen[address][0] != number:
                return False
        return seen.keys().isdisjoint(self.own.keys())


@final
class RepeatedValues:
    """For digests that are made with the same settings.

    Attributes:
        encodings: by the `id` of each value that was met twice, and by the number of objects before it.
        called: the stand-in for each function by its `id`. Encodings number these too.
    """

    def __init__(self) -> None:
        self.encodings: Final[dict[int, dict[int, Encoding]]] = {}
        self.called: Final[dict[int, Called]] = {}
        self._met: Final[dict[int, object]] = {}

    def note(self, value: object) -> None:
        """Take a value of the next digest. Only from the second time on is it worth the memory."""
        address = id(value)
        if address not in self._met:
            self._met[address] = value
        elif address not in self.encodings:
            self.encodings[address] = {}

    def keep(self, value: object, place: int, encoding: Encoding) -> None:
        """Remember the encoding of a value behind so many objects, unless it has been in many places."""
        by_place = self.encodings[id(value)]
        if len(by_place) < _PLACES_MAX or place in by_place:
            by_place[place] = encoding
