"""Answering the requests of clients: queries, and cancelling or suspending jobs and tasks.

A request waits while a new leader collects reports, or reads the records of the jobs that it is about. The
contents of most answers are in `queries`.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import Final, TypeAlias, final

from swarm.core.effects import Message
from swarm.core.errors import DecodeError
from swarm.core.ids import JOB_ID_SIZE, JobId, ids_beginning, short
from swarm.scheduler.jobs.checkpoints import propose
from swarm.scheduler.jobs.history import POOL_TIMES_BYTES_MAX
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.parentage import attempt_of
from swarm.scheduler.leader.answers.queries import (
    CODE_NO_MESH,
    answer_question,
    find_job,
    refused,
    why_no_task,
)
from swarm.scheduler.leader.answers.timeline import held_of, running_of
from swarm.scheduler.leader.components import Components
from swarm.scheduler.leader.listings import LISTS
from swarm.scheduler.leader.retention.archive_reader import Request
from swarm.scheduler.leader.status.explanations import Explainer
from swarm.scheduler.leader.status.job_rows import submission_time
from swarm.scheduler.leader.status.usage import usage_of
from swarm.scheduler.leader.suspension import SUSPENDING_OPS, mode_asked, suspend, why_not_suspended
from swarm.scheduler.leader.task_intents import cancellation_of, heed_task_intents, intend_for_task, is_needed
from swarm.scheduler.recovery.script_starts import record_pick_up
from swarm.scheduler.recovery.takeover import Takeover
from swarm.scheduler.replication.drain import movable_scripts, only_on
from swarm.scheduler.replication.loans import failures_for, lost_inputs_untrusted
from swarm.scheduler.replication.snapshots import has_lost_segments
from swarm.scheduler.term import TIMER_EXPIRE, TIMER_REQUESTS
from swarm.wire.messages import ANSWER, FAULT, INTENT_CANCEL, INTENT_END, LEND
from swarm.wire.processes import PROCESS_OPS
from swarm.wire.snapshots import is_segment

Answer: TypeAlias = tuple[bool, object]
"""Whether a request succeeded, and its value or its error."""

STILL_READING: Final = "a new leader is still reading the records of jobs; try again in a minute"
NO_ROOM: Final = "no room for a second copy of its results"
FAULT_SIZE_MAX: Final = 500
WAITING_MAX: Final = 10_000
LOOK_S: Final = 0.2


@final
class Requests:
    """The requests of one term.

    Attributes:
        waiting: the requests that cannot be answered yet, oldest first.
    """

    def __init__(self, components: Components, takeover: Takeover) -> None:
        self._term: Final = components.term
        self._jobs: Final = components.term.jobs
        self._records: Final = components.term.records
        self._timers: Final = components.term.timers
        self._dispatcher: Final = components.dispatcher
        self._watches: Final = components.watches
        self._archivist: Final = components.archivist
        self._snapshots: Final = components.snapshots
        self._replicator: Final = components.replicator
        self._files: Final = components.files
        self._listings: Final = components.listings
        self._directory: Final = components.directory
        self._loans: Final = components.loans
        self._results: Final = components.results
        self._effects: Final = components.effects
        self._takeover: Final = takeover
        self._loads: Final = takeover.loads
        self.waiting: list[Request] = []
        self._retry_at = math.inf

    def answer(self, asked: Request, now: float) -> None:
        """Answer a request, or keep it until the leader knows enough."""
        op = asked.op
        is_unread = self._term.is_collecting or (len(self._loads) > 0 and self._needs_load(asked, now))
        is_early = self._needs_history(asked) or (not is_unread and self._listings.is_early(asked, now))
        if is_unread or is_early:
            if asked.until <= now:
                told: dict[str, object] = {"code": CODE_NO_MESH, "message": STILL_READING, "again": True}
                self._effects.append(asked.reply(False, told))
            elif len(self.waiting) < WAITING_MAX:
                self.waiting.append(asked)
                self._retry_at = min(self._retry_at, now + LOOK_S if is_early else asked.until)
                self._timers.set(TIMER_REQUESTS, b"", self._retry_at)
            return
        if op == "locate" and is_segment(asked.args.get("task")):
            found = self._snapshots.locate(
                asked.args.get("job"), asked.args["task"], asked.args.get("output")
            )
            told = {"code": CODE_NO_MESH, "message": found} if isinstance(found, str) else found
            self._effects.append(asked.reply(not isinstance(found, str), told))
        elif op in PROCESS_OPS or not self._archivist.take_question(asked, now):
            ok, value = _ANSWERS.get(op, Requests.answer_query)(self, asked, now)
            gaps = self._listings.gaps(asked, now)
            fields: list[object] = [asked.number, ok, value, gaps] if gaps else [asked.number, ok, value]
            self._effects.append(Message(asked.node, ANSWER, fields))

    def _needs_history(self, asked: Request) -> bool:
        """Return whether a request is about ended jobs that have only been named, and have those go first."""
        history, wanted = self._records.history, asked.args.get("job") or asked.args.get("pid")
        if not history.holders or asked.op in LISTS:
            return False
        needed = [wanted] if isinstance(wanted, bytes) and wanted in history.holders else []
        if isinstance(wanted, str):
            first, last = ids_beginning(wanted, JOB_ID_SIZE)
            needed = [job for job in history.holders if first <= job <= last]
        for job in needed:
            history.hurry(job)
        return len(needed) > 0 or asked.op in ("only_on", "submitted", "remove")

    def _needs_load(self, asked: Request, now: float) -> bool:
        """Return whether a request has to wait for jobs to be read, and have those read first."""
        op, args = asked.op, asked.args
        is_whole = args.get("task") is None and (op == "cancel" or op in SUSPENDING_OPS)
        if is_whole or op in ("jobs", "remove", "fetched"):
            return False
        named = find_job(self._jobs, args.get("session" if op == "checkpoint" else "job"))
        needed = [named.job] if isinstance(named, Job) and named.pause.is_loading else []
        for job in [self._jobs[job_id] for job_id in self._loads]:
            is_process = op in PROCESS_OPS and (job.meta.is_process or not job.meta.is_known)
            if (
                is_process
                or op == "only_on"
                or (op == "submitted" and (job.meta.life[0] or not job.meta.is_known))
            ):
                needed.append(job.job)
        for job_id in needed:
            self._takeover.request_load(job_id, False, now)
        return len(needed) > 0

    def answer_waiting(self, now: float) -> None:
        """Try the waiting requests again."""
        requests, self.waiting, self._retry_at = self.waiting, [], math.inf
        self._timers.cancel(TIMER_REQUESTS, b"")
        for asked in requests:
            self.answer(asked, now)

    def answer_process(self, asked: Request, now: float) -> Answer:
        """Answer a request about long-lived processes."""
        return self._directory.answer(asked.node, asked.op, asked.args, now)

    def answer_cancel(self, asked: Request, now: float) -> Answer:
        """Cancel a job, a task, or the tasks of some futures."""
        tasks = asked.args.get("task")
        if not isinstance(tasks, list) or "parts" not in asked.args:
            return self.answer_intent(asked, now)
        answer = self._cancel_futures(asked.args, tasks, now)
        return ("needed" in answer, answer)

    def answer_intent(self, asked: Request, now: float) -> Answer:
        """Cancel, suspend or continue a job or a task, and answer with its state."""
        refusal = self._record_intent(asked.op, asked.args, now)
        return refused(refusal) if refusal else self.answer_query(asked, now)

    def answer_items(self, asked: Request, now: float) -> Answer:
        """Take how many items of a job its client counts as done, and in all; or the calls of a script."""
        script = asked.args.get("script")
        job = find_job(self._jobs, script or asked.args.get("session"))
        done, total = asked.args.get("done"), asked.args.get("total")
        if isinstance(job, Job) and isinstance(done, int) and done >= 0:
            counts = (done, max(done, total) if isinstance(total, int) else -1)
            if script:
                job.client.pool_calls = counts
                times = asked.args.get("times")
                if isinstance(times, bytes) and len(times) <= POOL_TIMES_BYTES_MAX:
                    job.history.pool_times = times
            else:
                job.client.items = counts
                record = self._records.record(job.job)
                if record is not None and record.ended and not job.meta.is_session:  # its script has gone on
                    self._records.add_summary(job.job, {"items": list(counts)})
                    self._records.spread_intent(
                        job.job, INTENT_END, record.ended, list(job.replicas.holdings)
                    )
        return (True, None)

    def answer_saved(self, asked: Request, now: float) -> Answer:
        """Handle a client's report of saved results, which counts only if it covers all tasks of the job."""
        job = find_job(self._jobs, asked.args.get("job"))
        if isinstance(job, Job) and asked.args.get("tasks") == job.counters.work and not job.counters.failed:
            self._results.note_saved(job, now)
        return (True, None)

    def answer_fault(self, asked: Request, now: float) -> Answer:
        """Keep with the end of a job what its client has found wrong. The verdict stays as it is."""
        job, text = find_job(self._jobs, asked.args.get("job")), asked.args.get(FAULT)
        record = self._records.record(job.job) if isinstance(job, Job) else None
        if isinstance(job, Job) and record is not None and record.ended and isinstance(text, str):
            self._records.add_summary(job.job, {FAULT: text[:FAULT_SIZE_MAX]})
            self._records.spread_intent(job.job, INTENT_END, record.ended, list(job.replicas.holdings))
        return (True, None)

    def answer_only_on(self, asked: Request, now: float) -> Answer:
        """Answer what would be lost if a node left."""
        node = asked.args.get("node")
        alone = only_on(node, self._jobs, self._dispatcher.workers)
        self._archivist.add_only_on(node, alone)
        self._snapshots.add_only_on(node, alone)
        self._files.add_only_on(node, alone)
        if scripts := movable_scripts(node, self._jobs, self._dispatcher.workers):
            alone["movable"] = scripts
        return (True, alone)

    def answer_checkpoint(self, asked: Request, now: float) -> Answer:
        """Propose a checkpoint of a session."""
        job = find_job(self._jobs, asked.args.get("session"))
        if not isinstance(job, Job):
            return (True, {"checkpoint": None, "pause_s": self._term.config.collect_s})
        self._term.touched[job.job] = True
        return (True, propose(job, asked.args.get("after"), self._term.config))

    def answer_lender(self, asked: Request, now: float) -> Answer:
        """Answer which lent data of a job its client has to upload again."""
        job = find_job(self._jobs, asked.args.get("job"))
        if not isinstance(job, Job):
            return refused(job)
        self._loans.renew(job, now)
        try:
            lost = lost_inputs_untrusted(asked.args.get("lost", []))
        except DecodeError as error:
            return refused(f"the list of lost inputs: {error}")
        for completion in failures_for(job, lost):
            self._takeover.decide(job.job, completion, now)
        return (True, self._loans.lacking(job))

    def answer_query(self, asked: Request, now: float) -> Answer:
        """Answer a request that changes nothing."""
        op, args, is_sure = asked.op, asked.args, self._dispatcher.has_all_reports()
        if op == "jobs":
            self._listings.name_unread()
        elif op == "again" and isinstance(ended := find_job(self._jobs, args.get("job")), Job):
            ended.retry.has_lost_segments = has_lost_segments(ended, self._replicator)
        ok, value = answer_question(
            self._jobs,
            self._records,
            self._watches,
            self._term.names,
            op,
            args,
            now,
            is_sure,
            self._dispatcher,
        )
        if op == "jobs" and isinstance(value, list):
            archived, script = self._archivist.summaries(), args.get("script")
            if isinstance(script, str):
                archived = [row for row in archived if isinstance(row, dict) and row.get("parent") == script]
            value = sorted(archived + value, key=submission_time)
            _note_single_copies(value, self._replicator.without_room())
        elif op == "submitted" and "graph" in args and isinstance(value, list):
            record_pick_up(self._term, value, attempt_of(args))
        elif ok and isinstance(value, dict) and "history" in value:
            job = find_job(self._jobs, args.get("job"))
            assert isinstance(job, Job), "there was an answer about it"
            value["running"] = running_of(job, self._dispatcher.workers, self._term.names)
            explainer = Explainer(job, now, self._term.names, self._dispatcher)
            value["held"] = held_of(job, explainer, self._dispatcher.workers)
            if "usage" not in value:  # it runs, or is a session
                value["usage"] = usage_of(job, "script" in value, self._jobs, self._dispatcher)
        return (ok, value)

    def _record_intent(self, op: str, args: dict[str, object], now: float) -> str:
        """Cancel a job or one task of it, suspend it, or let it go on; return why that cannot be."""
        job, index = find_job(self._jobs, args.get("job")), args.get("task")
        if not isinstance(job, Job):
            return ""  # the answer says why
        if op == "suspend" and (refusal := why_not_suspended(job)):
            return refusal
        if index is None and op == "cancel" and args.get("abandon") is True:
            job.client.is_abandoned = job.has_unfinished() or not job.meta.is_session
            self._term.touched[job.job] = True
        elif index is None and op == "cancel":
            self._records.intend(job.job, INTENT_CANCEL, 0, now)
            if args.get("discard") is True:
                job.end.is_discarded = True
                self._timers.cancel(TIMER_EXPIRE, job.job)
                self._term.touched[job.job] = True
        elif index is None:
            suspend(self._jobs, job, mode_asked(op, args), self._records, now)
        elif not isinstance(index, int) or why_no_task(job, index):
            return why_no_task(job, index)
        else:
            refusal = intend_for_task(job, job.tasks[index], op, args, self._records)
            heed_task_intents(job, self._records, self._dispatcher)
            self._term.touched[job.job] = True
            return refusal
        return ""

    def _cancel_futures(self, args: dict[str, object], tasks: list[object], now: float) -> dict[str, object]:
        """Cancel the tasks whose futures their submitter has cancelled; the answer names those that go on."""
        job, parts = find_job(self._jobs, args.get("job")), args.get("parts")
        if not isinstance(job, Job) or not isinstance(parts, int) or job.parts.added < parts:
            return {"code": CODE_NO_MESH, "message": "not all parts of the job have reached the leader"}
        indexes = [index for index in tasks if isinstance(index, int) and not why_no_task(job, index)]
        needed: list[object] = []
        for index in sorted(indexes, reverse=True):  # what needs a task comes behind it
            task = job.tasks[index]
            if task.is_final():
                continue
            if is_needed(job, task):
                needed.append(index)
                continue
            completion = cancellation_of(task)
            self._takeover.decide(job.job, completion, now)
        return {"needed": needed}


def _note_single_copies(rows: list[object], jobs: list[JobId]) -> None:
    names = [short(job) for job in jobs]
    for row in rows if names else []:
        if isinstance(row, dict) and row.get("job") in names:
            row["has_one_copy"] = True
            row["reason"] = f"{row['reason']}; {NO_ROOM}" if row.get("reason") else NO_ROOM


_ANSWERS: Final[dict[str, Callable[[Requests, Request, float], Answer]]] = {
    "cancel": Requests.answer_cancel,
    "checkpoint": Requests.answer_checkpoint,
    "items": Requests.answer_items,
    LEND: Requests.answer_lender,
    "saved": Requests.answer_saved,
    FAULT: Requests.answer_fault,
    "only_on": Requests.answer_only_on,
    **dict.fromkeys(SUSPENDING_OPS, Requests.answer_intent),
    **dict.fromkeys(PROCESS_OPS, Requests.answer_process),
}
"""Who answers which request; `Requests.answer_query` has the others."""
