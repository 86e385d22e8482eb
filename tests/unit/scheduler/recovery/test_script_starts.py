"""Where a detached script runs, and what is told of its restarts."""

from __future__ import annotations

import pytest

from swarm.scheduler.leader.status.job_rows import row_of
from swarm.wire.facts import Failure
from swarm.wire.job_part import TaskOptions, TaskSpec
from swarm.wire.levels import LEVEL, LEVEL_FACT
from swarm.wire.messages import ERROR_TASK, KIND_SCRIPT
from tests.unit.scheduler.scheduler_builder import ME, ONE, TWO, part
from tests.unit.scheduler.scheduler_env import SchedulerEnv


def started(avoid, cpus=0.0):
    env = SchedulerEnv(0)
    for node in (ME, ONE, TWO):
        env.join(node, **{LEVEL_FACT: LEVEL})
    env.core.names.update({ME: "me", ONE: "one", TWO: "two"})
    options = TaskOptions(cpus=cpus, retries=1)
    env.submit(part(TaskSpec(KIND_SCRIPT, "train.py", -1, b"", [], 1, options, True), avoid=avoid))
    return env, env.take_given(1)[0]


def restarts(env):
    return [(row["attempt"], row["why"]) for row in row_of(env.job(), env.records, env.now)["restarts"]]


@pytest.mark.parametrize("cpus", [0.0, 1.0])
@pytest.mark.parametrize("other", [ME, ONE, TWO])
def test_a_script_runs_away_from_its_sender(other, cpus):
    env, given = started([node for node in (ME, ONE, TWO) if node != other], cpus)
    assert (given.node, restarts(env)) == (other, [])


@pytest.mark.parametrize("avoid", [[ME, ONE, TWO], "nonsense", [7]])
def test_it_runs_anyway_if_there_is_no_other_node(avoid):
    assert started(avoid)[1].order.attempt == 1


@pytest.mark.parametrize("has_new_leader", [False, True])
def test_a_restart_names_the_lost_node(has_new_leader):
    env, _ = started([ME, TWO])
    if has_new_leader:
        env.lead()
        env.join(ME, **{LEVEL_FACT: LEVEL})
    else:
        env.lose(ONE)
    env.wait(5.0)
    assert restarts(env) == [(2, "one went down or out of reach")]


@pytest.mark.parametrize("has_new_leader", [False, True])
def test_it_waits_for_its_lost_node_if_no_other_gets_its_packages(has_new_leader):
    env, _ = started([ME, TWO])
    if has_new_leader:
        env.lead()
        env.join(ME, **{LEVEL_FACT: LEVEL})
    else:
        env.lose(TWO)
        env.lose(ONE)
    env.wait(5.0)
    env.fail(env.take_given(1)[0], Failure(ERROR_TASK, "EnvironmentFailed", "no wheel of numpy", "", b""))
    env.wait(3600.0)
    assert not env.take_given()
    assert "no wheel of numpy" in env.job().pause.reason
    env.join(ONE, **{LEVEL_FACT: LEVEL})
    env.wait(5.0)
    assert env.take_given(1)[0].node == ONE


def test_a_retry_names_the_failure():
    env, given = started([ME, TWO])
    env.fail(given)
    env.wait(5.0)
    assert restarts(env)[0][1].startswith("it failed on one: ")
