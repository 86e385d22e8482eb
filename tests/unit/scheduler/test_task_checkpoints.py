"""What a node keeps of the checkpoints of tasks."""

import pytest

from swarm.core.effects import Erase, Persist
from swarm.scheduler.replication.task_checkpoints import TaskCheckpoints
from swarm.scheduler.workers import Worker
from swarm.wire.job_part import TaskOptions
from swarm.wire.messages import TASK_CHECKPOINT
from swarm.wire.orders import Assignment, assignment_untrusted
from swarm.wire.task_checkpoints import CHECKPOINT_SIZE_MAX, DURABLE, PINNED, TaskCheckpoint
from tests.unit.scheduler.scheduler_builder import JOB, ME, ONE, TWO
from tests.unit.scheduler.validation.test_validator import begun, quorum

WORKERS = {node: Worker(node, {}) for node in (ME, ONE, TWO)}


def saved(serial, data=b"state"):
    return TaskCheckpoint(serial, bytes(16), data)


def test_the_highest_serial_counts_also_after_a_restart():
    kept = TaskCheckpoints(ME, 3)
    assert [kept.take(JOB, 1, saved(serial)) for serial in (1, 3, 2, 3)] == [True, True, False, False]
    rows = {row.key: (row.table, row.key, row.value) for row in kept.effects if isinstance(row, Persist)}
    again = TaskCheckpoints(ME, 3)
    again.restore([*rows.values(), ("task_checkpoints", b"bad", b"\xc1")])
    assert again.jobs == {JOB: {1: saved(3)}}
    assert again.effects == [Erase("task_checkpoints", b"bad")]


def test_two_keepers_get_it_and_all_drop_it_when_the_job_has_ended():
    leader, keeper = TaskCheckpoints(ME, 3), TaskCheckpoints(ONE, 3)
    leader.pass_on(JOB, 1, saved(1), WORKERS)
    assert {message.peer for message in leader.effects} == {ONE, TWO}
    for kept in (leader, keeper):
        kept.take(JOB, 1, saved(1))
    leader.drop_ended(JOB, None, WORKERS)
    keeper.take(*leader.effects[-1].body)
    assert leader.jobs == keeper.jobs == {}
    assert isinstance(keeper.effects[-1], Erase)


def test_the_oldest_go_when_there_are_too_many():
    kept, data = TaskCheckpoints(ME, 3), bytes(CHECKPOINT_SIZE_MAX)
    for task in range(9):
        kept.take(JOB, task, saved(1, data))
        kept.effects.clear()
    assert list(kept.jobs[JOB]) == [2, 3, 4, 5, 6, 7, 8]


def test_a_pinned_one_is_never_evicted_and_only_a_durable_one_is_written():
    kept, again = TaskCheckpoints(ME, 3), TaskCheckpoints(ME, 3)
    kept.take(JOB, 0, TaskCheckpoint(1, b"", b"first", DURABLE))
    kept.take(JOB, 0, TaskCheckpoint(2, b"", b"second", PINNED))
    (row,) = kept.effects
    assert row.durable
    again.restore([(row.table, row.key, row.value)])
    for one, data in ((kept, b"second"), (again, b"first")):
        for task in range(1, 10):
            one.take(JOB, task, saved(1, bytes(CHECKPOINT_SIZE_MAX)))
            one.effects.clear()
        assert one.jobs[JOB][0].data == data
        assert len(one.messages_for(ONE)) == 8
        one.drop_ended(JOB, None, WORKERS)
        assert one.jobs == {}


def test_only_an_assignment_that_resumes_is_longer():
    fields = (JOB, 1, 2, 1, "f", None, b"", [], 1, 1.0, 0, 0.0)
    assert len(Assignment(*fields).to_wire()) == len(fields)
    order = Assignment(*fields, checkpoint=saved(4))
    assert assignment_untrusted(order.to_wire()) == order


@pytest.mark.parametrize("has_quorum", [False, True])
def test_the_next_attempt_resumes_unless_it_is_one_of_a_quorum(has_quorum):
    options = quorum(2, 2, 3) if has_quorum else TaskOptions(retries=1)
    env, (first, *_) = begun(options, count=2 if has_quorum else 1)
    env.receive(first.node, TASK_CHECKPOINT, [JOB, first.order.task, saved(1).to_wire()])
    env.lose(first.node)
    env.wait(5.0)
    (second,) = env.take_given(1)
    assert second.order.checkpoint == (None if has_quorum else saved(1))
    if not has_quorum:
        env.done(second)
        assert env.core.checkpoints.jobs == {}
