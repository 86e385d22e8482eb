"""Turns the ended tasks of a graph or map into the steps whose edges are checked."""

from __future__ import annotations

import posixpath
from collections import Counter, defaultdict
from collections.abc import Mapping
from typing import NamedTuple

from swarm.workspace.steps.layers import REMOVED
from swarm.workspace.steps.records import BLANK, StepRecord


class EndedTask(NamedTuple):
    """The numbers of the tasks that it needs, and its records; none if it has used no file."""

    parents: tuple[int, ...]
    runs: tuple[StepRecord, ...]


def with_edges(tasks: Mapping[int, EndedTask]) -> list[StepRecord]:
    """Return the records of some tasks, whose numbers are above their parents'.

    All items of a fan-out are one step, which has the number of its first task. A task that has used no
    file is left out where that keeps the order of the others, so it costs no memory.
    """
    step_of: dict[int, int] = {}  # the step that a task is, or the only one that it follows
    fan_outs: dict[tuple[str, tuple[int, ...]], int] = {}
    counts = Counter[int]()
    records = []
    for task in sorted(tasks):
        ended = tasks[task]
        parents = tuple({step_of[parent]: None for parent in ended.parents if parent in step_of})
        if not ended.runs and len(parents) <= 1:
            if parents:
                step_of[task] = parents[0]
            continue
        runs = ended.runs or (BLANK,)  # it orders its descendants behind several steps
        is_item = runs[0].name != runs[0].step
        step = fan_outs.setdefault((runs[0].step, parents), task) if is_item else task
        step_of[task] = step
        for run in runs:
            patterns = () if counts[step] else run.for_files
            records.append(run._replace(order=(step, counts[step]), parents=parents, for_files=patterns))
            counts[step] += 1
    return records


def as_items(tasks: Mapping[int, tuple[str, StepRecord]]) -> list[StepRecord]:
    """Return the records of a map's tasks as those of one fan-out, given each with its name by its number."""
    # All have listed the same names, and only those that are removed have to be known.
    removed = defaultdict[str, dict[str, bool]](dict)
    for _, record in tasks.values():
        for name, (kind, _, _) in record.changes.items():
            if kind == REMOVED:
                folder, last = posixpath.split(name)
                removed[folder or "."][last] = False
    return [
        record._replace(
            order=(0, number),
            step="map",
            name=name,
            listed={folder: removed[folder] for folder in record.listed},
        )
        for number, (name, record) in tasks.items()
    ]
