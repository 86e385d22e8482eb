"""Checking the makespans of a run against their lower bounds."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import replace
from statistics import fmean

from sims.lab.scheduling.bounds import check_bound, critical_path_s, shared_bound_s, work_bound_s
from sims.lab.scheduling.problem import Problem
from sims.recording.rows import JobRun
from sims.scenario.model import Scenario
from sims.staging.jobs import planned_jobs
from sims.staging.platform import Platform


def checked_bound_s(scenario: Scenario, jobs: Sequence[JobRun]) -> float | None:
    """Return a lower bound on the mean makespan of the jobs that are done, None if none is.

    Raises:
        AssertionError: a job, or all together, took less than is possible with all hosts up all the time.
    """
    done = [
        (plan, job) for plan, job in zip(planned_jobs(scenario), jobs, strict=True) if job.state == "done"
    ]
    if not done:
        return None
    factor = min([1.0, *[fault.factor for fault in scenario.faults if fault.kind == "slow"]])
    platform = Platform(scenario)
    stores = scenario.stores()
    hosts = {host: worker for host, worker in platform.workers.items() if worker.name not in stores}
    workers = [
        replace(worker, cpus=math.ceil(worker.cpus), speed=worker.speed / factor)  # nodes round cores up
        for worker in hosts.values()
    ]
    fastest = list({one.cpus: one for one in sorted(workers, key=lambda one: one.speed)}.values())
    bounds_s: list[float] = []
    arrivals: list[tuple[float, float]] = []
    for plan, job in done:
        graph = plan.graph()
        whole = Problem(graph=graph, workers=workers, factors=platform.factors(graph, list(hosts)))
        work_s = work_bound_s(whole)
        bounds_s.append(
            max(work_s, critical_path_s(whole if whole.factors else replace(whole, workers=fastest)))
        )
        arrivals.append((job.submitted_s, work_s))
        check_bound(f"job {job.name}", job.makespan_s(), bounds_s[-1])
    bound_s = max(fmean(bounds_s), shared_bound_s(arrivals))
    check_bound("the mean job", fmean([job.makespan_s() for _, job in done]), bound_s)
    return bound_s
