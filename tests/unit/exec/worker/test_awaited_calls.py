"""Lent calls that a leader older than 0.5 has ordered without their payloads."""

from __future__ import annotations

import pytest

from swarm.node.reports import inventory_of
from swarm.wire.facts import Completion, Output, digest_of
from swarm.wire.levels import LEVEL_0_4
from swarm.wire.messages import ENCODING_RAW
from tests.unit.exec.exec_harness import JOB, FakeNode, assignment

DATA = bytes(5000)
RESULT = Output(digest_of(DATA), len(DATA), ENCODING_RAW, DATA)


@pytest.fixture
def node() -> FakeNode:
    made, order = FakeNode(cpus=1.0), assignment(1)
    order.payload = b""
    made.assign(order)
    made.start_executors()
    return made


def lend(node: FakeNode, result: Completion | None = None) -> None:
    node.core.take_call(JOB, 1, b"arguments", result, node.now)
    node.pump()
    node.start_executors()


def test_a_run_waits_for_its_call(node: FakeNode) -> None:
    assert (node.running(), list(node.core.lifecycle.awaiting_calls(JOB))) == ({}, [1])
    lend(node)
    assert node.finish(0).payload == b"arguments"
    assert not node.core.lifecycle.awaiting_calls(JOB)


def test_a_cancelled_run_does_not_start_when_its_call_comes(node: FakeNode) -> None:
    node.cancel((JOB, 1, 1))
    lend(node)
    assert node.running() == {}


def test_a_result_that_was_read_is_reported_and_not_computed_again(node: FakeNode) -> None:
    lend(node, Completion(1, 7, bytes(16), b"", 0.1, [RESULT], None))
    [(_, told)] = node.reports[-1].completions
    assert (node.running(), told.attempt, told.outputs) == ({}, 1, [RESULT])


def test_an_older_leader_is_not_told_of_a_copy_that_only_memory_has(node: FakeNode) -> None:
    lend(node)
    node.finish(0, RESULT)
    assert inventory_of(node.core, b"", 7, node.now)[0].body[2] == [[JOB, 1, 0, RESULT.digest]]
    assert inventory_of(node.core, b"", 7, node.now, LEVEL_0_4)[0].body[2] == []
