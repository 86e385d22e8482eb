"""Fair shares: whose task is given out next.

Max-min fairness over the cores that are in use now, on two levels. Between submitters, one that holds no core
goes first, then the one whose next job has the higher priority, then the one that holds fewer cores. Between
the jobs of a submitter: the higher priority, then fewer cores. Ties go to whoever has been without a core for
longest. Nothing that runs is stopped, and no history is kept, so a new leader has nothing to rebuild.

A node starts its tasks in the order in which it got them, so a queue would decide who gets its next slot.
Where jobs compete, nodes are therefore *claimed*, and nothing more is queued on them:

* A node that runs only long tasks, or tasks of unknown length, has no queue. What was queued before is taken
  back. Waiting tasks stay with the leader, and the first slot that comes free goes to whoever is first.
* A node that runs short tasks keeps its queue, which hides the round trip. It is claimed only while a job
  that is due one of its slots finds no room; the queue then drains within `window_s`.

A pass looks at each job and each slot, never at a job's tasks. A job that is alone skips all this.
"""

from __future__ import annotations

import heapq
from typing import Final, final

from swarm.core.ids import AttemptKey, JobId, NodeId
from swarm.core.resources import whole_cores
from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.jobs.estimates import Estimates
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.ranking import SPARE_PER_SLOT
from swarm.scheduler.jobs.task_states import Task
from swarm.scheduler.placement.pieces import Pieces
from swarm.scheduler.placement.reservations import Reservations, needs_much
from swarm.scheduler.workers import Worker
from swarm.wire.job_part import TaskOptions

TURN: Final = 32
"""Tasks that a job may queue before the next job has its turn. Free slots are given out one by one."""
DEEP: Final = 1.5
"""A queue of so many windows, which `pieces` has left, is taken back even if its tasks are short."""


@final
class Account:
    """A submitter that has tasks ready or running.

    Attributes:
        name: see `Ancestry.account`.
        held: cores that its jobs use.
        turn: when it last used one, or arrived; counts passes.
        waiting: heap of its jobs that may give out more in this pass, by `_job_order`, then by position.
    """

    def __init__(self, name: str, turn: int) -> None:
        self.name: Final = name
        self.held = 0.0
        self.turn = turn
        self.waiting: list[tuple[tuple[int, float, int], int]] = []


@final
class Share:
    """A job that has tasks ready or running; `held` and `turn` are as for its account."""

    def __init__(self, job: Job, account: Account, turn: int) -> None:
        self.job: Final = job
        self.account = account
        self.priority = 0
        self.held = 0.0
        self.turn = turn


@final
class _Site:
    """A node in one pass: whose tasks run there, whose are next, and whether some that run are short."""

    def __init__(self, worker: Worker) -> None:
        self.worker: Final = worker
        self.running: Final[dict[JobId, Share]] = {}
        self.queued: Final[dict[JobId, Share]] = {}
        self.is_brisk = False


