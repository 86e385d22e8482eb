"""When a submitted script was started again, and why.

Each start is a fact of the script's job, so the next leader knows of a run that died with this one. The fact
is a completion of `CHOOSER`, which leaders from release 0.2.0 on ignore. Its attempt is `START_BASE` plus
that of the run. The node and its instance stand in place of the inputs' digest, and the failure has the
node's name as its type and the reason for a restart as its message.
"""

from __future__ import annotations

from typing import Final

from swarm.core.ids import NODE_ID_SIZE, JobId, name_of
from swarm.scheduler.jobs.parentage import ScriptAttempt
from swarm.scheduler.recovery.earlier_winners import CHOOSER
from swarm.scheduler.term import Term
from swarm.scheduler.workers import Worker
from swarm.wire.facts import Completion, Failure
from swarm.wire.messages import ERROR_NODE

START_BASE: Final = 2**29
"""Half the `COUNT_BASE` of `swarm.scheduler.recovery.death_counts`."""
SHOWN_MAX: Final = 5


def started_attempt(fact: Completion) -> int:
    """Return the attempt whose start a fact records, 0 for any other fact."""
    is_start = fact.node == CHOOSER and START_BASE < fact.attempt < 2 * START_BASE
    return fact.attempt - START_BASE if is_start else 0


def record_starts(term: Term, given: list[tuple[JobId, int, int, Worker]], now: float) -> bool:
    """Record and clear (job, task, attempt, node) of the scripts that a pass gave out; return if any."""
    is_recorded = len(given) > 0
    for job, task, attempt, worker in given:
        why = _why_again(term, term.records.facts_of(job).of_task(task))
        note = Failure(ERROR_NODE, name_of(worker.node, term.names), why)
        place = worker.node + (worker.instance if isinstance(worker.instance, bytes) else b"")
        fact = Completion(task, START_BASE + attempt, CHOOSER, place, 0.0, None, note)
        offset_s = term.records.archived.wall_offset_s
        fact.ended_at = float(round(max(now + offset_s, 0.0))) if offset_s else 0.0
        term.records.add_completion(job, fact)
    given.clear()
    return is_recorded


def record_pick_up(term: Term, offered: list[object], attempt: ScriptAttempt | None) -> None:
    """Record that an attempt of a script uses the first equal graph in an answer to "submitted".

    It is a fact of the graph's first task, in the form of a start without a node.
    """
    jobs = [row["job"] for row in offered if isinstance(row, dict) and row["digests"]]
    if jobs and attempt is not None and 0 < attempt[0] < START_BASE and not term.jobs[jobs[0]].end.verdict:
        note = Failure(ERROR_NODE, "", "")
        fact = Completion(0, START_BASE + attempt[0], CHOOSER, b"", 0.0, None, note)
        term.records.add_completion(jobs[0], fact)


def restarts_of(facts: list[Completion]) -> list[dict[str, object]]:
    """Return the latest restarts among the facts of a script: attempt, at (Unix time), node and why."""
    rows: list[dict[str, object]] = []
    for fact in sorted(facts, key=started_attempt):
        note, attempt = fact.failure, started_attempt(fact)
        if attempt and note is not None and note.message:
            at = fact.ended_at or None
            rows.append({"attempt": attempt, "at": at, "node": note.type_name, "why": note.message})
    return rows[-SHOWN_MAX:]


def _why_again(term: Term, facts: list[Completion]) -> str:
    """Return what became of the last run of a script, "" if there was none or it never began."""
    starts = sorted([one for one in facts if started_attempt(one)], key=started_attempt)
    note = starts[-1].failure if starts else None
    if note is None:
        return ""
    place, name = starts[-1].inputs_digest, note.type_name
    for fact in facts:
        if fact.attempt == started_attempt(starts[-1]) and fact.node == place[:NODE_ID_SIZE]:
            failure = fact.failure
            if fact.evidence:  # it has moved to its submitter's node
                return "" if failure else f"{name} lacks a program or file of yours"
            if failure is None:
                return f"its result on {name} was lost"
            return "" if failure.spares_node() else f"it failed on {name}: {failure.message[:200]}"
    worker = term.workers.get(place[:NODE_ID_SIZE])
    if worker is None or not worker.has_reported:
        return f"{name} went down or out of reach"
    if not worker.matches(place):
        return f"{name} was restarted"
    state = "it is leaving" if worker.is_draining else worker.held
    return f"{name} gave it up ({state})" if state else f"it was interrupted on {name}"
