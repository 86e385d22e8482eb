"""Tasks that wait for others leave room for what they wait for."""

from __future__ import annotations

import pytest

from swarm.core.ids import short
from swarm.core.resources import waiting_places
from swarm.wire.facts import NO_ROOM_TO_WAIT, Failure
from swarm.wire.job_part import TaskOptions
from swarm.wire.live import STREAM_PROGRESS, WAITS_FOR, pack_progress
from swarm.wire.messages import ERROR_NODE, TASK_OUTPUT, TASKS_BESIDE
from tests.unit.scheduler.scheduler_builder import JOB, ME, ONE, OTHER_JOB, bag, part, task
from tests.unit.scheduler.scheduler_env import SchedulerEnv

MB = 1 << 20
PLACES = waiting_places(512 * MB)


def boards(nodes=1, cores=1.0, memory=512 * MB):
    env = SchedulerEnv(nodes, cores)
    for node in list(env.core.dispatcher.workers):
        env.join(node, memory=memory)
    return env


def waits(env, given):
    env.receive(given.node, TASKS_BESIDE, [[[given.order.job, given.order.task, given.order.attempt]]])


def submit_from(env, given, job, count=1, **more):
    caller = [given.order.task, given.order.attempt]
    env.submit(bag(count, session=True, parent=short(given.order.job), caller=caller, **more), job)


def let_all_wait(env):
    waiting = []
    while given := env.take_given():
        for one in given:
            waits(env, one)
        waiting += given
    return waiting


@pytest.mark.parametrize(("nodes", "cores"), [(1, 1.0), (2, 4.0)])
@pytest.mark.parametrize(("roots", "width", "depth"), [(40, 1, 1), (1, 2, 6), (5, 1, 8)])
def test_recursions_end_within_the_places_of_small_nodes(nodes, cores, roots, width, depth):
    """The worst order: children are submitted only when the leader has nothing else to give out."""
    env = boards(nodes, cores, 1024 * MB)
    env.submit(bag(roots, name="f"))
    depths, parents, left, unsubmitted, waiting = {JOB: 0}, {}, {JOB: roots}, [], {ME: 0, ONE: 0}

    def end(given):
        env.done(given)
        left[given.order.job] -= 1
        if not left[given.order.job] and given.order.job in parents:
            waiting[parents[given.order.job].node] -= 1
            end(parents[given.order.job])

    while left[JOB]:
        env.wait(0.1)
        given = env.take_given()
        assert given or unsubmitted, "deadlock"
        for one in given:
            if depths[one.order.job] == depth:
                end(one)
            else:
                waits(env, one)
                waiting[one.node] += 1
                unsubmitted.append(one)
        assert max(waiting.values()) < waiting_places(1024 * MB)
        if not given:
            parent, job = unsubmitted.pop(0), b"n%09d" % len(depths)
            depths[job], parents[job], left[job] = depths[parent.order.job] + 1, parent, width
            submit_from(env, parent, job, width, name="f")


def test_a_crowded_node_still_runs_tasks_that_do_not_wait():
    env = boards()
    env.submit(part(*[task(name="consumer") for _ in range(40)], task(name="signal"), in_order=True))
    names = [one.order.name for one in let_all_wait(env)]
    assert names.count("signal") == 1
    assert names.count("consumer") <= PLACES // 2 + 1


def test_a_crowded_node_runs_an_earlier_task_that_the_others_may_wait_for():
    env = boards(cores=2.0)
    env.submit(part(task(name="slow"), task(0), *[task() for _ in range(40)], in_order=True))
    slow, *others = env.take_given()
    for one in others:
        waits(env, one)
    assert len(others) + len(let_all_wait(env)) < PLACES
    env.done(slow)
    env.wait(1.0)
    assert [one.order.task for one in env.take_given()] == [1]


def test_a_node_that_refuses_a_waiting_task_is_crowded_sooner():
    env = boards()
    env.submit(bag(5))
    *waiting, refused = let_all_wait(env)
    env.fail(refused, Failure(ERROR_NODE, NO_ROOM_TO_WAIT, "no memory", "", b""))
    env.wait(1.0)
    assert env.take_given() == []
    env.done(*waiting[:3])
    env.wait(1.0)
    assert [one.order.task for one in env.take_given()] == [refused.order.task]


def test_waiting_tasks_lend_their_memory_to_one_child_at_a_time():
    env, large = boards(cores=2.0), TaskOptions(memory_bytes=300 * MB)
    env.submit(bag(2, options=large))
    (parent,) = let_all_wait(env)
    submit_from(env, parent, OTHER_JOB, 2, name="child", options=large)
    for _ in range(2):
        (child,) = env.take_given()
        assert (child.order.job, child.order.memory_bytes) == (OTHER_JOB, 0)
        env.done(child)
    env.done(parent)
    assert [one.order.memory_bytes for one in env.take_given()] == [300 * MB]


def test_no_memory_is_lent_while_another_node_will_have_some():
    env, large = boards(nodes=2), TaskOptions(memory_bytes=300 * MB)
    env.submit(bag(2, options=large))
    parent, other = env.take_given(2)
    waits(env, parent)
    submit_from(env, parent, OTHER_JOB, name="child", options=large)
    assert env.take_given() == []
    env.done(other)
    assert [(one.node, one.order.memory_bytes) for one in env.take_given()] == [(other.node, 300 * MB)]


def test_tasks_that_wait_for_their_client_leave_their_cores_only_to_other_jobs():
    env, parked = boards(cores=2.0, memory=1024 * MB), []
    env.submit(bag(50))
    while given := env.take_given():
        for one in given:
            told = [
                one.order.task,
                one.order.attempt,
                STREAM_PROGRESS,
                0,
                pack_progress(0.0, WAITS_FOR + "a"),
            ]
            env.receive(ME, TASK_OUTPUT, [[[JOB, *told]]])
            waits(env, one)
        parked += given
        env.wait(1.0)
    assert len(parked) <= 6
    env.submit(bag(1), OTHER_JOB)
    (other,) = env.take_given()
    assert other.order.job == OTHER_JOB
    for one in [other, *parked]:
        env.done(one)
    env.wait(0.1)
    assert env.take_given()