@final
class Shares:
    """The order of jobs in a pass: `begin`, then `next_job` and `end_turn` until no job is left, `finish`.

    Attributes:
        most: how many tasks the job that `next_job` returned may give out in its turn.
        shares: the jobs that had tasks ready or running in the last pass.
        reservations: the nodes that are kept free for tasks that need much at once.
        pieces: how deep the queues are, and how they are cut.
    """

    def __init__(self, config: SchedulerConfig, estimates: Estimates) -> None:
        self._config: Final = config
        self._estimates: Final = estimates
        self.most = TURN
        self.shares: dict[JobId, Share] = {}
        self.reservations: Final = Reservations()
        self.pieces: Final = Pieces(estimates, config.window_s)
        self._accounts: dict[str, Account] = {}
        self._turn = 0
        self._active: list[Share] = []
        self._position = 0
        self._cpus_before = 0.0
        self._free = 0.0
        self._sites: list[_Site] = []
        self._claims: dict[tuple[str, TaskOptions], bool] = {}
        self._wanted: dict[TaskOptions, Share] = {}
        self._recalls: dict[NodeId, list[AttemptKey]] = {}
        self._recalled: dict[NodeId, dict[AttemptKey, bool]] = {}

    # A pass

    def begin(self, jobs: list[Job], workers: dict[NodeId, Worker], listed: list[Worker], now: float) -> None:
        """Begin a pass over these jobs, oldest first; `listed` has the values of `workers`."""
        self._enrol(jobs)
        self._free = slots = 0.0
        for worker in listed:
            slots += worker.slots
        self.pieces.begin(slots, len(self._active), now)
        for share in self._active:
            if share.job.counters.ready > SPARE_PER_SLOT:
                share.job.ready.slots = max(slots, 1.0)
        if len(self.shares) > 1 and self._active:
            self._sites = [self._survey(worker, now) for worker in listed]
            self._claim_slow_nodes()
        if self._recalled:
            self._recalled = {node: keys for node, keys in self._recalled.items() if node in workers}
        for position, share in enumerate(self._active):
            heapq.heappush(share.account.waiting, (_job_order(share, 0.0), position))
        self.reservations.set_aside(workers, self._config.reserve_s, now)

    def next_job(self) -> Job | None:
        """Return the job whose turn it is, None when the pass is over."""
        best: Share | None = None
        for account in self._accounts.values():
            if account.waiting:
                share = self._active[account.waiting[0][1]]
                if best is None or precedes(share, best, 0.0):
                    best = share
        if best is None:
            return None
        self._position = heapq.heappop(best.account.waiting)[1]
        self._cpus_before = best.job.counters.cpus_running
        self.most = 1 if self._free > 0 else TURN
        return best.job

    def end_turn(self, placed: int) -> None:
        """Take how many tasks the job gave out; with fewer than `most` it has no further turn."""
        share = self._active[self._position]
        if placed:
            cores = share.job.counters.cpus_running - self._cpus_before
            self._hold(share, cores, self._free > 0)
            self._free -= cores
        if placed >= self.most:
            heapq.heappush(share.account.waiting, (_job_order(share, 0.0), self._position))
        elif self._sites:
            self._claim(share)

    def note_full(self, job: Job, options: TaskOptions) -> None:
        """Take that no node has room for a task of a job at present, although some fit."""
        if needs_much(options) and not options.is_process:  # it waits for processes, which may never end
            self._wanted.setdefault(options, self.shares[job.job])

    def note_given(self, options: TaskOptions) -> None:
        """Take that a task was given to a node."""
        self.reservations.note_given(options)

    def finish(self, now: float) -> dict[NodeId, list[AttemptKey]]:
        """End the pass; return what nodes are to give back unless they have started it."""
        wanted = [options for options, share in self._wanted.items() if self._may_reserve(share, options)]
        self.reservations.settle(wanted, now)
        for site in self._sites:
            site.worker.is_claimed = False
        recalls = self._recalls
        self._sites, self._claims, self._wanted, self._recalls = [], {}, {}, {}
        return recalls

    def was_recalled(self, node: NodeId, attempt: AttemptKey) -> bool:
        """Return whether a node was asked to give an attempt back for the sake of fairness."""
        return node in self._recalled and attempt in self._recalled[node]

    # Who holds what

    def _enrol(self, jobs: list[Job]) -> None:
        """Find the jobs and submitters that want cores or have some; forget the others."""
        arrival = self._turn  # before all that held a core in the last pass
        self._turn += 2
        shares: dict[JobId, Share] = {}
        accounts: dict[str, Account] = {}
        self._active = []
        for job in jobs:
            is_waiting = job.counters.ready > 0 or len(job.quorums.wanted_runs) > 0
            is_active = is_waiting and not (job.end.verdict or job.pause.is_suspended)
            if not is_active and not (job.counters.running and job.counters.cpus_running > 0):
                continue
            name = job.ancestry.account
            account = accounts.get(name) or self._accounts.get(name) or Account(name, arrival)
            share = self.shares.get(job.job)
            if share is None or share.job is not job:
                share = Share(job, account, arrival)
            share.account, share.priority = account, job.meta.priority + job.ancestry.parent_priority
            share.held = account.held = 0.0
            shares[job.job], accounts[name] = share, account
            if is_active:
                self._active.append(share)
        self.shares, self._accounts = shares, accounts
        if len(shares) == 1:
            for share in shares.values():
                self._hold(share, 0.0, True)

    def _hold(self, share: Share, cores: float, is_running: bool) -> None:
        """Count cores for a job; those for which it only has tasks queued do not end its wait."""
        share.held += cores
        share.account.held += cores
        if is_running:
            share.turn = share.account.turn = self._turn + 1

    def _survey(self, worker: Worker, now: float) -> _Site:
        """Count the cores in use on a node for their jobs; of its queue only the beginning matters."""
        worker.look(now)
        site = _Site(worker)
        self._free += max(worker.slots - worker.cpus, 0.0)
        used = 0.0
        for key, given in worker.given.items():
            share, options = self.shares.get(key[0]), given.options
            if share is None or not options.cpus or key in worker.beside:
                continue
            if used >= 2 * worker.slots:
                break
            cores = whole_cores(options.cpus)
            used += cores
            if used > worker.slots:
                site.queued[key[0]] = share
                continue
            site.running[key[0]] = share
            self._hold(share, cores, True)
            if not site.is_brisk and given.run_s <= self._config.window_s:
                site.is_brisk = self._is_short(share.job.tasks[key[1]], worker)
        is_deep = self.pieces.in_the_way_s(worker, now) > DEEP * self._config.window_s * worker.cores
        site.is_brisk = site.is_brisk and not worker.is_stuck and not is_deep
        return site

    def _is_short(self, task: Task, worker: Worker) -> bool:
        estimates = self._estimates
        return estimates.is_measured(task) and estimates.task_s(task) <= self._config.window_s * worker.speed

    # Claims

    def _claim_slow_nodes(self) -> None:
        """Claim the nodes with long tasks that one job waits for and another one uses or waits for."""
        if len(self._sites) == 1 and len(self._active) == 1 and not self._sites[0].queued:
            return  # the head of the only queue is the next slot
        waiting: dict[TaskOptions, list[JobId]] = {}
        for share in self._active:
            for options in _ready_kinds(share.job):
                waiting.setdefault(options, []).append(share.job.job)
        for site in self._sites:
            if site.is_brisk:
                continue
            wanting: list[JobId] = []
            for options, jobs in waiting.items():
                if _could_start(site.worker, options):
                    wanting.extend(jobs[:2])
            site.worker.is_claimed = len(wanting) > 0 and len({*wanting, *site.running, *site.queued}) > 1

    def _claim(self, share: Share) -> None:
        """Clear the queues in the way of a job that found no room, except where it turned a slot down."""
        for options in _ready_kinds(share.job):
            claim = (share.account.name, options)
            if claim in self._claims:
                continue  # an earlier job of the submitter has claimed at least as much
            self._claims[claim] = True
            for site in self._sites:
                worker = site.worker
                # A node with long tasks was claimed before, if at all; one with short tasks is claimed now.
                is_left = (
                    not worker.is_claimed if site.is_brisk else worker.is_claimed and len(site.queued) > 0
                )
                is_full = is_left and worker.cpus + whole_cores(options.cpus) > worker.slots
                if not is_full or not _could_start(worker, options):
                    continue
                if site.is_brisk:
                    worker.is_claimed = _is_due(share, site)
                else:
                    self._recall(worker, share.job.job)

    def _recall(self, worker: Worker, staying: JobId) -> None:
        """Have the queue of a node given back, except the tasks of one job; each is asked for once."""
        before = self._recalled.get(worker.node, {})
        recalled: dict[AttemptKey, bool] = {}
        running = dict.fromkeys(worker.in_slots(), True)
        for key, given in worker.given.items():
            if key in running or key in worker.beside or not given.options.cpus:
                continue
            if key in before:
                recalled[key] = True
            elif key[0] != staying:
                recalled[key] = True
                self._recalls.setdefault(worker.node, []).append(key)
        self._recalled[worker.node] = recalled

    # Reservations

    def _may_reserve(self, share: Share, options: TaskOptions) -> bool:
        """Return whether a node may be kept free for a job's task: that must not starve others in turn."""
        lead = 0.0 if self.reservations.is_kept(options) else whole_cores(options.cpus)
        for other in self._active:
            if other is share:
                continue
            is_higher = other.priority > share.priority and precedes(other, share, 0.0)
            if share.held > 0:
                is_first = not precedes(share, other, lead)
            else:
                is_first = other.turn < share.turn and precedes(other, share, 0.0)
            for own in _ready_kinds(other.job) if is_higher or is_first else []:
                # Tasks that need much themselves take turns at the reservations.
                if (is_higher or not needs_much(own)) and self._have_common_node(options, own):
                    return False
        return True

    def _have_common_node(self, reserving: TaskOptions, waiting: TaskOptions) -> bool:
        for site in self._sites:
            if site.worker.could_run(reserving) and _could_start(site.worker, waiting):
                return True
        return False


