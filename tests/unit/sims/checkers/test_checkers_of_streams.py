"""What is held up on a stream, or given to a relay that is gone, excuses what nobody could know."""

from __future__ import annotations

import pytest

from sims.checkers.base import Truth, Violation
from sims.checkers.execution import RunChecker
from sims.checkers.records import RecordChecker
from sims.checkers.ways import late_until
from sims.cluster import Cluster
from sims.mesh.executors import Executor
from swarm.core.effects import ExecutorTask, SendMessage
from tests.unit.sims.checker_samples import ADDRESS, JOB, LOW, acknowledgement, frame, mesh, stand

TASK = ExecutorTask(1, JOB, 1, 1, 2, "t", None, b"", [], 1, 0)


def hold_up(cluster: Cluster, source: int, target: int, until_s: float) -> None:
    """Let a message be under way on a stream until then."""
    cluster.network.clog(source, target, until_s)
    cluster.network.arrival_s(source, target, cluster.engine.now, 10)


def run_twice(cluster: Cluster) -> None:
    """Let a task run on n0 and n1."""
    for host in cluster.hosts[:2]:
        host.executors = {0: Executor()}
        host.executors[0].queue = [TASK]
        host.executors[0].begun_s = 29.0


def judged() -> tuple[Cluster, Truth, RunChecker]:
    """Return a mesh of which n0 may lead."""
    cluster, truth = mesh()
    cluster.run_until(28.0)
    stand(truth, 0)
    return cluster, truth, RunChecker(truth, RecordChecker(truth))


def test_a_message_is_late_that_waits_for_what_was_lost() -> None:
    cluster, _ = mesh()
    now = cluster.engine.now
    cluster.network.arrival_s(0, 1, now, 10)
    assert late_until(cluster.network, 0, 1) == 0.0
    hold_up(cluster, 0, 1, now + 2.0)
    assert late_until(cluster.network, 0, 1) == late_until(cluster.network, 1, 0) == now + 2.0
    assert late_until(cluster.network, 0, 2) == 0.0


@pytest.mark.parametrize("until_s", [28.5, 31.0])
def test_l6_a_leader_cannot_know_what_a_stream_holds_up(until_s: float) -> None:
    cluster, _, checker = judged()
    hold_up(cluster, 1, 0, until_s)
    cluster.run_until(30.0)
    run_twice(cluster)
    if until_s < 29.0:
        with pytest.raises(Violation, match=r"L6: .*at once"):
            checker.look(30.0)
    else:
        checker.look(30.0)
        cluster.run_until(32.0)
        checker.look(32.0)


@pytest.mark.parametrize("has_power", [True, False])
def test_l6_a_leader_cannot_know_what_went_to_a_relay_without_power(has_power: bool) -> None:
    cluster, truth, checker = judged()
    leader, worker, relay = cluster.hosts
    inner = frame(60, LOW, [1, [], []])
    checker.on_performed(
        worker, SendMessage(relay.node_id, [ADDRESS], frame(41, LOW, [leader.node_id, inner])), 28.0
    )
    checker.on_performed(worker, SendMessage(leader.node_id, [], inner), 28.0)
    checker.on_performed(worker, SendMessage(leader.node_id, [ADDRESS], frame(2, LOW, [])), 28.0)
    cluster.run_until(30.0)
    run_twice(cluster)
    if has_power:
        with pytest.raises(Violation, match=r"L6: .*at once"):
            checker.look(30.0)
    else:
        truth.troubled_at[2] = 28.0
        checker.look(30.0)


@pytest.mark.parametrize("is_held_up", [True, False])
def test_e4_a_task_runs_on_while_the_word_to_stop_it_is_under_way(is_held_up: bool) -> None:
    cluster, truth = mesh()
    cluster.run_until(60.0)
    stand(truth, 2)
    records = RecordChecker(truth)
    records.ended[JOB] = 50.0
    checker = RunChecker(truth, records)
    if is_held_up:
        hold_up(cluster, 2, 0, 62.0)
        checker.on_task(cluster.hosts[0], TASK, 49.0, 60.0, "done")
    else:
        with pytest.raises(Violation, match="E4"):
            checker.on_task(cluster.hosts[0], TASK, 49.0, 60.0, "done")


def test_s6_a_keeper_whose_answer_is_held_up_is_not_waited_for() -> None:
    cluster, truth = mesh()
    cluster.run_until(30.0)
    checker = RecordChecker(truth)
    for host in cluster.hosts:
        host.disk.tables["parts"] = {JOB + bytes(4): b"part"}
    with pytest.raises(Violation, match="acknowledges with 2 copies only"):
        checker.on_performed(cluster.hosts[0], acknowledgement(["n0", "n1"]), 30.0)
    hold_up(cluster, 2, 0, 33.0)
    checker.on_performed(cluster.hosts[0], acknowledgement(["n0", "n1"]), 30.0)
    with pytest.raises(Violation, match="acknowledges with 1 copies only"):
        checker.on_performed(cluster.hosts[0], acknowledgement(["n0"]), 30.0)
