"""Choosing the node for a task: earliest estimated finish among the nodes with room.

HEFT's second phase without insertion (Topcuoglu et al. 2002, section 4.3), counting the bytes that
would have to move: what a node has queued, what it lacks of the inputs, how fast it is.
"""

from __future__ import annotations

from typing import Final

from swarm.core.ids import NodeId
from swarm.core.node_names import NODE_TAG
from swarm.core.resources import PROCESSES_MAX
from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.jobs.estimates import Estimates
from swarm.scheduler.jobs.groups import leaf_inputs
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_graph import is_available, own_inputs, producers_of
from swarm.scheduler.jobs.task_states import ASSIGNED, DONE, FAILED, WAITING, Task
from swarm.scheduler.placement.group_orders import missing_group_bytes, needs_slices
from swarm.scheduler.placement.left_out import program_of
from swarm.scheduler.placement.locality import is_preferred
from swarm.scheduler.placement.losses import loss_cost_s
from swarm.scheduler.workers import Worker
from swarm.wire.facts import REUSED
from swarm.wire.failed_inputs import failure_as_input
from swarm.wire.job_part import TaskOptions
from swarm.wire.messages import KIND_DATA, KIND_GROUP, KIND_PROCESS, KIND_SCRIPT
from swarm.wire.orders import Assignment, InputRef
from swarm.wire.task_checkpoints import TaskCheckpoint

NODE_FAULT_PAUSE_S: Final = 10.0
"""How much longer, with each attempt that failed because of its node, a task waits for one that is no such
node."""
CRASH_PAUSE_S: Final = 120.0
"""How long a task that has crashed twice waits for another node: a wheel may crash on one processor only."""
TRIED_BEFORE_HOME: Final = 2
"""After so many attempts that lacked something or were killed, a task waits for `_last_resorts`."""
ROUND_TRIP_S: Final = 0.001
"""What an order and its report take, unless the node is the leader's own."""
TIE_S: Final = 0.00001
"""A smaller gain, as from a few bytes of input, does not take a task to a wider node."""
ALIKE: Final = 0.7
"""A node with this share of another's speed may be its equal: their benchmarks are no more exact."""
AHEAD_MOVE_S: Final = 0.02
"""What copying finished inputs may cost a task that follows another one: the round trip it is spared."""


def choose_worker(
    job: Job,
    task: Task,
    workers: list[Worker],
    estimates: Estimates,
    config: SchedulerConfig,
    now: float,
    extra_s: float = 0.0,
) -> Worker | None:
    """Return the node that would finish a READY task first, None when none has room.

    Args:
        job, task: what to place.
        workers: candidates in a fixed order; ties go to the shorter queue, then to fewer cores, which leaves
            large nodes to wide tasks, then to the earlier one.
        estimates: durations by task name.
        config: window and bandwidth.
        now: seconds.
        extra_s: how much wider the window may be; see `pieces`.

    Nodes that lately did not get objects from the only holders of an input are chosen when no other fits,
    and so are those on which the task has failed and nothing has succeeded since some other tasks failed too.
    Where nodes were to blame themselves, the task waits longer each time before it goes back to one of them.
    """
    refusals = task.refusals
    if refusals is not None:
        workers = [worker for worker in workers if worker.node not in refusals]
    workers = without_avoided(task, workers)
    for worker in workers:
        if worker.quarantine or worker.copies_nothing or worker.cut_from:
            reaching = [one for one in workers if not out_of_reach(job, task, one, now)]
            workers = _without_quarantined(task, _or_all(reaching, workers, task))
            break
    if task.failed_on is not None:
        others = [worker for worker in workers if worker.node not in task.failed_on]
        elsewhere = _earliest(job, task, others, estimates, config, extra_s)
        if elsewhere is not None:
            return elsewhere
        if _has_fitting(others, task.spec.options):
            # Where nothing succeeds any more it would fail again, and soon have no attempt left.
            # What fails fast has room first, so without a pause it would get all ten attempts of a task.
            is_dubious = config.quarantine_tasks
            is_early = task.node_faults > 0 and now < task.not_before + NODE_FAULT_PAUSE_S * task.node_faults
            is_early = is_early or (task.deaths > 1 and now < task.not_before + CRASH_PAUSE_S)
            workers = [
                one
                for one in workers
                if one.node not in task.failed_on or (one.failing < is_dubious and not is_early)
            ]
    return _earliest(job, task, workers, estimates, config, extra_s)


