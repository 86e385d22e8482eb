"""The large outputs of a leader's jobs, as an owner of `swarm.scheduler.replication.replicator`.

Small outputs ride in completions and are where the record is. A large one is a file where its task ran. While
its job runs, a lost one is made again (lineage); afterwards nobody does that. So a job whose tasks are all
final *waits* until its large results are safe: `result_copies` nodes have confirmed them on disk. After
`result_wait_s`, or once a client has saved them all, one is enough, and the other replicas follow the end.
When nothing more is heard for long, what holders have that are out of reach counts as lost, whatever gossip
says of them. If all are there and only their disks fail, the job ends as it is, and the log says so.

Outputs of tasks with the option `replicas` get that many holders at once, for as long as somebody needs them.
Any other needed output gets a second holder, among the steadiest nodes, once waiting has cost as much as the
copy does: each second on one node costs that node's `loss_rate` times the output's `lineage_s`. So a result
that is soon consumed is never copied, and a mesh that loses no nodes copies nothing.

A task whose inputs none of its nodes can fetch waits while they are relayed. If no route works, the producer
runs again on another node, at most `MOVES_MAX` times; otherwise the task waits and says why.

Source: the write-ahead rule (Gray and Reuter, "Transaction Processing", §10.3.7), with the verdict as commit;
the break-even rule for ski rental (Karlin et al., "Competitive snoopy caching", 1988).
"""

from __future__ import annotations

import math
from typing import Final, final

from swarm.core.effects import Notify
from swarm.core.ids import JobId, NodeId, name_of, short
from swarm.core.rounding import to_ms
from swarm.core.timers import Timers
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_states import DONE, Task
from swarm.scheduler.placement.node_choice import out_of_reach
from swarm.scheduler.placement.planning.experience import Experience
from swarm.scheduler.recovery.inventory import Found
from swarm.scheduler.replication.replicator import (
    ALL_OUTPUTS,
    FETCH_S,
    LOOK_S,
    SOON_S,
    TRANSFERS_MAX,
    Entry,
    Owner,
    Replicator,
)
from swarm.scheduler.term import Term
from swarm.scheduler.workers import Worker
from swarm.wire.messages import KIND_DATA
from swarm.wire.orders import InputRef

SLOWEST_DISK_BYTES_S: Final = 1_000_000
"""A holder is given `FETCH_S`, and the time to write the largest result at this rate: a worn SD card's."""
LOOKED_AT_ONCE: Final = 500
"""For each so many results of a job, `SOON_S` lie between two looks: each look sees them all."""
PACED_BYTES: Final = 128 * 1024
"""Beside an attached job, a copy counts as one more transfer for each so many bytes: tasks need the link."""
HEAD_START_S: Final = 0.75
"""At the end of an attached job, so long its client has the link for the last results, before the copies."""
MOVES_MAX: Final = 3
FAILURES_TOLD: Final = 4
"""After so many failed transfers of an input, its job says that it waits, although routes are left."""
COPY_OVERHEAD_S: Final = 0.01
"""What a copy costs besides its bytes: an order, a connection and a report."""
COPY_DELAY_MAX_S: Final = 3600.0
"""An output whose copy would pay off later than this is not tracked until another node is lost."""

_TIMER_LOOK: Final = 1
_TIMER_REVIEW: Final = 2


@final
class _Barrier:
    """What the end of one job waits for.

    Attributes:
        entries: its large results.
        copies_until: from when on one holder is enough.
        patience_s, heard_at: how long it waits after the last confirmation, and when that was.
        looks_from: no look is taken before.
    """

    def __init__(self, entries: list[Entry], copies_until: float, now: float) -> None:
        self.entries: Final = entries
        self.copies_until = copies_until
        self.patience_s: Final = FETCH_S + max([entry.size() for entry in entries]) // SLOWEST_DISK_BYTES_S
        self.heard_at = now
        self.looks_from = now


