"""Large results keep two holders, and the others drop their copies once those two have confirmed."""

from swarm.scheduler.replication.replicator import IDLE_S
from swarm.wire.messages import OBJECT_COPIED, OBJECT_KEEP, OBJECT_KEPT
from tests.unit.scheduler.scheduler_builder import JOB, ME, ONE, TWO, bag, part, task
from tests.unit.scheduler.scheduler_env import SchedulerEnv


def everywhere():
    """A result of an open session on all three nodes; the row that names it; the holders, oldest first."""
    env = SchedulerEnv(3)
    env.submit(bag(1, session=True), total=0)
    env.watch()
    (given,) = env.take_given(1)
    env.done(given, is_large=True)
    row = [JOB, 0, 0, env.made[JOB, 0, 0]]
    for node in (ME, ONE, TWO):
        env.receive(node, OBJECT_COPIED, [[row]])
    return env, row, list(env.task(0).holders)


def test_the_third_copy_goes_when_both_others_are_confirmed():
    env, row, (first, second, third) = everywhere()
    env.wait(IDLE_S + 1)
    assert [env.take(OBJECT_KEEP, node) for node in (first, second, third)] == [[[[row]]], [[[row]]], []]
    env.receive(first, OBJECT_KEPT, [[row]])
    assert env.take_released(third) == []
    env.receive(second, OBJECT_KEPT, [[row]])
    assert env.take_released(third) == [(0, 0)]
    assert list(env.task(0).holders) == [first, second]


def test_no_copy_goes_when_a_holder_that_confirmed_is_lost():
    env, row, holders = everywhere()
    env.wait(IDLE_S + 1)
    lost = next(node for node in holders[:2] if node != ME)
    env.receive(lost, OBJECT_KEPT, [[row]])
    env.lose(lost)
    env.receive(next(node for node in holders[:2] if node != lost), OBJECT_KEPT, [[row]])
    assert env.take_released(holders[2]) == []


def test_a_result_in_use_keeps_its_copies():
    env, _, _ = everywhere()
    env.wait(IDLE_S / 2)
    env.submit(part(task(0), first=1), number=1, total=0)
    env.done(*env.take_given(1))
    env.wait(IDLE_S)
    assert env.take(OBJECT_KEEP) == []
