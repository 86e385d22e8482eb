"""Results that no task needs stay for a while, within a bound."""

import pytest

from swarm.scheduler.replication.spare_results import RESULT_BYTES_MAX, SPARE_BYTES_MAX
from swarm.wire.facts import Completion, Output
from swarm.wire.job_part import JobPart
from swarm.wire.messages import COMPLETIONS, ERROR_NODE
from tests.unit.scheduler.scheduler_builder import JOB, LARGE, ME, chain, failure_of
from tests.unit.scheduler.scheduler_env import SchedulerEnv, let_end


def finish(env, count, size=LARGE, duration_s=5.0):
    """Let so many tasks of a chain succeed."""
    for _ in range(count):
        (given,) = env.take_given(1)
        small = env.completion_of(given, is_large=True)
        outputs = [Output(small.outputs[0].digest, size, small.outputs[0].encoding, None)]
        done = Completion(small.task, small.attempt, ME, small.inputs_digest, duration_s, outputs, None)
        env.receive(ME, COMPLETIONS, [[[JOB, done.to_wire()]]])


def deleted(env):
    return [task for task, _ in env.take_released(ME)]


def test_the_oldest_go_beyond_the_bound_and_all_with_the_job():
    env, fitting = SchedulerEnv(), SPARE_BYTES_MAX // RESULT_BYTES_MAX
    env.submit(chain(fitting + 4))
    finish(env, fitting + 3, RESULT_BYTES_MAX)
    assert deleted(env) == [0, 1]
    finish(env, 1)
    let_end(env)
    assert deleted(env) == list(range(2, fitting + 3))


@pytest.mark.parametrize(("meta", "size"), [({"session": True}, LARGE), ({}, RESULT_BYTES_MAX + 1)])
def test_those_of_sessions_and_very_large_ones_go_at_once(meta, size):
    env = SchedulerEnv()
    env.submit(JobPart(0, meta, chain(4).tasks))
    finish(env, 3, size)
    assert deleted(env) == [0, 1]


def test_all_go_when_a_node_could_not_run_a_task():
    env = SchedulerEnv()
    env.submit(chain(5))
    finish(env, 3)
    assert deleted(env) == []
    env.fail(env.take_given(1)[0], failure_of("no room", ERROR_NODE))
    assert deleted(env) == [0, 1]
    env.wait(5.0)
    finish(env, 1)
    assert deleted(env) == [2]
