"""Jobs that stand still because somebody said so: `swarm suspend` and `swarm continue`.

That is a fact of the job like others: it merges, survives leaders and restarts, and is copied with the
record. Its value only grows, and the highest one counts: what it leaves when divided by :data:`MODE_COUNT`
says how things are. Whoever changes that takes the next value that says so. Where two sides of a cut said
different things, one of them counts for both afterwards.

Running attempts of a job that stands still are taken back, and cost no retry; nothing new is given out. With
a script the sessions stand still that it has: what it submitted is its work.

An actor or a process cannot begin again where it was, so it is never suspended. A leader of 0.10 may have
recorded that it is: then it runs on, and only its next start waits.
"""

from __future__ import annotations

from typing import Final

from swarm.core.ids import JobId, short
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.records.core import JobRecords
from swarm.scheduler.records.job_facts import JobRecord
from swarm.wire.messages import INTENT_SUSPEND

GOES_ON: Final = 0
STANDS_STILL: Final = 1
FINISHES: Final = 2
"""What runs may end, and nothing else begins."""
MODE_COUNT: Final = 3

SUSPENDING_OPS: Final = ("suspend", "continue")
"""What clients ask of the leader."""


def next_value(value: int, mode: int) -> int:
    """Return the least value from `value` on that stands for a mode."""
    return value + (mode - value) % MODE_COUNT


def mode_of(job: Job, value: int) -> int:
    """Return the mode that a recorded value means for a job, or for a task of it."""
    mode = value % MODE_COUNT
    return FINISHES if mode == STANDS_STILL and job.meta.has_state else mode


def mode_asked(op: str, args: dict[str, object]) -> int:
    """Return the mode that a question of SUSPENDING_OPS is for."""
    if op == "continue":
        return GOES_ON
    return FINISHES if args.get("finish") is True else STANDS_STILL


def why_not_suspended(job: Job) -> str:
    """Return why neither a job nor a task of it may be suspended, "" if they may."""
    if not job.meta.has_state or job.end.verdict:
        return ""
    name = short(job.job)[:8]
    why = "it would lose its state"
    return (
        f"job {name} is an actor or a process and cannot be suspended: {why}; `swarm cancel {name}` ends it"
    )


def suspend(jobs: dict[JobId, Job], job: Job, mode: int, records: JobRecords, now: float) -> None:
    """Let a job, and the sessions of its script if it is one, stand still or go on; one that ended stays so.

    Args:
        jobs: the leader's.
        job: one of them.
        mode: GOES_ON, STANDS_STILL or FINISHES.
        records: take the fact.
        now: seconds.
    """
    for concerned in with_sessions(jobs, job):
        record = records.record(concerned.job)
        if record is None or concerned.end.verdict or (concerned.meta.has_state and mode != GOES_ON):
            continue
        value = next_value(record.suspensions, mode)
        if value != record.suspensions:
            records.intend(concerned.job, INTENT_SUSPEND, value, now)
            heed(concerned, record)


def with_sessions(jobs: dict[JobId, Job], job: Job) -> list[Job]:
    """Return a job and those that its script submitted, and their scripts, and so on."""
    found = [job]
    for parent in found:  # which grows meanwhile
        name = short(parent.job)
        found.extend([other for other in jobs.values() if other.meta.life[0] == name and other not in found])
    return found


def take_suspension(job: Job, records: JobRecords, is_lost: bool, unpacked_max: int) -> None:
    """Apply what the record of a job says, be it news, what an earlier leader left, or as before.

    With `is_lost` the job stands still whatever that is: its client is out of reach (`lost_clients`).
    It also pauses while there is no memory for its results; twice `unpacked_max` tasks are always unpacked.
    """
    record = records.record(job.job)
    if record is None:
        return
    stored_count = min(
        len(job.tasks) - job.tasks.packed_count - 2 * unpacked_max, job.counters.done - job.counters.data
    )
    shortage = records.budget.why_paused(job.job, record, stored_count)
    if record.suspensions or job.pause.is_suspended or is_lost or shortage:
        heed(job, record, is_lost, shortage)


def heed(job: Job, record: JobRecord, is_lost: bool = False, shortage: str = "") -> None:
    """Apply what the record says: let the job stand still or go on, and take back what runs of it."""
    mode = STANDS_STILL if is_lost or record.is_oversized else mode_of(job, record.suspensions)
    mode = FINISHES if shortage and mode == GOES_ON else mode
    is_suspended = mode != GOES_ON and not job.end.verdict
    job.pause.set_suspended(is_suspended)
    if not is_suspended:
        return
    name = short(job.job)[:8]
    why = shortage or f"suspended: `swarm continue {name}` lets it go on"
    if is_lost:
        why = f"waiting: the node of its client is lost, and may be back; `swarm cancel {name}` ends it"
    if is_lost and job.client.is_abandoned:
        why = "its script was restarted and has no use for it; it is cancelled when the script ends"
    job.pause.explain(why)
    if mode == FINISHES or not job.counters.running:
        return
    for task in job.tasks.unpacked():
        for attempt, node in list(task.running.items()):
            job.outbox.stopped.append((task.index, attempt, node))
            job.give_back(task, attempt)
