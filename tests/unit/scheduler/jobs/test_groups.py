"""Groups on the leader: one edge per reader, one description per node, and lineage through them."""

import pytest

from swarm.scheduler.config import SchedulerConfig
from swarm.wire.job_part import GROUP_TAG, JobPart, TaskOptions, TaskSpec, job_part_untrusted
from swarm.wire.messages import ENCODING_GROUP, KIND_GROUP, KIND_PROGRAM, OBJECT_GIVE, RELEASE_OBJECTS
from swarm.wire.orders import GroupDescription
from tests.unit.scheduler.leader.status.test_paging import MeteredEnv
from tests.unit.scheduler.scheduler_builder import ME, ONE, part, task
from tests.unit.scheduler.scheduler_env import SchedulerEnv

SIZE = 4
GROUP = SIZE


def group_of(*members):
    inputs = [number for member in members for number in (member, 0)]
    return TaskSpec(KIND_GROUP, "group", -1, b"\1", inputs, SIZE, TaskOptions(tags=(GROUP_TAG,)), False)


def shuffle():
    env = SchedulerEnv(2, cores=2.0)
    readers = [
        TaskSpec(KIND_PROGRAM, "r", -1, b"", [GROUP, at], 1, TaskOptions(), True) for at in range(SIZE)
    ]
    built = part(*[task() for _ in range(SIZE)], group_of(*range(SIZE)), *readers, on_error="continue")
    env.submit(job_part_untrusted(built.to_wire()))
    return env, env.take_given(SIZE)


def described(env, node):
    rows = [row for body in env.take(OBJECT_GIVE, node) for row in body[0]]
    return [GroupDescription(row[5]) for row in rows if row[4] == ENCODING_GROUP]


def test_a_node_hears_of_a_group_once_and_the_members_go_with_the_last_reader():
    env, maps = shuffle()
    env.done(*maps, is_large=True)
    readers = env.take_given(SIZE)
    assert sorted([[ref.output for ref in one.order.inputs] for one in readers]) == [[0], [1], [2], [3]]
    for node in (ME, ONE):
        (group,) = described(env, node)
        assert {ref.task: ref.holders for ref in group.members} == {
            one.order.task: [one.node] for one in maps
        }
    env.done(*readers[:-1])
    assert not any([env.task(index).is_released for index in range(SIZE)])
    env.done(readers[-1])
    assert all([env.task(index).is_released for index in range(SIZE)])
    assert env.job().counts() == [2 * SIZE, 2 * SIZE, 0, 0]


def test_a_lost_member_alone_runs_again_and_the_group_is_described_anew():
    env, maps = shuffle()
    env.done(*maps, is_large=True)
    waiting = [one for one in env.take_given(SIZE) if one.node == ME]
    assert len(described(env, ME)) == 1
    lost = next(one.order.task for one in maps if one.node == ME)
    env.lost(ME, lost, ME)
    assert sorted(env.take_retracts(ME)) == sorted([one.key[1:] for one in waiting])
    env.retracted(ME, [(one.order.job, *one.key[1:]) for one in waiting])
    (again,) = env.take_given()
    assert again.order.task == lost
    env.done(again, is_large=True)
    assert {one.order.task for one in env.take_given()} == {one.order.task for one in waiting}
    assert described(env, ME)[0].members[lost].holders == [again.node]


def test_a_failed_member_fails_the_readers_and_the_group_is_not_counted():
    env, maps = shuffle()
    env.fail(maps[0])
    env.done(*maps[1:])
    assert env.job().counts() == [2 * SIZE, SIZE - 1, SIZE + 1, 0]
    assert env.job().end.verdict == "failed"


def test_groups_do_not_nest():
    env = SchedulerEnv()
    env.submit(part(task(), group_of(0), group_of(1), task(2), on_error="continue"))
    assert env.states()[2:] == ["failed", "failed"]


class CountingEnv(MeteredEnv):
    """Notes for each step how many tasks and members it has added, described and released."""

    def __init__(self):
        self.added, self.described, self.released = [], [], []
        self.unpacked = 0
        super().__init__(
            2, cores=2.0, config=SchedulerConfig(replicas=1, slice_tasks=10, unpacked_tasks_max=4)
        )

    def pump(self):
        super().pump()
        self.added.append(sum([job.counters.size() for job in self.core.jobs.values()]) - sum(self.added))
        if self.described and self.described[-1]:
            self.unpacked = max(self.unpacked, len(self.job().tasks) - self.job().tasks.packed_count)
        self.described.append(sum([len(group.members) for group in described(self, None)]))
        self.released.append(sum([len(body[0]) for body in self.take(RELEASE_OBJECTS)]))


@pytest.mark.parametrize(("width", "is_large"), [(80, True), (240, True), (240, False)])
def test_no_step_handles_more_than_a_slice_of_the_inputs_of_one_task(width, is_large):
    env = CountingEnv()
    options = TaskOptions(tags=(GROUP_TAG,))
    cuts = [[number for member in range(at, at + 8) for number in (member, 0)] for at in range(0, width, 8)]
    tasks = [task() for _ in range(width)]
    tasks += [TaskSpec(KIND_GROUP, "group", -1, b"", inputs, 1, options, False) for inputs in cuts]
    tasks.append(task(*range(width, len(tasks)), kept=True))
    starts = [*range(0, width, 20), *range(width, len(tasks), 2)]
    for number, (start, end) in enumerate(zip(starts, [*starts[1:], len(tasks)], strict=True)):
        blob = JobPart(start, {}, tasks[start:end]).to_wire()
        env.submit(job_part_untrusted(blob), number=number, total=len(starts))
    while not env.job().end.verdict:
        env.done(*env.take_given(), is_large=is_large)
        env.wait(0.002)
    assert env.job().counts() == [width + 1, width + 1, 0, 0]
    assert is_large or env.unpacked < width / 2, "they would all be packed again in one step"
    for counts in [env.added, env.described, env.released][: 3 if is_large else 2]:
        assert sum(counts) >= width
        assert max(counts) <= 40
    assert env.most <= 80
