"""Sessions that nobody watches: their clients are gone, or the nodes that they are attached to are lost.

A session ends when its client is gone for good, and what a function submitted ends with the function's run.
Of what is on a lost node nobody knows that. It may be back in a minute or in a day, and meanwhile client and
session may go on behind a cut, under another leader. A cancel is a fact, and would end the session there too
as soon as both sides meet. So such a session stands still here, until the node is back and has said what it
watches, has left, or is forgotten.

A new leader was not told who watched. It takes every lost node for one at which the client may be.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.effects import Notify
from swarm.core.ids import JobId, NodeId, short
from swarm.core.timers import Timers
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.reruns import (
    ends_with_script,
    has_caller_finished,
    is_caller_gone,
    is_left_behind,
    may_run_again,
)
from swarm.scheduler.jobs.state.end import VERDICT_DONE
from swarm.scheduler.jobs.task_states import DONE
from swarm.scheduler.leader.status.subscriptions import Watches
from swarm.scheduler.placement.dispatch import Dispatcher
from swarm.scheduler.recovery.early_reports import Pending
from swarm.scheduler.recovery.script_starts import started_attempt
from swarm.scheduler.term import Part, Term
from swarm.wire.messages import INTENT_CANCEL, INTENT_CLOSE, SESSION_EXPIRED

_TIMER_ORPHAN: Final = 1
_TIMER_SCRIPT: Final = 2
_AUXILIARY_ORPHAN_S: Final = 3.0
SIGNAL_FIRST_S: Final = 2.0
"""The tasks of a stopped script go on for so long: it is to get its signal before their errors."""


@final
class LostClients(Part):
    """Which nodes are lost, and which sessions may have their clients there; see the module's text."""

    def __init__(self, term: Term, watches: Watches, dispatcher: Dispatcher, pending: Pending) -> None:
        super().__init__(term)
        self._watches: Final = watches
        self._dispatcher: Final = dispatcher
        self._pending: Final = pending
        self._timers: Final = Timers()
        self._lost: Final[dict[NodeId, bool]] = {}
        self._places: Final[dict[JobId, dict[NodeId, bool]]] = {}
        self._stopped: Final[dict[JobId, bool]] = {}

    def lose(self, node: NodeId) -> None:
        """Take that a member is believed dead."""
        self._lost[node] = True

    def find(self, node: NodeId) -> None:
        """Take that a lost member has reported, has left or is forgotten: it has said all it had to."""
        self._lost.pop(node, None)

    def is_any_lost(self) -> bool:
        """Return whether a member is believed dead that may come back."""
        return len(self._lost) > 0

    def nodes(self) -> list[NodeId]:
        """Return the members that are believed dead and may come back."""
        return list(self._lost)

    def watch(self, job_id: JobId, now: float, is_found: bool = False) -> None:
        """Cancel a job in a while that nobody watches, if only its client can bring it to an end.

        `is_found`: it was just heard of.
        """
        job, config = self.term.jobs.get(job_id), self.term.config
        if job is not None and self._is_orphan(job):
            wait_s = config.orphan_s if job.meta.is_session else config.results_ttl_s
            if job.meta.is_session and job.meta.is_auxiliary:
                wait_s = min(wait_s, _AUXILIARY_ORPHAN_S)
            self._timers.set(_TIMER_ORPHAN, job_id, now + wait_s)
            if is_found and self._lost:
                self._places[job_id] = self._lost.copy()
            if job.pause.is_loading or not is_found:
                self._note_client_gone(job)

    def _note_client_gone(self, job: Job) -> None:
        """Have a job that lacks parts say so until one comes."""
        if not job.meta.is_session and not job.meta.is_auxiliary:
            job.client.left_at_part = job.parts.added

    def lose_watcher(self, node: NodeId, has_reported: bool, now: float) -> None:
        """Take that a node went; one that never reported may have clients of which nobody here knows."""
        for job_id in self._watches.drop_node(node):
            self._places.setdefault(job_id, {})[node] = True
            self.watch(job_id, now)
        for job in [] if has_reported else list(self.term.jobs.values()):
            if self._is_orphan(job):
                self._places.setdefault(job.job, {})[node] = True

    def _is_orphan(self, job: Job) -> bool:
        """Return whether nobody watches a session, or another job of which parts are still to be brought."""
        record = self.term.records.record(job.job)
        if (
            record is not None and record.is_oversized and not job.meta.is_session
        ):  # its parts may all be there
            return False
        needs_client = (
            not job.end.verdict and job.parts.added > 0 and (job.meta.is_session or not job.parts.has_all())
        )
        return needs_client and not self._watches.watchers(job.job)

    def next_deadline(self) -> float:
        """Return when :meth:`handle_deadline` is wanted next."""
        return self._timers.next_deadline()

    def handle_deadline(self, now: float) -> None:
        """End the jobs that nobody has watched for long."""
        jobs = self.term.jobs
        while (due := self._timers.pop_due(now)) is not None:
            job = jobs.get(due[1])
            if job is None:
                continue
            if due[0] == _TIMER_SCRIPT:
                if not (job.end.verdict or job.is_cancelled):
                    self._end(job.job, now, True)
            # Nobody knows who watches at a node that has not reported.
            elif job.pause.is_loading or may_run_again(jobs, job) or not self._dispatcher.has_all_reports():
                self.watch(job.job, now)
            elif self._is_orphan(job):
                self._end(job.job, now, False)

    def end_uncalled(self, job: Job, now: float) -> None:
        """Cancel a job that a function submitted whose run is over, or a script that has ended."""
        if job.end.verdict or job.is_cancelled:
            return
        jobs, caller = self.term.jobs, job.meta.caller
        owner = jobs.get(job.meta.owner)
        is_disowned = (
            self.term.records.verdict(job.meta.owner) if owner is None else owner.end.verdict
        ) != ""
        is_scripts = job.meta.life[0] != "" or (job.meta.is_session and not job.meta.owner and caller is None)
        if is_scripts and job.meta.script and not is_disowned and self._follow_script(job, now):
            return
        if is_disowned:
            if owner is not None and not job.meta.is_session and job.meta.is_auxiliary:
                # A script's journal serves only a retry from now on.
                job.end.is_discarded = owner.end.is_discarded or (
                    owner.end.verdict == VERDICT_DONE and not owner.counters.failed
                )
                job.keep_like(owner)
            self._end(job.job, now, True)
        elif caller is not None and self._dispatcher.has_all_reports() and is_caller_gone(jobs, caller):
            is_unread = jobs[caller[0]].pause.is_loading or self._pending.has(caller[0])
            if not is_unread and not (job.meta.owner and has_caller_finished(jobs, caller)):
                task = jobs[caller[0]].tasks.get(caller[1])
                self._end(
                    job.job, now, task is None or task.state == DONE or jobs[caller[0]].end.verdict != ""
                )

    def _follow_script(self, job: Job, now: float) -> bool:
        """Apply rules 2 and 3 of `swarm.scheduler.jobs.reruns` to a job; return whether it ends."""
        records, script = self.term.records, self.term.jobs.get(job.meta.script)
        verdict = records.verdict(job.meta.script) if script is None else script.end.verdict
        if script is None or not script.is_cancelled:
            if not verdict:
                self._stop_if_abandoned(job)
                return False
            facts = [] if script is None else records.facts_of(script.job).of_task(script.counters.tasks - 1)
            users = [started_attempt(fact) for fact in records.facts_of(job.job).of_task(0)]
            if not ends_with_script(job, verdict, facts, users):
                if job.client.is_abandoned:  # by an attempt that has lost
                    self.forget_job(job.job)
                    self.term.touched[job.job] = True
                return False
        if verdict == VERDICT_DONE:
            if job.meta.is_session and not job.meta.is_process:  # then it counts as done if all its tasks are
                records.intend(job.job, INTENT_CLOSE, job.parts.added, now)
            self._end(job.job, now, True)
        elif not self._timers.is_set(_TIMER_SCRIPT, job.job):
            self._timers.set(_TIMER_SCRIPT, job.job, now + SIGNAL_FIRST_S)
        return True

    def _stop_if_abandoned(self, job: Job) -> None:
        is_unwatched = not self._watches.watchers(job.job) and self._dispatcher.has_all_reports()
        if is_unwatched and job.job not in self._stopped and not job.meta.is_process:
            jobs = self.term.jobs
            watched = [
                other.job
                for other in jobs.values()
                if other.meta.script and self._watches.watchers(other.job)
            ]
            if job.client.is_abandoned or (job.has_unfinished() and is_left_behind(jobs, job, watched)):
                job.client.is_abandoned = self._stopped[job.job] = self.term.touched[job.job] = True

    def _may_have_client(self, job: Job) -> bool:
        """Return whether the client of a job may be at a node that is out of reach."""
        if job.meta.script_attempt is not None and job.meta.script in self.term.jobs:
            if (
                job.meta.script_attempt[1] not in self._dispatcher.workers
            ):  # this leader may never have met it
                return True
        return any([node in self._lost for node in self._places.get(job.job, {})])

    def _end(self, job: JobId, now: float, is_sure: bool) -> None:
        """Cancel a session whose client is gone, or let it stand still while that may be at a lost node."""
        if is_sure or not self._may_have_client(self.term.jobs[job]):
            self.term.effects.append(Notify("session_orphaned", {"job": short(job)}))
            orphan = self.term.jobs[job]
            if not is_sure and orphan.meta.is_session and orphan.meta.caller is None:
                orphan.end.explain(SESSION_EXPIRED)
            self.term.records.intend(job, INTENT_CANCEL, 0, now)
            return
        if job not in self._stopped:
            self.term.effects.append(Notify("session_stopped", {"job": short(job)}))
            self._stopped[job] = self.term.touched[job] = True
        if not self._timers.is_set(_TIMER_ORPHAN, job):
            self.watch(job, now)

    def has_stopped(self, job: JobId) -> bool:
        """Return whether a session is to stand still."""
        return job in self._stopped

    def forget_job(self, job: JobId) -> None:
        """Take that somebody watches a session, or that it is gone."""
        self._timers.cancel(_TIMER_ORPHAN, job)
        self._places.pop(job, None)
        self._stopped.pop(job, None)
        if job in self.term.jobs and not self.term.jobs[job].end.verdict:
            self.term.jobs[job].client.is_abandoned = False
