"""What the execution core tells: reports to the leader, failures that it found itself, counters."""

from __future__ import annotations

from typing import Final, final

from swarm.core.effects import Effect, Notify
from swarm.core.ids import AttemptKey, JobId, NodeId, ObjectName, object_path
from swarm.core.records import Record
from swarm.exec.objects.table import ObjectTable
from swarm.exec.worker.dispatch import Dispatcher
from swarm.exec.worker.runs import Runs
from swarm.exec.worker.states import Run
from swarm.wire.facts import Completion, Failure, Output, digest_of_inputs
from swarm.wire.messages import ERROR_EXECUTOR_DIED, ERROR_NODE, ERROR_RESULT, ERROR_TIMEOUT

_LAST_LINE_MAX: Final = 200


@final
class Reports(Record):
    """Everything new since the reports were taken last, oldest first.

    Attributes:
        completions: attempts that ended by themselves, with their job.
        output: what tasks printed, rows as in TASK_OUTPUT: [job, task, attempt, stream, offset, data].
        lost: objects that could not be had, rows as in OBJECT_LOST: [job, task, output, holder]. The holder
            is this node when nobody was named, or when its own file has gone.
        copied: objects fetched from other nodes.
        returned: attempts given back unasked, never started: the node drains, is full, or may copy nothing.
        beside: attempts that wait for other tasks and take no core any more.
    """

    __slots__ = ("beside", "completions", "copied", "lost", "output", "returned")

    def __init__(
        self,
        completions: list[tuple[JobId, Completion]],
        output: list[list[object]],
        lost: list[list[object]],
        copied: list[ObjectName],
        returned: list[AttemptKey],
        beside: list[AttemptKey],
    ) -> None:
        self.completions: Final = completions
        self.output: Final = output
        self.lost: Final = lost
        self.copied: Final = copied
        self.returned: Final = returned
        self.beside: Final = beside

    def fields(self) -> tuple[object, ...]:
        return (self.completions, self.output, self.lost, self.copied, self.returned, self.beside)

    def is_empty(self) -> bool:
        """Return whether there is nothing to tell."""
        has_objects = self.output or self.lost or self.copied
        return not (self.completions or has_objects or self.returned or self.beside)


def completion_of(
    run: Run, node: NodeId, duration_s: float, outputs: list[Output] | None, failure: Failure | None
) -> Completion:
    """Return what a node says of a run that ended there, either with outputs or with a failure."""
    task, attempt = run.assignment.task, run.assignment.attempt
    completion = Completion(task, attempt, node, digest_of_inputs(run.digests), duration_s, outputs, failure)
    completion.evidence = run.evidence
    return completion


def add_times(completion: Completion, run: Run, now: float, wall_offset_s: float) -> None:
    """Let the completion of a run that ends now tell when and where that was."""
    completion.ended_at = now + wall_offset_s
    completion.slot = run.slot
    if run.fetch_began and run.fetch_ended:
        completion.fetch_began_s = now - run.fetch_began
        completion.fetch_ended_s = now - run.fetch_ended


def failure_of_timeout(timeout_s: float) -> Failure:
    """Return the failure of an attempt that ran longer than it may."""
    return Failure(ERROR_TIMEOUT, "", f"the task ran longer than its timeout of {timeout_s:g} s")


def failure_of_death(reason: str, status: str, last_output: str) -> Failure:
    """Return the failure of an attempt whose executor died.

    Args:
        reason: how it died, for people.
        status: as in `Failure`.
        last_output: the last text it printed; its last line goes into the message, all of it stands in
            place of a traceback.
    """
    message = f"the executor died while it ran the task: {reason}"
    lines = last_output.strip().splitlines()
    if lines:
        message = f"{message}; its last output: {lines[-1].strip()[:_LAST_LINE_MAX]}"
    return Failure(ERROR_EXECUTOR_DIED, "", message, last_output, b"", status)


def failure_of_count(output_count: int, wanted_count: int) -> Failure:
    """Return the failure of an attempt that ended with a wrong number of outputs."""
    message = f"the task has {output_count} outputs and should have {wanted_count}"
    return Failure(ERROR_RESULT, "", message)


def failure_of_store(name: ObjectName) -> Failure:
    """Return the failure of an attempt whose input does not fit into the store; the task runs elsewhere."""
    message = (
        f"the store of this node has no room for the input {object_path(name)}: give it more with --disk"
    )
    return Failure(ERROR_NODE, "", message)


def not_started(executor: int, reason: str, last_output: str) -> Effect:
    """Return the note about an executor that ended before it was ready."""
    values: dict[str, object] = {"executor": executor, "reason": reason, "output": last_output}
    return Notify("executor_not_started", values)


@final
class ExecCounts:
    """Counters of the core itself, since its start.

    Attributes:
        repeated: assignments of an attempt that was here, or had just ended.
        returned: attempts given back unasked.
        stray: words of executors that fit nothing here; late answers of killed ones are harmless.
        unknown: cancels of attempts that are not here.
        orphan: inputs promised to come from an earlier run when there was none.
        done, failed: runs that ended by themselves.
        dropped_output_bytes: printed output beyond its bound.
    """

    def __init__(self) -> None:
        self.repeated = 0
        self.returned = 0
        self.stray = 0
        self.unknown = 0
        self.orphan = 0
        self.done = 0
        self.failed = 0
        self.dropped_output_bytes = 0


def statistics_of(
    counts: ExecCounts, runs: Runs, dispatcher: Dispatcher, table: ObjectTable
) -> dict[str, int]:
    """Return all counters by name; names that end in `_now` say how things stand."""
    slots = dispatcher.slots
    return {
        "slots": slots.slot_count,
        "slots_used_now": slots.slots_used,
        "executors_now": slots.executor_count(),
        "attempts_now": len(runs),
        "ready_now": sum([lane.ready_count for lane in slots.lanes]),
        "sent_now": len(dispatcher.sent),
        "objects_memory_bytes_now": table.bytes_in_memory,
        "done": counts.done,
        "failed": counts.failed,
        "repeated_assignments": counts.repeated,
        "returned": counts.returned,
        "unknown_cancels": counts.unknown,
        "stray_executor_events": counts.stray,
        "orphan_inputs": counts.orphan,
        "output_dropped_bytes": counts.dropped_output_bytes,
        "starts": dispatcher.start_count,
        "given_ahead": dispatcher.ahead_count,
        "taken_back": dispatcher.taken_back_count,
        "spawns": dispatcher.spawn_count,
        "kills": dispatcher.kill_count,
        "fetches": table.fetch_count,
        "objects_spilled": table.spilled_count,
        "objects_replaced": table.replaced_count,
    }
