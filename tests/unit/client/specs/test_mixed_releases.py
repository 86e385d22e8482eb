"""Work that release 0.1.0 cannot run is marked by the client, and fits no such node."""

import pytest

import swarm
from swarm.client.jobs.job import ClientJob
from swarm.client.specs.options import at_level
from swarm.scheduler.workers import Worker
from swarm.wire.job_part import TaskOptions
from swarm.wire.levels import LEVEL, LEVEL_0_1, LEVEL_0_2, LEVEL_0_3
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
    facts = {"cores": 1.0, "platform": "linux", "python": options.python}
    assert Worker(b"", {**facts, "version": "0.2.0"}).why_unfit(options) == ""
    worker = Worker(b"", facts)
    assert ("upgrade it" not in worker.why_unfit(options)) == fits


@pytest.mark.parametrize("level", [LEVEL_0_1, LEVEL_0_2, LEVEL_0_3, LEVEL + 1])
def test_a_level_travels_with_its_task_and_rules_out_lower_nodes(level):
    job = ClientJob(b"j" * 10, {}, FakeOwner())
    future = job.builder.add_task(swarm.task(abs, -1))
    job.builder._pending[future.task].options = at_level(TaskOptions(tags=("a=b",)), level)
    options = take(job).tasks[future.task].options
    assert (options.level, options.tags) == (level, ("a=b",))
    for told, has in [({}, 1), ({"version": "0.2.0"}, 2), ({"level": LEVEL}, LEVEL)]:
        why = Worker(b"", {"tags": ["a=b"], **told}).why_unfit(options)
        assert ("upgrade it" in why) == (has < level)


def test_an_older_leader_sees_a_tag_that_no_node_has():
    assert at_level(TaskOptions(), LEVEL_0_3).to_wire()[4] == ["swarm.level=3"]
