"""Where scripts go, and which tasks have normal priority."""

import pytest

from swarm.core.ids import short
from swarm.wire.job_part import TaskOptions, TaskSpec
from swarm.wire.levels import LEVEL
from swarm.wire.messages import ASSIGN, KIND_SCRIPT, WATCH
from tests.unit.scheduler.scheduler_builder import JOB, ME, ONE, OTHER_JOB, bag, part
from tests.unit.scheduler.scheduler_env import SchedulerEnv

SCRIPT = TaskSpec(KIND_SCRIPT, "train.py", -1, b"", [], 1, TaskOptions(cpus=0.0), True)


def two_nodes(cores=1.0, speed=1.0):
    env = SchedulerEnv(0, cores)
    env.join(ME, level=LEVEL)
    env.join(ONE, level=LEVEL, speed=speed)
    return env


def own_jobs(env):
    return {one.peer: [own for own in one.body[3:4] if own] for one in env.outbox if one.kind == ASSIGN}


@pytest.mark.parametrize(
    ("cores", "speed", "nodes"),
    [(1, 1.1, [ONE, ME] * 2), (4, 0.8, [ME, ONE] * 2), (1, 2.5, [ONE, ONE, ME, ONE]), (4, 5.0, [ONE] * 4)],
)
def test_scripts_spread_fastest_first(cores, speed, nodes):
    env = two_nodes(cores, speed)
    for number in range(4):
        env.submit(part(SCRIPT), bytes([number]) * len(JOB))
    assert [one.node for one in env.take_given()] == nodes
    env.submit(bag(1))
    env.take_given(1)


def test_a_job_is_own_work_at_home_while_its_client_waits():
    env = two_nodes()
    env.submit(bag(200, home=[ONE]))
    assert own_jobs(env) == {ME: [], ONE: [[JOB]]}
    for is_watched in (True, False):
        env.receive(ONE, WATCH, [JOB, is_watched])
        env.wait(5.0)
        env.done(*env.take_given())
        assert own_jobs(env) == {ME: [], ONE: [[JOB]] * is_watched}


@pytest.mark.parametrize("is_session", [False, True])
def test_the_sessions_of_a_script_inherit_its_home(is_session):
    env = two_nodes()
    env.submit(part(SCRIPT, home=[ONE]))
    env.take_given(1, ONE)
    env.submit(bag(2, parent=short(JOB), session=is_session), OTHER_JOB)
    assert own_jobs(env) == {ME: [], ONE: [[OTHER_JOB]] * is_session}
