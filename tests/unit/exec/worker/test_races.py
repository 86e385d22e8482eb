"""A withdrawn command runs on, but is never reported and never starts again."""

import pytest

from swarm.wire.messages import KIND_PROGRAM
from tests.unit.exec.exec_harness import JOB, FakeNode, assignment, brought, output_of

KEY = (JOB, 1, 1)


def command(text="input", attempt=1):
    return assignment(1, [brought(0, text)], attempt=attempt, kind=KIND_PROGRAM, timeout_s=60.0)


@pytest.fixture
def node():
    node = FakeNode(cpus=1)
    node.assign(command())
    node.start_executors()
    node.core.withdraw([KEY], True, node.now)
    (recall,) = node.core.take_effects()
    node.core.on_task_withdrawn(0, recall.handles[0], node.now)
    node.pump()
    return node


def returned(node):
    return [key for reports in node.reports for key in reports.returned]


@pytest.mark.parametrize("end", ["death", "timeout", "pause"])
def test_it_ends_with_its_executor(node, end):
    if end == "death":
        node.die(0)
    else:
        if end == "pause":
            node.core.hold_back("its owner is back", 1.0, node.now)
        node.advance(61.0)
        node.core.handle_deadline(node.now)
        node.pump()
        node.bury()
    assert (returned(node), node.completions, len(node.core.attempts), node.starting) == ([KEY], [], 0, [])


@pytest.mark.parametrize("stops", [True, False])
def test_its_executor_is_killed_only_if_it_does_not_stop(node, stops):
    node.begun_count = 0 if stops else 1
    node.files[(JOB, 1, 0)] = b"what it has stored meanwhile"
    node.cancel(KEY)
    assert node.dying == ([] if stops else [0])
    node.bury()
    assert not node.files


@pytest.mark.parametrize("end", ["cancel", "job", "report"])
def test_a_result_that_nobody_claims_is_dropped(node, end):
    node.finish(0, output_of("result", on_disk=True))
    assert (returned(node), node.completions, list(node.files)) == ([KEY] * 2, [], [(JOB, 1, 0)])
    if end == "cancel":
        node.core.cancel([KEY], node.now)
    elif end == "job":
        node.core.forget_job(JOB, node.now)
    else:
        node.core.lifecycle.end_races()
    node.pump()
    assert not node.files


@pytest.mark.parametrize("text", ["input", "another input"])
def test_its_result_serves_only_the_same_inputs(node, text):
    node.finish(0, output_of("result"))
    node.assign(command(text, attempt=3))
    is_same = text == "input"
    assert ([one.attempt for one in node.completions], len(node.queues[0])) == ([3] * is_same, not is_same)
