"""Packed tasks: the scheduler does the same with them, and they stay packed while they only wait."""

import random
from array import array
from dataclasses import replace

import msgpack
import pytest
from msgpack import unpackb

from swarm.scheduler.jobs.task_pages import EDGES_MAX, is_packable
from swarm.scheduler.jobs.task_specs import SMALL_PART_TASKS, SMALL_READERS_MAX
from swarm.scheduler.jobs.task_states import CANCELLED, Task
from swarm.scheduler.jobs.task_table import ANY, TaskTable
from swarm.wire.job_part import Hints, PartRows, TaskOptions, TaskSpec, job_part_untrusted
from swarm.wire.messages import JOB_RELEASE, KIND_PROGRAM, RELEASE_OBJECTS
from tests.bench.graph_order import SHAPES as EDGES
from tests.bench.graph_order import Leader, packed_bytes, parts_of
from tests.unit.scheduler.scheduler_builder import JOB, ONE, call, data, part, task
from tests.unit.scheduler.scheduler_env import CONFIG, SchedulerEnv, new_leader


def leader_of(specs, unpacked_max, part_size, keep_s=CONFIG.keep_s, **meta):
    env = SchedulerEnv(2, config=replace(CONFIG, unpacked_tasks_max=unpacked_max, keep_s=keep_s))
    firsts = range(0, len(specs), part_size)
    for number, first in enumerate(firsts):
        blob = part(*specs[first : first + part_size], first=first, **meta).to_wire()
        env.submit(job_part_untrusted(blob), number=number, total=len(firsts))
    return env


def random_graph(rng):
    specs = [data()]
    for index in range(1, 40):
        inputs = rng.choices(range(index), k=rng.choice([0, 0, 1, 1, 2, 4]))
        other = task(*inputs, name=f"t{index % 3}", options=TaskOptions(retries=index % 2))
        specs.append(call(0, *inputs, kept=True) if rng.random() < 0.5 else other)
    return specs


def history(seed, unpacked_max):
    """Return what a leader sends, inline outputs aside, while a graph runs, fails and loses a node."""
    rng = random.Random(seed)
    env = leader_of(random_graph(rng), unpacked_max, 7, on_error=rng.choice(["continue", "continue", "fail"]))
    packed, sent, running = env.job().tasks.packed_count, [], []
    env.watch()
    for step in range(60):
        fresh = env.take_given()
        sent += [one.key for one in fresh] + [one for one in env.outbox if one.kind != RELEASE_OBJECTS]
        running += fresh
        env.outbox.clear()
        if step == 15:
            env.lose(ONE)
            running = [one for one in running if one.node != ONE]
        elif running:
            given = running.pop(0)
            if rng.random() < 0.05:
                env.fail(given)
            elif all([(JOB, ref.task, 0) in env.made for ref in given.order.inputs if ref.digest is None]):
                env.done(given, is_large=rng.random() < 0.3)
        env.wait(0.2)
    return packed, (sent, env.states(), [one.rank for one in env.job().tasks.values()])


@pytest.mark.parametrize("seed", range(6))
def test_packing_changes_nothing_that_a_leader_does(seed):
    none, expected = history(seed, 1000)
    for unpacked_max in (0, 10):
        packed, found = history(seed, unpacked_max)
        assert packed > none == 0
        assert found == expected


SHAPES = {
    "bag": [task(kept=True) for _ in range(300)],
    "fan": [task(), *[task(0, kept=True) for _ in range(299)]],
    "chain": [task(), *[task(index, kept=True) for index in range(299)]],
}


@pytest.mark.parametrize("shape", SHAPES)
def test_waiting_tasks_stay_packed_through_questions_losses_and_a_cancel(shape):
    env = leader_of(SHAPES[shape], 10, 100, session=True)
    env.done(env.take_given()[0])
    env.watch()
    for op in ("job", "jobs", "timeline", "results"):
        env.ask(op, job=JOB)
    env.receive(ONE, JOB_RELEASE, [JOB, list(range(100, 300)), 3])
    env.lose(ONE)
    env.wait(5.0)
    assert env.job().tasks.packed_count > 250
    assert not env.task(299).is_kept
    env.ask("cancel", job=JOB)
    assert (env.job().end.verdict, env.job().counters.cancelled) == ("cancelled", 299)
    assert env.job().tasks.packed_count > 250


@pytest.mark.parametrize("shape", SHAPES)
def test_a_question_and_a_cancel_do_not_read_all_packed_tasks(shape, monkeypatch):
    """Reading a million takes so long that the leader loses its lease."""
    env = leader_of(SHAPES[shape], 10, 100, keep_s=3600.0)
    job, reads = env.job(), []
    packed_count = job.tasks.packed_count
    monkeypatch.setattr("tests.unit.scheduler.scheduler_env.check_scheduler", lambda _: None)  # it reads all
    monkeypatch.setattr(msgpack, "unpackb", lambda *given, **more: reads.append(1) or unpackb(*given, **more))
    env.ask("job", job=JOB, task=1)
    env.ask("cancel", job=JOB)
    assert len(reads) < 10 < packed_count - 10 < job.tasks.packed_count
    assert (job.end.verdict, job.counters.ready) == ("cancelled", 0)
    assert {(one.state, one.consumers_left) for one in job.tasks.values()} == {(CANCELLED, 0)}


