"""Tasks that wait for others: their cores are free, their memory is not, their number has an end."""

from __future__ import annotations

import pytest

from swarm.core.errors import DecodeError
from swarm.exec.worker.config import ExecConfig
from swarm.exec.worker.frames import take_executor_frame
from swarm.node.reports import inventory_of, report_rows
from swarm.wire.executor_frames import BESIDE
from swarm.wire.messages import ERROR_NODE, TASKS_BESIDE
from tests.unit.exec.exec_harness import JOB, FakeNode, assignment, piece


def test_who_waits_leaves_its_core_to_another() -> None:
    node = FakeNode(cpus=1.0)
    node.assign(assignment(1), assignment(2))
    node.start_executors()
    assert node.running() == {0: [1]}
    node.wait_for_others(0)
    node.start_executors()
    assert sorted(node.running().values()) == [[1], [2]]
    assert report_rows(node.core, node.reports[-1]) == [(TASKS_BESIDE, [[JOB, 1, 1]])]
    assert inventory_of(node.core, b"", 7, node.now)[0].body[1] == [
        [JOB, 1, 1, True, 0],
        [JOB, 2, 1, False, 0],
    ]
    node.finish(0)
    node.assign(assignment(3))
    assert node.core.statistics()["slots_used_now"] == 1
    assert sorted(node.running().values()) == [[2]]


def test_executors_are_used_again_by_those_who_wait() -> None:
    node = FakeNode(cpus=1.0)
    for task in range(0, 20, 2):
        node.assign(assignment(task))
        node.start_executors()
        (parent,) = node.running()
        node.wait_for_others(parent)
        node.assign(assignment(task + 1))
        node.start_executors()
        (child,) = [number for number, tasks in node.running().items() if tasks == [task + 1]]
        node.finish(child)
        node.finish(parent)
    assert node.core.statistics()["spawns"] == 2


def test_the_memory_of_who_waits_stays_reserved() -> None:
    node = FakeNode(cpus=1.0, memory_bytes=100)
    node.assign(assignment(1, memory_bytes=60), assignment(2, memory_bytes=60))
    node.start_executors()
    node.wait_for_others(0)
    node.start_executors()
    assert node.running() == {0: [1]}
    node.finish(0)
    node.start_executors()
    assert list(node.running().values()) == [[2]]


def test_what_was_given_ahead_of_a_task_that_waits_runs_elsewhere() -> None:
    node = FakeNode(cpus=1.0)
    node.assign(assignment(0, name="tiny"))
    node.start_executors()
    node.finish(0)
    node.assign(*piece(*[assignment(task, name="tiny") for task in (1, 2, 3)]))
    assert node.running() == {0: [1, 2, 3]}
    node.wait_for_others(0)
    node.start_executors()
    assert sorted(node.running().values()) == [[1], [2]]


def test_a_recursion_without_end_fails_and_says_why() -> None:
    node = FakeNode(ExecConfig(script_count_max=3), cpus=1.0)
    node.assign(*[assignment(task) for task in range(4)])
    for task in range(3):
        node.start_executors()
        (executor,) = [number for number, tasks in node.running().items() if tasks == [task]]
        node.wait_for_others(executor)
    failure = node.completions[-1].failure
    assert failure is not None
    assert failure.is_refused_wait()
    assert "this node has no memory for more than the 2 that wait already" in failure.message
    node.bury()
    node.start_executors()
    assert sorted(node.running().values()) == [[0], [1], [3]]


def test_a_machine_short_of_memory_lets_only_one_task_wait() -> None:
    node = FakeNode(cpus=2.0)
    node.assign(assignment(1), assignment(2))
    node.start_executors()
    for executor in (0, 1):
        take_executor_frame(node.core, executor, [BESIDE, node.queues[executor][0].handle, True], node.now)
        node.pump()
    assert [(one.task, one.failure.kind) for one in node.completions] == [(2, ERROR_NODE)]


def test_a_phone_lets_one_task_wait() -> None:
    node = FakeNode(ExecConfig(script_count_max=1), cpus=1.0)
    node.assign(assignment(1), assignment(2))
    node.start_executors()
    node.wait_for_others(0)
    node.start_executors()
    assert sorted(node.running().values()) == [[1], [2]]
    node.wait_for_others(1)
    assert node.completions[-1].task == 2


def test_tasks_without_a_core_leave_a_place_to_those_they_wait_for() -> None:
    node = FakeNode(ExecConfig(script_count_max=2), cpus=1.0)
    node.assign(assignment(1, cpus=0.0), assignment(2, cpus=0.0))
    node.start_executors()
    node.finish(2)
    node.wait_for_others(1)
    assert node.completions[-1].failure is None
    node.assign(assignment(3, cpus=0.0))
    node.wait_for_others(2)
    assert node.completions[-1].failure is not None


def test_late_and_repeated_notices_do_nothing() -> None:
    node = FakeNode(cpus=1.0)
    node.assign(assignment(1))
    node.start_executors()
    handle = node.queues[0][0].handle
    node.wait_for_others(0)
    count = len(node.reports)
    for executor, told in ((0, handle), (1, handle), (0, 99), (7, 0)):
        take_executor_frame(node.core, executor, [BESIDE, told], node.now)
        node.pump()
    node.finish(0)
    take_executor_frame(node.core, 0, [BESIDE, handle], node.now)
    node.pump()
    assert not any([reports.beside for reports in node.reports[count:]])
    with pytest.raises(DecodeError):
        take_executor_frame(node.core, 0, [BESIDE, "x"], node.now)


def test_an_executor_that_died_idle_is_found_in_one_lane_only() -> None:
    node = FakeNode(cpus=2.0)
    node.assign(assignment(0, cpus=0.0))
    node.start_executors()
    node.finish(next(iter(node.running())))
    while not node.dying:
        node.fire()
    node.bury()
    node.assign(assignment(1), assignment(2))
    node.start_executors()
    for task in (1, 2):
        (parent,) = [number for number, tasks in node.running().items() if tasks == [task]]
        node.wait_for_others(parent)
        node.assign(assignment(10 + task))
        node.start_executors()
        node.finish(parent)
    for number in list(node.running()):
        node.finish(number)
    node.assign(assignment(21), assignment(22))
    node.start_executors()
    assert sorted(node.running().values()) == [[21], [22]], "both cores are used"


def test_what_waits_behind_a_task_that_waits_is_recalled_after_an_earlier_recall() -> None:
    node = FakeNode(cpus=1.0)
    node.assign(assignment(0, name="tiny"))
    node.start_executors()
    node.finish(0)
    node.assign(*piece(*[assignment(task, name="tiny") for task in (1, 2, 3)]))
    node.answers_at_once = False
    node.cancel((JOB, 3, 1))
    node.wait_for_others(0)
    node.answers_at_once = True
    node.pump()
    for _ in range(5):
        node.start_executors()
        node.fire()
    assert [2] in node.running().values()


@pytest.mark.parametrize(("places", "failed"), [(1, 0), (8, 1)])
def test_tasks_without_cores_that_wait_keep_their_places(places: int, failed: int) -> None:
    """Where all places are taken by tasks that wait, one has to go; where there is one place, none can."""
    node = FakeNode(ExecConfig(script_count_max=places), cpus=2.0)
    node.assign(*[assignment(task, cpus=0.0) for task in range(places)])
    node.start_executors()
    for number in list(node.running()):
        node.wait_for_others(number)
    assert len([one for one in node.completions if one.failure]) == failed
