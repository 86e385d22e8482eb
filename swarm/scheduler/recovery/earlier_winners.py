"""Which of the differing results of a task won under an earlier leader: the one that other tasks built on.

A task that is not deterministic and ran twice has two results. The first to arrive wins, and what others made
of it carries its digest (P3). A new leader hears of all results at once. Would it let the other one win, then
what was built on the first would have to run again, even of a job that has ended.

A large result may also have been lost and replaced, with all that was built on it (`outdated`). Where there
are several large ones the later history is preferred, and so is one that is needed and that somebody has.

Of a task that may run twice at once, a client may have read the first result before anything was built on it.
So the leader records which attempt won, as one more fact of the job (:func:`choice_of`).
"""

from __future__ import annotations

from itertools import islice, product
from typing import Final

from swarm.core.ids import NODE_ID_SIZE
from swarm.scheduler.jobs.task_pages import AWAITED
from swarm.scheduler.jobs.task_states import DONE, Task
from swarm.scheduler.jobs.task_table import TaskTable
from swarm.scheduler.records.fact_table import FactTable
from swarm.scheduler.recovery.inventory import Found
from swarm.wire.facts import Completion, Failure, digest_of_inputs
from swarm.wire.failed_inputs import digest_of_failure
from swarm.wire.messages import ERROR_NODE, KIND_GROUP

_CHOICES_MAX: Final = 256
"""Combinations of results of one task's inputs that are tried at the most, beginning with the newest of each:
what ran again because its result was lost won with the later one."""
CHOOSER: Final = b"\xff" * NODE_ID_SIZE
"""Stands for the node in a fact that says which attempt won."""


def choice_of(winner: Completion, node: bytes = b"") -> Completion:
    """Return the fact that an attempt has won; to a leader of 0.1.0 it is a failure that costs no retry.

    With a quorum the `node` of the attempt is named too, in place of the digest of inputs.
    """
    failure = Failure(ERROR_NODE, "", "this attempt won")
    return Completion(winner.task, winner.attempt, CHOOSER, node, 0.0, None, failure)


def winners_first(
    tasks: TaskTable, completions: list[Completion], found: list[Found], has_ended: bool
) -> list[Completion]:
    """Return completions in such an order that of differing results the one comes first that others built on.

    Args:
        tasks: of the job.
        completions: those that a new leader found, any number of any task.
        found: what nodes hold of the job.
        has_ended: whether its record says so: then nothing is needed any more.
    """
    completions = chosen_first(completions)
    successes = _different_successes(tasks, completions)
    disputed = [index for index, known in successes.items() if len(known) > 1]
    if not disputed:
        return completions
    if any([_is_large(one) for index in disputed for one in successes[index]]):
        held = {(row.task, row.digest): True for row in found}
        for index in disputed:
            task = tasks[index]
            is_needed = task.is_kept or any([other not in successes for other in _readers(tasks, task)])
            successes[index] = _latest_first(successes[index], held, is_needed and not has_ended)
    winners: dict[int, Completion] = {}
    for index in sorted(successes, reverse=True):  # a task's inputs come before it
        for candidate in [winners[index]] if index in winners else successes[index]:
            if _choose_inputs(tasks, candidate, successes, winners):
                winners[index] = candidate
                break
    chosen = {index: winners[index] for index in disputed if index in winners}
    return list(chosen.values()) + [one for one in completions if chosen.get(one.task) is not one]


def returned_winners(tasks: TaskTable, facts: FactTable, found: list[Found]) -> list[Completion]:
    """Return the earlier winners of the tasks that run again because their outputs were lost, inputs first.

    There are none unless every result that the client still lacks is in `facts`, and if large, in `found`.
    """
    lost = [task for task in tasks.unpacked() if task.lost is not None and not task.is_final()]
    if not lost:
        return []
    held = {(row.task, row.digest): True for row in found}
    for awaited in tasks.read(tasks.find(AWAITED)[::-1]):  # the last facts are the last to arrive
        if not any([_is_there(one, held) for one in _candidates(awaited, facts)]):
            return []
    return [one for task in lost for one in _candidates(task, facts)[:1]]


def _candidates(task: Task, facts: FactTable) -> list[Completion]:
    """Return the successes of a task; of one whose outputs were lost, only those that made the same."""
    successes = [one for one in facts.of_task(task.index) if one.outputs is not None]
    if task.lost is None:
        return successes
    return [one for one in successes if digests_of(one) == [task.inputs_digest, *task.lost[2]]]