@final
class Results(Owner):
    """Tracks the outputs that need replicas, syncs or relays; the tasks stay the authority on holders."""

    def __init__(self, term: Term, replicator: Replicator, experience: Experience) -> None:
        super().__init__(term)
        self._config: Final = term.config
        self.replicator: Final = replicator
        self._experience: Final = experience
        self._unreviewed: list[tuple[Job, Task]] = []  # since a node was lost
        self._barriers: Final[dict[JobId, _Barrier]] = {}
        self._timers: Final = Timers()

    # Which outputs are tracked

    def track(self, job: Job, task: Task, now: float) -> Entry | None:
        """Have the replicator look at the large outputs of a task; None if it has none."""
        if not _is_stored(task):
            return None
        refs: list[InputRef] = []
        for number, one in enumerate(task.outputs or []):
            if one.data is None:
                refs.append(InputRef(task.index, number, one.digest, one.size, one.encoding, None, []))
        entry = self.replicator.track(self, (job.job, task.index, ALL_OUTPUTS), refs, now)
        self.update(entry, now)
        return entry

    def note_task(self, job: Job, task: Task, now: float) -> None:
        """Handle new outputs of a task, or a change of their holders."""
        is_due = not job.meta.is_session and job.inputs.lent.get(task.index, False)
        is_tracked = is_due or self.replicator.find((job.job, task.index, ALL_OUTPUTS)) is not None
        self._experience.losses.update_rates(self.term.workers, now)
        is_at_risk = self._copy_delay_s(job, task) <= COPY_DELAY_MAX_S
        if is_tracked or is_at_risk or self._wanted(job, task) or 0 < self._most(task) < len(task.holders):
            self.track(job, task, now)
        if is_due:  # the results that were made of it are copied too, or in its place
            for index in task.dependents:
                if not job.tasks.is_packed(index):
                    self.track(job, job.tasks[index], now)

    def lose_node(self, node: NodeId, now: float) -> None:
        """Judge the stored outputs anew, soon: every loss raises the rates."""
        if self.term.jobs and not self._timers.is_set(_TIMER_REVIEW, b""):
            self._timers.set(_TIMER_REVIEW, b"", now + SOON_S)

    def _review(self, now: float) -> None:
        if not self._unreviewed:
            running = [job for job in self.term.jobs.values() if not job.end.verdict]
            self._unreviewed = [
                (job, task) for job in running for task in job.tasks.unpacked() if _is_stored(task)
            ]
        for job, task in self._unreviewed[-LOOKED_AT_ONCE:]:
            if self.term.jobs.get(job.job) is job and job.tasks.get(task.index) is task:
                self.note_task(job, task, now)
        del self._unreviewed[-LOOKED_AT_ONCE:]
        if self._unreviewed:
            self._timers.set(_TIMER_REVIEW, b"", now + SOON_S)

    def note_job(self, job: Job, now: float) -> None:
        """Handle the end of a job, or a checkpoint. Tasks with stored outputs are never packed."""
        for task in job.tasks.unpacked():
            if task.holders and _is_stored(task):
                self.note_task(job, task, now)
        for entry in self.replicator.entries(job.job):
            self.replicator.look(entry, now)

    def note_copies(self, job: Job, rows: list[Found], now: float) -> None:
        """Handle rows of inventories that have been adopted."""
        steadiest = self._experience.losses.steadiest
        for row in rows:
            task = None if row.attempt else job.tasks.get(row.task)
            if task is not None and row.node in task.holders and _is_stored(task):
                entry = self.replicator.find((job.job, task.index, ALL_OUTPUTS))
                # Nodes try the holders in this order, and wait long for one that has lost its power.
                is_steadier = row.node in steadiest and next(iter(task.holders)) not in steadiest
                if entry is not None and (entry.takers or is_steadier):
                    task.holders = {row.node: True, **task.holders}
                    for index in [index for index in task.dependents if index in job.groups.by_task]:
                        job.tasks[index].copies = {}  # their descriptions name the holders
                self.note_task(job, task, now)

    def note_released(self, job: Job) -> None:
        """Forget the outputs that a job is about to release."""
        for index in job.outbox.released:
            entry = self.replicator.find((job.job, index, ALL_OUTPUTS))
            if entry is not None and job.tasks[index].is_released:
                self.replicator.drop(entry)

    def forget_job(self, job: JobId) -> None:
        """Forget a job."""
        self._barriers.pop(job, None)
        for entry in self.replicator.entries(job):
            if entry.owner is self:
                self.replicator.drop(entry)

    def update(self, entry: Entry, now: float) -> bool:
        """Copy the holders and the wishes of a task into its entry."""
        job = self.term.jobs.get(entry.key[0])
        task = None if job is None else job.tasks.get(entry.key[1])
        if job is None or task is None or not _is_stored(task) or not _has_refs(task, entry.refs):
            return False
        entry.wanted = self._wanted(job, task)
        # Any later step may open a layer that its node was given before.
        entry.most = 0 if job.has_layers and job.has_unfinished() else self._most(task)
        entry.must_sync = (job.end.is_safekeeping or task.index in job.inputs.lent) and entry.wanted > 0
        entry.uses = -1 if task.consumers_left or job.end.is_safekeeping else len(task.dependents)
        copy_at = math.inf if entry.wanted else entry.tracked_at + self._copy_delay_s(job, task)
        entry.is_optional, entry.preferred = copy_at <= now, self._experience.losses.steadiest
        if job.client.is_attached and task.is_kept and job.client.home.keys().isdisjoint(task.holders):
            entry.preferred = list(job.client.home)  # the client fetches it anyway, and through that node
        if entry.is_optional:
            entry.wanted = 2
        else:
            self.replicator.look(entry, copy_at)
        is_paced = entry.is_optional or (
            job.client.is_attached and job.inputs.has_lender and not job.end.is_safekeeping
        )
        entry.weight = min(1 + entry.size() // PACED_BYTES, TRANSFERS_MAX // 2) if is_paced else 1
        self.replicator.set_holders(entry, list(task.holders), task.ran_on)
        return True

    def note_trimmed(self, entry: Entry, nodes: list[NodeId]) -> None:
        """Take the nodes off the task's holders."""
        for node in nodes:
            self.term.jobs[entry.key[0]].tasks[entry.key[1]].drop_node(node)

    def _wanted(self, job: Job, task: Task) -> int:
        replicas = task.spec.options.replicas
        if task.spec.kind == KIND_DATA:
            return self._wanted_of_loan(job, task) if is_needed_loan(job, task) else 0
        if not (job.end.verdict or job.end.is_safekeeping or _is_copied_at_once(job, task)):
            return replicas if replicas > 1 else 0
        if job.meta.is_session or not task.is_kept:
            return 0
        return max(replicas, self._config.result_copies)

    def _copy_delay_s(self, job: Job, task: Task) -> float:
        """Return after how many seconds a second copy of a task's outputs pays off, infinity for never."""
        if not self._experience.losses.steadiest or not _is_stored(task) or not _is_remade(job, task):
            return math.inf
        holders = [self.term.workers[node] for node in task.holders if node in self.term.workers]
        risk = min([holder.loss_rate for holder in holders], default=0.0) * task.lineage_s
        if risk <= 0:
            return math.inf
        rate_bytes_s = self._experience.links.rate_bytes_s(holders[0].node, True)
        copy_s = COPY_OVERHEAD_S + task.output_bytes() / rate_bytes_s
        return to_ms(copy_s / risk)

    def _wanted_of_loan(self, job: Job, task: Task) -> int:
        """Return how many nodes are to have a lent input; see `swarm.scheduler.replication.loans`."""
        replicas, is_due = self._config.replicas, job.inputs.lent[task.index]
        if job.meta.is_session:
            return 1 if is_due else 0
        if (
            job.end.verdict
            or not job.inputs.has_lender
            or (job.end.is_safekeeping and _is_for_retry(job, task))
        ):
            return replicas
        holders = [self.term.workers[node] for node in task.holders if node in self.term.workers]
        if _is_superseded(job, task) and not any([holder.is_draining for holder in holders]):
            return 0
        return max(replicas - 1, min(replicas, 2)) if is_due else 0

    def _most(self, task: Task) -> int:
        replicas = task.spec.options.replicas
        is_lasting = (task.is_kept or replicas > 1) and task.spec.kind != KIND_DATA
        return max(replicas, self._config.result_copies) if is_lasting else 0

    # Relays

    def take_loss(
        self, job: Job, task: Task, output: int, sender: NodeId, holder: NodeId, now: float
    ) -> None:
        """Handle an output that `sender` did not get from `holder`, or lacks itself if both are one node."""
        self.track(job, task, now)
        self.replicator.note_lost((job.job, task.index, output), sender, holder, now)
        worker = self.term.workers.get(holder)
        if holder != sender and worker is not None and not worker.has_reported and _is_remade(job, task):
            task.avoid(holder)
        elif holder != sender and worker is not None:
            if task.holders.pop(holder, False):
                task.holders[holder] = True  # others are tried first
            return
        job.layers.forget_shown()
        if task.drop_node(holder):
            job.revive_if_lost(task)

    def relay_inputs(self, job: Job, task: Task, workers: list[Worker], now: float) -> str:
        """If none of these nodes can fetch all inputs of a task, relay them for one; return why it waits.

        A reason that begins with "waiting:" is also that of the job.
        """
        able: list[tuple[float, int, NodeId]] = []
        for worker in workers:
            if worker.could_run(task.spec.options):
                count = len(out_of_reach(job, task, worker, now))
                if not count:
                    return ""
                if not worker.copies_nothing:
                    able.append((worker.unrouted_at, count, worker.node))
        if not able:
            return ""
        node = min(able)[2]
        why = f"its input is being relayed to {self._name(node)}"
        for source in out_of_reach(job, task, self.term.workers[node], now):
            entry = self.replicator.find((job.job, source.index, ALL_OUTPUTS))
            if entry is None or not _has_refs(source, entry.refs):
                entry = self.track(job, source, now)
            if entry is None:
                continue
            self.replicator.relay(entry, node, now)
            if entry.is_stuck or entry.failures >= FAILURES_TOLD:
                there = self._name(node) if len(able) == 1 else "a node that can run it"
                why = (
                    f"waiting: task {task.spec.name!r} needs an input that is on"
                    f" {self._name(next(iter(source.holders)))}, and no node was found that reaches both that"
                    f" node and {there}; `swarm doctor` checks the network"
                )
        return why

    def note_stuck(self, entry: Entry, now: float) -> None:
        """Have the outputs made again on another node, if one fits, or if their holders answer no more."""
        job, workers = self.term.jobs[entry.key[0]], self.term.workers
        task = job.tasks[entry.key[1]]
        if not _is_remade(job, task):
            return
        tried = {**task.holders, **(task.avoided or {})}
        others = [
            one for one in workers.values() if one.node not in tried and one.could_run(task.spec.options)
        ]
        may_move = len(others) > 0 and len(task.avoided or {}) < MOVES_MAX
        if may_move or not self._is_in_reach(task):
            self._give_up(job, task, now)

    def _is_in_reach(self, task: Task) -> bool:
        """Return whether a holder has answered since the stream to it last broke."""
        workers = self.term.workers
        return any([node in workers and workers[node].has_reported for node in task.holders])

    def _give_up(self, job: Job, task: Task, now: float) -> None:
        for node in list(task.holders):
            task.avoid(node)
            task.drop_node(node)
        self.note_task(job, task, now)
        job.revive_if_lost(task)
        self.term.touched[job.job] = True

    def _name(self, node: NodeId) -> str:
        return name_of(node, self.term.names)

    # The end of a job

    def may_end(self, job: Job, now: float) -> bool:
        """Return whether a complete job may get its verdict; else order what is missing.

        The results of a session were for its client alone; those of a job that was cancelled or has failed as
        a whole are not made again. The job may have something to make again afterwards.
        """
        if job.meta.is_session or job.is_cancelled or (job.fails_whole and job.counters.failed > 0):
            return True
        barrier = self._barriers.get(job.job)
        if barrier is None:
            tasks = [one for one in job.tasks.unpacked() if one.is_kept and one.spec.kind != KIND_DATA]
            tasks += [one for one in job.tasks.unpacked() if job.counters.failed and _is_for_retry(job, one)]
            job.end.is_safekeeping = any([_is_stored(task) for task in tasks])
            entries = [entry for entry in [self.track(job, task, now) for task in tasks] if entry is not None]
            if not entries:
                return True
            barrier = self._barriers[job.job] = _Barrier(entries, now + self._config.result_wait_s, now)
            for entry in entries if job.client.is_attached else ():
                if not job.client.home.keys().isdisjoint(entry.replicas):
                    entry.not_before = now + min(HEAD_START_S, self._config.result_wait_s / 2)
            self.replicator.handle_deadline(now)
        if now < barrier.looks_from:
            self._timers.set(_TIMER_LOOK, job.job, barrier.looks_from)
            return False
        unsafe = self._unsafe(barrier, now)
        if not unsafe:
            return True
        if now >= barrier.heard_at + barrier.patience_s:
            for task in [job.tasks[entry.key[1]] for entry in unsafe]:
                if not self._is_in_reach(task):
                    self._give_up(job, task, now)
            if job.is_complete():
                told: dict[str, object] = {"job": short(job.job), "results": len(unsafe)}
                self.term.effects.append(Notify("results_not_safe", told))
            return job.is_complete()
        barrier.looks_from = now + SOON_S * (len(barrier.entries) // LOOKED_AT_ONCE)
        again_at = barrier.copies_until if now < barrier.copies_until else now + LOOK_S
        self._timers.set(_TIMER_LOOK, job.job, again_at)
        return False

    def _unsafe(self, barrier: _Barrier, now: float) -> list[Entry]:
        """Return the results that too few of their holders have confirmed."""
        takers = [one for one in self.term.workers.values() if not one.is_draining and not one.copies_nothing]
        most = len(takers) if now < barrier.copies_until else 1
        held = [
            entry for entry in barrier.entries if entry.owner and self.update(entry, now) and entry.replicas
        ]
        return [one for one in held if len(self.replicator.synced(one)) < max(min(one.wanted, most), 1)]

    def note_synced(self, entry: Entry, now: float) -> None:
        """Let a job that waits for an entry look again."""
        barrier = self._barriers.get(entry.key[0])
        if barrier is not None:
            barrier.heard_at = now
            self.term.touched[entry.key[0]] = True

    def note_saved(self, job: Job, now: float) -> None:
        """Let a job end without second copies of its results, because a client has saved them all."""
        barrier = self._barriers.get(job.job)
        if barrier is not None:
            barrier.copies_until = now
            self.term.touched[job.job] = True

    def stop_waiting(self, job: Job) -> None:
        """Wait no more for a job: it has ended, or has something to make again."""
        if self._barriers.pop(job.job, None) is not None:
            self._timers.cancel(_TIMER_LOOK, job.job)
            job.end.is_safekeeping = False

    def next_deadline(self) -> float:
        """Return when :meth:`handle_deadline` is wanted next."""
        return self._timers.next_deadline()

    def handle_deadline(self, now: float) -> None:
        """Have `may_end` asked again of the jobs whose time has come, and go on with a review."""
        while (due := self._timers.pop_due(now)) is not None:
            if due[0] == _TIMER_REVIEW:
                self._review(now)
            else:
                self.term.touched[due[1]] = True


def is_needed_loan(job: Job, task: Task) -> bool:
    """Return whether a task is lent data that a task may still need, or `swarm retry`."""
    if task.index not in job.inputs.lent or (job.meta.is_session and job.end.verdict):
        return False
    if task.consumers_left or task.is_kept or _is_for_retry(job, task):
        return True
    # A task runs again if a stored result is lost before the end: its own, or one that was made of it.
    for index in task.dependents:
        if not job.tasks.is_kept(index) or (not job.tasks.is_packed(index) and _is_stored(job.tasks[index])):
            return not job.end.verdict
    return False


def _is_copied_at_once(job: Job, task: Task) -> bool:
    """Return whether a task's results get their copies before the end: of a step, or in place of inputs."""
    if job.meta.is_session or not task.is_kept:
        return False
    return (job.meta.has_steps and job.client.is_attached) or any(
        [job.inputs.lent.get(one) for one in task.spec.inputs[::2]]
    )


def _is_superseded(job: Job, source: Task) -> bool:
    """Return whether all tasks with a lent input have ended with results that are quicker to copy than it."""
    if source.consumers_left or source.is_kept or _is_for_retry(job, source):
        return False
    stored = [job.tasks[index] for index in source.dependents if not job.tasks.is_packed(index)]
    is_smaller = sum([task.output_bytes() for task in stored]) <= source.output_bytes()
    return is_smaller and all([job.tasks.is_kept(index) for index in source.dependents])


def _is_for_retry(job: Job, task: Task) -> bool:
    """Return whether a task is lent data of a task that has not succeeded."""
    if task.index not in job.inputs.lent or job.meta.is_session:
        return False
    return any([job.tasks.state_of(index) != DONE for index in task.dependents])


def _is_stored(task: Task) -> bool:
    """Return whether a task has outputs in the stores of nodes that somebody may still need."""
    return task.state == DONE and not task.is_released and not task.has_data()


def _is_remade(job: Job, task: Task) -> bool:
    """Return whether a task would run again if its outputs were lost."""
    return not job.end.verdict and not job.end.is_safekeeping and task.spec.kind != KIND_DATA


def _has_refs(task: Task, refs: list[InputRef]) -> bool:
    """Return whether these are the outputs that a task has now: another run may have made others."""
    return [one.digest for one in task.outputs or [] if one.data is None] == [ref.digest for ref in refs]
