"""Carrying out a policy's decisions with the orders of a real leader.

The queues of the ideal model stay at the leader, so that priorities and withdrawals hold. A node is told to
fetch the inputs of its queue, and gets a task when those have arrived and it has the cores. If a download
fails or is overdue, it gets the task anyway, and the protocol's own recovery takes over.
"""

from __future__ import annotations

from sims.lab.scheduling.ideal import DOWNLOADS_MAX, DOWNLOADS_PER_SOURCE_MAX
from sims.lab.scheduling.job_view import JobView, Startable
from sims.lab.scheduling.policy import READY, RUNNING
from swarm.core.resources import whole_cores
from swarm.scheduler.placement.dispatch import Dispatcher
from swarm.scheduler.placement.planning.transfers import Flight


def dispatch(dispatcher: Dispatcher, states: list[JobView], number: int, now: float) -> None:
    """Serve the queues of one worker. A free core goes to the job that holds fewest, then to the oldest."""
    startable: dict[JobView, list[int]] = {}
    for state in states:
        found, worker = _startable(dispatcher, state, number, now), state.workers[number]
        if found.tasks and worker.cpus + whole_cores(found.least_cpus) <= worker.slots:
            startable[state] = found.tasks.copy()
    while startable and (waiting := [state for state in startable if startable[state]]):
        state = min(waiting, key=_cpus_running)
        task, worker = state.job.tasks[startable[state].pop(0)], state.workers[number]
        options = task.spec.options
        if worker.cpus + whole_cores(options.cpus) > worker.slots or not worker.could_run(options):
            continue
        ready_at = dispatcher.ready_at(state.job, task, [worker], now)
        if ready_at > now:
            dispatcher.planner.wake_at = min(dispatcher.planner.wake_at, ready_at)
            continue
        dispatcher.give(state.job, task, worker, False, True)
        state.advance(task.index, RUNNING)
        for other in states:
            other.view.free_cpus[number] = max(worker.cores - worker.cpus, 0.0)


def _cpus_running(state: JobView) -> float:
    return state.job.counters.cpus_running


def _startable(dispatcher: Dispatcher, state: JobView, number: int, now: float) -> Startable:
    """Return what `_fetch_inputs` does. A leader makes a pass for every datagram, and few change a queue."""
    found, worker = state.startable[number], state.workers[number]
    if (
        found is None
        or state.wanted[number]
        or found.has_reported != worker.has_reported
        or found.flights != _awaited(dispatcher, state, number)
    ):
        tasks = _fetch_inputs(dispatcher, state, number, now)
        cpus = state.view.graph.cpus
        least_cpus = min([cpus[task] for task in tasks], default=0.0)
        found = Startable(tasks, least_cpus, _awaited(dispatcher, state, number), worker.has_reported)
        state.startable[number] = None if state.wanted[number] else found
    return found


def _awaited(dispatcher: Dispatcher, state: JobView, number: int) -> list[Flight]:
    """Return the downloads to a worker that are under way and not overdue."""
    flights = dispatcher.planner.transfers.flights.get(state.workers[number].node, [])
    return [flight for flight in flights if not flight.is_overdue]


def _fetch_inputs(dispatcher: Dispatcher, state: JobView, number: int, now: float) -> list[int]:
    """Order the downloads that a worker has room for; return its tasks that wait for none, by priority."""
    view, queued = state.view, state.view.queued[number]
    view.coming[number].clear()
    startable: list[int] = []
    states, holders, inputs = view.states, view.holders, view.graph.inputs
    order = [(states[task] != READY, -queued[task], place, task) for place, task in enumerate(queued)]
    for _, _, _, task in sorted(order):
        lacking = [item for item in inputs[task] if holders[item] and number not in holders[item]]
        coming = [_fetch(dispatcher, state, number, item, now) for item in lacking]
        if states[task] == READY and not any(coming):
            startable.append(task)
    for item in state.wanted[number]:
        if not _fetch(dispatcher, state, number, item, now):
            # The policy waits to hear of it. What has not come will be fetched with its task.
            view.coming[number][item] = True
            state.note_copy(number, item)
            dispatcher.planner.wake_at = now
    return startable


def _fetch(dispatcher: Dispatcher, state: JobView, number: int, item: int, now: float) -> bool:
    """Order a download if it is needed and has room; return whether the worker has to wait for it."""
    view, worker, transfers = state.view, state.workers[number], dispatcher.planner.transfers
    if not view.holders[item] or number in view.holders[item]:
        return False
    producer, output = view.graph.reference(item)
    source, name = state.job.tasks[producer], (state.job.job, producer, output)
    if not source.holders or source.outputs is None or source.outputs[output].data is not None:
        return False  # small objects travel with the task
    flight = transfers.find(worker.node, name)
    if (number, item) in state.ordered if flight is None else flight.is_overdue:
        return False
    senders = [one.up.node for one in _awaited(dispatcher, state, number)]
    has_room = (
        len(senders) < DOWNLOADS_MAX and senders.count(next(iter(source.holders))) < DOWNLOADS_PER_SOURCE_MAX
    )
    if flight is None and has_room and worker.has_reported:
        state.ordered.add((number, item))
        dispatcher.planner.fetcher.begin(worker.node, source, name, source, now)
    view.coming[number][item] = True
    return True
