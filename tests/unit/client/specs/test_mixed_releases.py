"""Work that release 0.1.0 cannot run is marked by the client, and fits no such node."""

import pytest

import swarm
from swarm.client.jobs.job import ClientJob
from swarm.scheduler.placement.workers import Worker
from tests.unit.client.client_harness import FakeOwner, take


@pytest.mark.parametrize(
    ("build", "fits"),
    [
        (lambda: swarm.task(abs, -1), True),
        (lambda: swarm.program(["cc"], outputs=["a.out"]), True),
        (lambda: swarm.task(lambda: 1), False),
        (lambda: swarm.task(callable, lambda: 1), False),
        (lambda: swarm.program(["cc"], outputs={"files": "."}), False),
        (lambda: swarm.program(["cc"], outputs={"files": "."}, quorum=2, tags=["os=linux"]), False),
    ],
)
def test_only_what_it_can_run_fits_an_old_node(build, fits):
    job = ClientJob(b"j" * 10, {}, FakeOwner())
    future = job.builder.add_task(build())
    options = take(job).tasks[future.task].options
    worker = Worker(b"", {"cores": 1.0, "platform": "linux", "python": options.python})
    assert worker.why_unfit(options) == ""
    worker.is_legacy = True
    assert ("upgrade it" not in worker.why_unfit(options)) == fits
