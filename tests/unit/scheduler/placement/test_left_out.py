"""Tasks avoid the nodes that lack their Python, packages or program, and watchers hear of each node once."""

from __future__ import annotations

import pytest

from swarm.core.ids import NO_BALLOT
from swarm.exec.runtime.start_errors import not_found
from swarm.scheduler.gateway.event_order import LatestNews, is_mere_progress
from swarm.wire.codec import pack
from swarm.wire.facts import Failure
from swarm.wire.job_part import JobPart, TaskOptions, TaskSpec, options_untrusted
from swarm.wire.messages import ERROR_TASK, JOB_UPDATE, KIND_PROGRAM
from tests.unit.scheduler.scheduler_builder import JOB, ME, ONE, OTHER_JOB, bag
from tests.unit.scheduler.scheduler_env import NODES, SchedulerEnv

MISSING = not_found("shrink")


def commands(*programs):
    payloads = [pack({"argv": [program, str(number)]}) for number, program in enumerate(programs)]
    return JobPart(
        0, {}, [TaskSpec(KIND_PROGRAM, "t", -1, one, [], 1, TaskOptions(), True) for one in payloads]
    )


def told(env, node=ONE):
    return [row for body in env.take(JOB_UPDATE, node) for rows in body[9:] for row in rows]


def run(env, fails, failure=MISSING):
    """End every attempt; return them all."""
    attempts = env.take_given()
    for given in attempts:
        if fails(given):
            env.fail(given, failure)
        else:
            env.done(given)
        attempts.extend(env.take_given())
    return attempts


def test_newer_syntax_runs_from_its_version_on():
    env = SchedulerEnv(3)
    for node, python in zip(NODES, ("3.11", "3.12", "3.15"), strict=False):
        env.join(node, python=python)
    env.watch(ONE)
    env.submit(bag(30, options=TaskOptions(python="3.14", python_min="3.12")))
    assert {given.node for given in run(env, lambda _: False)} == set(NODES[1:3])
    assert told(env) == [[ME, "Python 3.11", "3.12+"]]
    env.watch(NODES[2])
    assert len(told(env, NODES[2])) == 1


def test_an_older_leader_reads_the_senders_version():
    options = TaskOptions(python="3.14", python_min="3.12")
    assert options_untrusted(options.to_wire()) == options
    assert options_untrusted(options.to_wire()[:16]) == TaskOptions(python="3.14")


def test_a_node_that_the_user_has_excluded_is_not_reported():
    env = SchedulerEnv(2)
    env.watch(ONE)
    env.submit(bag(1, options=TaskOptions(python="3.99", tags=("room=attic",))))
    assert told(env) == []


def test_a_node_that_lacks_one_program_gets_only_the_others():
    env = SchedulerEnv(2)
    env.watch(ONE)
    env.submit(commands(*["shrink"] * 50, *["gzip"] * 50))
    attempts = run(env, lambda given: given.node == ONE and given.order.task < 50)
    assert env.job().end.verdict == "done"
    assert 100 < len(attempts) < 115
    assert any(given.node == ONE and given.order.task >= 50 for given in attempts)
    assert told(env) == [[ONE, MISSING.message, "", "shrink", ""]]


@pytest.mark.parametrize("nodes", [1, 3])
def test_a_program_that_all_lack_fails_its_task(nodes):
    env = SchedulerEnv(nodes)
    env.submit(commands("shrink"))
    assert len(run(env, lambda _: True)) == nodes + 1
    assert (env.job().end.verdict, env.task(0).failure) == ("failed", MISSING)


def test_a_later_job_hears_of_a_failed_build_too():
    env = SchedulerEnv(2)
    failure = Failure(ERROR_TASK, "EnvironmentFailed", "no wheel of numpy", "", b"")
    for job in (JOB, OTHER_JOB):
        env.watch(ONE, job=job)
        env.submit(bag(9, options=TaskOptions(environment=b"numpy")), job=job)
        run(env, lambda given: given.node == ONE, failure)
        assert told(env) == [[ONE, failure.message, ""]]


def test_a_gateway_passes_on_the_rows_of_news_that_were_overtaken():
    news, rows = LatestNews(), [[ONE, "why", ""]]
    fields = [JOB, "running", 1, [1, 0, 0, 1], [], "", False, 1]
    assert is_mere_progress(news.put_in_order(JOB, [*fields, [2, 0]], NO_BALLOT))
    late = news.put_in_order(JOB, [*fields, [1, 0], rows], NO_BALLOT)
    assert late == [*fields, rows]
    assert not is_mere_progress(late)
