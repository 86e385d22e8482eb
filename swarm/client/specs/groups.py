"""Groups of results as arguments of tasks: `swarm.shuffle.group`."""

from __future__ import annotations

import operator
from collections.abc import Iterable
from typing import Any, Final, final

from swarm.serialization.serialize import Reference


@final
class Members(Reference):
    """Stands for a group while a call is pickled; `number` is that of the slice, None for whole results.

    With `most`, its one reference is the join of a fan-out, and it has all further inputs up to so many.
    """

    __slots__ = ("most", "number", "references")

    def __init__(self, references: tuple[Reference, ...], number: int | None, most: int = 0) -> None:
        self.most: Final = most
        self.references: Final = references
        self.number: Final = number

    def __repr__(self) -> str:
        return repr(Group(self))


@final
class Group:
    """The results of several tasks as one argument; see :func:`group`. It keeps them in the mesh."""

    __slots__ = ("members",)
    __iter__ = None  # else `__getitem__` would make it look like an endless sequence

    def __init__(self, members: Members) -> None:
        self.members: Final = members

    def __getitem__(self, number: int) -> Group:
        """Return the group of one slice, or output, of each member.

        Raises:
            TypeError: the number is no whole number from 0, or a slice has been chosen already.
        """
        if self.members.number is not None:
            raise TypeError(f"{self!r} has no slices; index the group that group() returned")
        if not hasattr(number, "__index__") or operator.index(number) < 0:
            raise TypeError(f"the slices of a group are numbered from 0, not {number!r}")
        return Group(Members(self.members.references, operator.index(number)))

    def __len__(self) -> int:
        return len(self.members.references)

    def __reduce__(self) -> Any:
        return (operator.getitem, ((self.members,), 0)) if self.members.references else (tuple, ())

    def __repr__(self) -> str:
        which = "" if self.members.number is None else f"slice {self.members.number} of a "
        return f"<{which}group of {len(self)}>"


def group(futures: Iterable[Any]) -> Group:
    """Return the results of several tasks as one argument, of which ``[r]`` is slice r of each.

    ::

        maps = [mesh.options(slices=16).submit(split, block) for block in blocks]
        parts = group(maps)
        sums = [mesh.submit(merge, parts[r]) for r in range(16)]

    The task receives a sequence with one value per member, in order. It loads a value each time that it is
    read, so the task need not hold them all. ``open(i)`` returns bytes or a staged file as a binary stream.

    Args:
        futures: futures, tasks that are not submitted yet, or :func:`swarm.result_of` in a graph.

    Raises:
        TypeError: a member is anything else.
    """
    references = tuple(futures)
    for one in references:
        if not isinstance(one, Reference):
            raise TypeError(
                f"a group consists of futures, not of a {type(one).__name__}; use mesh.put(value)"
            )
    return Group(Members(references, None))
