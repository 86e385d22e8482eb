"""Rates at which nodes are lost, and how the next leader learns them."""

import pytest

from swarm.scheduler.placement.losses import MEMORY_S, Losses, loss_cost_s
from swarm.scheduler.workers import Worker
from swarm.wire.messages import ESTIMATES
from tests.unit.scheduler.scheduler_builder import ME, ONE, THREE, TWO, bag
from tests.unit.scheduler.scheduler_env import NODES, SchedulerEnv


def present(*fitnesses):
    losses = Losses()
    workers = {
        node: Worker(node, {"fitness": fitness}) for node, fitness in zip(NODES, fitnesses, strict=False)
    }
    for worker in workers.values():
        losses.note_up(worker, 0.0)
    return losses, workers


def rates_at(losses, workers, now):
    losses.update_rates(workers, now)
    return [worker.loss_rate for worker in workers.values()]


def test_a_node_is_judged_by_its_own_losses_and_by_those_of_nodes_as_fit():
    losses, workers = present(300, 300, 100, 100)
    assert rates_at(losses, workers, 500.0) == [0, 0, 0, 0]
    for now in range(600, 1200, 100):
        assert losses.note_down(THREE, now)
        assert not losses.note_down(THREE, now + 1)
        losses.note_up(workers[THREE], now + 10)
    fit, other_fit, unproven, flaky = rates_at(losses, workers, 1200.0)
    assert 0 < fit == other_fit < unproven < flaky
    assert flaky == pytest.approx(6 / 1140, rel=0.4)
    assert ME in losses.steadiest
    assert THREE not in losses.steadiest


def test_a_mesh_becomes_steady_again():
    losses, workers = present(1, 1, 1)
    losses.note_down(TWO, 100.0)
    del workers[TWO]
    assert all(rates_at(losses, workers, MEMORY_S))
    assert rates_at(losses, workers, 4 * MEMORY_S) == [0, 0]
    assert losses.steadiest == []


def test_no_node_is_so_unsteady_that_a_task_waits_a_whole_run_for_another():
    assert 0 < loss_cost_s(0.001, 3600.0) < loss_cost_s(1.0, 3600.0) < 3600.0


def test_of_equal_free_nodes_a_task_gets_one_that_was_never_lost():
    env = SchedulerEnv(3)
    env.wait(100.0)
    env.join(ONE, instance=2)
    env.submit(bag(2))
    assert {given.node for given in env.take_given(2)} == {ME, TWO}


def test_the_next_leader_knows_the_losses_and_counts_that_of_the_last_leader():
    env = SchedulerEnv(4)
    env.wait(100.0)
    env.lose(THREE)
    env.wait(5.0)
    heir = SchedulerEnv(1)
    heir.core = heir.core.follow()
    for body in env.take(ESTIMATES, ONE):
        heir.receive(TWO, ESTIMATES, body)
    heir.receive(TWO, ESTIMATES, [[], [], 0, [[ONE, -1.0, 5, True, 0]]])
    heir.lead()
    for node in (TWO, THREE):
        heir.lose(node)
    records = heir.core.dispatcher.experience.losses.records
    assert heir.core.counts["malformed"] == 1
    assert [records[node].losses for node in (ONE, TWO, THREE)] == pytest.approx([0, 1, 1], abs=0.01)
    assert records[ONE].up_s == pytest.approx(102, abs=1)
