"""The leader's care for the copies of job records: who keeps what, copies made anew, and ends that wait.

*Keepers* of a job are the nodes that have all or some of its parts on disk, as they say themselves by
offers. A keeper is *told* when every completion known here was sent to it on a stream that has not broken
since; after a break, a restart, or under a new leader it reports what it has, and is sent what it lacks.

When keepers go, others are asked to keep the record, until there are `replicas` copies on as many
machines again, or as many as there are members. That waits for a moment, in which a restarted node comes
back, and takes a bounded rate. A copy made twice, by two leaders, does no harm: facts merge.

An end is *withheld* from everybody until the keepers have confirmed that it, and all that came before
it, is on their disks. Keepers that do not answer are waited for once only, unless there are no others.

Invariants, which the tests audit:

C1 Who is told is a keeper.
C2 A job whose end is withheld has a verdict.
"""

from __future__ import annotations

import math
from typing import Final, final

from swarm.core.ids import JobId, NodeId
from swarm.core.timers import Timers
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_states import Task
from swarm.scheduler.records.job_facts import Holding, JobRecord
from swarm.scheduler.records.pending_writes import fetch_time_s
from swarm.scheduler.records.replica_selection import Keeper, are_enough, choose_copies
from swarm.scheduler.replication.record_copy import Copying
from swarm.scheduler.term import Part, Term
from swarm.wire.facts import Completion
from swarm.wire.messages import KIND_DATA

FACTS_FLUSH_S: Final = 0.1
OWN_FLUSH_S: Final = 0.01
"""Pauses between what keepers are sent: in general, and when it has completions of the leader's own node."""
SEND_PAUSE_S: Final = 0.25
SLOWEST_BYTES_S: Final = 20_000
"""What a new keeper takes in at the least, before it is asked no more for a while."""
COMPARE_S: Final = 10.0
"""So often the records of ended jobs of which there was news are compared with those of their keepers."""
COPYINGS_MAX: Final = 16
LOOK_SLICES: Final = 4
"""So many slices of jobs are looked at in one step."""
SOURCES_MAX: Final = 16
"""So many nodes are named to a new keeper that has to fetch what a part refers to."""
SPARE_PAUSE_S: Final = 60.0
"""How long a node that was asked to give up a spare copy has time for that."""
REFUSED_FIRST_S: Final = 30.0
REFUSED_MAX_S: Final = 600.0
"""How long a node that was asked to keep a copy and did not is left alone: doubles from the first to this."""

_NOBODY: Final = b""
"""Stands for the keepers of a job that ended before any of them said that it is one."""

_TIMER_FACTS: Final = 1
_TIMER_LOOK: Final = 2
_TIMER_SEND: Final = 3
_TIMER_END: Final = 4
_TIMER_SPARE: Final = 5
_TIMER_SLOT: Final = 6
_TIMER_COMPARE: Final = 7


