"""Jobs of trials: shapes of task graphs, and the answer that each must give, computed here from scratch."""

from __future__ import annotations

from collections.abc import Callable
from hashlib import blake2b
from typing import Final

from sims.checkpointing import Checkpointing
from sims.client import Rest, simulated_task
from sims.lending import Lender
from sims.mesh import executors
from sims.trials import fan_outs
from sims.trials.case import JobPlan
from swarm.core.durability import Durability
from swarm.core.resources import resources_of
from swarm.wire.facts import Output
from swarm.wire.job_part import GROUP_TAG, LENT, JobPart, TaskOptions, TaskSpec, data_payload
from swarm.wire.messages import ENCODING_RAW, INLINE_SIZE_MAX, KIND_DATA, KIND_GROUP, KIND_SCRIPT
from swarm.wire.validation import RUNS_MAX, Validation

PRINTED_BYTES: Final = 10
SLICES: Final = 3


def parts_of(plan: JobPlan) -> list[JobPart]:
    """Return the parts of a planned job; every task's output is a result, or needed in a later part."""
    if plan.script:  # it ends when `sims.trials.scripts` says so
        payload = simulated_task("script", 1e6, [PRINTED_BYTES], []).payload
        script = TaskSpec(KIND_SCRIPT, "script", -1, payload, [], 1, TaskOptions(cpus=0.0), True)
        return [JobPart(0, {"name": "script"}, [script])]
    if plan.shape == fan_outs.SHAPE:
        return fan_outs.parts_of(plan)
    needs, groups = needs_of(plan), groups_of(plan)
    resources = resources_of(plan.resources, "resources")
    options = TaskOptions(
        cpus=plan.cpus,
        memory_bytes=plan.memory_bytes,
        retries=plan.retries,
        resources=resources,
        is_speculative=plan.is_speculative,
        validation=_validation_of(plan),
    )
    tasks: list[TaskSpec] = []
    pinned = [TaskOptions(cpus=plan.cpus, tags=(f"node={name}",)) for name in plan.pins]
    later = needed_later(plan) if plan.is_session else []
    later += held_tasks(plan) if plan.checkpoints else []
    for number, producers in enumerate(needs):
        if number in brought_tasks(plan):
            payload = data_payload(_brought(plan.brought_bytes))
            tasks.append(TaskSpec(KIND_DATA, "data", -1, payload, [], 1, TaskOptions(), number in later))
            continue
        inputs = [value for producer in producers for value in (producer, 0)]
        if number in groups:
            payload, count = (b"\1", SLICES) if plan.shape == "shuffle" else (b"", 1)
            wishes = TaskOptions(tags=(GROUP_TAG,))
            tasks.append(TaskSpec(KIND_GROUP, "group", -1, payload, inputs, count, wishes, number in later))
            continue
        if plan.shape == "shuffle" and producers and producers[0] in groups:
            inputs[1] = number % SLICES
        fails = plan.fails and number == middle_task(plan)
        # Results of inner tasks are kept only where their digests are to be compared.
        is_kept = (
            plan.is_random or number == len(needs) - 1 or plan.shape in ("bag", "map") or number in later
        )
        name = f"{plan.shape}{number % 3}"
        tasks.append(
            simulated_task(
                name,
                plan.task_s,
                [plan.size_bytes, PRINTED_BYTES] if plan.prints or plan.is_compared else [plan.size_bytes],
                inputs,
                is_kept,
                pinned[number] if number < len(pinned) else options,
                fails,
                plan.is_random,
                plan.waits,
                argument_bytes=plan.argument_bytes,
            )
        )
    meta: dict[str, object] = {"name": plan.shape}
    if plan.submitter:
        meta.update(submitter=plan.submitter, priority=plan.priority)
    if plan.is_session:
        meta["session"] = True
    parts: list[JobPart] = []
    for first, end in _bounds(plan):
        own = {} if first else meta
        parts.append(JobPart(first, {**own, LENT: True} if plan.lends else own, tasks[first:end]))
    return parts


def _validation_of(plan: JobPlan) -> Validation | None:
    if not plan.quorum:
        return None
    copies = 1 if plan.is_adaptive else max(plan.quorum, plan.copies)
    comparer = b"first outputs" if plan.is_compared else b""
    return Validation(plan.quorum, copies, 1, RUNS_MAX, plan.deadline_s, plan.is_adaptive, False, comparer)


