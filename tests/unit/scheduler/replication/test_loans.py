"""When lent data gets replicas, and what happens when it is lost."""

from __future__ import annotations

import pytest

from swarm.core.effects import FetchObject
from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.records.core import JobRecords
from swarm.scheduler.replication.drain import only_on
from swarm.scheduler.replication.loans import LEASE_S, LOOK_S
from swarm.wire.facts import digest_of
from swarm.wire.messages import ANSWER, LEND, OBJECT_COPIED, OBJECT_KEEP, OBJECT_WANTED, RECORD_STORE, WATCH
from tests.unit.scheduler.scheduler_builder import JOB, ME, ONE, TWO, data, part, task
from tests.unit.scheduler.scheduler_env import SchedulerEnv

CONFIG = SchedulerConfig(replicas=3)


def lent(**meta):
    """Return a leader of three nodes, whose job has two lent inputs on ONE, and the attempts."""
    env = SchedulerEnv(3, config=CONFIG)
    env.watch()
    env.receive(ONE, OBJECT_COPIED, [[[JOB, 0, 0, digest_of(b"a")], [JOB, 1, 0, digest_of(b"b")]]])
    env.submit(
        part(data("a", True), data("b", True), task(0, kept=True), task(1, kept=True), lent=True, **meta)
    )
    return env, env.take_given()


def replicated(env):
    """Return the tasks that nodes were told to keep, and not merely to fetch ahead."""
    return {row[1][0] for body in env.take(OBJECT_WANTED) if len(body) == 1 for row in body[0]}


def lacking(env, **more):
    env.ask(LEND, job=JOB, **more)
    ((_, is_ok, tasks),) = env.take(ANSWER)
    assert is_ok
    return tasks


@pytest.mark.parametrize("is_lent", [False, True])
def test_a_replica_holder_fetches_only_what_is_not_lent(is_lent):
    records = JobRecords(CONFIG, ME)
    blob = part(data("a", True), task(0), lent=is_lent).to_wire()
    records.receive_message(ONE, RECORD_STORE, [1, JOB, 0, 1, blob], 0.0)
    assert any(isinstance(effect, FetchObject) for effect in records.take_effects()) != is_lent


def test_only_an_input_that_has_to_wait_is_copied_while_the_client_asks():
    env, given = lent()
    env.wait(LOOK_S - 1)
    env.done(given[0])
    assert lacking(env) == []
    assert not replicated(env)
    env.wait(LOOK_S)
    assert replicated(env) == {3 - given[0].order.task}


@pytest.mark.parametrize("is_session", [False, True])
def test_a_node_that_drains_hands_on_what_is_lent(is_session):
    env, _ = lent(session=is_session)
    env.core.dispatcher.workers[ONE].is_draining = True
    assert only_on(ONE, env.core.jobs, env.core.dispatcher.workers)["results"] == 2
    env.wait(LOOK_S + 1)
    assert replicated(env) == {0, 1}
    env.receive(TWO, OBJECT_COPIED, [[[JOB, 0, 0, digest_of(b"a")], [JOB, 1, 0, digest_of(b"b")]]])
    assert only_on(ONE, env.core.jobs, env.core.dispatcher.workers)["results"] == 0


def test_two_nodes_of_one_host_are_one_copy():
    env, _ = lent()
    for node, host in ((ME, b"board"), (ONE, b"laptop"), (TWO, b"laptop")):
        env.core.dispatcher.workers[node].host = host
    env.receive(TWO, OBJECT_COPIED, [[[JOB, 0, 0, digest_of(b"a")]]])
    env.take(OBJECT_WANTED)
    env.wait(LOOK_S + 1)
    assert {row[1][0] for body in env.take(OBJECT_WANTED, ME) for row in body[0]} == {0, 1}


def test_the_input_of_a_failed_task_is_sent_again():
    env, given = lent(on_error="continue")
    env.fail(given[0])
    assert env.job().counters.failed == 1
    env.lose(ONE)
    assert lacking(env) == [0, 1]


def test_a_failed_job_ends_when_it_could_be_retried_without_any_one_node():
    env, given = lent(on_error="continue")
    env.fail(given[0])
    env.done(given[1])
    assert (env.job().end.verdict, replicated(env)) == ("", {given[0].order.task - 2})


