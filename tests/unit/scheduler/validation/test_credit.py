"""Credit: BOINC's formulas, and which runs the leader grants it for."""

import math

import pytest

from swarm.scheduler.validation.credit import DAY_S, Credit, claim, low_average
from swarm.scheduler.validation.ledger import Ledger
from swarm.wire.facts import Completion
from swarm.wire.job_part import TaskOptions
from swarm.wire.messages import COMPLETIONS
from tests.unit.scheduler.scheduler_builder import JOB
from tests.unit.scheduler.validation.test_validator import begun, lead_again, outvoted, quorum


def totals(env):
    return {node: one.credit.total for node, one in env.core.ledger.records.items() if one.credit.runs}


def finish(env, given, credit):
    made = env.completion_of(given, "")
    seconds = credit * DAY_S / 200
    done = Completion(made.task, made.attempt, made.node, made.inputs_digest, seconds, made.outputs, None)
    env.receive(given.node, COMPLETIONS, [[[JOB, done.to_wire()]]])


def test_a_day_at_one_gigaflops_claims_200():
    assert claim(DAY_S, 1.0, 1.0) == claim(DAY_S, 4.0, 0.25) == pytest.approx(200)
    assert [claim(seconds, 1.0, 1.0) for seconds in (-1.0, math.inf, math.nan)] == [0, 0, 0]


@pytest.mark.parametrize(
    ("claims", "granted"),
    [([10.0, 20.0], 13.33), ([7.0], 7), ([5.0, 5.0, 5.0], 5), ([10.0, 1e9], 20), ([0.0, 0.0], 0), ([], 0)],
)
def test_a_high_claim_counts_for_little(claims, granted):
    assert low_average(claims) == pytest.approx(granted, abs=0.005)


def test_the_recent_average_approaches_the_daily_credit_and_halves_in_a_week():
    credit = Credit()
    for hour in range(1, 24 * 100 + 1):
        credit.grant(200 / 24, hour * 3600.0)
    assert credit.total == pytest.approx(20_000)
    assert credit.recent_at(100 * DAY_S) == pytest.approx(200, rel=0.005)
    assert credit.recent_at(107 * DAY_S) == pytest.approx(credit.recent / 2)
    assert credit.recent_at(0.0) == credit.recent


def test_a_plain_run_earns_its_claim_once_also_under_the_next_leader_and_after_a_restart():
    env, (given,) = begun(TaskOptions(), count=1)
    finish(env, given, 10)
    finish(env, given, 10)
    lead_again(env)
    assert totals(env) == {given.node: pytest.approx(10)}
    kept, again = Ledger(), Ledger()
    kept.change(given.node, 0.0).credit.grant(10.0, 5.0)
    kept.tell([])
    again.restore([(row.table, row.key, row.value) for row in kept.effects])
    assert again.find(given.node).credit.row(9.0) == kept.find(given.node).credit.row(9.0)


def test_a_failed_run_earns_nothing():
    env, (given,) = begun(TaskOptions(), count=1)
    env.fail(given)
    assert totals(env) == {}


def test_the_runs_of_a_quorum_earn_the_low_average_once_they_agree():
    env, (one, two) = begun(quorum())
    finish(env, one, 10)
    assert totals(env) == {}
    finish(env, two, 20)
    assert totals(env) == pytest.approx({one.node: 40 / 3, two.node: 40 / 3})


def test_an_outvoted_run_earns_nothing():
    env, liar = outvoted()
    assert len(totals(env)) == 2
    assert liar not in totals(env)
