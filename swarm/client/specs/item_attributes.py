"""Reads the attributes ``for_files`` and ``for_each`` of a node."""

from __future__ import annotations

import itertools
import os
import posixpath
from collections.abc import Iterable, Mapping, Sized
from typing import Any

from swarm.client.specs.sendable import checked_text
from swarm.core.errors import GraphError
from swarm.formats.documents import excerpt
from swarm.wire.fan_outs import ITEMS_MAX


def patterns_of(attributes: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the normalized patterns of ``for_files``; raises GraphError."""
    if (given := attributes.get("for_files")) is None:
        return ()
    patterns = given if isinstance(given, list | tuple) else [given]
    if not patterns or not all([one and isinstance(one, str | os.PathLike) for one in patterns]):
        raise GraphError(f"'for_files' is a pattern such as \"data/*.txt\", or a list, not {excerpt(given)}")
    texts = [checked_text(str(one).replace(os.sep, "/"), "the pattern") for one in patterns]
    for text in [one for one in texts if one.startswith(("/", "~/"))]:
        raise GraphError(f"'for_files' has {excerpt(text)}; write it relative to the current folder")
    return tuple([posixpath.normpath(one) + "/" * one.endswith("/") for one in texts])


def check_count(count: int) -> None:
    """Raise GraphError if a fan-out cannot have so many items."""
    if count > ITEMS_MAX:
        why = f"it has more than {ITEMS_MAX:,} items, which is the limit of a fan-out"
        raise GraphError(f"{why}; let each item be a list of several")


def listed(given: Iterable[Any]) -> list[Any]:
    """Return the items of ``for_each``; raises GraphError for too many, without going through them all."""
    try:
        check_count(len(given) if isinstance(given, Sized) else 0)
    except OverflowError:  # a range may be longer than a length
        check_count(ITEMS_MAX + 1)
    items = list(itertools.islice(given, ITEMS_MAX + 1))
    check_count(len(items))
    return items


def values_of(attributes: Mapping[str, Any]) -> tuple[tuple[tuple[str, ...], ...], tuple[str, ...]]:
    """Return the rows of ``for_each``, and the names of their columns; raises GraphError."""
    if (given := attributes.get("for_each")) is None:
        return (), ()
    is_list = isinstance(given, Iterable) and not isinstance(given, str | bytes | Mapping)
    if not (items := listed(given) if is_list else []):
        hint = "; a pattern for files goes into 'for_files'" * isinstance(given, str)
        raise GraphError(f"'for_each' is a list of values such as [1, 2, 3], not {excerpt(given)}{hint}")
    from swarm.exec.placeholders.fan_out import cells_of  # it loads click

    rows, columns = cells_of(items, "'for_each' has")
    return tuple([tuple([checked_text(text, "the value") for text in row]) for row in rows]), columns
