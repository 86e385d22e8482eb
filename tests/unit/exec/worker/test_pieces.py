"""Pieces on a node: what an executor gets, outputs that it passes on, stalls, ghosts, deaths."""

from __future__ import annotations

import pytest

from swarm.core.effects import DropObject, KillExecutor, RecallTasks, RunTasks
from swarm.exec.worker.config import ExecConfig
from swarm.wire.facts import Output, digest_of, digest_of_inputs
from swarm.wire.messages import ENCODING_STEP, ERROR_EXECUTOR_DIED, ERROR_TIMEOUT
from tests.unit.exec.exec_harness import JOB, FakeNode, assignment, brought, held, output_of, piece, promised


def warm(cpus: float = 1.0, config: ExecConfig | None = None) -> FakeNode:
    """A node whose executors have all started."""
    node = FakeNode(config, cpus=cpus)
    node.assign(*[assignment(2000 + slot) for slot in range(int(cpus))])
    node.start_executors()
    for slot in range(int(cpus)):
        node.finish(slot)
    node.completions.clear()
    return node


def bag(count: int, cpus: float = 1.0, config: ExecConfig | None = None, timeout_s: float = 0.0) -> FakeNode:
    """A warm node that was given a piece of `count` independent tasks."""
    node = warm(cpus, config)
    node.assign(*piece(*[assignment(task, timeout_s=timeout_s) for task in range(1, count + 1)]))
    return node


def test_tasks_outside_a_piece_go_one_at_a_time() -> None:
    node = warm()
    node.assign(*[assignment(task) for task in range(4)])
    assert node.running() == {0: [0]}


def test_a_piece_is_one_order_to_one_executor() -> None:
    node = bag(40, cpus=2.0)
    assert node.running() == {0: list(range(1, 41))}
    assert isinstance(node.log[-1], RunTasks)
    assert len(node.log[-1].tasks) == 40


def test_a_long_piece_goes_out_in_parts() -> None:
    node = bag(40, config=ExecConfig(pipeline_max=16))
    for _ in range(16):
        node.finish(0)
    assert node.running() == {0: list(range(17, 33))}
    node.run_all()
    assert [completion.task for completion in node.completions] == list(range(1, 41))


def test_an_executor_that_has_yet_to_start_gets_one_task() -> None:
    node = FakeNode(cpus=1.0)
    node.assign(*piece(*[assignment(task) for task in range(4)]))
    node.start_executors()
    assert node.running() == {0: [0]}
    node.finish(0)
    assert node.running() == {0: [1, 2, 3]}


def test_pieces_do_not_share_a_queue() -> None:
    node = bag(2)
    node.assign(*piece(assignment(3), assignment(4)))
    node.finish(0)
    assert node.running() == {0: [2]}
    node.finish(0)
    assert node.running() == {0: [3, 4]}


def test_an_executor_passes_on_the_outputs_of_any_earlier_task() -> None:
    node = warm()
    inputs = [promised(2), promised(1, 1), brought(9, "nine"), promised(1)]
    node.assign(*piece(assignment(1, output_count=2), assignment(2, [promised(1)]), assignment(3, inputs)))
    assert node.running() == {0: [1, 2, 3]}
    first, second, third = output_of("a"), output_of("b", on_disk=True), output_of("c")
    node.finish(0, first, second)
    node.finish(0, third)
    node.finish(0)
    read = [third.digest, second.digest, inputs[2].digest, first.digest]
    assert node.completions[2].inputs_digest == digest_of_inputs(read)


def test_what_lacks_an_input_from_elsewhere_stays_behind_with_its_readers() -> None:
    node = warm(2.0)
    waiting = [assignment(2, [held(9, "far")]), assignment(3, [promised(1), promised(2)])]
    node.assign(*piece(assignment(1), *waiting, assignment(4)))
    assert node.running() == {0: [1, 4]}
    node.finish(0)
    node.fetched((JOB, 9, 0))
    assert node.running() == {0: [4], 1: [2, 3]}


def test_the_readers_of_a_failed_task_do_not_run_and_the_others_do() -> None:
    node = warm()
    node.assign(*piece(assignment(1), assignment(2, [promised(1)]), assignment(3)))
    node.fail(0)
    node.run_all()
    assert [(one.task, one.failure is None) for one in node.completions] == [(1, False), (3, True)]


def test_the_rest_of_a_stalled_piece_goes_out_in_parts_that_double() -> None:
    node = bag(20)
    node.fire()
    sizes = []
    while node.running():
        sizes.append(len(node.queues[0]))
        for _ in range(sizes[-1]):
            node.finish(0)
    assert sizes == [1, 1, 2, 4, 8, 4]