def test_a_new_leader_packs_what_it_reads_from_the_record():
    env = leader_of(SHAPES["chain"], 10, 100)
    new_leader(env)
    env.wait(2.0)
    assert env.job().tasks.packed_count >= 290


def test_a_finished_task_is_the_same_after_packing():
    env = leader_of([task(name="t", kept=True, options=TaskOptions(retries=1)), task(0), task()], 1000, 100)
    first = env.take_given()[0]
    env.fail(first)
    env.wait(1.0)
    env.done(next(one for one in env.take_given() if one.order.task == 0))
    before, table = env.task(0), env.job().tasks
    assert is_packable(before)
    before.holders = {}
    before.urgency, before.why_node, before.why_s, before.why_bytes = 2.5, ONE, 0.5, 7
    table.pack(before)
    after = table[0]
    assert after is not before
    names = [name for name in dir(before) if name[0] != "_" and not callable(getattr(before, name))]
    names.remove("copy_count")  # a page keeps no copies
    assert len(names) > 40
    assert {name: getattr(after, name) for name in names} == {name: getattr(before, name) for name in names}


def test_rows_that_grow_and_shrink_keep_their_tasks_and_leave_little_unused():
    table = leader_of([task() for _ in range(300)], 0, 300).job().tasks
    indexes = [index for index in range(300) if table.is_packed(index)]
    size = packed_bytes(table)
    rng = random.Random(0)
    dependents = {index: [] for index in indexes}
    for index in rng.choices(indexes, k=3000):
        mark = table.mark()
        unpacked = table[index]
        assert list(unpacked.dependents) == dependents[index]
        dependents[index] = rng.sample(range(300), rng.randrange(9))
        unpacked.dependents[:] = array("I", dependents[index])
        table.repack(mark)
    assert table.packed_count == len(indexes) > 250
    assert packed_bytes(table) < size + 40 * len(indexes)


@pytest.mark.parametrize("shape", ["strided", "random"])
def test_a_task_is_decoded_only_a_few_times_wherever_its_edges_lead(shape, monkeypatch):
    """A task and its spec have about 100 bytes, and the tasks of a page 20,000."""
    count = 10_000
    parts = parts_of(EDGES[shape](count), 500)
    leader = Leader(cores=1.0, unpacked_tasks_max=100)
    sizes = []

    def counting(data, **more):
        sizes.append(len(data))
        return unpackb(data, **more)

    monkeypatch.setattr(msgpack, "unpackb", counting)
    leader.run(parts)
    assert sum(sizes) / count < 700
    assert packed_bytes(leader.job().tasks) / count < 140


def test_a_part_is_not_read_again_however_many_there_are(monkeypatch):
    count = (SMALL_READERS_MAX + 10) * SMALL_PART_TASKS
    leader = Leader(unpacked_tasks_max=0)
    leader.run(parts_of([[] for _ in range(count - 1)], SMALL_PART_TASKS))
    table = leader.job().tasks
    firsts = range(1, count, SMALL_PART_TASKS)
    names = [one.spec.name for one in table.read(list(firsts))]
    assert all(map(table.is_packed, firsts))
    monkeypatch.setattr(msgpack, "Unpacker", None)  # which finds the rows of a part
    assert [one.spec.name for one in table.read(list(firsts))] == names


def test_nodes_drop_the_inline_outputs_of_packed_tasks_and_get_them_again_with_an_order():
    env = leader_of([task(kept=True), task(), task(0, 1)], 0, 100)
    first, second = env.take_given()
    env.done(first)
    assert env.take_released(first.node) == [(0, 0)]
    env.done(second)
    (last,) = env.take_given()
    assert last.order.inputs[0].data == b"0:0"


def test_a_task_with_many_edges_is_not_packed():
    wide = range(1, EDGES_MAX + 2)
    env = leader_of([task(), task(0), *[task(1) for _ in wide], task(*wide)], 0, 100)
    assert {1, EDGES_MAX + 3} < {one.index for one in env.job().tasks.unpacked()}


def test_a_table_with_gaps_is_read_like_a_dict():
    indexes = [3, 7, 8, 20, 21]
    table = TaskTable([Task(index, task()) for index in indexes])
    assert table.indexes() == [one.index for one in table.values()] == indexes
    assert [index for index in range(-1, 30) if index in table] == indexes
    assert [index for index in range(-1, 30) if table.get(index) is not None] == indexes
    assert [table.find(ANY, at, 1) for at in (7, 9, 20)] == [[7], [20], [20]]
    for index in (-1, 9, 22):
        with pytest.raises(KeyError):
            table[index]


def test_single_tasks_of_a_part_are_decoded_as_the_whole_is():
    signed = TaskSpec(KIND_PROGRAM, "é", -1, bytes(70_000), [6, 0], 2, TaskOptions(2.0), True, None, b"sign")
    hinted = TaskSpec(KIND_PROGRAM, "h", -1, b"", [], 1, TaskOptions(), False, Hints(2.0, (5,)))
    specs = [data(), call(5, 1), signed, hinted]
    rows = PartRows(part(*specs, first=5, name="job", more={1: b"2"}).to_wire())
    assert [rows.spec(index) for index in range(5, 9)] == specs
