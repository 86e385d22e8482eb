"""Full audit of a node, and of the leader's view: J1 to J5 of `Job`, K1 to K3 of `Scheduler`."""

from __future__ import annotations

from swarm.node import Node
from swarm.node.relays import FORWARDS_MAX, USED_MAX, Relays
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_graph import producers_of
from swarm.scheduler.jobs.task_states import ASSIGNED, CANCELLED, DONE, FAILED, READY, WAITING, Task
from swarm.scheduler.leader.core import Scheduler
from swarm.scheduler.replication.record_replicas import Custody
from tests.election_audit import check_election
from tests.gossip_audit import check_gossip
from tests.records_audit import check_records
from tests.worker_audit import check_worker


def check_node(node: Node) -> None:
    """Audit every part of a node."""
    check_gossip(node.gossip)
    check_election(node.election)
    check_records(node.records)
    check_relays(node.relays)
    assert not node.scheduler.is_leading or node.election.is_leader(), "N2: orders without leadership"
    check_worker(node.exec)
    check_scheduler(node.scheduler)


def check_relays(relays: Relays) -> None:
    """Audit; raises AssertionError with the number of the broken invariant."""
    for peer, detour in relays.detours.items():
        assert relays._me not in (peer, detour.via), "W2: a relay to itself"
        assert detour.via != peer, "W2: a relay to itself"
    for target, origin in relays._forwards:
        assert target not in (relays._me, origin), "W2: a relay to itself"
    assert len(relays._forwards) <= FORWARDS_MAX, "W3: forwards are bounded"
    assert len(relays._used) <= USED_MAX, "W3: what relays were given is bounded"


def check_custody(custody: Custody) -> None:
    """Audit C1 and C2."""
    jobs = custody.term.jobs
    for job_id, told in custody._told.items():
        for node in told:
            assert job_id in jobs, "C1: somebody is told of a job that is not here"
            assert node in jobs[job_id].replicas.holdings, "C1: who is told is no keeper"
    for job_id in custody._withheld:
        assert jobs[job_id].end.verdict, "C2: an end is withheld before there is one"


def check_scheduler(scheduler: Scheduler) -> None:
    """Audit everything; raises AssertionError that starts with the number of what is broken."""
    workers = scheduler.dispatcher.workers
    if not scheduler.is_leading:
        assert not scheduler.jobs, "K1: jobs without leadership"
        assert not workers, "K1: workers without leadership"
        return
    for job in scheduler.jobs.values():
        check_job(job)
    check_custody(scheduler.custody)
    for node, worker in workers.items():
        assert worker.loose_count == len(worker.loose()), "K2: loose attempts are miscounted"
        taken = dict.fromkeys(worker.taken, 0.0)
        for given in worker.given.values():
            for name, count in given.options.resources:
                taken[name] += count
        assert taken == worker.taken, f"K2: units taken {worker.taken}, asked for {taken}"
        for job_id, index, attempt in worker.given:
            held = scheduler.jobs.get(job_id)
            assert held is not None, "K2: a given attempt of an unknown job"
            assert held.tasks[index].running.get(attempt) == node, "K2: given, but not running there"
    for job in scheduler.jobs.values():
        for task in job.tasks.read(job.tasks.indexes()):
            for attempt, node in task.running.items():
                known = workers.get(node)
                assert known is not None, "K2: running on an unknown node"
                assert (job.job, task.index, attempt) in known.given, "K2: running, but not given"


def check_job(job: Job) -> None:
    """Audit J1 to J5 of one job."""
    counts = [0, 0, 0, 0, 0, 0]
    running, attempts = 0, job.checkpoints.forgotten[2]
    untold: dict[int, int] = {}
    for fanout in job.backlog:
        for index in fanout.dependents[fanout.position :]:
            untold[index] = untold.get(index, 0) + (
                1 if fanout.failure is None or job.tolerates(index, fanout.source) else 0
            )
    for task in job.tasks.read(job.tasks.indexes()):
        attempts += task.attempts
        counts[task.state] += 0 if task.index in job.groups.by_task else 1
        running += 1 if task.running else 0
        _check_task(job, task, untold.get(task.index, 0))
    assert counts[DONE] == job.counters.done, f"J5: {counts[DONE]} done, counted {job.counters.done}"
    assert counts[FAILED] == job.counters.failed, (
        f"J5: {counts[FAILED]} failed, counted {job.counters.failed}"
    )
    assert counts[CANCELLED] == job.counters.cancelled, (
        f"J5: {counts[CANCELLED]} cancelled, counted {job.counters.cancelled}"
    )
    assert counts[READY] == job.counters.ready, f"J5: {counts[READY]} ready, counted {job.counters.ready}"
    assert running == job.counters.running, f"J5: {running} running, counted {job.counters.running}"
    assert attempts == job.counters.attempts, f"J5: {attempts} attempts, counted {job.counters.attempts}"


def _check_task(job: Job, task: Task, waiting: int) -> None:
    for producer in producers_of(task):
        if job.tasks.state_of(producer) != DONE and not job.tolerates(task.index, producer):
            waiting += 1
    assert waiting == task.waiting_count, (
        f"J1: task {task.index} waits for {waiting}, counted {task.waiting_count}"
    )
    if task.state == READY:
        assert waiting == 0, f"J2: task {task.index} is ready and waits"
    if task.state == WAITING:
        assert waiting > 0, f"J2: task {task.index} waits for nothing"
    if task.index in job.groups.by_task and task.state == DONE and task.is_consuming():
        assert not any([job.tasks.state_of(one) != DONE for one in producers_of(task)]), (
            f"J4: group {task.index} holds a member that is not done"
        )
    left = 0
    for dependent in task.dependents:
        if (
            job.tasks[dependent].is_consuming()
            if dependent in job.groups.by_task
            else job.tasks.state_of(dependent) < DONE
        ):
            left += 1
    assert left == task.consumers_left, (
        f"J3: task {task.index} has {left} consumers, counted {task.consumers_left}"
    )
    assert (task.state == DONE) == (task.outputs is not None), f"J4: outputs of task {task.index}"
    assert (task.state == ASSIGNED) == bool(task.running), (
        f"J4: task {task.index} runs without being assigned"
    )
