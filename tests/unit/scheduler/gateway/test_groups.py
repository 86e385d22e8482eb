"""Group commit: parts that follow each other closely run at once and are kept together."""

import pytest

from swarm.core.effects import Persist
from swarm.scheduler.gateway.core import GROUP_COUNT_MAX, GROUP_S, PROGRESS_PAUSE_S
from swarm.scheduler.gateway.requests import Preview, Submission
from swarm.scheduler.records.job_facts import NEWS_PART
from swarm.wire.messages import CLIENT_SUBMIT, CLIENT_UPDATE, CLIENT_WATCH, JOB_UPDATE, RECORD_GIVE
from tests.unit.scheduler.gateway.test_core import GatewayEnv
from tests.unit.scheduler.records_env import RecordsEnv
from tests.unit.scheduler.scheduler_builder import JOB, ONE, bag, part, task


def submit(env, number, *more, count=1, total=0):
    blob = part(*[task()] * count, first=number).to_wire()
    env.send(CLIENT_SUBMIT, [number, JOB, number, blob, total, *more])


def taken(env):
    """Return the numbers of the parts that may run, and of those to keep."""
    return [
        [one.submission.number for one in env.take(Preview)],
        [one.number for one in env.take(Submission)],
    ]


def test_close_parts_run_at_once_and_are_kept_together():
    env = GatewayEnv()
    for number in range(3):
        submit(env, number, True)
    assert taken(env) == [[1, 2], [0]]
    env.wait(GROUP_S)
    assert taken(env) == [[], [1, 2]]
    env.wait(GROUP_S)
    submit(env, 3, True)
    assert taken(env) == [[3], [3]]


@pytest.mark.parametrize(
    "end",
    [
        lambda env: submit(env, 2),
        lambda env: submit(env, 2, False),
        lambda env: submit(env, 2, True, count=10_000),
        lambda env: submit(env, 2, True, total=3),
    ],
)
def test_another_kind_of_part_is_kept_at_once_behind_those_that_waited(end):
    env = GatewayEnv()
    submit(env, 0, True)
    submit(env, 1, True)
    end(env)
    assert taken(env) == [[1], [0, 1, 2]]


def test_closing_a_job_keeps_what_waited():
    env = GatewayEnv()
    submit(env, 0, True)
    submit(env, 1, True)
    env.call("close", job=JOB, parts=2)
    assert taken(env) == [[1], [0, 1]]


def test_a_group_is_bounded():
    env = GatewayEnv()
    for number in range(GROUP_COUNT_MAX + 1):
        submit(env, number, True)
    assert taken(env)[1] == list(range(GROUP_COUNT_MAX + 1))


def test_a_previewed_part_reaches_the_leader_and_is_not_claimed_to_be_kept():
    env = RecordsEnv(leader=ONE)
    env.accept(total=0)
    env.take(), env.take_news(), env.take_accepted()
    later = part(task(), first=1)
    env.core.preview(JOB, 1, later.to_wire(), later)
    env.core.preview(JOB, 1, bag(2).to_wire(), bag(2))  # other content changes nothing
    assert [(one.peer, one.kind) for one in env.take()] == [(ONE, RECORD_GIVE)]
    assert env.take_news() == [NEWS_PART]
    assert (list(env.core.record(JOB).kept), env.take_accepted()) == ([0], [])
    assert env.accept(later, number=1, total=0) == ""
    assert [one.value for one in env.take() if isinstance(one, Persist) and one.durable] == [later.to_wire()]
    assert len(env.take_accepted()) == 1


def test_mere_progress_behind_a_result_waits_and_is_not_lost():
    env = GatewayEnv()
    env.send(CLIENT_WATCH, [1, JOB, False])
    news = [
        [JOB, "running", 1, [count, 0, 0, 0], completions, "", False, 0]
        for count, completions in enumerate([[], ["done"], [], ["done"], [], []])
    ]
    for number, fields in enumerate(news, 1):
        env.receive(JOB_UPDATE, [*fields, [number, 0]])
    assert env.take_frames(CLIENT_UPDATE) == [news[0], news[1], news[3]]
    env.wait(PROGRESS_PAUSE_S)
    assert env.take_frames(CLIENT_UPDATE) == [news[5]]
