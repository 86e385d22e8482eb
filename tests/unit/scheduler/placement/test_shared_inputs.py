"""An input that the commands of a map share leaves the submitter's node once."""

import pytest

from swarm.scheduler.placement.shared_inputs import FIRST_COPY_S, SHARED_BYTES_MIN
from swarm.wire.facts import Output, digest_of
from swarm.wire.job_part import TaskOptions, TaskSpec, data_payload
from swarm.wire.levels import LEVEL
from swarm.wire.messages import ENCODING_RAW, KIND_DATA, KIND_PROGRAM, OBJECT_COPIED
from tests.unit.scheduler.scheduler_builder import JOB, ME, ONE, TWO, part
from tests.unit.scheduler.scheduler_env import SchedulerEnv

MODEL = Output(digest_of(b"model"), SHARED_BYTES_MIN, ENCODING_RAW, None)
COPY = [[[JOB, 0, 0, MODEL.digest]]]


@pytest.fixture
def env():
    """A map from ME, whose input ONE is fetching while TWO waits."""
    env = SchedulerEnv(0)
    for node in (ME, ONE, TWO):
        env.join(node, level=LEVEL)
    model = TaskSpec(KIND_DATA, "model", -1, data_payload(MODEL), [], 1, TaskOptions(), False)
    command = TaskSpec(KIND_PROGRAM, "run", -1, b"", [0, 0], 1, TaskOptions(), True)
    env.submit(part(model, *[command] * 20, in_order=True, lent=True, home=[ME]))
    env.receive(ME, OBJECT_COPIED, COPY)
    env.wait(0.6)
    assert {one.node for one in env.take_given()} == {ME, ONE}
    return env


def test_later_nodes_fetch_from_a_peer_until_they_give_a_task_back(env):
    env.receive(ONE, OBJECT_COPIED, COPY)
    order = env.take_given(1, TWO)[0].order
    assert order.inputs[0].holders == [ONE]
    env.retracted(TWO, [(JOB, order.task, order.attempt)])
    env.wait(1.0)
    again = [one.order for one in env.take_given() if one.node == TWO]
    assert ME in again[0].inputs[0].holders


@pytest.mark.parametrize("is_lost", [False, True])
def test_nobody_waits_long_for_a_copy_that_does_not_arrive(env, is_lost):
    if is_lost:
        env.lose(ONE)
    env.wait(1.0 if is_lost else FIRST_COPY_S)
    assert env.take_given(1, TWO)[0].order.inputs[0].holders == [ME]
