"""Giving tasks to nodes: fairness, followers and their recall, stealing and its bounds, stalls."""

from __future__ import annotations

import pytest

from swarm.core.effects import Message, Notify
from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.jobs.estimates import Estimates
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.placement.dispatch import ORDER_BATCH, RETRACTIONS_MAX, Dispatcher
from swarm.wire.job_part import JobPart, TaskOptions, TaskSpec
from swarm.wire.messages import ASSIGN, CANCEL_ATTEMPTS, FACTS, RELEASE_OBJECTS
from tests.unit.scheduler.scheduler_builder import JOB, ME, ONE, OTHER_JOB, TWO, bag, chain, part, task
from tests.unit.scheduler.scheduler_env import NODES, SchedulerEnv, facts_of


def known(env: SchedulerEnv, seconds: float = 0.001, name: str = "t") -> None:
    """Let tasks of this name be known to take so long."""
    env.core.dispatcher.estimates.observe(name, seconds, 1.0)


def tasks_of(env: SchedulerEnv, count: int) -> list[int]:
    return [given.order.task for given in env.take_given(count)]


# Filling


def test_every_node_gets_work() -> None:
    env = SchedulerEnv(4)
    env.submit(bag(4))
    assert sorted(given.node for given in env.take_given(4)) == NODES[:4]


def test_of_an_unknown_kind_a_node_gets_two_for_each_core() -> None:
    env = SchedulerEnv(1, cores=2.0)
    env.submit(bag(50))
    env.take_given(4)


def test_short_tasks_fill_a_window_of_time_and_a_piece_more() -> None:
    env = SchedulerEnv(1, config=SchedulerConfig(replicas=1, window_s=0.105, overhead_s=1e-9))
    known(env, 0.01)
    env.submit(bag(100))
    assert len(tasks_of(env, 20)) == 20


def test_the_window_has_a_bound_in_tasks() -> None:
    env = SchedulerEnv(1, config=SchedulerConfig(replicas=1, window_tasks_max=7))
    known(env, 0.0)
    env.submit(bag(100))
    env.take_given(7)


def test_a_long_task_takes_a_free_core_whatever_its_estimate() -> None:
    env = SchedulerEnv(2)
    known(env, 1000.0)
    env.submit(bag(5))
    assert {given.node for given in env.take_given(2)} == {ME, ONE}


def test_ends_make_room() -> None:
    env = SchedulerEnv(1)
    known(env, 1000.0)
    env.submit(bag(3))
    for index in range(3):
        (given,) = env.take_given(1)
        assert given.order.task == index
        env.done(given)
    assert env.job().end.verdict == "done"


def test_orders_travel_in_batches() -> None:
    env = SchedulerEnv(
        1, cores=8.0, config=SchedulerConfig(replicas=1, window_s=100.0, window_tasks_max=5000)
    )
    known(env, 0.0)
    env.submit(bag(2500))
    rows = [message.body[0] for message in env.outbox if message.kind == ASSIGN]
    sizes = [len(orders) for orders in rows if isinstance(orders, list)]
    assert sizes == [ORDER_BATCH, ORDER_BATCH, 500]


# Fairness


def test_a_newcomer_starts_at_once_on_a_full_mesh() -> None:
    env = SchedulerEnv(2)
    known(env, 10.0)
    env.submit(bag(10))
    old = env.take_given(2)
    env.submit(bag(10), job=OTHER_JOB)
    env.take_given(0)
    env.done(old[0])
    (given,) = env.take_given(1)
    assert given.order.job == OTHER_JOB


def test_two_jobs_share_the_cores() -> None:
    env = SchedulerEnv(4)
    known(env, 10.0)
    env.submit(bag(20))
    first = env.take_given(4)
    env.submit(bag(20), job=OTHER_JOB)
    env.done(*first[:2])
    env.done(*env.take_given(2)[:1])
    env.outbox.clear()
    assert env.job(JOB).counters.cpus_running == env.job(OTHER_JOB).counters.cpus_running == 2.0


def test_higher_priority_goes_first() -> None:
    env = SchedulerEnv(1)
    known(env, 10.0)
    env.submit(bag(3))
    (running,) = env.take_given(1)
    env.submit(bag(2, priority=1), job=OTHER_JOB)
    env.done(running)
    for _ in range(2):
        (given,) = env.take_given(1)
        assert given.order.job == OTHER_JOB
        env.done(given)
    env.take(58)
    assert env.take_given(1)[0].order.job == JOB


# Requirements


