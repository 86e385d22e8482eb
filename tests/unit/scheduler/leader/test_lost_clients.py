"""Sessions whose client may be at a lost node stand still: a cancel would end them behind a cut, too."""

from __future__ import annotations

from swarm.core.ids import short
from swarm.scheduler.config import SchedulerConfig
from swarm.wire.messages import REPORT_WANTED, SESSION_EXPIRED, WATCH
from tests.unit.scheduler.scheduler_builder import JOB, ME, ONE, OTHER_JOB, TWO, bag
from tests.unit.scheduler.scheduler_env import Given, SchedulerEnv, new_leader

ORPHAN_S = SchedulerConfig().orphan_s


def with_lost_client() -> SchedulerEnv:
    """A session runs on this node; the other one, at which its client is, was lost a while ago."""
    env = SchedulerEnv(2)
    env.submit(bag(1, session=True), total=0)
    env.take_given(1, ME)
    env.watch(ONE)
    env.core.lost_clients.lose(ONE)
    env.lose(ONE)
    env.wait(ORPHAN_S - 1.0)
    assert env.states() == ["running"]
    env.wait(2.0)
    return env


def test_a_session_whose_client_may_be_behind_a_cut_stands_still() -> None:
    env = with_lost_client()
    assert env.take_cancelled(ME) == [(0, 1)]
    env.wait(10 * ORPHAN_S)
    assert (env.job().end.verdict, env.job().is_cancelled) == ("", False)
    assert "may be back" in env.job().told_reason()
    assert env.take_given() == []


def test_a_node_that_went_before_it_reported_may_have_the_client() -> None:
    env = SchedulerEnv(2)
    env.join(TWO, is_reporting=False)
    env.submit(bag(1, session=True), total=0)
    env.core.lost_clients.lose(TWO)
    env.lose(TWO)
    env.wait(10 * ORPHAN_S)
    assert (env.job().end.verdict, env.job().is_cancelled) == ("", False)


def test_it_goes_on_when_the_client_is_back() -> None:
    env = with_lost_client()
    env.wait(10 * ORPHAN_S)
    env.join(ONE, is_reporting=False)
    env.watch(ONE)
    env.report(ONE)
    env.take_given(1)
    env.wait(10 * ORPHAN_S)
    assert env.states() == ["running"]


def test_it_ends_when_only_the_node_is_back() -> None:
    env = with_lost_client()
    env.join(ONE)
    env.wait(ORPHAN_S + 1.0)
    assert env.job().end.verdict == "cancelled"


def test_it_ends_when_the_node_is_forgotten() -> None:
    env = with_lost_client()
    env.core.lost_clients.find(ONE)
    env.wait(ORPHAN_S + 1.0)
    assert env.job().end.verdict == "cancelled"


def test_a_new_leader_takes_every_lost_node_for_the_one_with_the_client() -> None:
    env = SchedulerEnv()
    env.submit(bag(1, session=True), total=0)
    env.take(REPORT_WANTED)
    env.lead()
    env.core.lost_clients.lose(ONE)
    env.join(ME)
    env.wait(ORPHAN_S + 1.0)
    assert env.job().end.verdict == ""
    env.core.lost_clients.find(ONE)
    env.wait(ORPHAN_S + 1.0)
    assert env.job().end.verdict == "cancelled"


def test_a_client_that_closes_its_session_is_not_waited_for() -> None:
    env = SchedulerEnv(2)
    env.core.lost_clients.lose(b"x" * 16)
    env.submit(bag(1, session=True), total=0)
    env.watch(ONE)
    env.receive(ONE, WATCH, [JOB, False])
    env.wait(ORPHAN_S + 1.0)
    assert env.job().end.verdict == "cancelled"


def test_what_a_function_submitted_stands_still_while_its_node_is_lost() -> None:
    env, function = with_lost_function()
    assert env.job(OTHER_JOB).end.verdict == ""
    env.join(function.node)
    assert env.job(OTHER_JOB).end.verdict == "cancelled", "its node says that it does not run any more"


def test_what_a_lost_function_submitted_ends_when_another_run_has_succeeded() -> None:
    env, _ = with_lost_function()
    env.done(*env.take_given(1))
    assert env.job(OTHER_JOB).end.verdict == "cancelled"


def with_lost_function() -> tuple[SchedulerEnv, Given]:
    """The node of a function was lost, and with it its client; what it had submitted runs on another one."""
    env = SchedulerEnv(3)
    env.submit(bag(1, name="parent"))
    (function,) = env.take_given(1)
    env.submit(bag(1, name="child", session=True, parent=short(JOB), caller=[0, 1]), OTHER_JOB)
    (child,) = env.take_given(1)
    env.watch(function.node, OTHER_JOB)
    env.core.lost_clients.lose(function.node)
    env.lose(function.node)
    env.wait(1.0)
    assert env.take_cancelled(child.node) == [(0, 1)]
    return env, function


def test_a_session_is_not_ended_while_a_node_has_not_said_who_watches_there() -> None:
    env = SchedulerEnv(2)
    env.submit(bag(1, session=True), total=0)
    env.watch(ONE)
    env.take_given(1)
    new_leader(env)
    env.report(ME)
    env.wait(SchedulerConfig().orphan_s + 5.0)
    assert not env.job().is_cancelled


def test_a_session_that_has_expired_says_that_no_user_cancelled_it() -> None:
    env = SchedulerEnv(1)
    env.submit(bag(1, session=True), total=0)
    env.wait(ORPHAN_S + 5.0)
    assert (env.job().end.verdict, env.job().told_reason()) == ("cancelled", SESSION_EXPIRED)