def is_refused_by_all(task: Task, workers: list[Worker]) -> bool:
    """Return whether every node that could run a task has refused its signature."""
    refusals = task.refusals or {}
    return not any([one.node not in refusals and one.could_run(task.spec.options) for one in workers])


def without_failed_builds(job: Job, task: Task, workers: list[Worker], now: float) -> list[Worker]:
    """Return the nodes not known to lack the task's environment or program; all when no other fits."""
    options, tried = task.spec.options, task.failed_builds or []
    others = [one for one in workers if one.node not in tried and one.may_build(options.environment, now)]
    if len(tried) + task.deaths >= TRIED_BEFORE_HOME:
        others = _last_resorts(job, task, others) or others
    if program := program_of(job, task):
        others = [one for one in others if one.may_build(program, now)]
        # If all lack it, a second attempt on one node ends the task.
        workers = _or_all([one for one in workers if one.node in tried], workers, task)
    elif len(others) == len(workers):
        return workers
    return _or_all(others, workers, task)


def awaited_builder(job: Job, task: Task, members: dict[NodeId, Worker], now: float) -> NodeId | None:
    """Return an absent node that has run the job, if no present one can build a task's environment."""
    options, tried = task.spec.options, task.failed_builds or []
    if any([tag.startswith((NODE_TAG, "id=")) for tag in options.tags]):
        return None  # it is meant for one node
    able = {
        node: one
        for node, one in members.items()
        if node not in tried and one.may_build(options.environment, now) and not one.why_unfit(options)
    }
    if any([one.could_run(options) for one in able.values()]):
        return None
    for node in job.history.nodes:
        if node in able or not (node in members or node in tried or node == REUSED):
            return node
    return None


def _last_resorts(job: Job, task: Task, workers: list[Worker]) -> list[Worker]:
    """Return of the nodes on which a task has not failed its submitter's, or else those with most memory."""
    failed_on = task.failed_on or {}
    left = [one for one in workers if one.node not in failed_on and one.could_run(task.spec.options)]
    most_bytes = max([one.memory_bytes for one in left], default=0)
    home = [one for one in left if one.node in job.client.home]
    return home or [one for one in left if one.memory_bytes >= ALIKE * most_bytes]


def _or_all(preferred: list[Worker], workers: list[Worker], task: Task) -> list[Worker]:
    """Return the preferred nodes if one of them could run a task, else all."""
    return preferred if any([worker.could_run(task.spec.options) for worker in preferred]) else workers


def _without_quarantined(task: Task, workers: list[Worker]) -> list[Worker]:
    """Return the nodes that are not quarantined, or may have this task as a probe; all when no other fits."""
    for worker in workers:
        if worker.quarantine and _has_fitting(workers, task.spec.options):
            return [one for one in workers if one.takes(task.failures < task.spec.options.retries)]
    return workers


def _has_fitting(workers: list[Worker], options: TaskOptions) -> bool:
    """Return whether one of these is there, fits, and is not quarantined."""
    for worker in workers:
        if not worker.quarantine and worker.could_run(options):
            return True
    return False


def _earliest(
    job: Job,
    task: Task,
    workers: list[Worker],
    estimates: Estimates,
    config: SchedulerConfig,
    extra_s: float,
) -> Worker | None:
    """Return the node with room that would finish a task first, None when none has room."""
    options = task.spec.options
    if task.spec.kind == KIND_SCRIPT and not options.cpus:
        roomy = [one for one in workers if one.has_room(options, 0.0, False, config)]
        return _least_loaded(job, [one for one in roomy if not one.why_unfit(options)])
    estimate_s = estimates.task_s(task)
    is_known = estimates.is_measured(task)
    # For longer tasks it would only break the tie that keeps wide nodes free for wide tasks.
    round_trip_s = ROUND_TRIP_S if is_known and estimate_s < 10 * ROUND_TRIP_S else 0.0
    best: Worker | None = None
    best_finish = 0.0
    for worker in workers:
        if not worker.has_room(options, estimate_s, is_known, config, extra_s) or worker.why_unfit(options):
            continue
        run_s = estimate_s / worker.next_speed(options.cpus)
        finish = _start_delay_s(worker, options.cpus) + run_s * (1.0 + worker.reluctance)
        finish += loss_cost_s(worker.loss_rate, run_s) if worker.loss_rate else 0.0
        finish += 0.0 if worker.is_leader else round_trip_s
        if options.is_process:  # it never finishes: spread the shares, then the number
            finish = (worker.process_cpus + worker.processes / PROCESSES_MAX) / worker.cores
        elif best is not None and finish >= best_finish + TIE_S:
            continue  # whatever inputs it has
        elif len(workers) > 1:
            finish += missing_bytes(job, task, worker.node) / config.bandwidth_bytes_s
        is_tie = best is not None and abs(finish - best_finish) < TIE_S and worker.cores != best.cores
        if best is None or (worker.cores < best.cores if is_tie else finish < best_finish):
            best = worker
            best_finish = finish
    return best


