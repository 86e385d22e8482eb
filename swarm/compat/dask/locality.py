"""The ranges of the mesh's files that a node of a graph reads, so that its task runs where they are."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from typing import Any, Final

from dask._task_spec import DataNode, Task

_ITEMS_MAX: Final = 200
"""A longer list is data, not a description of what to read."""
_DEPTH_MAX: Final = 12
_ANY_END: Final = 2**40


def handles_of(node: Any) -> list[Any]:
    """Return a `swarm.fs.File` for each range that dask's readers of text and Parquet name."""
    if "swarm.fs.protocol" not in sys.modules:
        return []
    from swarm.fs import File

    return [File(path, end, start, end, "") for path, start, end in _ranges(node, False, _DEPTH_MAX)]


def _ranges(item: Any, is_parquet: bool, depth: int) -> Iterator[tuple[str, int, int]]:
    inner: Any = ()
    if isinstance(item, Task):
        inner, is_parquet = [*item.args, *item.kwargs.values()], is_parquet or _is_ours(item.func)
        if getattr(item.func, "__name__", "") == "read_block_from_file" and _is_ours(inner[0]):
            if isinstance(inner[1], int) and isinstance(inner[2], int):
                yield inner[0].path, inner[1], inner[1] + inner[2]
                return
    elif isinstance(item, DataNode):
        inner = [item.value]
    elif type(item) is dict and is_parquet and "piece" in item:
        yield str(item["piece"][0]), 0, _ANY_END
    elif type(item) in (dict, list, tuple) and len(item) <= _ITEMS_MAX:
        inner = item.values() if type(item) is dict else item
    elif type(item).__name__ == "OpenFile" and _is_ours(item) and "r" in item.mode:
        yield item.path, 0, _ANY_END
    if depth:
        for part in inner:
            yield from _ranges(part, is_parquet, depth - 1)


def _is_ours(holder: object) -> bool:
    return getattr(getattr(holder, "fs", None), "protocol", "") == "swarm"
