"""What a leader's scheduler consists of, what of it is forgotten with leadership, and its small duties."""

from __future__ import annotations

from typing import Final

from swarm.core.effects import Effect, Message, Notify
from swarm.core.errors import DecodeError
from swarm.core.ids import JobId, NodeId, short
from swarm.core.timers import Timers
from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.custody import Custody
from swarm.scheduler.dispatch import Dispatcher
from swarm.scheduler.earlier_winners import winners_first
from swarm.scheduler.endings import ask_for_ends, crowded_out, ttl_of
from swarm.scheduler.intake import is_coming_back
from swarm.scheduler.inventory import Found, adopt_found
from swarm.scheduler.jobs import Job
from swarm.scheduler.lost_clients import LostClients
from swarm.scheduler.pending import Pending
from swarm.scheduler.quarantine import Quarantine
from swarm.scheduler.questions import find_job, why_no_task
from swarm.scheduler.records import JobRecords
from swarm.scheduler.reports import take_lost
from swarm.scheduler.reruns import is_caller_gone, is_script_cancelled, may_run_again
from swarm.scheduler.results import Results
from swarm.scheduler.safekeeping import Safekeeping
from swarm.scheduler.suspending import mode_asked, suspend
from swarm.scheduler.task_intents import heed_task_intents, intend_for_task
from swarm.scheduler.task_states import DONE, Task
from swarm.scheduler.watches import Watches
from swarm.wire.facts import Completion
from swarm.wire.messages import INTENT_CANCEL, JOB_FORGET, KIND_DATA

TIMER_COLLECT: Final = 1
TIMER_REPORT: Final = 2
TIMER_DELAYED: Final = 3
TIMER_EXPIRE: Final = 4
TIMER_ORPHAN: Final = 5
TIMER_DOUBT: Final = 6
TIMER_COMPARE: Final = 7
COMPARE_S: Final = 10.0
"""So often the records of ended jobs of which there was news are compared with those of their keepers."""
LOSSES_MAX: Final = 10_000
"""So many messages about lost objects are kept while a new leader collects."""