def precedes(one: Share, other: Share, lead: float) -> bool:
    """Return whether a job comes before another one, if that held `lead` cores fewer than it does."""
    if one.account is other.account:
        return _job_order(one, 0.0) < _job_order(other, lead)
    return _account_order(one, 0.0) < _account_order(other, lead)


def _account_order(share: Share, less: float) -> tuple[int, int, float, int]:
    account = share.account
    held = account.held - less
    return (1, -share.priority, held, account.turn) if held > 0 else (0, 0, 0.0, account.turn)


def _job_order(share: Share, less: float) -> tuple[int, float, int]:
    """Return what goes first; of what functions wait for the newest, so that few of them wait at once."""
    job = share.job
    return (
        -share.priority,
        max(share.held - less, 0.0),
        share.turn if job.meta.caller is None else -job.order,
    )


def _is_due(share: Share, site: _Site) -> bool:
    """Return whether a job comes before another one that has a slot of a node, or would get the next."""
    for other in site.running.values():
        if other is not share and precedes(share, other, 1.0):
            return True
    return any([other is not share and precedes(share, other, 0.0) for other in site.queued.values()])


def _could_start(worker: Worker, options: TaskOptions) -> bool:
    """Return whether cores are all that a task lacks on a node."""
    return not worker.quarantine and worker.could_run(options) and worker.has_free(options.resources)


def _ready_kinds(job: Job) -> list[TaskOptions]:
    """Return the options of a job's tasks that wait for cores."""
    if not (job.counters.ready or job.quorums.wanted_runs):
        return []
    kinds = [
        options
        for options, klass in job.classes.by_options.items()
        if job.ready.heaps[klass] or klass in job.ready.planned
    ]
    kinds.extend(
        [options for options, fits in job.quorums.wanted_runs.items() if fits and options not in kinds]
    )
    return [options for options in kinds if options.cpus and not options.is_process]
