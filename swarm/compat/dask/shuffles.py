"""Turns dask's default shuffle, which needs a folder that all tasks share, into a shuffle by tasks.

dask chooses the method before it calls a scheduler. The new tasks call only functions of dask and toolz.
"""

from __future__ import annotations

import math
import operator
import sys
import uuid
from collections import defaultdict
from collections.abc import Callable, Hashable
from functools import partial
from typing import Any, Final

import toolz
from dask._task_spec import List, Task, TaskRef
from dask.tokenize import tokenize

from swarm.compat.dask.graphs import Graph, expose_calls, has_prefix, needed, source_of

_BRANCHES_MAX: Final = 32
_DISK: Final = ("partd-", "zpartd-")
_P2P: Final = "shuffle-barrier-"
"""Prefixes of keys that only these methods have."""

Split = Callable[[Any, int, int], Any]
"""Given rows, divisor and count, returns the task that groups rows by ``partition // divisor % count``."""


def with_task_shuffles(graph: Graph, wanted: set[Hashable]) -> Graph:
    """Return a graph in which no shuffle uses the disk.

    Raises:
        ValueError: it has a shuffle that works only on dask.distributed, or one that is not understood.
    """
    if any(has_prefix(key, _DISK) for key in graph):
        if "dask.bag.core" in sys.modules:
            _replace_in_bags(graph)
        if "dask.dataframe.shuffle" in sys.modules:
            _replace_in_frames(graph)
        graph = needed(graph, wanted)
    for key in graph:
        if has_prefix(key, (*_DISK, _P2P)):
            raise ValueError(
                f"the shuffle method {'p2p' if has_prefix(key, _P2P) else 'disk'!r} does not work on a mesh; "
                f"call dask.config.set({{'dataframe.shuffle.method': 'tasks'}}) before you build collections"
            )
    return graph


def _replace_in_bags(graph: Graph) -> None:
    from dask.bag.core import collect, partition

    def split(rows: Any, divisor: int, count: int) -> Any:
        digit = toolz.compose_left(operator.itemgetter(0), divisor.__rfloordiv__, count.__rmod__)
        return Task(None, toolz.groupby, digit, rows)

    for writers, readers in _shuffles(graph, (partition, 3), (collect, 2)):
        grouper, _, count, *_ = writers[0].args
        get_key = grouper if callable(grouper) else toolz.itertoolz.getter(grouper)
        number = toolz.compose_left(get_key, tokenize, partial(int, base=16), count.__rmod__)
        tagged = [Task(None, map, toolz.juxt(number, toolz.identity), one.args[1]) for one in writers]
        buckets = _add_stages(graph, tagged, count, split, toolz.compose_left(toolz.concat, list))
        for key in readers:
            rows = Task(None, toolz.pluck, 1, buckets[source_of(graph, graph[key].args[1])])
            graph[key] = Task(key, toolz.compose_left(toolz.groupby, dict.items, list), grouper, rows)


def _replace_in_frames(graph: Graph) -> None:
    from dask.dataframe.core import _concat
    from dask.dataframe.dask_expr._shuffle import DiskShuffle
    from dask.dataframe.dispatch import group_split_dispatch
    from dask.dataframe.shuffle import collect

    def split(column: object, rows: Any, divisor: int, count: int) -> Any:
        steps = (partial(toolz.flip, operator.floordiv, divisor), partial(toolz.flip, operator.mod, count))
        digits = toolz.compose_left(operator.itemgetter(column), operator.attrgetter("values"), *steps)
        return Task(None, group_split_dispatch, rows, Task(None, digits, rows), count)

    write = DiskShuffle._shuffle_group  # noqa: SLF001 - it is in the graph
    for writers, readers in _shuffles(graph, (write, 3), (collect, 0)):
        _, column, parts, _ = [source_of(graph, one) for one in writers[0].args]
        frames = [one.args[0] for one in writers]
        buckets = _add_stages(graph, frames, max(parts) + 1, partial(split, column), _concat)
        for key in readers:
            part = source_of(graph, graph[key].args[1])
            is_own = Task(None, operator.eq, Task(None, operator.getitem, buckets[part], column), part)
            graph[key] = Task(key, operator.getitem, buckets[part], is_own)


def _shuffles(
    graph: Graph, write: tuple[object, int], read: tuple[object, int]
) -> list[tuple[list[Any], list[Hashable]]]:
    """Return of each shuffle the tasks that write, in the order of partitions, and the keys that read.

    `write` and `read` are the function of such tasks, and the position of the folder among its arguments.
    """
    keys: dict[tuple[int, object], list[Any]] = defaultdict(list)
    for key in expose_calls(graph, [write[0], read[0]]):
        for function, position in (write, read):
            if graph[key].func is function:
                keys[id(source_of(graph, graph[key].args[position])), function].append(key)
    return [
        (
            [graph[key] for key in sorted(writers, key=lambda key: key[1:] if type(key) is tuple else ())],
            keys[folder, read[0]],
        )
        for (folder, function), writers in list(keys.items())
        if function is write[0]
    ]


def _add_stages(graph: Graph, inputs: list[Any], count: int, split: Split, concat: object) -> list[Any]:
    """Add a shuffle in stages, as dask's method "tasks" is; return at least `count` buckets.

    Each stage sorts by one digit of the partition's number, so bucket `b` gets the rows of partition `b`.
    """
    size, token = max(len(inputs), count, 2), uuid.uuid4().hex
    stages = math.ceil(math.log(size, _BRANCHES_MAX))
    base = next(base for base in range(2, _BRANCHES_MAX + 2) if base**stages >= size)
    level = dict(enumerate(inputs))
    for stage in range(stages):
        divisor = base**stage
        pieces: dict[int, list[Any]] = defaultdict(list)
        for slot in sorted(level):
            group = (f"group-shuffle-{token}", stage, slot)
            graph[group] = split(level[slot], divisor, base)
            for digit in range(base):
                piece = (f"split-shuffle-{token}", stage, slot, digit)
                graph[piece] = Task(piece, dict.get, TaskRef(group), digit, ())
                pieces[slot + (digit - slot // divisor % base) * divisor].append(TaskRef(piece))
        level = {slot: TaskRef((f"shuffle-{token}", stage, slot)) for slot in pieces}
        for slot, joined in level.items():
            graph[joined.key] = Task(joined.key, concat, List(*pieces[slot]))
    return [level[slot] for slot in sorted(level)]