def test_the_rest_of_a_piece_of_long_tasks_goes_out_one_by_one() -> None:
    node = bag(5)
    node.fire()
    for task in range(1, 6):
        assert node.running() == {0: [task]}
        node.advance(0.2)
        node.finish(0)


def test_a_pipeline_of_one_gives_nothing_ahead() -> None:
    node = bag(5, config=ExecConfig(pipeline_max=1))
    assert node.running() == {0: [1]}


def test_what_waits_behind_a_long_task_is_taken_back() -> None:
    node = bag(6, cpus=1.0)
    assert node.running() == {0: [1, 2, 3, 4, 5, 6]}
    node.fire()
    assert node.core.statistics()["taken_back"] == 5
    assert node.core.statistics()["ready_now"] == 5
    assert node.running() == {0: [1]}
    node.finish(0, duration_s=0.3)
    node.run_all()
    assert [completion.task for completion in node.completions] == [1, 2, 3, 4, 5, 6]
    assert node.core.statistics()["kills"] == 0


def test_what_a_starved_executor_had_begun_is_left_to_it() -> None:
    node = bag(6)
    node.begun_count = 3  # it has begun the third; nothing of that came back yet
    node.fire()
    assert node.running() == {0: [1, 2, 3]}
    assert node.core.statistics()["taken_back"] == 3
    node.advance(1.0)
    node.core.handle_deadline(node.now)
    node.pump()
    assert node.core.statistics()["taken_back"] == 3
    node.run_all()
    assert [completion.task for completion in node.completions] == [1, 2, 3, 4, 5, 6]
    assert node.core.statistics()["kills"] == 0


def test_a_late_answer_to_a_recall_does_no_harm() -> None:
    node = bag(4, timeout_s=5.0)
    node.answers_at_once = False
    node.fire()
    node.finish(0)  # the node believes that the second runs now, and it is on its way back
    assert node.running() == {}
    assert node.core.statistics()["sent_now"] == 3
    node.tell_recalled()
    node.pump()
    assert node.running() == {0: [2]}
    node.run_all()
    assert [completion.task for completion in node.completions] == [1, 2, 3, 4]
    node.core.on_tasks_recalled(0, [1, 2, 3], node.now)  # asked by nobody
    node.core.on_tasks_recalled(77, [1], node.now)
    node.pump()


def test_a_piece_stalls_although_its_tasks_keep_ending() -> None:
    node = bag(3)
    node.advance(0.2)
    node.finish(0)
    node.fire()
    assert node.core.statistics()["taken_back"] == 1
    assert node.running() == {0: [2]}


def test_taken_back_tasks_run_on_another_executor() -> None:
    node = bag(5, cpus=2.0)
    node.fire()
    assert node.running() == {0: [1], 1: [2]}
    for _ in range(4):
        node.finish(1)
    assert [completion.task for completion in node.completions] == [2, 3, 4, 5]


def test_cancelling_a_task_that_has_ended_unreported_repeats_no_other() -> None:
    node = bag(4)
    node.begun_count, node.answers_at_once = 3, False
    node.cancel((JOB, 1, 1))
    node.finish(0, output_of("one", on_disk=True))  # the recall reads what the executor has held back
    node.finish(0)
    node.tell_recalled()
    node.run_all()
    assert DropObject((JOB, 1, 0)) in node.log
    assert [completion.task for completion in node.completions] == [2, 3, 4]
    assert node.core.statistics()["kills"] == 0


def test_the_end_of_a_job_recalls_a_piece_at_once() -> None:
    node = bag(50)
    node.core.forget_job(JOB, node.now)
    node.pump()
    assert len([effect for effect in node.log if isinstance(effect, RecallTasks)]) == 1
    assert node.dying == [0]


def test_a_cancelled_task_in_a_queue_is_recalled() -> None:
    node = bag(4)
    node.cancel((JOB, 2, 1))
    assert node.running() == {0: [1, 3, 4]}
    node.run_all()
    assert [completion.task for completion in node.completions] == [1, 3, 4]
    assert node.core.statistics()["kills"] == 0


def test_a_cancelled_task_that_was_begun_is_killed_when_its_turn_comes() -> None:
    node = bag(4)
    node.begun_count = 2
    node.cancel((JOB, 2, 1))
    assert node.running() == {0: [1, 2, 3, 4]}
    node.finish(0)
    assert node.dying == [0]
    assert node.log[-1] == KillExecutor(0, "cancelled")
    node.run_all()
    assert [completion.task for completion in node.completions] == [1, 3, 4]


