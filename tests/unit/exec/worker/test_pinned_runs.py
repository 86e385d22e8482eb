"""A node starts a pinned task at most once, whatever its leaders order."""

from __future__ import annotations

import pytest

from swarm.exec.worker.config import ExecConfig
from swarm.wire.messages import KIND_SCRIPT
from swarm.wire.orders import assignment_untrusted
from tests.unit.exec.exec_harness import JOB, FakeNode, assignment


def order(node: FakeNode, attempt: int, instance: bytes = b"") -> None:
    given = assignment(1, attempt=attempt, pin=node.core.node_id + instance)
    node.assign(assignment_untrusted(given.to_wire()))


def ends(node: FakeNode) -> list[tuple[int, bool]]:
    return [(one.attempt, one.failure is not None and one.failure.is_node_lost()) for one in node.completions]


def test_a_task_for_an_earlier_process_is_refused() -> None:
    node = FakeNode()
    order(node, 1, b"earlier")
    node.start_executors()
    assert (node.running(), ends(node)) == ({}, [(1, True)])


def test_a_task_that_was_cancelled_runs_again_only_if_it_had_not_started() -> None:
    node = FakeNode()
    order(node, 1)
    node.core.cancel([(JOB, 1, 1)], node.now)
    order(node, 2)
    node.start_executors()
    assert list(node.running().values()) == [[1]]
    node.core.cancel([(JOB, 1, 2)], node.now)
    order(node, 3)
    node.start_executors()
    assert (node.running(), ends(node)) == ({}, [(3, True)])


def test_a_leader_that_lacks_the_result_is_told_it_again() -> None:
    node = FakeNode()
    order(node, 1)
    node.start_executors()
    node.finish(0)
    order(node, 2)
    assert (node.running(), ends(node)) == ({}, [(1, False), (1, False), (2, True)])


def test_a_task_that_an_ending_executor_has_not_begun_runs_in_the_next() -> None:
    node = FakeNode()
    order(node, 1)
    node.start_executors()
    node.core.on_tasks_recalled(0, [node.queues[0][0].handle], node.now)
    node.die(0)
    node.start_executors()
    assert (list(node.running().values()), ends(node)) == ([[1]], [])


@pytest.mark.parametrize("is_script_pinned", [False, True])
def test_a_script_does_not_hold_up_a_call_to_its_own_phone(is_script_pinned):
    node = FakeNode(ExecConfig(script_count_max=1), cpus=1.0)
    pin = node.core.node_id
    node.assign(assignment(1), assignment(2, cpus=0.0, kind=KIND_SCRIPT, pin=pin * is_script_pinned))
    node.assign(assignment(3, cpus=0.0, pin=pin))
    node.start_executors()
    assert sorted(node.running().values()) == [[1], [2], [3]]
    node.wait_for_others(max(node.running()))
    assert not node.completions