def test_what_no_node_can_run_is_said_at_once_and_once() -> None:
    env = SchedulerEnv(2)
    env.watch(ONE)
    env.submit(bag(2, options=TaskOptions(tags=("gpu",))))
    (update,) = [one for one in env.take_updates(ONE) if one.reason]
    assert update.reason == "waiting: no node can run task 't'; one was ruled out because it has no tag gpu"
    assert update.state == "running"
    for _ in range(3):
        env.submit(bag(1), job=OTHER_JOB)
    env.outbox.clear()
    assert env.notices.count("job_stalled") == 1


def test_a_node_that_fits_ends_the_stall() -> None:
    env = SchedulerEnv(1)
    env.watch(ME)
    env.submit(bag(1, options=TaskOptions(tags=("gpu",))))
    env.take_updates(ME)
    env.join(ONE, tags=["gpu"])
    assert env.take_given(1)[0].node == ONE
    assert env.take_updates(ME)[-1].reason == ""


def test_a_resource_that_nobody_has_is_said_until_somebody_has_it() -> None:
    env = SchedulerEnv(1)
    env.watch(ME)
    env.submit(bag(2, options=TaskOptions(resources=(("gpu", 1),))))
    (update,) = [one for one in env.take_updates(ME) if one.reason]
    assert (
        update.reason
        == "waiting: no node can run task 't'; one was ruled out because it has 0 gpu of the 1 asked for"
    )
    env.join(ONE, cores=4.0, resources=["gpu=1"])
    (first,) = env.take_given(1)
    assert (first.node, first.order.resources) == (ONE, (("gpu", 1),))
    assert env.take_updates(ME)[-1].reason == ""
    env.done(first)
    env.take_given(1, ONE)


def test_what_cannot_run_does_not_hold_up_the_rest() -> None:
    env = SchedulerEnv(1)
    env.submit(part(task(options=TaskOptions(cpus=64.0)), task(), task()))
    assert tasks_of(env, 2) == [1, 2]
    assert env.job().pause.reason.endswith("task 't' needs 64 cores; no node has more than 1")


def test_a_task_whose_only_node_is_full_does_not_hold_up_those_behind_it() -> None:
    env = SchedulerEnv(2)
    known(env, 1000.0)
    env.submit(part(task(), task(), task(0, kept=True), task(0, kept=True), task(1, kept=True)))
    one, two = env.take_given(2)
    env.core.dispatcher.note_cut(one.node, two.node, env.now)
    env.core.dispatcher.note_cut(two.node, one.node, env.now)
    env.done(one, is_large=True)
    env.done(two, is_large=True)
    assert {given.order.task: given.node for given in env.take_given(2)} == {2: one.node, 4: two.node}
    assert [entry[2].index for entry in env.core.dispatcher.delayed] == [3]


def test_a_job_says_which_function_waits_for_which_python() -> None:
    env = SchedulerEnv(1)
    env.watch(ONE)
    env.submit(bag(2, options=TaskOptions(python="3.99")))
    (update,) = [one for one in env.take_updates(ONE) if one.reason]
    assert update.reason.startswith(
        "waiting: no node can run task 't'; one was ruled out because it runs Python "
    )
    assert update.reason.endswith(", not 3.99")


def test_no_node_at_all_is_said_too() -> None:
    dispatcher = Dispatcher(SchedulerConfig())
    job = Job(JOB, 1, 0.0)
    job.add_part(0, bag(1), dispatcher.estimates)
    dispatcher.place([job], 0.0)
    assert job.pause.reason == "waiting: no node runs tasks"
    assert isinstance(dispatcher.take_effects()[0], Notify)


# Followers


def test_a_chain_of_short_tasks_goes_to_one_node_ahead() -> None:
    env = SchedulerEnv(3)
    known(env)
    env.submit(chain(5))
    given = env.take_given(5)
    assert len({one.node for one in given}) == 1
    assert [one.order.task for one in given] == [0, 1, 2, 3, 4]
    assert given[1].order.inputs[0].digest is None
    env.done(*given)
    assert env.job().end.verdict == "done"


def test_unknown_tasks_are_not_given_ahead() -> None:
    env = SchedulerEnv(2)
    env.submit(chain(3))
    assert tasks_of(env, 1) == [0]


def test_only_the_most_urgent_dependent_goes_ahead() -> None:
    env = SchedulerEnv(1)
    known(env, 0.001)
    known(env, 0.01, "long")
    env.submit(part(task(), task(0), task(0, name="long")))
    assert tasks_of(env, 2) == [0, 2]


def test_a_join_of_two_nodes_does_not_go_ahead() -> None:
    env = SchedulerEnv(2)
    known(env, 0.001)
    known(env, 10.0, "long")
    env.submit(part(task(name="long"), task(name="long"), task(0, 1)))
    assert sorted(tasks_of(env, 2)) == [0, 1]


