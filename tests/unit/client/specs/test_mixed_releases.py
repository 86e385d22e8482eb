"""Work that an older release cannot run is marked by the client, and fits no such node."""

import pytest

import swarm
from swarm.client.jobs.job import ClientJob
from swarm.client.specs.options import at_level
from swarm.scheduler.workers import Worker
from swarm.wire.job_part import TaskOptions
from swarm.wire.levels import LEVEL
from tests.unit.client.client_harness import FakeOwner, take


@pytest.mark.parametrize("level", [LEVEL - 1, LEVEL, LEVEL + 1])
def test_a_level_travels_with_its_task_and_rules_out_lower_nodes(level):
    job = ClientJob(b"j" * 10, {}, FakeOwner())
    future = job.builder.add_task(swarm.task(abs, -1))
    job.builder.pending.tasks[future.task].options = at_level(TaskOptions(tags=("a=b",)), level)
    options = take(job).tasks[future.task].options
    assert (options.level, options.tags) == (level, ("a=b",))
    assert job.builder.level == level
    for has in (LEVEL - 1, LEVEL):
        why = Worker(b"", {"tags": ["a=b"], "level": has}).why_unfit(options)
        assert ("upgrade it" in why) == (has < level)