def test_a_cancelled_task_at_the_front_waits_for_the_answer_of_its_recall() -> None:
    node = bag(4, timeout_s=1.0)
    node.answers_at_once = False
    node.cancel((JOB, 2, 1))
    node.finish(0)
    assert node.dying == []
    node.advance(5.0)
    node.core.handle_deadline(node.now)  # nothing runs as far as anybody knows: no timeout
    node.pump()
    node.tell_recalled()
    node.pump()
    assert node.running() == {0: [3, 4]}
    node.finish(0)
    node.finish(0)
    assert [completion.task for completion in node.completions] == [1, 3, 4]
    assert node.core.statistics()["kills"] == 0


def test_a_death_with_one_task_begun_is_blamed_on_it() -> None:
    node = bag(3)
    handles = [task.handle for task in node.queues[0]]
    node.core.on_tasks_recalled(0, handles[1:], node.now)
    node.die(0)
    assert [completion.task for completion in node.completions] == [1]
    node.run_all()
    assert [completion.task for completion in node.completions] == [1, 2, 3]


def test_cancelling_the_running_task_saves_those_behind_it() -> None:
    node = bag(4)
    node.cancel((JOB, 1, 1), (JOB, 3, 1))
    node.run_all()
    assert [completion.task for completion in node.completions] == [2, 4]
    assert node.core.statistics()["kills"] == 1


def test_a_timeout_counts_from_the_start_of_the_task_itself() -> None:
    node = bag(3, timeout_s=0.2)
    node.advance(0.15)
    node.finish(0)
    node.advance(0.15)
    node.core.handle_deadline(node.now)
    node.pump()
    assert len(node.completions) == 1
    node.fire()
    failure = node.completions[1].failure
    assert failure is not None
    assert failure.kind == ERROR_TIMEOUT
    node.run_all()
    assert [completion.task for completion in node.completions] == [1, 2, 3]


def test_after_a_death_with_several_tasks_each_runs_alone() -> None:
    node = bag(3)
    node.die(0)
    assert node.completions == []
    node.start_executors()
    assert node.running() == {0: [1]}
    node.die(0)
    assert [completion.task for completion in node.completions] == [1]
    failure = node.completions[0].failure
    assert failure is not None
    assert failure.kind == ERROR_EXECUTOR_DIED
    node.run_all()
    assert [completion.task for completion in node.completions] == [1, 2, 3]


def test_an_answer_out_of_turn_is_taken() -> None:
    node = bag(3, timeout_s=5.0)
    second = node.queues[0].pop(1)
    node.core.on_task_done(0, second.handle, [], 0.1, node.now)
    node.pump()
    node.run_all()
    assert sorted(completion.task for completion in node.completions) == [1, 2, 3]


def test_many_tiny_tasks_leave_nothing_behind() -> None:
    node = FakeNode(ExecConfig(ended_count_max=10), cpus=2.0)
    core = node.core
    function = brought(0, "code")
    core.assign([assignment(task, function=function) for task in range(1, 501)], 0.0)
    core.cancel([(JOB, task, 1) for task in range(1, 301)], 0.0)
    node.run_all()
    assert len(node.completions) == 200
    core.release([(JOB, task, 0) for task in range(501)], node.now)
    node.pump()
    assert core.inventory() == ([], [])
    assert core.statistics()["objects_memory_bytes_now"] == 0


def test_many_retracted_tasks_do_not_fill_the_heap() -> None:
    node = bag(300, config=ExecConfig(pipeline_max=20))
    keys = [(JOB, task, 1) for task in range(30, 301)]
    assert node.core.retract(keys, node.now) == keys
    node.assign(assignment(1001))
    node.run_all()
    assert [completion.task for completion in node.completions] == [*range(1, 30), 1001]


def test_an_executor_serves_one_environment_and_idle_ones_make_room() -> None:
    node = FakeNode(cpus=2.0)
    node.assign(assignment(1), assignment(2))
    node.run_all()
    assert sorted(node.queues) == [0, 1]
    node.assign(*[assignment(number, environment=b"other") for number in (3, 4)], assignment(5))
    assert sorted(node.dying) == [0, 1]
    node.bury()
    node.start_executors()
    assert node.running() == {0: [3], 1: [4]}
    node.finish(0)
    assert node.dying == [0], "the place is wanted for the task without an environment"
    node.run_all()
    assert len(node.completions) == 5
    node.assign(assignment(6, environment=b"other"))
    assert node.running() == {1: [6]}, "one that has served it is taken"


@pytest.mark.parametrize("output_count", [1, 3], ids=["a function", "a step of a workflow"])
def test_a_follower_of_a_task_with_a_layer_is_given_back(output_count) -> None:
    node = warm()
    node.assign(assignment(1, output_count=output_count), assignment(2, [promised(1)]))
    node.finish(0, output_of("value"), output_of("layer"), Output(digest_of(b"r"), 1, ENCODING_STEP, b"r"))
    assert node.running() == {}
    assert node.reports[-1].returned == [(JOB, 2, 1)]
