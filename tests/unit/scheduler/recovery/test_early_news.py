"""What a new leader hears before it knows everything: it is kept until it means something."""

from __future__ import annotations

import pytest

from swarm.scheduler.jobs.state.end import VERDICT_DONE, VERDICTS
from swarm.wire.facts import Completion
from swarm.wire.messages import FACTS, INVENTORY, OBJECT_LOST, RECORD_GIVE, RECORD_OFFER, REPORT_WANTED
from tests.unit.scheduler.scheduler_builder import (
    JOB,
    ME,
    ONE,
    TWO,
    bag,
    chain,
    digest_for,
    output_of,
    part,
    task,
)
from tests.unit.scheduler.scheduler_env import NODES, SchedulerEnv, let_end


def collecting(env: SchedulerEnv) -> None:
    """Let this node lead anew: it asks everybody, and nobody has answered."""
    env.take(REPORT_WANTED)
    env.lead()


def test_an_object_lost_while_a_leader_collects_is_made_again() -> None:
    """Its task waits, and its node says so once; who leads does not know yet that it runs there."""
    env = SchedulerEnv(2)
    env.submit(chain(2))
    (first,) = env.take_given(1)
    env.done(first, is_large=True)
    (second,) = env.take_given(1)
    worker, other = first.node, ME if first.node == ONE else ONE
    collecting(env)
    for node in (ME, ONE):
        env.join(node, is_reporting=False)
    env.report(worker, [(JOB, 1, second.order.attempt)], [(JOB, 0, 0, env.made[JOB, 0, 0])])
    env.lost(worker, 0, worker)
    env.receive(worker, OBJECT_LOST, [["no row"]])
    assert env.core.is_collecting
    malformed = env.core.counts["malformed"]
    env.report(other)
    assert env.core.counts["malformed"] == malformed + 1
    assert env.states() != ["done", "running"]


def test_a_job_does_not_end_while_a_result_of_it_is_looked_for() -> None:
    """The node that made a large result is gone, and another one has yet to say whether it has a copy."""
    env = SchedulerEnv(4)
    env.submit(bag(2))
    last, first = sorted(env.take_given(2), key=lambda given: given.node != ME)
    env.done(first, is_large=True)
    slow = next(node for node in NODES[:4] if node not in (first.node, last.node, ME))
    collecting(env)
    for node in NODES[:4]:
        if node != first.node:
            env.join(node, is_reporting=False)
    for node in NODES[:4]:
        if node not in (first.node, slow):
            env.report(node, [(JOB, last.order.task, 1)] if node == last.node else [])
    env.wait(2.1)
    assert not env.core.is_collecting
    env.done(last)
    assert env.job().end.verdict == ""
    env.receive(slow, INVENTORY, [env.take(REPORT_WANTED, slow)[-1][0], [], []])
    (again,) = env.take_given(1)
    assert again.order.task == first.order.task
    env.done(again)
    assert env.job().end.verdict == "done"


def test_a_job_that_has_ended_does_not_run_again_for_a_copy_that_failed() -> None:
    """Another node was getting a second copy of a result when the leader changed, and the way broke."""
    env = SchedulerEnv(2)
    env.submit(bag(1))
    (given,) = env.take_given(1)
    env.done(given, is_large=True)
    let_end(env)
    assert env.job().end.verdict == "done"
    other = ME if given.node == ONE else ONE
    collecting(env)
    for node in (ME, ONE):
        env.join(node, is_reporting=False)
    env.lost(other, 0, given.node)
    env.report(given.node, [], [(JOB, 0, 0, env.made[JOB, 0, 0])])
    assert env.core.is_collecting
    env.report(other)
    assert env.job().end.verdict == "done"
    assert env.take_given() == []


def test_a_job_that_has_ended_does_not_run_again_while_its_parts_come() -> None:
    """Its keeper was slow, so that the leader had begun: of the first part nobody has the large outputs."""
    env = SchedulerEnv(2)
    parts = [part(task()), part(task(0, kept=True), first=1)]
    made = [output_of(text, is_large=True) for text in ("0:0", "1:0")]
    rows: list[object] = [
        Completion(0, 1, TWO, digest_for(), 0.1, [made[0]], None).to_wire(),
        Completion(1, 1, TWO, digest_for("0"), 0.1, [made[1]], None).to_wire(),
    ]
    ended = VERDICTS.index(VERDICT_DONE) + 1
    env.receive(ONE, RECORD_OFFER, [[[JOB, [0, 1], 2, False, ended, [], 2]]])
    env.receive(ONE, FACTS, [JOB, rows])
    env.receive(ONE, RECORD_GIVE, [JOB, 0, 2, parts[0].to_wire()])
    env.wait(5.0)
    assert env.take_given() == []
    env.receive(ONE, RECORD_GIVE, [JOB, 1, 2, parts[1].to_wire()])
    env.wait(5.0)
    assert env.take_given() == []
    assert env.job().end.verdict == VERDICT_DONE


@pytest.mark.parametrize("known", [1, 2])
@pytest.mark.parametrize("has_result", [True, False])
def test_a_result_that_returns_with_the_end_of_its_job_is_not_computed_again(has_result, known) -> None:
    """The leader has `known` successes of a chain of two, and no outputs. Then a keeper returns."""
    env = SchedulerEnv(1)
    made = [output_of(text, is_large=True) for text in ("0:0", "1:0")]
    rows = [
        Completion(0, 1, ONE, digest_for(), 0.1, [made[0]], None).to_wire(),
        Completion(1, 1, ONE, digest_for("0"), 0.1, [made[1]], None).to_wire(),
    ]
    env.receive(ME, RECORD_OFFER, [[[JOB, [0], 1, False, 0]]])
    env.receive(ME, FACTS, [JOB, rows[:known]])
    env.receive(ME, RECORD_GIVE, [JOB, 0, 1, chain(2).to_wire()])
    env.wait(5.0)
    again = env.take_given()[0]
    assert again.key == (ME, 0, 2)

    env.join(ONE, is_reporting=False)
    env.receive(ONE, RECORD_OFFER, [[[JOB, [0], 1, False, VERDICTS.index(VERDICT_DONE) + 1, [], 2]]])
    env.receive(ONE, FACTS, [JOB, rows])
    env.report(ONE, objects=[(JOB, 1, 0, made[1].digest)] if has_result else [])
    assert env.job().end.verdict == (VERDICT_DONE if has_result else "")
    assert ((0, 2) in env.take_cancelled(ME)) == has_result
    assert list(env.task(1).holders) == [ONE] * has_result
    assert env.job().history.run_s[ONE] == pytest.approx(0.2 if has_result else 0.1 * known)
