"""The check of edges: its answers against a search of the graph, and how its cost grows."""

import random
import sys
import tracemalloc

import networkx
import pytest

from swarm.workspace.observations import Seen
from swarm.workspace.steps.edges import missing_edges, why_unverified
from swarm.workspace.steps.ended_tasks import EndedTask, with_edges
from swarm.workspace.steps.layers import FILE, TAIL
from swarm.workspace.steps.reachability import Reachability
from swarm.workspace.steps.records import StepRecord


def run(number, parents=(), writes=(), reads=(), kind=FILE, **more):
    changes = dict.fromkeys(writes, (kind, b"%d" % number, True))
    seen = {name: Seen((0o644, 1, 0, 0), b"%d" % writer, True, True) for name, writer in reads}
    name = str(number)
    return StepRecord((number, 0), tuple(parents), name, name, seen=seen, changes=changes, **more)


@pytest.mark.parametrize("seed", range(40))
def test_steps_are_ordered_if_a_path_joins_them(seed):
    draw = random.Random(seed)
    parents = {step: draw.sample(range(step), min(step, draw.randrange(4))) for step in range(30)}
    graph = networkx.DiGraph(parents)
    targets = draw.sample(range(30), draw.randrange(1, 31))
    order = Reachability(parents, targets)
    for step in parents:
        joined = networkx.ancestors(graph, step) | networkx.descendants(graph, step)
        unordered = [number for other, number in order.numbers.items() if other not in joined]
        for number in range(len(targets)):
            expected = min([one for one in [*unordered, len(targets)] if one >= number])
            assert order.next_unordered(step, number) == expected


def test_a_scratch_file_is_a_conflict_only_once_another_step_reads_it():
    runs = [run(0, writes=["tmp"]), run(1, writes=["tmp"])]
    assert missing_edges(runs) == []
    (edge,) = missing_edges([*runs, run(2, [0, 1], reads=[("tmp", 1)])])
    assert (edge.user.name, edge.file, edge.writer.name) == ("0", "tmp", "1")


def test_a_reader_conflicts_with_the_one_unordered_writer_among_many():
    chain = [run(number, [number - 1][:number], ["state"]) for number in range(50)]
    (edge,) = missing_edges([*chain, run(50, [48], reads=[("state", 48)])])
    assert (edge.user.name, edge.use, edge.writer.name) == ("50", "reads", "49")


@pytest.mark.parametrize("seed", range(40))
def test_tasks_without_files_still_order_the_others(seed):
    draw = random.Random(seed)
    parents = {task: tuple(draw.sample(range(task), min(task, draw.randrange(3)))) for task in range(14)}
    writer, reader = sorted(draw.sample(range(14), 2))
    runs = {writer: (run(writer, writes=["table"]),), reader: (run(reader, reads=[("table", -1)]),)}
    records = with_edges({task: EndedTask(some, runs.get(task, ())) for task, some in parents.items()})
    assert bool(missing_edges(records)) != networkx.has_path(networkx.DiGraph(parents), reader, writer)


def test_tasks_without_files_cost_no_records():
    tasks = {task: EndedTask((task - 1,) if task % 2 else (), ()) for task in range(1000)}
    tasks[1000] = EndedTask(tuple(tasks), (run(1000, writes=["report"]),))
    assert [record.name for record in with_edges(tasks)] == ["1000"]


def chain(count):
    return [run(at, [at - 1][:at], ["state"], [("state", at - 1)][:at]) for at in range(count)]


def appends(count):
    logs = [run(at, writes=["log"], kind=TAIL) for at in range(count)]
    readers = [run(count + 1 + at, [count], reads=[("log", 0)]) for at in range(count)]
    return [*logs, run(count, range(count)), *readers]


def pairs(count):
    writers = [run(at, writes=[f"{at}", "tmp"]) for at in range(count)]
    rewriters = [run(count + at, [at], [f"{at}"], [(f"{at}", at)]) for at in range(count)]
    return [*writers, *rewriters, run(2 * count, range(count, 2 * count), ["report"])]


def cost_of(runs):
    """Return the calls and the peak of memory of all checks."""
    calls = 0

    def count(*_):
        nonlocal calls
        calls += 1

    tracemalloc.start()
    sys.setprofile(count)
    try:
        assert missing_edges(runs) == []
        why_unverified(runs)
        return calls, tracemalloc.get_traced_memory()[1]
    finally:
        sys.setprofile(None)
        tracemalloc.stop()


@pytest.mark.parametrize("shape", [chain, appends, pairs])
def test_eight_times_the_steps_cost_about_eight_times_as_much(shape):
    (calls, peak), (more_calls, higher_peak) = cost_of(shape(250)), cost_of(shape(2000))
    assert more_calls < 9 * calls
    assert higher_peak < 14 * peak  # small numbers and tuples are free
