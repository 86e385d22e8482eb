"""Subscribers are sent the stages of a job and its time left, which rests on measured durations alone."""

import pytest

from swarm.core.ids import short
from swarm.wire.facts import Completion
from swarm.wire.job_part import JobPart
from swarm.wire.messages import ANSWER, COMPLETIONS, WATCH, WATCHED_OUTPUT
from swarm.wire.progress import UNKNOWN_S, report_untrusted
from tests.unit.scheduler.scheduler_builder import JOB, ME, ONE, part, task
from tests.unit.scheduler.scheduler_env import SchedulerEnv


def followed(*tasks, nodes=2):
    env = SchedulerEnv(nodes=nodes)
    env.submit(part(*tasks))
    env.receive(ME, WATCH, [JOB, True, True])
    return env


def reports(env):
    return [report_untrusted(rows[0][4]) for _, rows in env.take(WATCHED_OUTPUT)]


def finish(env, seconds):
    """Let all attempts that were given out end after so many seconds, and return the next report."""
    given = env.take_given()
    env.wait(seconds)
    for attempt in given:
        made = env.completion_of(attempt)
        ended = Completion(
            made.task, made.attempt, made.node, made.inputs_digest, seconds, made.outputs, None
        )
        env.receive(attempt.node, COMPLETIONS, [[[JOB, ended.to_wire()]]])
    env.wait(0.6)
    return reports(env)[-1]


def counts(report):
    return [(stage.name, stage.total, stage.done) for stage in report.stages]


def test_a_stage_goes_by_its_own_durations_and_has_no_estimate_before():
    env = followed(
        *[task(name=f"load {n}") for n in range(2)], *[task(0, 1, name=f"train {n}") for n in range(8)]
    )
    report = finish(env, 1.0)
    assert (counts(report), report.left_s) == ([("load", 2, 2), ("train", 8, 0)], UNKNOWN_S)
    report = finish(env, 15.0)
    assert (counts(report), report.is_lower_bound) == ([("load", 2, 2), ("train", 8, 2)], False)
    assert report.left_s == pytest.approx(45, abs=1)


def test_a_chain_takes_its_length_however_many_nodes_wait():
    env = followed(task(name="step 0"), *[task(n, name=f"step {n + 1}") for n in range(5)], nodes=3)
    assert finish(env, 10.0).left_s == pytest.approx(50, abs=1)


def test_an_unmeasured_last_stage_makes_a_lower_bound():
    env = followed(*[task(name=f"count {n}") for n in range(8)], task(*range(8), name="total"))
    report = finish(env, 10.0)
    waves = (8 - report.overall().done) / 2
    assert (report.left_s, report.is_lower_bound) == (pytest.approx(10 * waves, abs=1), True)


def test_the_time_left_grows_while_tasks_are_overdue():
    env = followed(*[task(name="fit") for _ in range(8)])
    finish(env, 2.0)
    env.wait(100.0)
    assert reports(env)[-1].left_s > 50


def test_the_jobs_of_tasks_count_too():
    env = followed(task(name="outer 1"), task(name="outer 2"))
    inner = JobPart(0, {"name": "inner", "parent": short(JOB)}, [task(name="inner") for _ in range(3)])
    env.submit(inner, job=bytes(len(JOB)))
    env.wait(0.6)
    assert counts(reports(env)[-1]) == [("outer", 2, 0), ("inner", 3, 0)]


def test_only_changes_are_sent_and_only_while_they_are_wanted():
    env = followed(task(name="a"), task(name="b"))
    env.wait(10.0)
    assert len(reports(env)) == 1
    env.lose(ONE)
    env.wait(0.6)
    assert list(reports(env)[-1].nodes) == [ME]
    env.receive(ME, WATCH, [JOB, False])
    env.receive(ME, WATCH, [JOB, True])
    env.join(ONE)
    env.wait(10.0)
    assert reports(env) == []


def listed_left(env):
    env.ask("jobs")
    (row, *_) = env.take(ANSWER)[-1][2]
    return row["left_s"], row["is_lower_bound"]


def test_the_list_of_jobs_has_the_estimate_of_the_terminal():
    env = followed(*[task(name=f"count {n}") for n in range(8)], task(*range(8), name="total"))
    report = finish(env, 10.0)
    assert listed_left(env) == (report.left_s, True)


@pytest.mark.parametrize(("count", "seconds"), [(10, 1.0), (400, 0.03)])
def test_queued_tasks_on_an_old_leader_do_not_count_as_overdue(count, seconds):
    env = SchedulerEnv(nodes=1)
    env.wait(3000.0)
    env.submit(part(*[task(name="nap") for _ in range(count)]))
    given = []
    for done_count in range(1, count):
        given += env.take_given()
        env.wait(seconds)
        made = env.completion_of(given.pop(0))
        ended = Completion(
            made.task, made.attempt, made.node, made.inputs_digest, seconds, made.outputs, None
        )
        env.receive(made.node, COMPLETIONS, [[[JOB, ended.to_wire()]]])
        assert (listed_left(env)[0] or 0) <= (count - done_count) * seconds + 2


def test_a_slow_start_does_not_set_the_pace():
    env = SchedulerEnv(nodes=1)
    env.submit(part(*[task(name="tiny") for _ in range(300)]))
    env.wait(60.0)
    given, estimates = [], []
    for _ in range(250):
        given += env.take_given()
        env.wait(0.01)
        env.done(given.pop(0))
        estimates.append(listed_left(env)[0] or 0)
    assert 0 < max(estimates) <= 4
