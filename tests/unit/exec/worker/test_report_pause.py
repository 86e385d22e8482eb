"""When a worker delays a report, so that more completions fit into it."""

import pytest

from swarm.exec.worker.core import QUEUED_PAUSE_S, REPORT_PAUSE_MAX_S, REPORT_PAUSE_S
from swarm.wire.messages import KIND_PROCESS
from tests.unit.exec.exec_harness import FakeNode, assignment, output_of


@pytest.mark.parametrize(
    ("others", "asked_s", "expected_s"),
    [
        ([], 0.1, 0.0),
        ([assignment(2, kind=KIND_PROCESS, cpus=0.0)], 0.0, 0.0),
        ([assignment(2, cpus=0.0)], 0.0, 0.0),
        ([assignment(2)], 0.0, REPORT_PAUSE_S),
        ([assignment(2), assignment(3)], 0.1, 0.1),
        ([assignment(2), assignment(3)], 1e9, REPORT_PAUSE_MAX_S),
        ([assignment(2), assignment(3)], -1.0, REPORT_PAUSE_S),
    ],
    ids=["idle", "actor", "script", "running", "queued", "too long", "negative"],
)
def test_a_completion_waits_only_for_tasks(others, asked_s, expected_s):
    node = FakeNode(cpus=1.0)
    node.core.batch_pause_s = asked_s
    node.assign(assignment(1), *others)
    node.start_executors()
    assert node.core.report_pause_s() == 0, "an empty report needs no timer"
    run = node.core.attempts.all()[0]
    node.core.on_task_done(run.executor, run.handle, [output_of("done")], 0.1, node.now)
    node.core.take_effects()
    assert node.core.report_pause_s() == expected_s


@pytest.mark.parametrize(
    ("count", "is_intermediate", "is_large", "expected_s"),
    [
        (3, True, True, QUEUED_PAUSE_S),
        (2, True, True, REPORT_PAUSE_S),
        (3, False, True, REPORT_PAUSE_S),
        (3, True, False, REPORT_PAUSE_S),
    ],
    ids=["a next task waits", "the last one runs", "a client waits", "small"],
)
def test_a_large_intermediate_result_waits_longer_while_the_node_has_work(
    count, is_intermediate, is_large, expected_s
):
    node = FakeNode(cpus=1.0)
    orders = [assignment(number) for number in range(count)]
    orders[0].is_intermediate = is_intermediate
    node.assign(*orders)
    node.start_executors()
    run = node.core.attempts.all()[0]
    node.core.on_task_done(run.executor, run.handle, [output_of("done", is_large)], 0.1, node.now)
    node.core.take_effects()
    assert node.core.report_pause_s() == expected_s
