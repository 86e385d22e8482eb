"""Replaces the references among the arguments of a task."""

from __future__ import annotations

import copy
from collections.abc import Callable
from dataclasses import replace
from typing import Any, TypeAlias

from swarm.client.specs.groups import Group, Members
from swarm.client.specs.tasks import Call, Program
from swarm.client.specs.variants import Variant
from swarm.serialization.serialize import Reference
from swarm.serialization.stand_ins import ATOMS
from swarm.state.contents import contents_of

Replace: TypeAlias = Callable[[Reference], Any]


class Replacer:
    """Keeps all that holds no reference as it is, since a task in the script may have to change it."""

    def __init__(self) -> None:
        self._inside: dict[int, tuple[object, list[Reference]]] = {}

    def references_in(self, value: object) -> list[Reference]:
        """Return those in one argument, at any depth."""
        if type(value) in ATOMS:
            return []
        if isinstance(value, Reference):
            return [value]
        if id(value) not in self._inside:
            self._inside[id(value)] = value, contents_of(value, ()).references
        return self._inside[id(value)][1]

    def in_work(self, work: Call | Program, new: Replace) -> Call | Program:
        """Return a task with other references."""
        if isinstance(work, Call):
            args = tuple([self.in_value(value, new) for value in work.args])
            kwargs = {name: self.in_value(value, new) for name, value in work.kwargs.items()}
            return replace(work, args=args, kwargs=kwargs)

        def one(value: Any) -> Any:
            return new(value) if isinstance(value, Reference) else value

        variants = [
            Variant(
                old.condition, [*map(one, old.argv)], {at: one(v) for at, v in old.inputs.items()}, old.env
            )
            for old in work.variants
        ]
        return replace(
            work,
            argv=list(map(one, work.argv)),
            inputs={path: one(value) for path, value in work.inputs.items()},
            stdin=one(work.stdin),
            executor=one(work.executor),
            variants=variants,
        )

    def in_value(self, value: Any, new: Replace) -> Any:
        """Return an argument with other references."""
        if not (references := self.references_in(value)):
            return value
        kind = type(value)
        if isinstance(value, Reference):
            return new(value)
        if kind is Group:
            members = new(value.members)
            return Group(members) if type(members) is Members else members
        if kind in (list, tuple, set, frozenset):
            return kind([self.in_value(item, new) for item in value])
        if kind is dict:
            return {key: self.in_value(item, new) for key, item in value.items()}
        return copy.deepcopy(value, {id(reference): new(reference) for reference in references})
