"""Which arguments of a call have an object in common, and so must be pickled together to keep it one."""

from __future__ import annotations

from collections.abc import Iterable
from types import FunctionType

from swarm.serialization.serialize import Reference
from swarm.serialization.stand_ins import ATOMS


def may_share(args: tuple[object, ...], kwargs: dict[str, object]) -> bool:
    """Return False if the arguments of a call are sure to have no object in common with anything."""
    kinds = set(map(type, (*args, *kwargs.values())))
    return not all([kind in ATOMS or issubclass(kind, Reference) for kind in kinds])


def sharing_groups(values: Iterable[object]) -> list[list[object]]:
    """Return the distinct values in groups, so that no mutable object is inside two groups."""
    distinct = list({id(value): value for value in values}.values())
    groups = {position: [value] for position, value in enumerate(distinct)}
    searched = [position for position, value in enumerate(distinct) if type(value) not in ATOMS]
    if len(searched) < 2:
        return list(groups.values())
    from swarm.serialization.shared_parts import objects_in  # many programs need no cloudpickle

    group_of = list(groups)
    owners: dict[int, tuple[int, object]] = {}  # the object is kept, so that no other gets its id
    for position in searched:
        found = [item for item in objects_in(distinct[position]).values() if type(item) is not FunctionType]
        met = {owners.setdefault(id(item), (position, item))[0] for item in found}
        first, *others = sorted({position, *[group_of[owner] for owner in met]})
        for other in others:
            groups[first] += groups.pop(other)
        if others:
            group_of = [first if group in others else group for group in group_of]
    return list(groups.values())
