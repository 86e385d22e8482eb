"""Making a class of the project again, still without what is in it.

What its ``class`` statement did has been done, and the outcome travels: attributes, entries in registries. So
the project's own ``__init_subclass__`` and metaclasses do not run again; they would see an empty class, miss
their keywords, and register it twice. Those of installed classes do run: what they keep does not travel.

What this module's functions are called stands in pickles: they keep their names.
"""

from __future__ import annotations

import contextlib
import enum
import os
import sys
import threading
import types
import typing
from collections.abc import Iterator
from typing import Any, NamedTuple

from cloudpickle import cloudpickle as tracking

from swarm.serialization.modules.local_modules import LOCAL_MODULES
from swarm.serialization.sent_modules import imported_class

_making = threading.RLock()
if hasattr(os, "register_at_fork"):  # another thread may hold it
    os.register_at_fork(after_in_child=lambda: globals().update(_making=threading.RLock()))


class Outline(NamedTuple):
    """What a class is made of at first.

    Attributes:
        key: by which cloudpickle knows it in all processes.
        name, bases: as in its statement.
        metaclass: its own.
        maker: the nearest installed one among the bases of that.
        hooked: its bases of the project that have an ``__init_subclass__``.
        first: what must be in it from the start.
    """

    key: str
    name: str
    bases: tuple[Any, ...]
    metaclass: type
    maker: Any
    hooked: list[type]
    first: dict[str, Any]


def is_installed(item: object) -> bool:
    """Return whether a module, or something defined in one, travels by its name.

    The modules that the program has registered with cloudpickle travel by value, as those of the project do.
    """
    found = (item,) if isinstance(item, types.ModuleType) else tracking._lookup_module_and_qualname(item)  # noqa: SLF001 - None if pickle would not find it
    if found is None or LOCAL_MODULES.is_local(found[0].__name__):
        return False
    return tracking._should_pickle_by_reference(found[0])  # noqa: SLF001 - it knows what is registered


def outline_of(kind: type) -> tuple[Any, ...]:
    """Return the fields of the `Outline` of a class."""
    metaclass, name, bases, first, key, _ = tracking._class_getnewargs(kind)  # noqa: SLF001 - and its key
    own = vars(kind)
    first["__qualname__"] = kind.__qualname__
    if "__slots__" in own and "_field_defaults" not in own:  # `NamedTuple` refuses them
        first["__slots__"] = own["__slots__"]
    if "__name__" in own:  # of its instances; setting it later would rename the class
        first["__name__"] = own["__name__"]
    if typing.is_typeddict(kind):  # it has the keys of its bases itself, and Python 3.11 forgets those
        bases = (typing.TypedDict, *[base for base in bases if typing.get_origin(base) is typing.Generic])
    maker = next(filter(is_installed, metaclass.__mro__))
    hooked = [
        base for base in kind.__mro__[1:] if "__init_subclass__" in vars(base) and not is_installed(base)
    ]
    return key, name, bases, metaclass, maker, hooked, first


def make_class(*fields: Any) -> type:
    """Return the class of an `Outline`: the one that is here already, or a new one."""
    outline = Outline(*fields)
    with _making:
        known = _known(outline)
        return _made(outline, outline.first) if known is None else known


def members_of(kind: Any) -> dict[str, tuple[object, tuple[Any, ...]]]:
    """Return the value of each member of an enumeration, and what its plain type makes it of."""
    plain = kind._member_type_
    found: dict[str, tuple[object, tuple[Any, ...]]] = {}
    for name, member in kind.__members__.items():
        value = member._value_
        if plain.__new__ is object.__new__:
            found[name] = value, ()
        elif hasattr(plain, "__getnewargs__"):
            found[name] = value, plain.__getnewargs__(member)
        else:
            make, arguments, *_ = plain.__reduce__(member)
            found[name] = value, arguments if make is kind else (value,)
    return found


def make_enum(plain: Any, members: dict[str, tuple[object, tuple[Any, ...]]], *fields: Any) -> type:
    """Return an enumeration as `make_class` would, with members that its own methods have no part in."""
    outline = Outline(*fields)
    coming = iter(members.values())

    def make_member(kind: type, *_given: object) -> object:
        value, arguments = next(coming)
        member = plain.__new__(kind, *arguments)
        if issubclass(plain, (dict, list, set)):
            plain.__init__(member, *arguments)
        vars(member)["_value_"] = value
        return member

    first = {**outline.first, "__new__": make_member, "__init__": lambda *_given: None}
    first.update({name: enum.member(value) for name, (value, _) in members.items()})
    with _making:
        kind = _known(outline)
        if kind is None:
            kind = _made(outline, first)
            for name in ("__init__", "__new_member__", "_new_member_"):
                delattr(kind, name)
        return kind


def class_of_key(key: str) -> type | None:
    """Return the class that has travelled under a key, None if this process has none."""
    return tracking._DYNAMIC_CLASS_TRACKER_BY_ID.get(key)  # noqa: SLF001 - nothing else tells it


def key_of_class(kind: type) -> str:
    """Return the key under which a class travels.

    It is cloudpickle's own, so that bytes which the program pickles itself load as the same class.
    """
    return tracking._get_or_create_tracker_id(kind)  # noqa: SLF001 - nothing else tells it


def _known(outline: Outline) -> type | None:
    first = outline.first
    return class_of_key(outline.key) or imported_class(first.get("__module__"), first.get("__qualname__"))


def _made(outline: Outline, first: dict[str, Any]) -> type:
    bases = types.resolve_bases(outline.bases)
    metaclass, maker = outline.metaclass, outline.maker
    if maker is metaclass:  # its bases may ask for another, as `NamedTuple` does
        maker = metaclass = types.prepare_class(outline.name, bases, {"metaclass": maker})[0]
    space = maker.__prepare__(outline.name, bases)
    if bases is not outline.bases:
        space["__orig_bases__"] = outline.bases
    for name, value in first.items():
        space[sys.intern(name)] = value
    with _without_hooks(outline.hooked):
        kind: type = maker.__new__(metaclass, outline.name, bases, space)
    if isinstance(kind, metaclass):
        maker.__init__(kind, outline.name, bases, space)
    tracking._lookup_class_or_track(outline.key, kind)  # noqa: SLF001 - so that it is made once
    return kind


@contextlib.contextmanager
def _without_hooks(bases: list[type]) -> Iterator[None]:
    """Take ``__init_subclass__`` out of classes for a while: Python has no way to make a class without it."""
    hooks = [(base, vars(base)["__init_subclass__"]) for base in bases if "__init_subclass__" in vars(base)]
    for base, _ in hooks:
        type.__delattr__(base, "__init_subclass__")
    try:
        yield
    finally:
        for base, hook in hooks:
            type.__setattr__(base, "__init_subclass__", hook)
