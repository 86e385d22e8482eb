"""What fair shares cost the leader per task: with the size of jobs, and with the number of submitters."""

from __future__ import annotations

import gc
import time

from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.leader.lifecycle.outcomes import take_success
from swarm.scheduler.placement.dispatch import Dispatcher
from swarm.wire.facts import Completion
from swarm.wire.levels import LEVEL
from tests.unit.scheduler.scheduler_builder import bag, output_of

NODES, CORES, MEASURED = 16, 4, 3000


def seconds_per_task(submitters: int, size: int, task_s: float) -> float:
    """CPU time of the leader for one task of a full mesh, with a pass after each report of a node."""
    dispatcher = Dispatcher(SchedulerConfig())
    for number in range(NODES):
        dispatcher.update_worker(bytes([number]) * 16, {"cores": CORES, "level": LEVEL}).has_reported = True
    dispatcher.estimates.observe("t", task_s, 1.0)
    jobs = {}
    for number in range(submitters):
        job = jobs[bytes([number]) * 10] = Job(bytes([number]) * 10, number, 0.0)
        job.add_part(0, bag(size // submitters, submitter=f"user{number}"), dispatcher.estimates)
    dispatcher.place(list(jobs.values()), 0.0)
    gc.collect()
    gc.freeze()  # else the collector's walks over all tasks are measured too
    outputs, count, begin = [output_of("")], 0, time.process_time()
    while count < MEASURED:
        for worker in dispatcher.workers.values():
            for key in list(worker.given)[: max(1, len(worker.given) // 4)]:
                job = jobs[key[0]]
                dispatcher.end_attempt(worker.node, key)
                completion = Completion(key[1], key[2], worker.node, b"", task_s, outputs, None)
                take_success(job, job.tasks[key[1]], completion, dispatcher, True)
                count += 1
            dispatcher.place(list(jobs.values()), 0.0)
            dispatcher.take_effects()
    spent_s = time.process_time() - begin
    gc.unfreeze()
    return spent_s / count


def test_the_cost_of_a_decision_does_not_grow_with_the_jobs() -> None:
    for task_s in (0.002, 1.0):
        alone = seconds_per_task(1, 8000, task_s)
        small, large = seconds_per_task(4, 8000, task_s), seconds_per_task(4, 80_000, task_s)
        print(f"tasks of {task_s} s, microseconds each: one submitter {alone * 1e6:.0f}", end=", ")
        print(f"four {small * 1e6:.0f}, four with ten times the tasks {large * 1e6:.0f}")
        assert large < 1.5 * small
