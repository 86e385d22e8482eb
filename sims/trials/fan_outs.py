"""The job of the shape "fan-out", and what its tasks must give, computed here from scratch.

It has two lists of different lengths, so its indexes have gaps. Each item of the first passes two tasks, each
of the second one task. A last task needs both collectors. With an odd `reuse_seed`, the client expects the
items of the first list in another order, with one more and one less, and offers results for them.
"""

from __future__ import annotations

import itertools
from hashlib import blake2b
from typing import Final, NamedTuple

from sims.client import simulated_task
from sims.mesh.executors import SPLIT, item_of, simulated_output
from sims.trials.case import JobPlan
from swarm.wire.facts import REUSED, Completion, Output, digest_of_inputs
from swarm.wire.fan_outs import ROOT_MARK, TABLE, TEMPLATE_TAG
from swarm.wire.job_part import JobPart, TaskOptions, TaskSpec
from swarm.wire.messages import KIND_FOREIGN

SHAPE: Final = "fan-out"
_STATIC_COUNT: Final = 12
_COLUMN_COUNT: Final = 5
_SMALL: Final = 8


class Expected(NamedTuple):
    """A task that runs: its name, the digests of its inputs, and its first output."""

    name: str
    inputs: list[bytes]
    output: Output


def parts_of(plan: JobPlan) -> list[JobPart]:
    """Return the parts of the job."""
    plain = TaskOptions(cpus=plan.cpus, retries=plan.retries)
    marked = TaskOptions(cpus=plan.cpus, retries=plan.retries, tags=(TEMPLATE_TAG,))
    identities = b"".join([item_of(0, number).digest[:-3] + bytes(3) for number in _expected_items(plan)])

    def task(name: str, inputs: list[int], options: TaskOptions, is_kept: bool = False) -> TaskSpec:
        return simulated_task(name, plan.task_s, [plan.size_bytes], inputs, is_kept, options)

    def mark(payload: bytes, inputs: list[int]) -> TaskSpec:
        return TaskSpec(KIND_FOREIGN, "mark", -1, payload, inputs, 1, marked, False)

    tasks = [
        *[
            simulated_task(SPLIT, plan.task_s, [_SMALL, count, _SMALL], [], False, plain)
            for count in _counts(plan)
        ],
        mark(ROOT_MARK + identities, [0, TABLE]),
        task("fit[*]", [2, 0, 0, 0], marked),
        task("plot[*]", [3, 0], marked),
        mark(ROOT_MARK, [1, TABLE]),
        task("other[*]", [5, 0, 1, 0], marked),
        mark(b"", [4, 0]),
        task("plot", [7, 0], plain, True),
        mark(b"", [6, 0]),
        task("other", [9, 0], plain, True),
        task("report", [8, 0, 10, 0], plain, True),
    ]
    bounds = [number * len(tasks) // plan.parts for number in range(plan.parts + 1)]
    return [
        JobPart(first, {} if first else {"name": SHAPE}, tasks[first:end])
        for first, end in itertools.pairwise(bounds)
    ]


def tasks_of(plan: JobPlan, job: bytes) -> dict[int, Expected]:
    """Return the tasks that run, by index."""
    tasks: dict[int, Expected] = {}

    def add(index: int, name: str, inputs: list[bytes], size: int = plan.size_bytes) -> bytes:
        tasks[index] = Expected(name, inputs, simulated_output(job, index, 0, size, b"".join(inputs)))
        return tasks[index].output.digest

    waits = [add(index, SPLIT, [], _SMALL) for index in (0, 1)]
    counts = _counts(plan)
    expected = _expected_items(plan)
    slots = expected + [number for number in range(counts[0]) if number not in expected]
    plots = []
    for number in range(counts[0]):
        first = _STATIC_COUNT + slots.index(number) * _COLUMN_COUNT
        fitted = add(first + 1, f"fit[{number}]", [item_of(0, number).digest, waits[0]])
        plots.append(add(first + 2, f"plot[{number}]", [fitted]))
    others = [
        add(
            _STATIC_COUNT + number * _COLUMN_COUNT + 4,
            f"other[{number}]",
            [item_of(1, number).digest, waits[1]],
        )
        for number in range(counts[1])
    ]
    joins = [blake2b(b"".join(members), digest_size=16).digest() for members in (plots, others)]
    add(11, "report", [add(8, "plot", joins[:1]), add(10, "other", joins[1:])])
    return tasks


def index_count(plan: JobPlan) -> int:
    """Return a number above all indexes of the job."""
    return _STATIC_COUNT + (max(_counts(plan)) + 2) * _COLUMN_COUNT


def offers_of(plan: JobPlan, job: bytes) -> list[Completion]:
    """Return the results of the expected items of the first list; the last of them does not come."""
    slots = len(_expected_items(plan))
    tasks = tasks_of(plan, job)
    indexes = [_STATIC_COUNT + slot * _COLUMN_COUNT + column for slot in range(slots) for column in (1, 2)]
    void = Expected("", [], simulated_output(job, 0, 0, _SMALL, b"gone"))
    found = [(index, tasks.get(index, void)) for index in indexes]
    return [
        Completion(index, 1, REUSED, digest_of_inputs(task.inputs), 0.0, [task.output], None)
        for index, task in found
        if task.output.data is not None
    ]


def _counts(plan: JobPlan) -> tuple[int, int]:
    return 2 * plan.width + 1, plan.width


def _expected_items(plan: JobPlan) -> list[int]:
    count = _counts(plan)[0]
    return [*reversed(range(1, count)), count] if plan.reuse_seed % 2 else []