def _least_loaded(job: Job, workers: list[Worker]) -> Worker | None:
    """Return the node for a script. It reserves no core, since it may only wait, but it may well use one."""
    fastest = max([one.speed / (1.0 + one.reluctance) for one in workers], default=0.0)
    best: Worker | None = None
    best_order = (0.0, False, 0.0)
    for worker in workers:
        speed = worker.speed / (1.0 + worker.reluctance)
        load = 1.0 + (worker.scripts + worker.process_cpus + min(worker.cpus, worker.slots)) / worker.cores
        order = (
            load / (fastest if speed >= ALIKE * fastest else speed),
            worker.node not in job.client.home,
            -speed,
        )
        if best is None or order < best_order:
            best, best_order = worker, order
    return best


def without_avoided(task: Task, workers: list[Worker]) -> list[Worker]:
    """Return the nodes except those from which nobody got the task's outputs; all when no other fits."""
    avoided = task.avoided
    return _or_all([one for one in workers if one.node not in avoided], workers, task) if avoided else workers


def is_within_reach(job: Job, task: Task, worker: Worker, now: float) -> bool:
    """Return whether a node gets all inputs of a READY task, as far as is known."""
    if job.inputs.has_brought and lacking_data(job, task) >= 0:
        return False
    return not out_of_reach(job, task, worker, now)


def out_of_reach(job: Job, task: Task, worker: Worker, now: float) -> list[Task]:
    """Return the inputs of a task that a node does not get, as far as is known."""
    found: list[Task] = []
    if not (worker.copies_nothing or worker.cut_from):
        return found
    inputs = leaf_inputs(job, task) + task.spec.inputs[len(task.spec.inputs) - 2 * task.layer_count :]
    if task.spec.function >= 0:
        inputs = [*inputs, task.spec.function, 0]
    for position in range(0, len(inputs), 2):
        source = job.tasks[inputs[position]]
        output = inputs[position + 1]
        if source.has_data() or not source.holders or source.is_at(worker.node, output):
            continue
        if not any([worker.reaches(holder, now) for holder in source.holders]):
            found.append(source)
    return found


def _start_delay_s(worker: Worker, cpus: float) -> float:
    if worker.cores <= 0 or worker.cpus + cpus <= worker.slots:
        return worker.backlog_s * 1e-3
    return worker.backlog_s / worker.cores


def lacking_data(job: Job, task: Task) -> int:
    """Return an input of a task that the client brought and no node has at present, -1 when there is none."""
    is_flat_group = task.index in job.groups.by_task and task.index not in job.fan_outs.templates
    for index in job.groups.data_members[task.index] if is_flat_group else producers_of(task):
        if job.tasks.is_packed(index):  # so it is no group, and no data in a store
            continue
        source = job.tasks[index]
        if source.spec.kind == KIND_DATA and not is_available(source):
            return index
        if source.spec.kind == KIND_GROUP and not source.copies:  # a loss clears them
            lacking = lacking_data(job, source)
            if lacking >= 0:
                return lacking
    return -1


def missing_bytes(job: Job, task: Task, node: NodeId) -> int:
    """Return how many bytes of a task's inputs are not on a node."""
    total = 0
    inputs = task.spec.inputs
    for position in range(0, len(inputs), 2):
        source = job.tasks[inputs[position]]
        output = inputs[position + 1]
        if source.spec.kind == KIND_GROUP:
            total += missing_group_bytes(job, source, node, task)
        elif source.outputs is not None and not source.is_at(node, output):
            if output < len(source.outputs):
                total += source.outputs[output].size
    return total