def test_an_input_that_cannot_be_sent_again_fails_only_its_own_tasks():
    env, _ = lent(session=True)
    assert (
        lacking(env, lost=[[0, "gone"], [2, "no input"], [99, "no task"]]),
        env.job().counters.failed,
    ) == ([], 0)
    env.lose(ONE)
    assert lacking(env, lost=[[0, "gone"]]) == [1]
    assert (env.job().tasks[2].failure.message, env.job().counters.failed) == ("gone", 1)
    env.ask(LEND, job=JOB, lost=[7])
    assert env.take(ANSWER)[0][1] is False


def test_a_wait_names_the_node_that_has_the_input():
    env, _ = lent()
    env.lose(TWO)
    env.lose(ONE)
    env.core.names.update({ONE: "kitchen", TWO: "garage"})
    env.wait(5.0)
    assert "start kitchen," in env.job().told_reason()


def test_the_client_is_told_what_was_lost_and_is_still_needed():
    env, given = lent()
    env.done(given[0])
    env.lose(ONE)
    assert lacking(env) == [3 - given[0].order.task]
    env.receive(TWO, OBJECT_COPIED, [[[JOB, 0, 0, digest_of(b"a")], [JOB, 1, 0, digest_of(b"b")]]])
    assert lacking(env) == []


@pytest.mark.parametrize("how", ["silent", "hung up", "cancelled"])
def test_what_is_still_needed_gets_replicas_when_the_client_is_gone(how):
    env, given = lent()
    env.done(given[0])
    if how == "hung up":
        env.receive(ONE, WATCH, [JOB, False])
    elif how == "cancelled":
        env.ask("cancel", job=JOB)
    env.wait(LEASE_S + 1 if how == "silent" else 0.1)
    assert replicated(env) == {3 - given[0].order.task}
    assert env.take(OBJECT_KEEP, ONE)
    assert only_on(ONE, env.core.jobs, env.core.dispatcher.workers)["results"] == 1


def test_the_input_of_a_large_result_is_needed_until_the_end():
    env, given = lent()
    env.done(given[0], is_large=True)
    env.wait(LEASE_S + 1)
    assert replicated(env) >= {0, 1}


def test_a_result_is_copied_in_place_of_its_input_until_the_client_is_gone():
    env, given = lent()
    env.done(given[0], is_large=True)
    ended, waiting = given[0].order.task, given[1].order.task
    env.wait(LOOK_S - 1)
    assert not replicated(env)
    env.wait(2.0)
    assert replicated(env) == {ended, waiting - 2}
    env.receive(ONE, WATCH, [JOB, False])
    env.wait(0.1)
    assert ended - 2 in replicated(env)


def test_a_result_is_copied_when_its_task_ends_after_its_input_was_due():
    env, given = lent()
    env.wait(LOOK_S + 1)
    assert replicated(env) == {0, 1}
    env.done(given[0], is_large=True)
    env.wait(0.0)
    assert replicated(env) == {given[0].order.task}


def test_a_node_that_drains_hands_on_the_input_of_a_finished_task_too():
    env, given = lent()
    env.done(given[0], is_large=True)
    env.wait(LOOK_S + 1)
    env.take(OBJECT_WANTED)
    env.core.dispatcher.workers[ONE].is_draining = True
    env.core.results.replicator.note_members(env.now)
    env.wait(LOOK_S)
    assert given[0].order.task - 2 in replicated(env)


def test_a_session_ends_with_its_client():
    env, _ = lent(session=True)
    env.wait(LEASE_S + 1)
    assert not replicated(env)


@pytest.mark.parametrize("is_node", [False, True])
def test_a_job_says_that_its_client_left_before_its_last_part(is_node):
    env = SchedulerEnv(3, config=CONFIG)
    env.watch()
    env.submit(part(task()), total=0)
    assert env.job().told_reason() == ""
    if is_node:
        env.lose(ONE)
    else:
        env.receive(ONE, WATCH, [JOB, False])
    env.watch(TWO)
    assert "wake" in env.job().told_reason()
    env.submit(part(task(), first=1), number=1, total=0)
    assert env.job().told_reason() == ""
