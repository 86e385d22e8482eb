"""Tasks that need much of a node at once, on a mesh that is never idle."""

from __future__ import annotations

import pytest

from swarm.core.ids import short
from swarm.wire.job_part import TaskOptions
from tests.unit.scheduler.scheduler_builder import ME, ONE, OTHER_JOB, TWO, bag, part, task
from tests.unit.scheduler.scheduler_env import CONFIG, Given, SchedulerEnv

WIDE_JOB = b"a wide job"
WIDE = TaskOptions(cpus=2.0)
ONE_CORE = TaskOptions()


def busy(
    nodes: int = 2, options: TaskOptions = ONE_CORE, priority: int = 0
) -> tuple[SchedulerEnv, list[Given]]:
    """Return a mesh of nodes of two cores, full of one-core tasks with many more behind them."""
    env = SchedulerEnv(nodes, cores=2.0)
    env.submit(bag(60, options=options, priority=priority))
    return env, env.take_given(4 * nodes)


def turn_over(env: SchedulerEnv, running: list[Given], rounds: int) -> Given | None:
    """End one task after the other, the oldest first, until one of the wide job is given."""
    for _ in range(rounds):
        env.wait(CONFIG.reserve_s / 4)
        env.done(running.pop(0))
        for given in env.take_given():
            if given.order.job == WIDE_JOB:
                return given
            running.append(given)
    return None


@pytest.mark.parametrize("options", [WIDE, TaskOptions(memory_bytes=3 << 28)])
def test_a_node_is_kept_free_for_a_task_that_waits(options: TaskOptions) -> None:
    env, running = busy(options=TaskOptions(memory_bytes=1 << 28) if options.memory_bytes else ONE_CORE)
    env.submit(bag(1, "w", options=options), WIDE_JOB)
    assert turn_over(env, running, 24) is not None
    assert env.states().count("ready") > 10, "the others still have much to do"


def test_nothing_is_kept_free_for_a_job_that_others_go_before() -> None:
    env, running = busy(2, priority=1)
    env.submit(bag(1, "w", options=WIDE), WIDE_JOB)
    assert turn_over(env, running, 24) is None


def test_a_kept_node_is_given_to_others_when_nobody_waits_for_it() -> None:
    env, running = busy(1)
    env.submit(bag(1, "w", options=WIDE), WIDE_JOB)
    env.wait(CONFIG.reserve_s)
    env.done(running.pop(0))
    worker = env.core.dispatcher.workers[ME]
    assert worker.reserved == WIDE
    env.ask("cancel", job=short(WIDE_JOB))
    assert worker.reserved is None


def test_another_node_is_kept_when_the_kept_one_goes() -> None:
    env, _ = busy(3)
    env.submit(bag(1, "w", options=WIDE), WIDE_JOB)
    env.wait(CONFIG.reserve_s)
    env.pump()
    workers = env.core.dispatcher.workers
    (kept,) = [node for node in (ME, ONE, TWO) if node in workers and workers[node].reserved]
    env.lose(kept)
    assert [worker.reserved for worker in workers.values()].count(WIDE) == 1


def test_units_come_together_for_a_task_that_wants_several() -> None:
    one, two = TaskOptions(resources=(("gpu", 1),)), TaskOptions(resources=(("gpu", 2),))
    env = SchedulerEnv()
    env.join(ONE, cores=4.0, resources=["gpu=2"])
    env.submit(bag(60, options=one))
    running = env.take_given(2)
    env.submit(bag(1, "w", options=two), WIDE_JOB)
    assert turn_over(env, running, 24) is not None


def test_a_node_that_waits_for_units_works_meanwhile() -> None:
    both = TaskOptions(resources=(("gpu", 2),))
    env = SchedulerEnv()
    env.join(ONE, cores=2.0, resources=["gpu=2"])
    env.submit(bag(2, options=both))
    (first,) = env.take_given(1)
    env.wait(2 * CONFIG.reserve_s)
    env.pump()
    worker = env.core.dispatcher.workers[ONE]
    assert worker.reserved == both
    env.submit(bag(4), WIDE_JOB)
    assert ONE in [given.node for given in env.take_given()]
    env.done(first)
    assert env.take_given(node=ONE)[0].order.resources == both.resources


def test_one_unit_each_of_two_resources_come_together() -> None:
    """Tasks that want only one of them take turns, and never leave both free."""
    each = [TaskOptions(resources=((name, 1),)) for name in ("cam", "gpu")]
    both = TaskOptions(resources=(("cam", 1), ("gpu", 1)))
    env = SchedulerEnv()
    env.join(ONE, cores=4.0, resources=["cam=1", "gpu=1"])
    env.submit(part(*[task(options=each[number % 2]) for number in range(80)]))
    running = env.take_given(2)
    env.submit(bag(1, "w", options=both), WIDE_JOB)
    assert turn_over(env, running, 30) is not None


def test_tasks_without_a_core_give_their_units_up_too() -> None:
    one, two = TaskOptions(cpus=0.0, resources=(("gpu", 1),)), TaskOptions(resources=(("gpu", 2),))
    env = SchedulerEnv()
    env.join(ONE, cores=4.0, resources=["gpu=2"])
    env.submit(bag(60, options=one))
    running = env.take_given(2)
    env.submit(bag(1, "w", options=two), WIDE_JOB)
    assert turn_over(env, running, 24) is not None


def test_units_are_not_held_for_tasks_that_cannot_start_yet() -> None:
    one = TaskOptions(resources=(("gpu", 1),))
    env = SchedulerEnv()
    env.join(ONE, cores=4.0, resources=["gpu=2"])
    env.core.dispatcher.estimates.observe("train", 3600.0, 1.0)
    first = [task(name="train", options=one), task(0, name="train", options=one)]
    env.submit(part(*first, task(name="train", options=one)))
    assert [given.order.task for given in env.take_given()] == [0, 2]


def test_a_node_that_does_not_come_free_is_not_kept_for_ever() -> None:
    """One task there goes on and on: the wide one would wait for it, beside a core that nobody may use."""
    env, running = busy()
    env.submit(bag(200), OTHER_JOB)
    endless = running.pop()
    env.submit(bag(1, "w", options=WIDE), WIDE_JOB)
    assert turn_over(env, running, 30) is None
    assert env.core.dispatcher.workers[endless.node].reserved == WIDE
    given = turn_over(env, running, 50)
    assert given is not None
    assert given.node != endless.node


def test_short_tasks_are_let_in_while_a_long_one_keeps_the_node_from_being_free() -> None:
    env = SchedulerEnv(1, cores=4.0)
    env.core.dispatcher.estimates.observe("short", 0.1, 1.0)
    env.submit(bag(1, "long"))
    (long,) = env.take_given(1)
    env.submit(bag(1, "w", options=TaskOptions(cpus=4.0)), WIDE_JOB)
    env.wait(CONFIG.reserve_s)
    env.submit(bag(9, "short"), b"short jobs")
    env.submit(bag(1, "new"), b"a new job.")
    env.wait(4.0)
    env.pump()
    assert env.take_given() == []
    env.wait(3.0)
    env.pump()
    running = env.take_given(3)
    assert {given.order.name for given in running} == {"short"}, "no more than there are cores"
    env.wait(9.0)
    env.done(running.pop())
    running += env.take_given(1)
    assert running[-1].order.name == "new", "what is not known may take a second"
    env.done(long)
    assert env.take_given() == [], "nothing else keeps it any more"
    for given in running:
        env.done(given)
    assert env.take_given()[0].order.job == WIDE_JOB