def test_a_join_on_one_node_goes_ahead() -> None:
    env = SchedulerEnv(1, cores=2.0)
    known(env)
    env.submit(part(task(), task(), task(0, 1, kept=True)))
    assert sorted(tasks_of(env, 3)) == [0, 1, 2]


@pytest.mark.parametrize("cause", ["failure", "retraction"])
def test_what_was_given_ahead_is_taken_back(cause: str) -> None:
    env = SchedulerEnv(2)
    known(env)
    env.submit(JobPart(0, {}, chain_with_retries(3)))
    given = env.take_given(3)
    node = given[0].node
    if cause == "failure":
        env.fail(given[0])
    else:
        env.retracted(node, [(JOB, 0, 1)])
    assert env.take_cancelled(node) == [(1, 1), (2, 1)]
    if cause == "failure":
        assert env.states() == ["ready", "waiting", "waiting"]
    else:
        assert env.states() == ["running"] * 3
        assert [one.order.attempt for one in env.take_given(3)] == [2, 2, 2]


def chain_with_retries(length: int) -> list[TaskSpec]:
    options = TaskOptions(retries=3)
    return [task(*([index - 1] if index else []), options=options, kept=True) for index in range(length)]


def test_ahead_of_a_task_that_was_done_elsewhere_is_taken_back() -> None:
    env = SchedulerEnv(2)
    known(env)
    env.submit(chain(2))
    given = env.take_given(2)
    node = given[0].node
    other = ONE if node == ME else ME
    env.job().note_attempt(env.task(0), 5)
    won = env.completion_of(given[0], is_large=True)
    foreign = type(won)(0, 5, other, b"", 0.1, won.outputs, None)
    env.receive(other, 66, [[[JOB, foreign.to_wire()]]])
    assert (1, 1) in env.take_cancelled(node)
    (again,) = env.take_given(1)
    assert again.node == other


def test_what_follows_on_the_node_that_made_its_input_runs_on_when_an_old_fact_tells_of_that() -> None:
    """The completion was lost with the stream, and the node tells all that it knows once more."""
    env = SchedulerEnv(1)
    known(env)
    env.join(ONE, speed=9.0)
    env.submit(chain(2))
    first, second = env.take_given(2)
    assert (first.node, second.node) == (ONE, ONE)
    env.core.on_link_lost(ONE, env.now)
    env.receive(ONE, FACTS, [JOB, [env.completion_of(first).to_wire()]])
    env.wait(0.1)
    env.report(ONE, running=[(JOB, 1, 1)])
    assert (1, 1) not in env.take_cancelled(ONE)
    assert env.take_given(0) == []
    env.done(second)
    assert env.job().end.verdict == "done"


def test_ahead_on_a_lost_node_goes_back_to_waiting() -> None:
    env = SchedulerEnv(2)
    known(env)
    env.submit(chain(3))
    node = env.take_given(3)[0].node
    env.lose(node)
    assert [given.order.attempt for given in env.take_given(3)] == [2, 2, 2]


# Stealing


def loaded(count: int, seconds: float = 0.02) -> SchedulerEnv:
    """One node with a queue of `count` tasks."""
    env = SchedulerEnv(1, config=SchedulerConfig(replicas=1, window_s=1000.0))
    known(env, seconds)
    env.submit(bag(count))
    env.take_given(count)
    return env


def test_an_idle_node_makes_the_longest_queue_give_back_half() -> None:
    env = loaded(20)
    env.join(ONE)
    rows = env.take_retracts(ME)
    assert rows == [(index, 1) for index in range(10, 20)]
    env.retracted(ME, [(JOB, index, attempt) for index, attempt in rows])
    assert {given.node for given in env.take_given(10)} >= {ONE}


def test_nothing_is_taken_back_for_an_idle_node_that_left() -> None:
    env = loaded(20)
    dispatcher = env.core.dispatcher
    dispatcher.update_worker(TWO, facts_of())  # has not reported, so it is not idle; a lone node never steals
    dispatcher.update_worker(ONE, facts_of()).has_reported = True
    dispatcher.remove_worker(ONE)
    dispatcher.steal(dispatcher.now)
    assert dispatcher.take_effects() == []


def test_one_question_at_a_time() -> None:
    env = loaded(20)
    env.join(ONE)
    assert len(env.take_retracts(ME)) == 10
    env.join(TWO)
    assert env.take_retracts(ME) == []


def test_a_refusal_is_not_asked_again_at_once() -> None:
    env = loaded(20)
    env.join(ONE)
    env.take_retracts(ME)
    env.retracted(ME, [])
    assert env.take_retracts(ME) == []
    env.wait(0.1)
    env.join(ONE, speed=2.0)
    assert len(env.take_retracts(ME)) == 10


def test_short_queues_are_left_alone() -> None:
    env = loaded(4, seconds=0.001)
    env.join(ONE)
    assert env.take_retracts(ME) == []


