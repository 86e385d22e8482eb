"""Placing the commands of a map, or the ready steps of a graph, by finishing time and in their order.

A node with room gets the next task, unless the other nodes would finish all that are left before it could
return this one. When none is left, an idle node takes over the one that holds up the end: the slow node is
asked to give it back, and does so only if it has had no effect (`swarm.exec.ipc.withdrawal`). It runs on
without effects, and if it ends first, the task moves back in the same way (`swarm.exec.worker.lifecycle`).
"""

from __future__ import annotations

import math
from typing import Final, final

from swarm.core.effects import Effect, Message
from swarm.core.ids import AttemptKey, JobId, NodeId
from swarm.core.resources import whole_cores
from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_states import Task
from swarm.scheduler.placement.decisions import WHY_AWAITS_NODE, WHY_EARLIEST, WHY_TAKEN_OVER
from swarm.scheduler.placement.left_out import program_of
from swarm.scheduler.placement.map_times import SILENT_S, MapTimes, size_of
from swarm.scheduler.placement.node_choice import ALIKE, is_within_reach, missing_bytes
from swarm.scheduler.placement.planning.forecast import LARGE_BYTES, RETRACTIONS_MAX, can_be_planned, width_on
from swarm.scheduler.placement.planning.links import Links
from swarm.scheduler.placement.second_runs import new_task_count, without_paused
from swarm.scheduler.placement.shared_inputs import without_waiting_for_copy
from swarm.scheduler.workers import Given, Worker
from swarm.wire.messages import CANCEL_ATTEMPTS, KIND_PROGRAM, RETRACT

TINY_S: Final = 0.02
"""For shorter commands the choice costs more than it gains."""
QUEUE_S: Final = 0.3
DEPTH_MAX: Final = 8
"""A slot gets so much work ahead, in at most so many tasks. That hides their downloads, and a slow leader."""
MARGIN: Final = 1.15
"""Other nodes must be so many times sooner for one to be left idle, or to lose a task."""
GAIN_MIN_S: Final = 0.15
LOOK_S: Final = 0.1
RUNS_MAX: Final = 16
"""So many of the runs that end last are considered in one look."""
NEAR_TASKS: Final = 4
"""For each node: among so many tasks, it most likely has the replica of one."""
CPU_SHARE_S: Final = 600.0
"""How long a measured share of a core is believed."""