class LeaderParts:
    """The jobs, nodes and watchers of a leader, and who keeps the records; `Scheduler` connects them.

    Args:
        config: settings.
        node_id: this node.
        records: the facts that this node holds.
    """

    def __init__(self, config: SchedulerConfig, node_id: NodeId, records: JobRecords) -> None:
        self._config = config
        self._me: Final = node_id
        self._records = records
        self.is_leading = False
        self.is_collecting = False
        self._order = 0
        self._report_request = 0
        self.jobs: dict[JobId, Job] = {}
        self.dispatcher = Dispatcher(config)
        self.watches = Watches(config.output_bytes_max)
        self.names: dict[NodeId, str] = {}
        self.pending = Pending()
        self.custody = Custody(config, node_id, records)
        self.results = Results(config)
        self.safekeeping = Safekeeping(config)
        self.quarantine = Quarantine(config)
        self.lost_clients = LostClients()
        self._doubtful: dict[JobId, list[Task]] = {}
        self._questions: list[tuple[NodeId, list[object]]] = []
        self._losses: list[tuple[NodeId, list[object]]] = []
        self._touched: dict[JobId, bool] = {}
        self._uncompared: dict[JobId, bool] = {}
        self._has_ended = False
        self._timers = Timers()
        self._effects: list[Effect] = []
        self.counts: dict[str, int] = {"malformed": 0, "late": 0, "duplicates": 0, "stale_orders": 0}

    def _forget_all(self) -> None:
        """Forget everything that only a leader needs, but not what tasks printed.

        Nobody else may have that, and this node may be the next leader: see `forget_output`.
        """
        self.is_leading = False
        self.is_collecting = False
        self.jobs = {}
        self.dispatcher = Dispatcher(self._config)
        before, self.watches = self.watches, Watches(self._config.output_bytes_max)
        for job_id in before.printed_jobs():
            if self._records.record(job_id) is not None:
                self.watches.take_output_of(before, job_id)
        self.pending = Pending()
        self.custody = Custody(self._config, self._me, self._records)
        self.results = Results(self._config)
        self.safekeeping = Safekeeping(self._config)
        self.quarantine = Quarantine(self._config)
        self.lost_clients = LostClients()
        self._doubtful = {}
        self._questions = []
        self._losses = []
        self._touched = {}
        self._uncompared = {}
        self._has_ended = False
        self._timers = Timers()

    def forget_output(self) -> None:
        """Forget what tasks printed: another node leads, and is told it by those that ran them."""
        assert not self.is_leading, "a leader keeps the output of its jobs"
        self.watches = Watches(self._config.output_bytes_max)

    # Jobs

    def _job(self, job_id: JobId, now: float) -> Job:
        job = self.jobs.get(job_id)
        if job is None:
            self._order += 1
            record = self._records.record(job_id)
            submitted_at = -1.0 if record is None else record.submitted_at
            if submitted_at < 0 and not self.is_collecting:
                submitted_at = now  # A new job of which others keep the record.
            job = Job(job_id, self._order, submitted_at)
            self.jobs[job_id] = job
        self._touched[job_id] = True
        return job

    def _touch(self, jobs: list[JobId]) -> None:
        for job_id in jobs:
            self._touched[job_id] = True

    def _take_wish(self, op: str, args: dict[str, object], now: float) -> str:
        """Cancel a job or one task of it, suspend it, or let it go on; return why a task cannot be so."""
        job, index = find_job(self.jobs, args.get("job")), args.get("task")
        if not isinstance(job, Job):
            return ""  # the answer says why
        if index is None and op == "cancel":
            self._records.intend(job.job, INTENT_CANCEL, 0, now)
        elif index is None:
            suspend(self.jobs, job, mode_asked(op, args), self._records, now)
        elif not isinstance(index, int) or why_no_task(job, index):
            return why_no_task(job, index)
        else:
            refusal = intend_for_task(job, job.tasks[index], op, args, self._records)
            heed_task_intents(job, self._records, self.dispatcher)
            self._touched[job.job] = True
            return refusal
        return ""

    def _want_comparison(self, job_id: JobId, now: float) -> None:
        self._uncompared[job_id] = True
        if not self._timers.is_set(TIMER_COMPARE, b""):
            self._timers.set(TIMER_COMPARE, b"", now + COMPARE_S)

    def _compare_records(self, now: float) -> None:
        """Have the keepers of ended jobs see that they have what is here, whatever went astray before."""
        self.custody.spread(self.jobs, self.dispatcher.workers, now)
        uncompared, self._uncompared = self._uncompared, {}
        kept: dict[NodeId, list[JobId]] = {}
        for job_id in uncompared:
            job = self.jobs.get(job_id)
            if job is None or self._records.record(job_id) is None:
                continue
            if not self.custody.is_at_rest(job):
                self._want_comparison(job_id, now)
                continue
            for node in job.records:
                if node != self._me:
                    kept.setdefault(node, []).append(job_id)
        for node, jobs in kept.items():
            self._records.compare(node, jobs)

    def _watch_orphan(self, job_id: JobId, now: float, is_found: bool = False) -> None:
        """Cancel a job in a while that nobody watches, if only its client can bring it to an end.

        `is_found`: it was just heard of.
        """
        job = self.jobs.get(job_id)
        if job is not None and _needs_client(job) and not self.watches.watchers(job_id):
            wait_s = self._config.orphan_s if job.is_session else self._config.results_ttl_s
            self._timers.set(TIMER_ORPHAN, job_id, now + wait_s)
            if is_found:
                self.lost_clients.doubt(job_id)

    def _lose_watcher(self, node: NodeId, has_reported: bool, now: float) -> None:
        """Take that a node went; one that never reported may have clients of which nobody here knows."""
        for job_id in self.watches.drop_node(node):
            self.lost_clients.miss(job_id, node)
            self._watch_orphan(job_id, now)
        for job in [] if has_reported else list(self.jobs.values()):
            if _needs_client(job) and not self.watches.watchers(job.job):
                self.lost_clients.miss(job.job, node)

    def on_goodbye(self, node: NodeId) -> None:
        """Take that a member leaves of its own accord; to be told before it is gone."""
        if node in self.dispatcher.workers:
            self.dispatcher.workers[node].has_left = True

    def _find_client(self, job_id: JobId) -> None:
        self._timers.cancel(TIMER_ORPHAN, job_id)
        self.lost_clients.forget_job(job_id)
        self._touched[job_id] = True

    def _let_expire(self, job: Job, now: float) -> None:
        """Have an ended job forgotten in a while; where nobody knows when it ended, that counts from now."""
        if job.ended_at < 0:
            job.ended_at = now
        self._timers.set(TIMER_EXPIRE, job.job, now + ttl_of(job, self._config))
        self._has_ended = True

    def _make_room(self, now: float) -> None:
        """Have those of the ended jobs forgotten sooner for whose results there is no memory."""
        if self._has_ended:
            self._has_ended = False
            for job in crowded_out(self.jobs, self._config):
                when = max(now, job.ended_at + self._config.session_ttl_s)
                self._timers.set(TIMER_EXPIRE, job.job, when)

    def _end_orphan(self, job_id: JobId, now: float) -> None:
        job = self.jobs.get(job_id)
        if job is None or not _needs_client(job):
            return
        # Nobody knows who watches at a node that has not reported.
        if may_run_again(self.jobs, job) or not self.dispatcher.has_all_reports():
            self._watch_orphan(job_id, now)
            return
        self._end_unwanted(job_id, now)

    def _end_uncalled(self, job: Job, now: float) -> None:
        """Cancel a job that a function submitted whose run is over, or a script that was cancelled."""
        if job.verdict or job.is_cancelled:
            return
        if job.life[0] and is_script_cancelled(self.jobs, job):
            self._end_unwanted(job.job, now, True)
            return
        if job.caller is None or not self.dispatcher.has_all_reports():
            return
        if is_caller_gone(self.jobs, job.caller) and not self.pending.has(job.caller[0]):
            is_sure = self.jobs[job.caller[0]].tasks[job.caller[1]].state == DONE
            self._end_unwanted(job.job, now, is_sure)

    def _end_unwanted(self, job_id: JobId, now: float, is_sure: bool = False) -> None:
        """Cancel a session whose client is gone, or let it stand still while that is not known."""
        if is_sure or not self.lost_clients.may_return(job_id):
            self._effects.append(Notify("session_orphaned", {"job": short(job_id)}))
            self._records.intend(job_id, INTENT_CANCEL, 0, now)
            return
        if self.lost_clients.stop(job_id):
            self._effects.append(Notify("session_stopped", {"job": short(job_id)}))
            self._touched[job_id] = True
        if not self._timers.is_set(TIMER_ORPHAN, job_id):
            self._watch_orphan(job_id, now)

    def _is_in_doubt(self, job: Job) -> bool:
        """Return whether results may have to be made again; which of a session's, only its client knows."""
        return job.job in self._doubtful and (not job.is_session or bool(self.watches.watchers(job.job)))

    def _is_too_early(self, job: Job) -> bool:
        """Return whether it may turn out yet that results which nobody has are not wanted."""
        # The client of a session will say which ones it wants.
        is_unwatched = job.is_session and not self.watches.watchers(job.job)
        return is_unwatched or is_coming_back(job, self._records)

    def _settle_doubts(self, now: float, is_waiting: bool) -> None:
        """Let tasks run again whose outputs nobody has, once everybody who might have them has reported.

        What an earlier leader let run again runs on: only now is it known which attempts are of use.
        """
        if is_waiting and not self.dispatcher.has_all_reports():
            return
        doubtful = self._doubtful
        self._doubtful = {}
        self._timers.cancel(TIMER_DOUBT, b"")
        for job_id, tasks in doubtful.items():
            job = self.jobs[job_id]
            if self._is_too_early(job):
                self._doubtful[job_id] = tasks
                self._timers.set(TIMER_DOUBT, b"", now + self._config.collect_s)
                continue
            for task in tasks:
                job.revive_if_lost(task)
            self._adopt(job_id)

    def _may_end(self, job: Job, now: float) -> bool:
        """Return whether a job gets its verdict now: nothing is left to run, and its results are safe."""
        if job.verdict or not job.is_complete() or self._is_in_doubt(job):
            self.safekeeping.forget_job(job)
            return False
        was_waiting = job.is_safekeeping
        may_end = self.safekeeping.may_end(job, self.dispatcher.workers, now)
        if may_end or not job.is_complete():
            self.safekeeping.forget_job(job)
        elif not was_waiting:
            self.results.note_job(job, now, 0.0)
        return may_end

    # What nodes were found to run, to hold and to lack

    def _take_losses(self, sender: NodeId, rows: list[object], now: float) -> None:
        """Take that a node could not get objects; a new leader knows later who waits for them."""
        if self.is_collecting:
            if len(self._losses) < LOSSES_MAX:
                self._losses.append((sender, rows))
            return
        for job, task in take_lost(self.jobs, self.dispatcher, sender, rows, now):
            self._touched[job.job] = True
            self.results.note_lost(job, task, sender, now)
            self.safekeeping.note_lost(job.job, task, sender)

    def _take_early_losses(self, now: float) -> None:
        losses, self._losses = self._losses, []
        for sender, rows in losses:
            try:
                self._take_losses(sender, rows, now)
            except DecodeError:
                self.counts["malformed"] += 1

    def _note_found(self, rows: list[Found]) -> None:
        concerned: dict[JobId, bool] = {}
        ended: dict[JobId, bool] = {}
        for found in rows:
            verdict = self._records.verdict(found.job)
            if not verdict:
                self.pending.note(found)
                concerned[found.job] = True
            elif found.node != self._me and found.job not in ended:
                ended[found.job] = True  # it was away when the job was forgotten
                self._effects.append(Message(found.node, JOB_FORGET, [[[found.job, verdict]]]))
        if not self.is_collecting:
            for job_id in concerned:
                self._adopt(job_id)

    def _ask_about(self, jobs: list[JobId]) -> None:
        """Ask everybody about jobs that nobody offers: they may have ended before this node joined."""
        unknown = [job for job in dict.fromkeys(jobs) if job not in self.jobs and self.pending.has(job)]
        self._effects.extend(ask_for_ends(unknown, list(self.dispatcher.workers), self._me))

    def _take_held(self, job: Job) -> list[Completion]:
        """Remove and return the completions that waited for a job, those first that are to win."""
        record = self._records.record(job.job)
        has_ended = record is not None and record.ended > 0
        held = self.pending.take_held(job.job)
        return winners_first(job.tasks, held, self.pending.found(job.job), has_ended)

    def _adopt(self, job_id: JobId) -> None:
        job = self.jobs.get(job_id)
        if job is None or not job.tasks:
            return
        facts = self._records.facts_of(job_id)
        found, is_doubted = self.pending.take_found(job_id), job_id in self._doubtful
        if job.has_brought and any([_is_brought(job, row) for row in found]):
            self.custody.forgive(job_id)
        for row in adopt_found(job, found, facts, self.dispatcher, is_doubted):
            self.pending.note(row)
        self._touched[job_id] = True

    # Time and outputs

    def next_deadline(self) -> float:
        """Return when `handle_deadline` is wanted next."""
        first, second = self._timers.next_deadline(), self.custody.next_deadline()
        if second < first:
            first = second
        second = self.results.next_deadline()
        if second < first:
            first = second
        second = self.safekeeping.next_deadline()
        if second < first:
            first = second
        second = self.quarantine.next_deadline()
        return second if second < first else first

    def has_effects(self) -> bool:
        """Return whether `take_effects` would return any."""
        has_orders = self.dispatcher.has_effects() or self.results.has_effects()
        has_news = self.watches.has_effects() or self.quarantine.has_effects()
        return len(self._effects) > 0 or has_orders or has_news or self.safekeeping.has_effects()

    def take_effects(self) -> list[Effect]:
        """Return and clear the effects, oldest first: messages, orders, then what watchers are told."""
        effects = self._effects
        self._effects = []
        effects.extend(self.dispatcher.take_effects())
        effects.extend(self.results.take_effects())
        effects.extend(self.safekeeping.take_effects())
        effects.extend(self.quarantine.take_effects())
        effects.extend(self.watches.take_effects())
        return effects


def _needs_client(job: Job) -> bool:
    """Return whether a job is a session, or of another one parts are still to be brought."""
    return not job.verdict and job.parts_added > 0 and (job.is_session or not job.has_all_parts())


def _is_brought(job: Job, row: Found) -> bool:
    """Return whether a row is about a copy of what a client brought."""
    return not row.attempt and row.task < len(job.tasks) and job.tasks[row.task].spec.kind == KIND_DATA
