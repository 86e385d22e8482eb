"""Work that an older release cannot run is marked by the client, and fits no such node."""

import pytest

import swarm
from swarm.client.jobs.job import ClientJob
from swarm.client.specs.environments import packed_environment
from swarm.client.specs.options import at_level
from swarm.scheduler.workers import Worker
from swarm.wire.job_part import TaskOptions
from swarm.wire.levels import LEVEL, LEVEL_0_1, LEVEL_0_2, LEVEL_0_3, PACKAGES_LEVEL, WORKSPACE_LEVEL
from tests.unit.client.client_harness import FakeOwner, take


@pytest.mark.parametrize(
    ("environment", "level"),
    [
        ({"env_vars": {"A": "1"}}, LEVEL_0_1),
        ({"py_modules": ["helper.py"]}, PACKAGES_LEVEL),
        ({"requirements": ["six"]}, PACKAGES_LEVEL),
        ({"working_dir": "."}, WORKSPACE_LEVEL),
    ],
)
def test_the_level_of_work_follows_from_its_environment(environment, level, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "helper.py").touch()
    job = ClientJob(b"j" * 10, {}, FakeOwner())
    job.builder.environment = packed_environment(environment)
    future = job.builder.add_task(swarm.task(abs, -1))
    assert take(job).tasks[future.task].options.level == job.builder.level == level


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