def rest_of(plan: JobPlan, parts: list[JobPart]) -> Rest:
    """Return what the client has to say of a planned job after its first part."""
    brought: dict[int, tuple[bytes, int]] = {}
    if plan.brought_bytes > INLINE_SIZE_MAX:
        output = _brought(plan.brought_bytes)
        brought = dict.fromkeys(brought_tasks(plan), (output.digest, output.size))
    if plan.lends:
        inputs = {task: (at, *brought[task]) for at, part in enumerate(parts) for task in part.lent_tasks()}
        durability = Durability.SESSION if plan.is_session else Durability.LENT
        lender = Lender(durability, inputs, plan.host if plan.is_on_host else -1)
        return Rest(parts[1:], plan.pause_s, plan.is_session, lender=lender)
    if plan.checkpoints:
        return Rest(parts[1:], plan.pause_s, True, brought, [], Checkpointing(_last_uses(plan)))
    last = task_count(plan) - 1
    # Who submits a job as a whole holds nothing of it; a session holds what its later tasks need.
    is_held = plan.is_session and not plan.is_random and plan.shape != "bag"
    released = needed_later(plan) if is_held else []
    return Rest(
        parts[1:], plan.pause_s, plan.is_session, brought, [task for task in released if task != last]
    )


def lent_calls_of(plan: JobPlan, parts: list[JobPart]) -> list[int]:
    """Return the calls that a session lends: behind its first part, kept, and with only data as inputs."""
    data = brought_tasks(plan)
    return [
        task
        for part in (parts[1:] if plan.is_session and plan.argument_bytes else [])
        for task, spec in enumerate(part.tasks, part.first_task)
        if spec.is_kept and spec.output_count == 1 and task not in data
        if all([source in data for source in spec.inputs[::2]])
    ]


def brought_tasks(plan: JobPlan) -> range:
    """Return the tasks that are data of the client."""
    if not plan.brought_bytes:
        return range(0)
    return range(0, task_count(plan), 2) if plan.shape == "map" else range(1)


def held_tasks(plan: JobPlan) -> list[int]:
    """Return the tasks whose futures a session with checkpoints never drops: some old ones, and the last."""
    last = task_count(plan) - 1
    return [task for task in range(last) if task % 16 in (2, 3) and task not in groups_of(plan)] + [last]


def _last_uses(plan: JobPlan) -> dict[int, int]:
    """Return for each task that is not held the first task of the last part that has it or needs it."""
    needs, held = needs_of(plan), held_tasks(plan)
    uses: dict[int, int] = {}
    for first, end in _bounds(plan):
        for task in range(first, end):
            uses.update(dict.fromkeys([task, *needs[task]], first))
    return {task: first for task, first in uses.items() if task not in held}


def needs_of(plan: JobPlan) -> list[list[int]]:
    """Return the producers of each task; the first one is what the client brings, if it brings anything."""
    if plan.shape == fan_outs.SHAPE:  # only `fan_outs` knows its edges
        return [[] for _ in range(fan_outs.index_count(plan))]
    needs = [[]] if plan.script else SHAPES[plan.shape](plan.width)
    if not plan.brought_bytes or plan.shape == "map":
        return needs
    return [[], *[[producer + 1 for producer in producers] or [0] for producers in needs]]


def groups_of(plan: JobPlan) -> list[int]:
    """Return the tasks that are groups: they never run, and stand for their producers."""
    if plan.shape not in ("layers", "shuffle"):
        return []
    return [task for task, producers in enumerate(needs_of(plan)) if len(producers) > 1]


def middle_task(plan: JobPlan) -> int:
    """Return a task in the middle of a job that is no group."""
    middle = task_count(plan) // 2
    return middle + 1 if middle in groups_of(plan) or middle in brought_tasks(plan) else middle


def needed_later(plan: JobPlan) -> list[int]:
    """Return the tasks whose outputs are needed in a later part than their own, sorted."""
    found: dict[int, bool] = {}
    needs = needs_of(plan)
    for first, end in _bounds(plan):
        for producers in needs[first:end]:
            found.update({producer: True for producer in producers if producer < first})
    return sorted(found)