def test_what_waits_behind_a_task_that_takes_long_goes_to_others_however_short_it_is() -> None:
    env = SchedulerEnv(1)
    known(env, 0.001)
    env.submit(bag(4))
    long, *short = env.take_given(4)
    env.join(ONE)
    for _ in range(2):
        assert env.take_retracts(ME) == []
        env.wait(0.6)
        env.pump()
    assert env.take_retracts(ME) == [(0, 1), (1, 1), (2, 1), (3, 1)]
    env.retracted(ME, [(JOB, one.order.task, 1) for one in short])
    assert {one.node for one in env.take_given(3)} == {ONE}, "nothing more waits where nothing ends"
    env.done(long)
    env.submit(bag(20), OTHER_JOB)
    assert [one.node for one in env.take_given(20)].count(ME) > 1


def test_a_queue_is_given_time_from_when_it_is_seen_first() -> None:
    env = SchedulerEnv(1)
    known(env, 0.001)
    env.wait(50.0)
    env.submit(bag(4))
    env.take_given(4)
    env.join(ONE)
    assert env.take_retracts(ME) == []


def test_a_node_that_gives_nothing_back_is_asked_ever_more_seldom() -> None:
    """It may run more at once than it has cores, as one with half a core does."""
    env = loaded(2, seconds=0.001)
    env.join(ONE, cores=0.5)
    env.join(TWO)
    count = 0
    for _ in range(200):
        env.wait(0.1)
        env.pump()
        if env.take_retracts(ME):
            count += 1
            env.retracted(ME, [])
    assert count == 5, "after 1, 2, 4, 8 and 16 s"


def test_a_thief_that_could_not_run_it_gets_nothing() -> None:
    env = SchedulerEnv(1, config=SchedulerConfig(replicas=1, window_s=1000.0))
    known(env, 0.02)
    env.join(ME, tags=["big"])
    env.submit(bag(20, options=TaskOptions(tags=("big",))))
    env.take_given(20)
    env.join(ONE)
    assert env.take_retracts(ME) == []


def test_a_job_that_waits_for_a_fitting_node_does_not_stop_stealing() -> None:
    env = loaded(20)
    env.submit(bag(1, options=TaskOptions(tags=("gpu",))), job=OTHER_JOB)
    env.join(ONE)
    assert len(env.take_retracts(ME)) == 10


def test_a_task_is_taken_back_for_balance_only_so_often() -> None:
    env = loaded(20)
    for _ in range(RETRACTIONS_MAX):
        env.task(19).retractions += 1
    env.job().give_back(env.task(19), 1)
    env.core.dispatcher.end_attempt(ME, (JOB, 19, 1))
    env.core._touched[JOB] = True
    env.pump()
    env.take_given(1)
    env.join(ONE)
    assert (19, 2) not in env.take_retracts(ME)


def test_a_row_about_another_nodes_attempt_is_ignored() -> None:
    env = SchedulerEnv(2)
    env.submit(bag(1))
    (given,) = env.take_given(1)
    other = ONE if given.node == ME else ME
    env.retracted(other, [(JOB, 0, 1), (JOB, 7, 1), (OTHER_JOB, 0, 1)])
    assert env.states() == ["running"]
    env.check_empty()


# Orders by hand


def test_a_node_that_left_gets_no_orders() -> None:
    dispatcher = Dispatcher(SchedulerConfig())
    dispatcher.update_worker(ONE, facts_of())
    job = Job(JOB, 1, 0.0)
    job.add_part(0, bag(1), Estimates(0.1, 0.0))
    dispatcher.cancel(job, 0, 1, ONE)
    dispatcher.release(job, 0, 2, [ONE, TWO])
    dispatcher.remove_worker(ONE)
    assert dispatcher.take_effects() == []
    assert dispatcher.remove_worker(ONE) is None


def test_every_output_of_a_task_is_released() -> None:
    dispatcher = Dispatcher(SchedulerConfig())
    dispatcher.update_worker(ONE, facts_of())
    job = Job(JOB, 1, 0.0)
    dispatcher.release(job, 3, 2, [ONE])
    dispatcher.cancel(job, 0, 1, ONE)
    assert dispatcher.take_effects() == [
        Message(ONE, CANCEL_ATTEMPTS, [[[JOB, 0, 1]]]),
        Message(ONE, RELEASE_OBJECTS, [[[JOB, 3, 0], [JOB, 3, 1]]]),
    ]


def test_workers_are_kept_in_order_of_their_ids() -> None:
    dispatcher = Dispatcher(SchedulerConfig())
    for node in (TWO, ME, ONE):
        dispatcher.update_worker(node, facts_of())
    assert list(dispatcher.workers) == [ME, ONE, TWO]