@final
class Maps:
    """See the module's text. A pass is `begin`, `covers` and `choose` for each task, and `take_over`.

    Attributes:
        times: of the maps that have been seen.
        wake_at: when another pass is due.
    """

    def __init__(self, config: SchedulerConfig, links: Links) -> None:
        self._config: Final = config
        self._links: Final = links
        self.times: Final[dict[JobId, MapTimes]] = {}
        self.wake_at = math.inf
        self._waiting_jobs = 0

    def times_of(self, job: Job, now: float) -> MapTimes:
        """Return the measurements of a map."""
        times = self.times.get(job.job)
        if times is None or times.job is not job:
            times = self.times[job.job] = MapTimes(job, self._links, now)
        return times

    def note_cpu_share(self, worker: Worker, key: AttemptKey, share: float, ran_s: float, now: float) -> None:
        """Take that a command has computed for so long, with this share of a core."""
        given = worker.given.get(key)
        if given is None or not (0 < share <= 1 and 0 <= ran_s < math.inf):
            return
        given.is_computing, given.began_at, given.ask_at = True, max(now - ran_s, given.since), 0.0
        if given.options.cpus >= 1:
            worker.cpu_share, worker.cpu_share_until = max(share, 0.001), now + CPU_SHARE_S + 2 * ran_s
        if key[0] in self.times:
            self.times[key[0]].computes = True

    def begin(self, jobs: list[Job]) -> None:
        """Begin a pass."""
        self.wake_at, self._waiting_jobs = math.inf, 0
        for job in jobs:
            if job.counters.ready and not job.pause.reason:
                self._waiting_jobs += 1

    def covers(self, job: Job, task: Task, workers: list[Worker], is_batched: bool, now: float) -> bool:
        """Return whether a READY task of a map, which fits these nodes, is placed here."""
        times = self.times_of(job, now)
        if task.index not in times.takers:
            if size_of(job, task) >= 2 * LARGE_BYTES:
                if not job.client.home:
                    return False  # its inputs are spread over the nodes, and a plan follows them
            elif is_batched or (times.is_measured(task) and times.runs.seconds.value < TINY_S):
                return False
        is_spread = False
        for worker in workers:
            if worker.node in job.client.home:
                times.home_share = worker.cpu_share if now < worker.cpu_share_until else 1.0
            if worker.quarantine or worker.cut_from or worker.copies_nothing:
                return False
            is_spread = is_spread or worker.host != workers[0].host
        return is_spread and _is_plain(job, task, now)

    def choose(self, job: Job, task: Task, workers: list[Worker], now: float) -> Worker | None:
        """Return the node that is to get a task now, None if it waits; sets `Task.why`."""
        times, options = self.times_of(job, now), task.spec.options
        size = times.units_of(task)
        taker, until = times.takers.get(task.index, (b"", 0.0))
        if now < until:
            workers = [one for one in workers if one.node == taker and one.could_run(options)] or workers
            self.wake_at = min(self.wake_at, until)
        elif len(fewer := without_waiting_for_copy(job, task, workers, now)) < len(workers):
            workers, self.wake_at = fewer, min(self.wake_at, now + 5 * LOOK_S)
        best: Worker | None = None
        best_s, best_order, task.why = math.inf, math.inf, 0
        for worker in workers:
            run_s = times.run_s(worker, size, now)
            may_queue = times.is_measured(task) and (
                run_s < 3 * QUEUE_S or new_task_count(job) > 2 * job.ready.slots
            )
            depth = (
                min(2 + int(QUEUE_S / run_s), DEPTH_MAX) if may_queue and worker.node in times.by_node else 0
            )
            if worker.has_room(options, run_s * worker.speed, False, self._config, 0.0, depth):
                end_s = max(times.free_in_s(worker, now)[0], times.fetch_s(worker, task))
                end_s += run_s + times.return_s(worker)
                order = end_s * (1.0 + worker.reluctance) * (ALIKE if worker.node in job.client.home else 1.0)
                if order < best_order:
                    best, best_s, best_order = worker, end_s, order
        if best is None:
            return None
        if self._waiting_jobs < 2 and self._are_others_sooner(
            times, task, workers, best, best_s / MARGIN, now
        ):
            self.wake_at = min(self.wake_at, now + 5 * LOOK_S)
            return None
        task.why = WHY_TAKEN_OVER if best.node == taker else WHY_EARLIEST
        return best

    def nearest(self, job: Job, task: Task, worker: Worker, workers: list[Worker], now: float) -> Task:
        """Return what a node is to run: this task, or one of the next few whose input it has already."""
        if not job.inputs.lent or task.attempts or missing_bytes(job, task, worker.node) < LARGE_BYTES:
            return task
        passed, found, size_max = [task], task, MARGIN * size_of(job, task)
        while found is task and len(passed) <= NEAR_TASKS * len(workers):
            if (other := job.ready.pop(job.tasks, task.klass)) is None:
                break
            passed.append(other)
            if missing_bytes(job, other, worker.node) < LARGE_BYTES and size_of(job, other) <= size_max:
                if not other.attempts and self.covers(job, other, workers, False, now):
                    found, other.why = other, task.why
        for other in [one for one in passed if one is not found]:
            job.ready.push(other)
        return found

    def _are_others_sooner(
        self, times: MapTimes, task: Task, workers: list[Worker], chosen: Worker, within_s: float, now: float
    ) -> bool:
        """Return whether the other nodes can return all ready tasks within some time; note which is first."""
        job, options = times.job, task.spec.options
        size = times.units_of(task)
        usual, most = size if job.meta.has_steps else times.runs.units.value or size, 0.0
        for worker in workers:
            most += worker.slots * (1.0 + within_s / times.run_s(worker, usual, now))
        if most < new_task_count(job):
            return False
        count, first_s = 0.0, math.inf
        for worker in workers:
            width = 0.0 if worker is chosen or worker.reserved is not None else width_on(options, worker, now)
            if not width or worker.cpus < worker.slots:  # if it could start now, it has lost to `chosen`
                continue
            fetch_s = times.fetch_s(worker, task)
            step_s = max(times.run_s(worker, usual, now), fetch_s * worker.slots)
            for free_s in times.free_in_s(worker, now):
                end_s = max(free_s, fetch_s) + times.run_s(worker, size, now) + times.return_s(worker)
                if end_s < within_s:
                    count += (1 + int((within_s - end_s) / step_s)) / width
                if end_s < first_s:
                    first_s, task.why_node, task.why_s = end_s, worker.node, now + free_s
        task.why = WHY_AWAITS_NODE
        return count >= new_task_count(job)

    def _is_free(self, worker: Worker, task: Task) -> bool:
        return worker.has_room(task.spec.options, 0.0, False, self._config, 0.0, 0)

    def stop_losers(self, job: Job, workers: dict[NodeId, Worker], now: float) -> list[Effect]:
        """After a pass, stop the commands that race for a task which has ended."""
        times = self.times_of(job, now)
        effects: list[Effect] = []
        for key, node in list(times.racers.items()):
            is_there = node in workers and workers[node].has_reported  # a node that reports ends its races
            if not is_there or job.end.verdict or job.pause.is_suspended or job.is_final_task(key[1]):
                del times.racers[key]
                times.finished.pop(key[1], None)
                if is_there:
                    effects.append(Message(node, CANCEL_ATTEMPTS, [[list(key)]]))
        return effects

    def take_over(self, job: Job, workers: list[Worker], now: float) -> list[Effect]:
        """After a pass, ask for those last tasks of a map that idle nodes would end sooner."""
        if new_task_count(job) or not job.counters.running or job.pause.is_suspended:
            return []
        times = self.times_of(job, now)
        idle = [worker for worker in without_paused(job, workers) if worker.cpus < worker.slots]
        is_measured = len(times.by_node) > 0 or times.computes
        idle = idle if is_measured else [worker for worker in idle if worker.node in job.client.home]
        free = {worker.node: worker.slots - worker.cpus for worker in idle}
        if not idle or all([one.host == idle[0].host for one in workers]):
            return []
        if now < times.look_at:
            self.wake_at = min(self.wake_at, times.look_at)
            return []
        runs: list[tuple[float, AttemptKey, int]] = []
        for position, worker in enumerate(workers):
            ends_s: dict[AttemptKey, float] = {}
            times.free_in_s(worker, now, ends_s)
            runs.extend([(end_s, key, position) for key, end_s in ends_s.items()])
        runs.sort(reverse=True)
        effects: list[Effect] = []
        for end_s, key, position in runs[:RUNS_MAX]:
            slow, task = workers[position], job.tasks[key[1]]
            given, left_s = slow.given[key], end_s
            if not is_measured:  # then only a node that cannot even start a command is known to be slow
                left_s = math.inf if now - given.since > SILENT_S + 2 * times.fetch_s(slow, task) else 0.0
            taker = self._taker(times, task, slow, given, left_s, idle, now)
            if taker is not None and not _wastes_last_move(times, task, slow, taker, workers, now):
                free[taker.node] -= whole_cores(task.spec.options.cpus)
                idle = [worker for worker in idle if free[worker.node] > 0]
                given.ask_at = now + max(now - given.since, 3 * LOOK_S)
                times.takers[task.index] = (taker.node, now + min(left_s, CPU_SHARE_S))
                effects.append(Message(slow.node, RETRACT, [[list(key)], is_measured, True]))
        longest_s = runs[0][0] if runs and not effects else 0.0
        times.look_at = now + LOOK_S
        self.wake_at = min(self.wake_at, now + min(max(LOOK_S, longest_s / 20), 5.0))
        return effects

    def _taker(
        self,
        times: MapTimes,
        task: Task,
        slow: Worker,
        given: Given,
        left_s: float,
        idle: list[Worker],
        now: float,
    ) -> Worker | None:
        """Return the idle node that would end a task soonest, if that is well within `left_s`."""
        job, options = times.job, task.spec.options
        if now < given.ask_at or task.retractions >= RETRACTIONS_MAX or not slow.has_reported:
            return None
        if options.is_speculative or not _is_plain(job, task, now):
            return None
        best: Worker | None = None
        best_s = (left_s + times.return_s(slow) - GAIN_MIN_S) / MARGIN
        for worker in idle:
            if times.finished.get(task.index) == worker.node and self._is_free(worker, task):
                return worker if times.return_s(worker) < best_s else None
            is_known = worker.node in times.by_node or worker.node in job.client.home
            if task.retractions + 1 >= RETRACTIONS_MAX and not is_known:
                continue  # it may have become slow since it was measured, and the task would have to stay
            is_tried = is_known or now < worker.cpu_share_until
            if worker.host == slow.host or not (is_tried or worker.speed > 2 * slow.speed):
                continue
            run_s = times.run_s(worker, times.units_of(task), now)
            if given.is_computing:  # it may be late because it is long, and would then be long anywhere
                ratio = slow.command_speed(now) / worker.command_speed(now)
                run_s = (now - given.began_at + left_s) * ratio if ratio < ALIKE else math.inf
            end_s = times.fetch_s(worker, task) + run_s + times.return_s(worker)
            if end_s < best_s and width_on(options, worker, now) and self._is_free(worker, task):
                if is_within_reach(job, task, worker, now) and worker.may_build(program_of(job, task), now):
                    best, best_s = worker, end_s
        return best


def _wastes_last_move(
    times: MapTimes, task: Task, slow: Worker, taker: Worker, workers: list[Worker], now: float
) -> bool:
    """Return whether a task would have to stay with its taker, although a busy node would end it sooner."""
    has_result = times.finished.get(task.index) == taker.node
    if task.retractions + 1 < RETRACTIONS_MAX or has_result or taker.node in times.job.client.home:
        return False
    size = times.units_of(task)
    others = [one for one in workers if one is not slow and width_on(task.spec.options, one, now)]
    ends_s = [times.free_in_s(one, now)[0] + times.run_s(one, size, now) for one in others]
    return MARGIN * min(ends_s, default=math.inf) < times.run_s(taker, size, now)


def _is_plain(job: Job, task: Task, now: float) -> bool:
    """Return whether a task is a step or a command that nothing depends on, and has had no trouble."""
    is_command = task.spec.kind == KIND_PROGRAM and not task.spec.options.pin
    is_command = is_command and (job.meta.has_steps or not task.dependents)
    return is_command and can_be_planned(job, task, now, True)
