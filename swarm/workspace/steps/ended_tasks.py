"""Turns the ended tasks of a graph into the steps whose edges are checked."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from typing import Final, NamedTuple

from swarm.workspace.steps.records import StepRecord

_JUNCTION: Final = StepRecord((0, 0), (), "", "", is_checked=False, is_stacked=True)
"""Stands for a task that has used no file, but orders its descendants behind several steps."""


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
        runs = ended.runs or (_JUNCTION,)
        is_item = runs[0].name != runs[0].step
        step = fan_outs.setdefault((runs[0].step, parents), task) if is_item else task
        step_of[task] = step
        for run in runs:
            patterns = () if counts[step] else run.for_files
            records.append(run._replace(order=(step, counts[step]), parents=parents, for_files=patterns))
            counts[step] += 1
    return records
