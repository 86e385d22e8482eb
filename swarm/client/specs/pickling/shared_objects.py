"""Which arguments of a call have an object in common, and so must be pickled together to keep it one."""

from __future__ import annotations

from collections.abc import Iterable
from types import FunctionType

from swarm.client.specs.pickling.shared_arguments import NOT_SHARED, SharedArguments
from swarm.serialization.serialize import Reference
from swarm.serialization.stand_ins import ATOMS


def may_share(args: tuple[object, ...], kwargs: dict[str, object]) -> bool:
    """Return False if the arguments of a call are sure to have no object in common with anything."""
    kinds = set(map(type, (*args, *kwargs.values())))
    return not all([kind in ATOMS or issubclass(kind, Reference) for kind in kinds])


def sharing_groups(values: Iterable[object], shared: SharedArguments = NOT_SHARED) -> list[list[object]]:
    """Return the distinct values in groups, so that no mutable object is inside two groups."""
    distinct = list({id(value): value for value in values}.values())
    groups = {position: [value] for position, value in enumerate(distinct)}
    searched = [position for position, value in enumerate(distinct) if type(value) not in ATOMS]
    if len(searched) > 1:
        searched = [position for position in searched if not _is_large_and_apart(distinct, position, shared)]
    if len(searched) < 2:
        return list(groups.values())
    group_of = list(groups)
    owners: dict[int, tuple[int, object]] = {}  # the object is kept, so that no other gets its id
    for position in searched:
        found = _mutable_objects(distinct[position], shared).values()
        met = {owners.setdefault(id(item), (position, item))[0] for item in found}
        first, *others = sorted({position, *[group_of[owner] for owner in met]})
        for other in others:
            groups[first] += groups.pop(other)
        if others:
            group_of = [first if group in others else group for group in group_of]
    return list(groups.values())


def _is_large_and_apart(values: list[object], position: int, shared: SharedArguments) -> bool:
    """Return True if a value is in no group with the others, and that is known without going through it."""
    value = values[position]
    if not shared.is_large(value):
        return False
    others = values[:position] + values[position + 1 :]
    return not shared.hold_any(others, _mutable_objects(value, shared).keys())


def _mutable_objects(value: object, shared: SharedArguments) -> dict[int, object]:
    def search() -> dict[int, object]:
        return {key: item for key, item in shared.objects_in(value).items() if type(item) is not FunctionType}

    return shared.once(value, "mutable objects", search)