def task_count(plan: JobPlan) -> int:
    """Return how many tasks a planned job has."""
    return len(needs_of(plan))


def consumers_of(plan: JobPlan) -> dict[int, list[int]]:
    """Return the tasks that need each task's output."""
    consumers: dict[int, list[int]] = {}
    for number, producers in enumerate(needs_of(plan)):
        for producer in producers:
            consumers.setdefault(producer, []).append(number)
    return consumers


def answers(plan: JobPlan, job: bytes) -> list[bytes]:
    """Return the digest of every task's output, as simulated tasks make them."""
    if plan.shape == fan_outs.SHAPE:
        tasks = fan_outs.tasks_of(plan, job)
        return [tasks[index].output.digest if index in tasks else b"" for index in range(task_count(plan))]
    digests: list[bytes] = []
    groups = groups_of(plan)
    for number, producers in enumerate(needs_of(plan)):
        if number in brought_tasks(plan):
            digests.append(_brought(plan.brought_bytes).digest)
            continue
        stuff = b"".join([digests[producer] for producer in producers])
        if number in groups:
            digests.append(blake2b(stuff, digest_size=16).digest())
            continue
        digests.append(simulated_output(plan, job, number, stuff).digest)
    return digests


def simulated_output(plan: JobPlan, job: bytes, task: int, inputs: bytes) -> Output:
    """Return the first output of a task, given the digests of its inputs."""
    return executors.simulated_output(job, task, 0, plan.size_bytes, inputs)


def _brought(size: int) -> Output:
    data = bytes(size)
    digest = blake2b(data, digest_size=16).digest()
    return Output(digest, size, ENCODING_RAW, data if size <= INLINE_SIZE_MAX else None)


def _bounds(plan: JobPlan) -> list[tuple[int, int]]:
    """Return the first task of each part, and the one behind its last."""
    count = task_count(plan)
    parts = min(plan.parts, count)
    return [(number * count // parts, (number + 1) * count // parts) for number in range(parts)]


def _bag(width: int) -> list[list[int]]:
    return [[] for _ in range(4 * width)]


def _map(width: int) -> list[list[int]]:
    return [[number - 1] if number % 2 else [] for number in range(8 * width)]


def _chain(width: int) -> list[list[int]]:
    return [[] if number == 0 else [number - 1] for number in range(4 * width)]


def _fork_join(width: int) -> list[list[int]]:
    return [[], *[[0] for _ in range(2 * width)], list(range(1, 2 * width + 1))]


def _tree(width: int) -> list[list[int]]:
    leaves = 1 << min(width, 4)
    needs: list[list[int]] = [[] for _ in range(leaves)]
    first, count = 0, leaves
    while count > 1:
        for pair in range(count // 2):
            needs.append([first + 2 * pair, first + 2 * pair + 1])
        first += count
        count //= 2
    return needs


def _stencil(width: int, rows: int = 4) -> list[list[int]]:
    needs: list[list[int]] = [[] for _ in range(width + 1)]
    for row in range(1, rows):
        for place in range(width + 1):
            above = (row - 1) * (width + 1)
            needs.append([above + other for other in (place - 1, place, place + 1) if 0 <= other <= width])
    needs.append(list(range((rows - 1) * (width + 1), rows * (width + 1))))
    return needs


def _all_to_all(width: int) -> list[list[int]]:
    """Return three layers, each followed by its group, which all of the next layer take, and a last task."""
    needs: list[list[int]] = []
    for _ in range(3):
        first = len(needs)
        needs.extend([[first - 1] if first else [] for _ in range(width + 1)])
        needs.append(list(range(first, len(needs))))
    return [*needs, [len(needs) - 1]]


SHAPES: Final[dict[str, Callable[[int], list[list[int]]]]] = {
    "bag": _bag,
    "map": _map,
    "chain": _chain,
    "fork-join": _fork_join,
    "tree": _tree,
    "stencil": _stencil,
    "long-stencil": lambda width: _stencil(width, 16),
    "layers": _all_to_all,
    "shuffle": _all_to_all,
}
"""Name -> (width -> the producers of each task)."""
