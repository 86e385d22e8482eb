"""Objects are relayed or pushed to a node that cannot fetch them; without a route, the task says why."""

from __future__ import annotations

from swarm.core.ids import NodeId
from swarm.wire.codec import Body
from swarm.wire.job_part import TaskOptions
from swarm.wire.levels import LEVEL
from swarm.wire.messages import OBJECT_KEEP, OBJECT_PUSH, OBJECT_PUSHED, OBJECT_WANTED
from swarm.wire.orders import wanted_objects_untrusted
from tests.unit.scheduler.replication.test_replicator import copied, wanted
from tests.unit.scheduler.scheduler_builder import JOB, ME, ONE, TWO, part, task
from tests.unit.scheduler.scheduler_env import NODES, SchedulerEnv

THREE = NODES[3]


def cut(*others: NodeId, makers: tuple[NodeId, ...] = (ONE,), **facts: object) -> SchedulerEnv:
    """ONE has made a large result, and TWO could not fetch it for the first of its two tasks."""
    env = SchedulerEnv(0)
    for node in (ONE, TWO, *others):
        tags = ["maker"] if node in makers else ["taker"] if node == TWO else []
        env.join(node, tags=tags, level=LEVEL, **(facts if node in others else {}))
    taking = TaskOptions(tags=("taker",))
    env.submit(part(task(options=TaskOptions(tags=("maker",))), task(0, kept=True, options=taking)))
    env.done(*env.take_given(1, ONE), is_large=True)
    env.take_given(1, TWO)
    env.lost(TWO, 0, ONE)
    env.retracted(TWO, [(JOB, *row) for row in env.take_retracts(TWO)])
    return env


def fail_transfers(env: SchedulerEnv, seconds: int) -> int:
    """Let every transfer fail for a while; return how many there were."""
    count = 0
    for _ in range(seconds):
        for node in NODES:
            for body in env.take(OBJECT_WANTED, node):
                for _, ref in wanted_objects_untrusted(Body(body).take_list()):
                    env.lost(node, 0, ref.holders[0])
                    count += 1
            for (((*name, _, target),),) in env.take(OBJECT_PUSH, node):
                env.receive(node, OBJECT_PUSHED, [*name, target, False])
                count += 1
        env.wait(1.0)
    return count


def test_another_node_than_the_leader_relays_and_nothing_runs_again() -> None:
    env = cut(ME, THREE)
    assert wanted(env) == [(THREE, 0)]
    env.wait(5.0)
    env.take_given(0)
    assert env.job().told_reason() == ""
    copied(env, THREE)
    env.wait(0.2)
    (given,) = env.take_given(1, TWO)
    assert (given.order.task, given.order.inputs[0].holders[0]) == (1, THREE)
    env.done(given)
    assert (env.job().end.verdict, env.task(0).attempts) == ("done", 1)
    assert env.take_released(THREE) == [(0, 0)]
    assert env.core.replicator.entries(JOB) == []


def test_a_holder_that_nobody_can_dial_pushes() -> None:
    env = cut(ME, THREE)
    ((relay, _),) = wanted(env)
    env.lost(relay, 0, ONE)
    assert env.take(OBJECT_PUSH, ONE) == [[[[JOB, 0, 0, env.made[JOB, 0, 0], TWO]]]]
    env.receive(ONE, OBJECT_PUSHED, [JOB, 0, 0, TWO, False])
    (((*_, target),),) = env.take(OBJECT_PUSH, ONE)[0]
    assert target == ME
    env.receive(ONE, OBJECT_PUSHED, [JOB, 0, 0, ME, True])
    assert wanted(env) == [(ME, 0)]
    copied(env, ME)
    env.wait(0.2)
    assert env.take_given(1, TWO)[0].order.inputs[0].holders[0] == ME


def test_without_a_route_the_job_says_why_and_goes_on_when_there_is_one() -> None:
    env = cut(ME, no_copies=True)
    assert fail_transfers(env, 600) <= 45
    env.take_given(0)
    assert env.job().told_reason().startswith("waiting: task 't' needs an input that is on n1, and no node")
    while not wanted(env):
        env.take(OBJECT_PUSH)
        env.wait(1.0)
    copied(env, TWO)
    env.wait(1.0)
    env.done(*env.take_given(1, TWO))
    assert (env.job().end.verdict, env.task(0).attempts) == ("done", 1)


def test_without_a_route_the_producer_runs_once_on_each_other_node() -> None:
    env = cut(THREE, makers=(ONE, THREE))
    fail_transfers(env, 10)
    (again,) = env.take_given(1)
    assert (again.order.task, again.node) == (0, THREE)
    env.done(again, is_large=True)
    env.take_given(1, TWO)
    env.lost(TWO, 0, THREE)
    env.retracted(TWO, [(JOB, *row) for row in env.take_retracts(TWO)])
    fail_transfers(env, 600)
    env.take_given(0)
    assert env.job().told_reason().startswith("waiting: task 't' needs an input that is on n3")


def test_a_holder_is_asked_whether_it_has_the_object() -> None:
    env = cut(ME)
    assert len(env.take(OBJECT_KEEP, ONE)) == 1
    env.lost(ONE, 0, ONE)
    assert env.take_given(1, ONE)[0].order.task == 0
    assert env.core.dispatcher.workers[TWO].cut_from == {}