def choose_ahead(job: Job, index: int, worker: Worker, config: SchedulerConfig) -> Task | None:
    """Return the task of an index if it can be given to a node before its inputs are done.

    All its unfinished inputs are being made on that node, and the finished ones are there or soon copied:
    otherwise it had better go where they are.
    """
    if job.has_layers or not _may_follow(job, index):  # with layers, inputs are known only when it is ready
        return None
    # What waits for more tasks than are running waits for one that is not being made anywhere; to look at all
    # inputs for that, each time that one of them is given out, would take minutes when there are 100,000.
    if job.tasks.waiting_count_of(index) > job.counters.running:
        return None
    best = job.tasks[index]
    if worker.why_unfit(best.spec.options):
        return None
    if len(best.spec.inputs) > job.slice_tasks or (
        job.groups.by_task and needs_slices(job, best, worker.node)
    ):
        return None
    if best.spec.options.validation is not None or (best.avoided is not None and worker.node in best.avoided):
        return None
    if not is_preferred(best, worker) or best.index in job.early:  # an earlier success may still count
        return None
    if best.spec.function >= 0 and not _is_coming(job.tasks[best.spec.function], worker):
        return None
    if not _are_coming(job, best.spec.inputs[::2], worker):
        return None
    if missing_bytes(job, best, worker.node) > AHEAD_MOVE_S * config.bandwidth_bytes_s:
        return None
    return best


def most_urgent_dependent(job: Job, task: Task) -> int:
    """Return the waiting dependent with the highest rank, -1 for none; nothing is unpacked."""
    urgent = -1
    for index in task.dependents:
        if not _may_follow(job, index):
            continue
        if urgent < 0 or job.tasks.rank_of(index) > job.tasks.rank_of(urgent):
            urgent = index
    return urgent


def _may_follow(job: Job, index: int) -> bool:
    return job.tasks.state_of(index) == WAITING and not (
        job.is_held_back(index) or index in job.groups.by_task
    )


def _are_coming(job: Job, sources: list[int], worker: Worker) -> bool:
    # The last ones are given out last. Finished ones may be packed, so they are looked at only in the end.
    for index in reversed(sources):
        if job.tasks.state_of(index) < ASSIGNED:
            return False
    for index in sources:
        if not _is_coming(job.tasks[index], worker):
            return False
    return True


def _is_coming(source: Task, worker: Worker) -> bool:
    if source.state == DONE:
        return not source.is_released and is_available(source)
    if source.state != ASSIGNED or source.tally is not None:  # a run with a quorum may lose
        return False
    for node in source.running.values():
        if node != worker.node:
            return False
    return True


def make_assignment(
    job: Job,
    task: Task,
    attempt: int,
    node: NodeId,
    is_lent: bool = False,
    saved: TaskCheckpoint | None = None,
    stack: InputRef | None = None,
    layers: list[int] | None = None,
) -> Assignment:
    """Return the order to run an attempt on a node; small inputs the node lacks ride along.

    The node is noted as a holder of those. A task whose memory `is_lent` reserves none. `stack` and
    `layers` are the result of `Layers.for_order`.
    """
    spec = task.spec
    function = None
    if spec.function >= 0:
        function = _refer(job.tasks[spec.function], 0, node)
    inputs: list[InputRef] = []
    own = own_inputs(task)
    named = own + layers if layers else own
    for position in range(0, len(named), 2):
        inputs.append(_refer(job.tasks[named[position]], named[position + 1], node))
    for ref in inputs:
        _note_copy(job, ref, node)
    if stack is not None:
        inputs.insert(len(own) // 2, stack)
    if function is not None:
        _note_copy(job, function, node)
    options = spec.options
    return Assignment(
        job.job,
        task.index,
        attempt,
        KIND_PROCESS if options.is_process else spec.kind,
        spec.name,
        function,
        job.payload_of(task),
        inputs,
        spec.output_count,
        options.cpus,
        0 if is_lent else options.memory_bytes,
        options.timeout_s,
        options.disk_bytes,
        options.environment,
        options.resources,
        saved,
        spec.signature,
        options.pin,
    )


def _refer(source: Task, output: int, node: NodeId) -> InputRef:
    if source.state == FAILED and source.failure is not None:  # so the task tolerates that
        told = failure_as_input(source.job, source.index, source.spec.name, source.failure)
        return InputRef(source.index, output, told.digest, told.size, told.encoding, told.data, [])
    if source.state != DONE or source.outputs is None:
        return InputRef(source.index, output, None, 0, 0, None, [])
    made = source.outputs[output]
    has_copy = source.spec.kind == KIND_GROUP or source.is_at(node, output)
    holders: list[NodeId] = []
    if made.data is None:
        holders = [node] if has_copy else list(source.holders)
    data = None if has_copy else made.data
    return InputRef(source.index, output, made.digest, made.size, made.encoding, data, holders)


def _note_copy(job: Job, ref: InputRef, node: NodeId) -> None:
    if ref.data is not None:
        job.tasks[ref.task].note_copy(node, ref.output)
