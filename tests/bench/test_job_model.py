"""What it costs to watch a job of 100,000 tasks, beside listing its tasks as `swarm job ID` does."""

import gc
import time

import pytest

from swarm.client.views.graph import graph_svg
from swarm.client.views.job_model import JobModel
from swarm.client.views.timeline import timeline_svg
from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.leader.answers.queries import answer_question
from swarm.scheduler.leader.status.subscriptions import Watches
from swarm.scheduler.records.core import JobRecords
from swarm.wire.codec import pack, unpack_untrusted
from swarm.wire.facts import Completion
from tests.unit.scheduler.scheduler_builder import JOB, ONE, JobBuilder, bag

TASKS = 100_000
NEW_RUNS = 5_000
"""Between two refreshes."""

pytestmark = pytest.mark.bench


def cpu_ms(function):
    began = time.process_time()
    function()
    return 1000 * (time.process_time() - began)


def test_a_refresh_costs_the_leader_a_fraction_of_a_listing(capsys):
    job, records, leader_ms = JobBuilder(bag(TASKS)).job, JobRecords(SchedulerConfig(), ONE), []

    def call(op, args):
        gc.disable()  # the client's objects are in this process too
        began = time.process_time()
        packed = pack(answer_question({JOB: job}, records, Watches(1000), {}, op, args, 1.0, True)[1])
        leader_ms.append(1000 * (time.process_time() - began))
        gc.enable()
        return unpack_untrusted(packed)

    def run(indexes):
        for index in indexes:
            completion = Completion(index, 1, bytes([index % 5]) * 16, b"", 0.015, [], None)
            completion.ended_at, completion.slot = 1 + index / 1000, index % 4
            job.history.note_completion(job.tasks[index], completion, 0.0)

    call("job", {"job": JOB})
    listing_ms, model = leader_ms.pop(), JobModel(JOB)
    run(range(TASKS - NEW_RUNS))
    first_ms = cpu_ms(lambda: model.refresh(call)) - sum(leader_ms)
    pages = leader_ms.copy()
    run(range(TASKS - NEW_RUNS, TASKS))
    refresh_ms = cpu_ms(lambda: model.refresh(call)) - leader_ms[-1]
    drawing_ms = cpu_ms(lambda: (timeline_svg(model), graph_svg(model)))
    with capsys.disabled():
        print(f"\nleader: listing {listing_ms:.0f} ms, first look {sum(pages):.0f} ms", end=" ")
        print(f"(longest of {len(pages)} answers {max(pages):.0f} ms), refresh {leader_ms[-1]:.1f} ms")
        print(
            f"client: first look {first_ms:.0f} ms, refresh {refresh_ms:.0f} ms, drawing {drawing_ms:.0f} ms"
        )
    assert leader_ms[-1] < listing_ms / 5
