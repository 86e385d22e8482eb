"""Units of resources on a node: one run at a time holds each, knows which, and frees it with its process."""

from __future__ import annotations

import pytest

from swarm.core.errors import DecodeError
from swarm.core.ids import short
from swarm.exec.worker.frames import take_executor_frame
from swarm.exec.worker.runs import Runs
from swarm.exec.worker.slots import Lane
from swarm.exec.worker.states import Run, RunState
from swarm.exec.worker.units import Units
from swarm.wire.executor_frames import CLAIM
from swarm.wire.messages import KIND_PROCESS
from swarm.wire.orders import Assignment
from tests.unit.exec.exec_harness import JOB, FakeNode, assignment
from tests.worker_audit import check_worker


def gpu_node(units: int = 1, cpus: float = 2.0) -> FakeNode:
    return FakeNode(cpus=cpus, resources=(("gpu", units),))


def gpu_task(task: int, units: int = 1, cpus: float = 1.0) -> Assignment:
    return assignment(task, cpus=cpus, resources=(("gpu", units),))


def held(node: FakeNode) -> dict[int, object]:
    """Return the units of the tasks that run."""
    return {queue[0].task: queue[0].units for queue in node.queues.values() if queue}


def test_a_unit_is_held_by_one_run_at_a_time() -> None:
    node = gpu_node()
    node.assign(gpu_task(1), gpu_task(2))
    node.start_executors()
    assert held(node) == {1: (("gpu", (0,)),)}
    assert node.core.units.free() == (("gpu", 0),)
    node.finish(0)
    assert held(node) == {}, "what the process has opened is taken until it has gone"
    node.bury()
    node.start_executors()
    assert held(node) == {2: (("gpu", (0,)),)}


def test_runs_at_once_hold_different_units() -> None:
    node = gpu_node(3)
    node.assign(gpu_task(1), gpu_task(2, 2))
    node.start_executors()
    assert held(node) == {1: (("gpu", (0,)),), 2: (("gpu", (1, 2)),)}
    node.run_all()
    assert node.core.units.free() == (("gpu", 3),)


def test_a_task_with_units_has_a_process_of_its_own() -> None:
    node = gpu_node(cpus=1.0)
    node.assign(assignment(1))
    node.run_all()
    node.assign(gpu_task(2))
    assert node.dying == [0], "a warm one may have looked at the devices before"
    node.run_all()
    assert [completion.task for completion in node.completions] == [1, 2]
    assert node.core.statistics()["spawns"] == 2


def test_a_run_is_passed_by_as_soon_as_a_script_takes_its_units() -> None:
    node = gpu_node()
    node.assign(assignment(1))
    node.run_all()
    node.assign(gpu_task(2), assignment(3), gpu_task(4, cpus=0.0))
    node.start_executors(node.starting[-1:])
    assert held(node) == {3: (), 4: (("gpu", (0,)),)}


def test_who_waits_for_others_keeps_its_units() -> None:
    node = gpu_node()
    node.assign(gpu_task(1), gpu_task(2))
    node.start_executors()
    node.wait_for_others(0)
    node.start_executors()
    assert held(node) == {1: (("gpu", (0,)),)}
    node.run_all()
    assert [completion.task for completion in node.completions] == [1, 2]


def test_units_come_back_however_a_run_ends() -> None:
    node = gpu_node(4, cpus=4.0)
    node.assign(*[gpu_task(number) for number in range(4)])
    node.start_executors()
    node.cancel((JOB, 0, 1))
    node.fail(1)
    node.die(2)
    node.finish(3)
    node.bury()
    assert node.core.units.free() == (("gpu", 4),)


def test_what_the_node_does_not_have_is_given_back() -> None:
    node = gpu_node()
    node.assign(gpu_task(1, 2), assignment(2, resources=(("fpga", 1),)), assignment(3))
    assert [attempt[1] for report in node.reports for attempt in report.returned] == [1, 2]


def test_who_waits_for_a_unit_lets_others_pass() -> None:
    """Its holder may wait for one of these itself."""
    node = gpu_node(2, cpus=4.0)
    node.assign(gpu_task(1))
    node.start_executors()
    node.wait_for_others(0)
    node.assign(gpu_task(2, 2), assignment(3), gpu_task(4))
    node.start_executors()
    assert [run.assignment.task for run in node.core._dispatcher.sent.values()] == [1, 3], "4 is behind 2"
    node.run_all()
    assert sorted([completion.task for completion in node.completions]) == [1, 2, 3, 4]


def test_who_is_passed_by_and_was_ready_twice_counts_once() -> None:
    """Its input went and came again, and a number of it stayed in the heap: a run behind it was forgotten."""
    lane, runs = Lane(0, 0, 1), Runs()
    waiting, other = Run(1, gpu_task(1), 1), Run(2, assignment(2), 1)
    for run in (waiting, other):
        runs.add(run)
        lane.push(run, runs)
    waiting.state = RunState.WAITING
    lane.ready_count -= 1
    lane.push(waiting, runs)
    assert lane.first(runs) is waiting
    lane.pass_by()
    assert lane.first(runs) is other
    assert lane.ready_count == 1
    lane.bring_back()
    assert lane.ready_count == 2


def test_fractions_share_a_unit_and_never_span_two() -> None:
    units = Units((("gpu", 2),))
    held = [units.take(number, (("gpu", share),)) for number, share in enumerate((0.5, 0.75, 0.25))]
    assert held == [(("gpu", (0,)),), (("gpu", (1,)),), (("gpu", (1,)),)]
    units.check_invariants(held)
    units.give_back(2)
    assert (units.free(), units.has_free((("gpu", 0.75),))) == ((("gpu", 0.75),), False)
    units.give_back(0)
    assert units.take(0, (("gpu", 1.25),)) == (("gpu", (0, 1)),)


def node_with_process() -> tuple[FakeNode, int]:
    node = gpu_node()
    node.assign(assignment(9, kind=KIND_PROCESS, cpus=0.0))
    node.start_executors()
    return node, next(iter(node.queues))


def claim(node: FakeNode, executor: int, name: str, is_wanted: bool = True) -> tuple[list[str], str]:
    take_executor_frame(node.core, executor, [CLAIM, 0, name, is_wanted], node.now)
    node.pump()
    check_worker(node.core)
    return node.answers[-1].names, node.answers[-1].holder


@pytest.mark.parametrize("ends", [False, True])
def test_a_task_waits_for_a_claimed_unit_until_it_is_given_up_or_its_process_is_gone(ends: bool) -> None:
    node, process = node_with_process()
    assert claim(node, process, "gpu") == claim(node, process, "gpu") == (["gpu"], short(JOB))
    assert node.core.claims.fact() == [short(JOB), "gpu=1"]
    node.assign(gpu_task(1))
    node.start_executors()
    if ends:
        node.finish(process)
    assert 1 not in held(node)
    node.bury() if ends else claim(node, process, "gpu", False)
    node.start_executors()
    assert held(node)[1] == (("gpu", (0,)),)
    assert node.core.claims.fact() is None


def test_a_claim_gets_nothing_that_is_held_or_unknown() -> None:
    node, process = node_with_process()
    node.assign(gpu_task(1))
    node.start_executors()
    assert claim(node, process, "gpu") == claim(node, process, "gpu", False) == ([], short(JOB))
    assert claim(node, process, "camera") == ([], "")
    assert node.core.units.free() == (("gpu", 0),)
    with pytest.raises(DecodeError):
        claim(node, 0, "gpu")
