"""The variables that a program has declared to be each worker's own."""

from __future__ import annotations

import sys
from collections.abc import Collection
from typing import Final, cast

from swarm.core.errors import ConfigError

declared: Final[set[str]] = set()


def per_worker(*names: str) -> None:
    """Declare that each worker may have its own version of some variables, such as a memo table.

    A task of a graph that changes them then stays on its node. Neither the script nor a task in another
    process sees the change.

    Args:
        names: as swarm's message has them, such as ``"MEMO"``, ``"helper.MEMO"`` or ``"self.cache"``. A
            module may leave out its own name.

    Raises:
        ConfigError: one is no such name.
    """
    module = sys._getframe(1).f_globals.get("__name__")
    for name in cast("tuple[object, ...]", names):
        if not isinstance(name, str) or not all(map(str.isidentifier, name.split("."))):
            raise ConfigError('per_worker takes the names of variables in quotes, as in per_worker("MEMO")')
        declared.update([name] if module == "__main__" else [name, f"{module}.{name}"])


def is_among(label: str, names: Collection[str]) -> bool:
    """Return whether a variable has one of some names, or is an attribute of one that has."""
    while label and label not in names:
        label = label.rpartition(".")[0]
    return bool(label)