def chosen_first(completions: list[Completion]) -> list[Completion]:
    """Return completions with the successes in front that an earlier leader recorded as winners."""
    chosen = {(one.task, one.attempt): True for one in completions if one.node == CHOOSER}
    if not chosen:
        return completions
    first = [one for one in completions if one.failure is None and (one.task, one.attempt) in chosen]
    rest = [one for one in completions if one.failure is not None or (one.task, one.attempt) not in chosen]
    return first + rest


def _different_successes(tasks: TaskTable, completions: list[Completion]) -> dict[int, list[Completion]]:
    """Return for each task without a winner those successes that differ in their inputs or outputs."""
    successes: dict[int, list[Completion]] = {}
    for completion in completions:
        index = completion.task
        if completion.outputs is None or index not in tasks or tasks[index].state == DONE:
            continue
        known = successes.setdefault(index, [])
        if not [one for one in known if digests_of(one) == digests_of(completion)]:
            known.append(completion)
    return successes


def _latest_first(
    successes: list[Completion], held: dict[tuple[int, bytes], bool], is_needed: bool
) -> list[Completion]:
    """Return successes of one task: by their inputs, the latest first; of these first what can be had.

    Of a task that is needed those that cannot be had are left out, unless all are such.
    """
    latest = sorted(successes, key=_attempt, reverse=True)
    there = [one for one in successes if _is_there(one, held)]
    lost = [] if there and is_needed else [one for one in latest if not _is_there(one, held)]
    histories = dict.fromkeys([one.inputs_digest for one in latest])
    return [one for inputs in histories for one in there + lost if one.inputs_digest == inputs]


def _is_large(success: Completion) -> bool:
    return any([output.data is None for output in success.outputs or []])


def _is_there(success: Completion, held: dict[tuple[int, bytes], bool]) -> bool:
    return all([one.data is not None or (success.task, one.digest) in held for one in success.outputs or []])


def _choose_inputs(
    tasks: TaskTable,
    winner: Completion,
    successes: dict[int, list[Completion]],
    winners: dict[int, Completion],
) -> bool:
    """Let those results of its inputs win on which a success was built; return whether they can."""
    inputs = tasks[winner.task].spec.inputs
    sources = list(dict.fromkeys([leaf for source in inputs[::2] for leaf in _members(tasks, source)]))
    choices: list[list[Completion | None]] = []
    for source in sources:
        known: list[Completion | None] = [None]
        if source in winners:
            known = [winners[source]]
        elif source in successes:
            known = [*sorted(successes[source], key=_attempt, reverse=True)]
        choices.append(known)
    for choice in islice(product(*choices), _CHOICES_MAX):
        chosen = dict(zip(sources, choice, strict=True))
        if _digest_with(tasks, inputs, chosen) == winner.inputs_digest:
            for source, success in chosen.items():
                if success is not None:
                    winners[source] = success
            return True
    return False


def _digest_with(
    tasks: TaskTable, inputs: list[int], chosen: dict[int, Completion | None], is_member: bool = False
) -> bytes | None:
    """Return what a task has as digest of its inputs when these results win; None when one is missing."""
    digests: list[bytes] = []
    for position in range(0, len(inputs), 2):
        source, output = inputs[position], inputs[position + 1]
        if tasks[source].spec.kind == KIND_GROUP and not is_member:
            digests.append(_digest_with(tasks, tasks[source].spec.inputs, chosen, True) or b"")
            continue
        success = chosen[source]
        outputs = tasks[source].outputs if success is None else success.outputs
        if outputs is None:  # what has succeeded without them has tolerated a failure
            digests.append(digest_of_failure(tasks.job, source))
        elif output >= len(outputs):
            return None
        else:
            digests.append(outputs[output].digest)
    return digest_of_inputs(digests)


def _members(tasks: TaskTable, index: int) -> list[int]:
    """Return the members of a group; any other task stands for itself."""
    return tasks[index].spec.inputs[::2] if tasks[index].spec.kind == KIND_GROUP else [index]


def _readers(tasks: TaskTable, task: Task) -> list[int]:
    found: list[int] = []
    for index in task.dependents:
        found.extend(list(tasks[index].dependents) if tasks[index].spec.kind == KIND_GROUP else [index])
    return found


def _attempt(completion: Completion) -> int:
    return completion.attempt


def digests_of(completion: Completion) -> list[bytes]:
    """Return the digests of the inputs and the outputs of a success."""
    return [completion.inputs_digest, *[output.digest for output in completion.outputs or []]]
