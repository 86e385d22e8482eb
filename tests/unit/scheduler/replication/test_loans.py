"""Lent data has no replicas while its client can send it again, and gets them when that client is gone."""

from __future__ import annotations

import pytest

from swarm.core.effects import FetchObject
from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.records.core import JobRecords
from swarm.scheduler.replication.drain import only_on
from swarm.scheduler.replication.loans import LEASE_S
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


def lacking(env):
    env.ask(LEND, job=JOB)
    ((_, is_ok, tasks),) = env.take(ANSWER)
    assert is_ok
    return tasks


@pytest.mark.parametrize("is_lent", [False, True])
def test_a_replica_holder_fetches_only_what_is_not_lent(is_lent):
    records = JobRecords(CONFIG, ME)
    blob = part(data("a", True), task(0), lent=is_lent).to_wire()
    records.receive_message(ONE, RECORD_STORE, [1, JOB, 0, 1, blob], 0.0)
    assert any(isinstance(effect, FetchObject) for effect in records.take_effects()) != is_lent


def test_nothing_is_copied_while_the_client_asks():
    env, _ = lent()
    for _ in range(3):
        env.wait(LEASE_S - 1)
        assert lacking(env) == []
    assert not replicated(env)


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
    assert replicated(env) == {0, 1}


def test_a_session_ends_with_its_client():
    env, _ = lent(session=True)
    env.wait(LEASE_S + 1)
    assert not replicated(env)


def test_a_job_says_that_its_client_left_before_its_last_part():
    env = SchedulerEnv(3, config=CONFIG)
    env.watch()
    env.submit(part(task()), total=0)
    assert env.job().told_reason() == ""
    env.receive(ONE, WATCH, [JOB, False])
    env.watch(TWO)
    assert "swarm cancel" in env.job().told_reason()
    env.submit(part(task(), first=1), number=1, total=0)
    assert env.job().told_reason() == ""
