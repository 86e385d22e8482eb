"""The arguments that several tasks of a graph have, so that each is gone through a few times in all.

None of the user's code runs while a graph is built, so what was found out about an object stays true.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Mapping
from collections.abc import Set as AbstractSet
from typing import TYPE_CHECKING, Any, Final, TypeVar, cast, final

from swarm.client.specs.groups import Group
from swarm.serialization.caching.repeated_values import RepeatedValues
from swarm.serialization.serialize import Reference
from swarm.serialization.stand_ins import ATOMS

if TYPE_CHECKING:
    from swarm.serialization.shared_parts import Objects

_T = TypeVar("_T")
_COLLECTIONS: Final = (list, tuple, set, frozenset)


@final
class SharedArguments:
    """Those of the tasks that import the same modules; one that is not `is_on` remembers nothing.

    A value is *large* once an earlier task has needed an object of its own for it, because no call that has
    it fits into a message.

    Attributes:
        digests: for the keys of the tasks.
    """

    def __init__(self, is_on: bool) -> None:
        self.digests: Final = RepeatedValues() if is_on else None
        # These keep their objects, so that no others get the same ids.
        self._searched: Final[dict[int, tuple[bool, object]]] = {}
        self._large: Final[dict[int, object]] = {}
        self._named: Final[dict[Hashable, list[object]]] = {}
        self._facts: Final[dict[tuple[int, Hashable], object]] = {}

    def note_call(self, values: Iterable[object]) -> None:
        """Take the arguments of the next task."""
        if self.digests is None:
            return
        for value in values:
            if isinstance(value, Reference):
                self.digests.note(Reference)  # which stands for each of them in a digest
            elif type(value) not in ATOMS:
                self.digests.note(value)

    def with_references(self, values: list[object]) -> list[object]:
        """Return some arguments, without those that are known to be or to list no reference or group."""
        if self.digests is None:
            return values
        return [value for value in values if type(value) not in ATOMS and self._has_reference(value)]

    def _has_reference(self, value: object) -> bool:
        if isinstance(value, Reference):
            return True
        if id(value) not in self._searched:
            self._searched[id(value)] = (_search_for_reference(value), value)
        return self._searched[id(value)][0]

    def note_large(self, value: object) -> None:
        """Take that a value is large."""
        if self.digests is not None:
            self._large[id(value)] = value

    def is_large(self, value: object) -> bool:
        """Return whether a value is known to be large."""
        return id(value) in self._large

    def has_large(self, values: Iterable[object]) -> bool:
        """Return whether one of some values is."""
        return bool(self._large) and any(map(self.is_large, values))

    def once(self, value: object, question: Hashable, answer: Callable[[], _T]) -> _T:
        """Return an answer about a value; for a large one, that which the question has got before."""
        if not self.is_large(value):
            return answer()
        key = (id(value), question)
        if key not in self._facts:
            self._facts[key] = answer()
        return cast("_T", self._facts[key])

    def name_of(self, items: list[object]) -> Hashable:
        """Return a question that is equal only for lists of the very same objects."""
        name = tuple(map(id, items))
        if self._large:
            self._named.setdefault(name, items)
        return name

    def objects_in(self, value: object) -> Objects:
        """Do what `swarm.serialization.shared_parts.objects_in` does."""
        from swarm.serialization.shared_parts import objects_in  # many programs need no cloudpickle

        return self.once(value, "objects", lambda: objects_in(value))

    def hold_any(self, values: Iterable[Any], ids: AbstractSet[int]) -> bool:
        """Return whether one of some objects is inside some values."""
        large: list[object] = []
        others: list[object] = []
        for value in values:
            (large if self.is_large(value) else others).append(value)
        return not all([self.objects_in(value).keys().isdisjoint(ids) for value in (others, *large)])


def _search_for_reference(value: object) -> bool:
    stack = [value]
    seen: dict[int, object] = {}
    while stack:
        item = stack.pop()
        if type(item) in ATOMS or id(item) in seen:
            continue
        seen[id(item)] = item
        if isinstance(item, (Reference, Group)):
            return True
        if isinstance(item, _COLLECTIONS):
            stack.extend(item)
        elif isinstance(item, Mapping):
            stack.extend(item.values())
    return False


NOT_SHARED: Final = SharedArguments(is_on=False)