@final
class Custody(Part):
    """Who keeps the records of a leader's jobs; see the module's text."""

    def __init__(self, term: Term) -> None:
        super().__init__(term)
        self._config: Final = term.config
        self._me: Final = term.me
        self._records: Final = term.records
        self._told: dict[JobId, dict[NodeId, bool]] = {}
        self._dirty: dict[JobId, bool] = {}
        self._queued: dict[JobId, bool] = {}
        self._copyings: dict[tuple[JobId, NodeId], Copying] = {}
        self._refused: dict[tuple[JobId, NodeId], tuple[float, float]] = {}
        self._withheld: dict[JobId, dict[NodeId, int]] = {}
        self._laggards: dict[NodeId, bool] = {}
        self._growing: dict[JobId, dict[NodeId, bool]] = {}  # who was sent new parts since the last look
        self._free_at = 0.0
        self._timers: Final = Timers()
        self._uncompared: dict[JobId, bool] = {}
        self._spread_at = -math.inf

    # What changes

    def take_holder(self, job: Job, node: NodeId, holding: Holding | None, now: float) -> None:
        """Take what a node says it keeps of a job, None for nothing."""
        job.replicas.offered[node] = True
        self._laggards.pop(node, None)
        if holding is None:
            self._told.get(job.job, {}).pop(node, None)
            if job.replicas.holdings.pop(node, None) is not None:
                # A copy fewer than thought; what was on its way to this one builds on what it had.
                self._copyings.pop((job.job, node), None)
                self.note_job(job.job, now)
            return
        copying = self._copyings.get((job.job, node))
        if node not in job.replicas.holdings and copying is not None and copying.has_parts():
            # The completions went before the parts, on the same stream; yet it may have forgotten them.
            if holding.fact_count >= copying.fact_count:
                self._told.setdefault(job.job, {})[node] = True
        before = job.replicas.holdings.get(node)
        if before is not None and _newest(holding) > _newest(before):
            self.note_receiving(job.job, [node])
        job.replicas.holdings[node] = holding
        if _NOBODY in self._withheld.get(job.job, {}):
            if node != self._me:
                self._withheld[job.job][node] = len(self._records.facts_of(job.job))
            self._stop_waiting(job.job, _NOBODY)
        record = self._records.record(job.job)
        known = {} if record is None else record.parts
        if copying is not None and copying.is_sent() and copying.is_held(holding, known):
            del self._copyings[(job.job, node)]
            self._refused.pop((job.job, node), None)
            self._free_slot(now)
        if holding.ended:
            self._confirm(job.job, node, holding.fact_count)
        self.note_job(job.job, now)
        self.want_spread(now)

    def note_receiving(self, job: JobId, nodes: list[NodeId]) -> None:
        """Take that an entry node is sending parts to some nodes: the next look leaves the rest to it."""
        for node in nodes:
            self._growing.setdefault(job, {})[node] = True

    def note_job(self, job: JobId, now: float) -> None:
        """Take that the record of a job has changed."""
        self._dirty[job] = True
        self._want_look(now)

    def note_members(self, now: float) -> None:
        """Take that a member came, or does not take copies any more."""
        self._dirty.update(dict.fromkeys(self.term.jobs, True))
        self._want_look(now)

    def want_spread(self, now: float) -> None:
        """Let the keepers have what they were not sent yet, soon."""
        if not self._timers.is_set(_TIMER_FACTS, b""):
            self._timers.set(_TIMER_FACTS, b"", now + FACTS_FLUSH_S)

    def spread_own(self, own: list[tuple[JobId, Completion]], now: float) -> None:
        """Let the keepers have what this very node has computed: it would be lost with its leader.

        It leaves before any client is told, unless it took less time than the pause for tiny tasks. An
        intermediate result of a short task is in no hurry: it is soon made again.
        """
        if all([self._is_passing(job, completion) for job, completion in own]):
            self.want_spread(now)
        elif any([completion.duration_s > OWN_FLUSH_S for _, completion in own]):
            self.spread(now)
        else:
            self._timers.set(_TIMER_FACTS, b"", max(now, self._spread_at + OWN_FLUSH_S))

    def _is_passing(self, job_id: JobId, completion: Completion) -> bool:
        job = self.term.jobs.get(job_id)
        if job is None or completion.task not in job.tasks or job.tasks.is_kept(completion.task):
            return False
        return completion.outputs is not None and completion.duration_s < FACTS_FLUSH_S

    def distrust(self, node: NodeId, now: float) -> None:
        """Take that what a node was sent may be lost: it is asked what it has, and to keep it once more."""
        self._records.forget_reports(node, now)
        for told in self._told.values():
            told.pop(node, None)
        for key in [key for key in self._copyings if key[1] == node]:
            del self._copyings[key]
            self.note_job(key[0], now)
        for key in [key for key in self._refused if key[1] == node]:
            del self._refused[key]
            self.note_job(key[0], now)

    def note_sync(self, job: JobId, differing: NodeId, now: float) -> None:
        """Handle the end of a pull, or the news that a replica differs: it is sent what it lacks."""
        self._told.get(job, {}).pop(differing, None)
        self.want_spread(now)

    def forgive(self, job: JobId) -> None:
        """Take that one node more has what a job's client brought: who could not get it, may now.

        Whoever did not keep a copy is asked again at the next look; while copies lack, there is always one.
        """
        for key in [key for key in self._refused if key[0] == job]:
            del self._refused[key]

    def lose_node(self, node: NodeId, now: float) -> None:
        """Take that a member is gone, and with it its copies."""
        for job in self.term.jobs.values():
            job.replicas.offered.pop(node, None)
            if job.replicas.holdings.pop(node, None) is not None:
                self._dirty[job.job] = True
            self._stop_waiting(job.job, node)

    def forget_job(self, job: JobId) -> None:
        """Forget a job."""
        self._told.pop(job, None)
        self._dirty.pop(job, None)
        self._uncompared.pop(job, None)
        self._growing.pop(job, None)
        self._withheld.pop(job, None)
        self._timers.cancel(_TIMER_END, job)
        self._timers.cancel(_TIMER_SPARE, job)
        for key in [key for key in self._copyings if key[0] == job]:
            del self._copyings[key]
        self.forgive(job)

    # Ends

    def withhold(self, job: Job, now: float) -> None:
        """Let the end of a job be told when its keepers have it on their disks.

        It was just decided, or found by a new leader; then those who have it already are not waited for.
        Tasks of a millisecond can be faster than what the keepers say of the job's parts.
        """
        fact_count = len(self._records.facts_of(job.job))
        waiting: dict[NodeId, int] = {} if job.replicas.holdings else {_NOBODY: fact_count}
        has_prompt = any([node not in self._laggards for node in job.replicas.holdings])
        for node, holding in job.replicas.holdings.items():
            has_end = holding.ended != 0 and holding.fact_count >= fact_count
            if node != self._me and not (has_prompt and node in self._laggards) and not has_end:
                waiting[node] = fact_count
        if waiting:
            job.end.is_withheld = True
            self._withheld[job.job] = waiting
            self._timers.set(_TIMER_END, job.job, now + self._config.end_confirm_s)

    def _confirm(self, job: JobId, node: NodeId, fact_count: int) -> None:
        """Take that a keeper has the end of a job on its disk, and so many completions before it."""
        waiting = self._withheld.get(job)
        # Who is told has told this leader all that it knows, so with as many it has the same ones.
        if waiting is None or node not in self._told.get(job, {}) or fact_count < waiting.get(node, 0):
            return
        self._stop_waiting(job, node)

    def _stop_waiting(self, job: JobId, node: NodeId) -> None:
        """Wait for a keeper no more."""
        waiting = self._withheld.get(job)
        if waiting is None:
            return
        waiting.pop(node, None)
        if not waiting:
            self._stop_withholding(job)

    def _stop_withholding(self, job: JobId) -> None:
        del self._withheld[job]
        self._timers.cancel(_TIMER_END, job)
        ended = self.term.jobs[job]
        ended.end.is_withheld = False
        ended.outbox.note_change()

    # Completions

    def spread(self, now: float) -> None:
        """Send what keepers were not sent yet: the news to the told, all that they lack to the others."""
        self._timers.cancel(_TIMER_FACTS, b"")
        self._spread_at, jobs = now, self.term.jobs
        for job_id, fresh in self._records.take_fresh().items():
            if job_id not in jobs:
                continue
            for node in self._listeners(job_id):
                worker = self.term.workers.get(node)
                keeps_own = worker is not None
                lacking = [one for one, holder in fresh if holder != node or not keeps_own]
                self._records.send_facts(node, job_id, lacking)
        self._tell_others(now)

    def _tell_others(self, now: float) -> None:
        """Have keepers sent all that they lack; of a long history, a slice at a time."""
        room, named = self._config.slice_jobs, self._records.history.named
        for job in self.term.jobs.values():
            told = self._told.setdefault(job.job, {})
            if len(told) >= len(job.replicas.holdings):
                continue
            if room <= 0 and job.job in named:
                self.want_spread(now)
                continue
            for node in job.replicas.holdings:
                worker = self.term.workers.get(node)
                if node in told or (job.job, node) in self._copyings:
                    continue
                is_heard = worker is not None and worker.has_reported
                if node == self._me or (is_heard and not self._records.pulls.is_awaited(job.job, node)):
                    told[node], room = True, room - 1
                    self._catch_up(job, node, now)

    def update_keepers(self, job: JobId, nodes: list[NodeId], now: float) -> list[NodeId]:
        """Return those of `nodes` that keep a job and can fill in results, having sent them all its facts."""
        workers, told = self.term.workers, self._told.get(job, {})
        able = [node for node in nodes if node in workers]
        keepers = [node for node in able if node in told and node != self._me]
        calls = self.term.jobs[job].inputs.calls
        if calls.sizes:  # the others have stubs
            keepers = [node for node in keepers if node == calls.entry]
        if keepers:
            self.spread(now)
        return keepers

    def _listeners(self, job: JobId) -> list[NodeId]:
        """Return who is sent news of a job: the told keepers and those who are about to be keepers."""
        nodes = dict.fromkeys([*self._told.get(job, {}), *self.new_keepers(job)])
        return [node for node in nodes if node != self._me]

    def _catch_up(self, job: Job, node: NodeId, now: float) -> None:
        """Send a keeper what it has not told that it has."""
        record = self._records.record(job.job)
        if node != self._me and record is not None:
            pages = self._records.pulls.take_lacking(node, job.job, job.replicas.holdings[node].fact_count)
            if pages or record.has_intents():
                self._begin(Copying(job.job, node, pages, [], []), now)

    def want_comparison(self, job: JobId, now: float) -> None:
        """Have the keepers of an ended job see soon that they have what is here, whatever went astray."""
        self._uncompared[job] = True
        if not self._timers.is_set(_TIMER_COMPARE, b""):
            self._timers.set(_TIMER_COMPARE, b"", now + COMPARE_S)

    def _compare(self, now: float) -> None:
        self.spread(now)
        uncompared, self._uncompared = self._uncompared, {}
        kept: dict[NodeId, list[JobId]] = {}
        for job in [self.term.jobs[one] for one in uncompared if self._records.record(one) is not None]:
            if len(self._told.get(job.job, {})) < len(job.replicas.holdings) or self.new_keepers(job.job):
                self.want_comparison(job.job, now)  # they are known to lack something yet
                continue
            for node in [node for node in job.replicas.holdings if node != self._me]:
                kept.setdefault(node, []).append(job.job)
        for node, jobs in kept.items():
            self._records.compare(node, jobs)

    # Copies

    def _want_look(self, now: float) -> None:
        if not self._timers.is_set(_TIMER_LOOK, b""):
            self._timers.set(_TIMER_LOOK, b"", now + self._config.recopy_delay_s)

    def _look(self, wanted: dict[JobId, bool], now: float) -> None:
        """See which of some jobs have too few copies, and begin to make some."""
        wanted, self._queued = {**wanted, **self._queued}, {}
        staying = [one for one in self.term.workers.values() if not one.is_draining]
        live = [Keeper(one.node, one.host, one.fitness) for one in staying]
        order, most = list(wanted), LOOK_SLICES * self._config.slice_jobs
        for job_id in order[:most]:
            job, record = self.term.jobs.get(job_id), self._records.record(job_id)
            if job_id in self._records.history.holders:  # not all of its keepers are known
                self._dirty[job_id] = True
            elif job is not None and record is not None:
                self._look_at(job, record, live, now)
        if len(order) > most:
            self._queued.update(dict.fromkeys(order[most:], True))
            self._free_slot(now)
        if self._dirty:
            self._want_look(now)

    def _look_at(self, job: Job, record: JobRecord, live: list[Keeper], now: float) -> None:
        if len(self._copyings) >= COPYINGS_MAX:
            self._dirty[job.job] = True
            self._queued[job.job] = True
            return
        whole: list[NodeId] = []
        partial: list[NodeId] = []
        without: list[NodeId] = []
        growing, is_arriving = self._growing.pop(job.job, {}), False
        for keeper in live:
            holding = job.replicas.holdings.get(keeper.node)
            copying = self._copyings.get((job.job, keeper.node))
            if (copying is not None and copying.has_parts()) or _has_all(holding, record.parts):
                whole.append(keeper.node)
                continue
            if keeper.node in growing and _lacks_only_newer(holding, record.parts):
                whole.append(keeper.node)  # the entry node is still sending to it
                self._dirty[job.job], is_arriving = True, True
                continue
            until_s, _ = self._refused.get((job.job, keeper.node), (now, 0.0))
            if until_s > now or not self.term.workers[keeper.node].has_reported:
                without.append(keeper.node)
            elif holding is not None:
                partial.append(keeper.node)
        chosen: list[NodeId] = []
        copies = self._config.replicas
        if len(whole) < copies:
            chosen = partial[: copies - len(whole)]
        chosen.extend(choose_copies(job.job, live, copies, without, whole + chosen))
        for node in chosen:
            held = job.replicas.holdings.get(node)
            parts = [number for number in sorted(record.parts) if held is None or number not in held.parts]
            if job.checkpoints.part in parts:  # first: it says which objects of the others are gone
                parts = [
                    job.checkpoints.part,
                    *[number for number in parts if number != job.checkpoints.part],
                ]
            sources = [source for source in _sources(job) if source != node]
            under_way = self._copyings.get((job.job, node))
            unsent = [] if under_way is None else under_way.pages
            pages = record.facts.pages() if held is None else unsent
            copying = Copying(job.job, node, pages, parts, sources or [self._me])
            copying.fact_count = len(record.facts)
            copying.patience_s = fetch_time_s([one for task in _brought(job) for one in task.outputs or []])
            self._begin(copying, now)
        if not is_arriving:
            self._see_spare(job, live, whole, len(partial) + len(chosen), now)
        if without and not are_enough(live, copies, whole + chosen):
            self._dirty[job.job] = True

    def _see_spare(self, job: Job, live: list[Keeper], whole: list[NodeId], others: int, now: float) -> None:
        """Name a spare copy to the node that has it, and look again after a while."""
        copies = self._config.replicas
        if others or len(whole) <= copies or self.new_keepers(job.job) or job.job in self._withheld:
            return
        keepers = [keeper for keeper in live if keeper.node in whole]
        stay = choose_copies(job.job, keepers, copies, [], [])
        spare = [node for node in whole if node not in stay]
        self._records.send_spare(spare[0], job.job, stay)
        self._timers.set(_TIMER_SPARE, job.job, now + SPARE_PAUSE_S)

    def new_keepers(self, job: JobId) -> list[NodeId]:
        """Return who is asked to keep a record at present, or what it lacks of it."""
        return [node for copied, node in self._copyings if copied == job]

    def _begin(self, copying: Copying, now: float) -> None:
        copying.patience_s = max(copying.patience_s, 3 * self._config.record_retry_s)
        copying.confirm_by = now + copying.patience_s
        self._copyings[(copying.job, copying.node)] = copying
        self._timers.set(_TIMER_SEND, b"", max(now, self._free_at - SEND_PAUSE_S))

    def _free_slot(self, now: float) -> None:
        """Take that one copy less is under way: another one may begin."""
        if self._queued and not self._timers.is_set(_TIMER_SLOT, b""):
            self._timers.set(_TIMER_SLOT, b"", now + FACTS_FLUSH_S)

    def _send(self, now: float) -> None:
        """Send of the copies under way what a moment has room for, and give up those that nobody confirms."""
        self._free_at = max(self._free_at, now)
        again_at = math.inf
        for key in list(self._copyings):
            copying = self._copyings[key]
            while self._free_at < now + SEND_PAUSE_S and not copying.is_sent():
                size = copying.send_some(self._records)
                self._free_at += size / self._config.recopy_bytes_s
                copying.confirm_by += size / SLOWEST_BYTES_S
            if not copying.is_sent():
                copying.confirm_by = now + copying.patience_s
                again_at = min(again_at, now + SEND_PAUSE_S)
            elif not copying.has_parts():
                del self._copyings[key]
                self._free_slot(now)
            elif now < copying.confirm_by:
                again_at = min(again_at, copying.confirm_by)
            else:
                del self._copyings[key]
                _, before_s = self._refused.get(key, (0.0, 0.0))
                pause_s = min(max(2 * before_s, REFUSED_FIRST_S), REFUSED_MAX_S)
                self._refused[key] = (now + pause_s, pause_s)
                self.note_job(copying.job, now)
                self._free_slot(now)
        if again_at < math.inf:
            self._timers.set(_TIMER_SEND, b"", again_at)

    # Time

    def handle_deadline(self, now: float) -> None:
        """Let everything that is due happen; nobody is sent anything while the leader still collects."""
        while (due := self._timers.pop_due(now)) is not None:
            kind, subject = due
            if self.term.is_collecting and kind != _TIMER_END:
                self._timers.set(kind, subject, now + FACTS_FLUSH_S)
            elif kind == _TIMER_FACTS:
                self.spread(now)
            elif kind == _TIMER_LOOK:
                dirty, self._dirty = self._dirty, {}
                self._look(dirty, now)
            elif kind == _TIMER_SLOT:  # who may come back soon has gone before these had to wait
                self._look(self._queued, now)
            elif kind == _TIMER_COMPARE:
                self._compare(now)
            elif kind == _TIMER_SPARE:
                self.note_job(subject, now)
            elif kind == _TIMER_SEND:
                self._send(now)
            elif subject in self._withheld:
                for node in self._withheld[subject]:
                    if node != _NOBODY:
                        self._laggards[node] = True
                self._stop_withholding(subject)

    def next_deadline(self) -> float:
        """Return when :meth:`handle_deadline` is wanted next."""
        return self._timers.next_deadline()


def _newest(holding: Holding) -> int:
    return max(holding.parts, default=-1)


def _lacks_only_newer(holding: Holding | None, parts: dict[int, bytes]) -> bool:
    if holding is None:
        return True
    newest = _newest(holding)
    return all([number > newest or number in holding.parts for number in parts])


def _has_all(holding: Holding | None, parts: dict[int, bytes]) -> bool:
    if holding is None:
        return False
    for number in parts:
        if number not in holding.parts:
            return False
    return True


def _sources(job: Job) -> list[NodeId]:
    """Return who may have what parts refer to: the keepers, then other holders of what the client brought."""
    nodes = dict.fromkeys(job.replicas.holdings)
    for task in _brought(job):
        nodes.update(dict.fromkeys(task.holders))
    return list(nodes)[:SOURCES_MAX]


def _brought(job: Job) -> list[Task]:
    """Return the data of a job, if some of it is in stores."""
    return (
        [task for task in job.tasks.unpacked() if task.spec.kind == KIND_DATA]
        if job.inputs.has_brought
        else []
    )
