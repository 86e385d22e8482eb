"""Which units of a node's resources are free, and taking some of them for one run alone."""

from __future__ import annotations

from typing import Final, final

from swarm.core.resources import HeldUnits, Resources


@final
class Units:
    """The units of each resource, numbered from 0.

    Attributes:
        resources: all that the node has.
    """

    def __init__(self, resources: Resources) -> None:
        self.resources: Final = resources
        self._free: Final[dict[str, list[int]]] = {name: list(range(count)) for name, count in resources}

    def has(self, wanted: Resources) -> bool:
        """Return whether there are so many, free or not."""
        counts = dict(self.resources)
        return all([counts.get(name, 0) >= count for name, count in wanted])

    def has_free(self, wanted: Resources) -> bool:
        """Return whether so many are free."""
        return all([len(self._free.get(name, [])) >= count for name, count in wanted])

    def free(self) -> Resources:
        """Return how many of each are free; 0 is among them."""
        return tuple([(name, len(numbers)) for name, numbers in self._free.items()])

    def take(self, wanted: Resources) -> HeldUnits:
        """Return the lowest free units, which are taken from now on."""
        assert self.has_free(wanted), f"{wanted} of {self._free} are taken"
        held: list[tuple[str, tuple[int, ...]]] = []
        for name, count in wanted:
            free = self._free[name]
            held.append((name, tuple(free[:count])))
            del free[:count]
        return tuple(held)

    def give_back(self, held: HeldUnits) -> None:
        """Let units be free again."""
        for name, numbers in held:
            self._free[name] = sorted([*self._free[name], *numbers])

    def check_invariants(self, held: list[HeldUnits]) -> None:
        """Audit I12, given what all executors hold."""
        found = {name: list(numbers) for name, numbers in self._free.items()}
        for units in held:
            for name, numbers in units:
                found[name].extend(numbers)
        for name, count in self.resources:
            assert sorted(found[name]) == list(range(count)), (
                f"I12: {name} has {found[name]} of {count} units"
            )
