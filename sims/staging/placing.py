"""A policy of the laboratory in place of the leader's own placement, on every node of a simulated mesh."""

from __future__ import annotations

from functools import partial
from typing import Final, final

from sims.cluster import Cluster
from sims.lab.scheduling.dispatching import dispatch
from sims.lab.scheduling.job_policy import JobPolicy
from sims.lab.scheduling.problem import Problem
from sims.mesh.host import Host
from sims.mesh.observer import Observer
from sims.scenario.model import Scenario
from sims.staging.jobs import Jobs
from sims.staging.platform import Platform
from sims.workload.graph import TaskGraph
from swarm.core.ids import NodeId
from swarm.core.rng import Rng
from swarm.scheduler.jobs import task_states
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.placement.dispatch import Dispatcher
from swarm.scheduler.workers import Worker


@final
class Placing(Observer):
    """Sets `Dispatcher.policy` of each node that starts. Leaders share no policy, and inherit none."""

    def __init__(self, scenario: Scenario, cluster: Cluster, jobs: Jobs) -> None:
        self._scenario: Final = scenario
        self._cluster: Final = cluster
        self._jobs: Final = jobs
        self._platform: Final = Platform(scenario)
        self._has_files: Final = any(workload.inputs_at for workload in scenario.workloads)
        self._hosts: Final[dict[NodeId, int]] = {}

    def on_boot(self, host: Host, now: float) -> None:
        assert host.node is not None, "it has just booted"
        if host.index in self._platform.workers:
            self._hosts.setdefault(host.node_id, host.index)
        host.node.scheduler.dispatcher.policy = partial(self._place, {})

    def _place(
        self, policies: dict[Job, JobPolicy], dispatcher: Dispatcher, jobs: list[Job], now: float
    ) -> None:
        workers = [worker for node, worker in dispatcher.workers.items() if node in self._hosts]
        workers.sort(key=lambda worker: self._hosts[worker.node])
        jobs = [job for job in jobs if job.parts.has_all() and not (job.end.verdict or job.is_complete())]
        for ended in [job for job in policies if job not in jobs]:
            del policies[ended]
        widest = max([worker.cores for worker in workers], default=-1.0)
        active: list[JobPolicy] = []
        for job in jobs:
            if self._awaits_inputs(dispatcher, job, workers):
                policies.pop(job, None)
            elif _fits(job, widest):
                if job not in policies:
                    policies[job] = self._policy_of(job, workers, now)
                policies[job].step(workers, now)
                active.append(policies[job])
        for number in range(len(workers)):
            dispatch(dispatcher, [policy.state for policy in active], number, now)
        is_idle = len(workers) == len(self._platform.workers) and not any([one.given for one in workers])
        for policy in active:
            dispatcher.planner.wake_at = min(dispatcher.planner.wake_at, policy.next_deadline())
            if is_idle and not any(policy.state.wanted):
                policy.check_progress()

    def _awaits_inputs(self, dispatcher: Dispatcher, job: Job, workers: list[Worker]) -> bool:
        """Have a job's input files made on their host, whatever the policy says; return whether it waits."""
        states = job.tasks.states()[: self._jobs.file_task_count(job.job)] if self._has_files else b""
        for index in [index for index, state in enumerate(states) if state == task_states.READY]:
            task = job.tasks[index]
            hosts = [worker for worker in workers if worker.could_run(task.spec.options)]
            if hosts:
                dispatcher.give(job, task, hosts[0], False, True)
        return task_states.READY in states or task_states.ASSIGNED in states

    def _policy_of(self, job: Job, workers: list[Worker], now: float) -> JobPolicy:
        number, plan = self._jobs.find(job.job)
        return JobPolicy(
            self._scenario.policy.placement,
            job,
            workers,
            partial(self._problem_of, plan.graph().with_files_apart()),
            Rng(f"policy:{self._scenario.seed}:{number}"),
            now - (self._cluster.engine.now - plan.time_s),
            now,
        )

    def _problem_of(self, graph: TaskGraph, workers: list[Worker]) -> Problem:
        return self._platform.problem(graph, [self._hosts[worker.node] for worker in workers])


def _fits(job: Job, cores: float) -> bool:
    """Return whether no unfinished task of a job needs more cores than these."""
    if all([options.cpus <= cores for options in job.classes.by_options]):
        return True
    unfinished = [index for index, state in enumerate(job.tasks.states()) if state != task_states.DONE]
    return all([job.tasks[index].spec.options.cpus <= cores for index in unfinished])
