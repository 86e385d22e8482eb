"""An argument that many tasks of a graph have is gone through a few times, and gives the same tasks."""

import contextlib
import subprocess
import sys
from pathlib import Path

import networkx
import pytest

import swarm
from swarm.client.jobs.graph_plans import read_graph
from swarm.client.jobs.graphs import add_graph, new_job
from swarm.client.specs.pickling.snapshots import Snapshots
from tests.mesh_processes import clean_environment
from tests.unit.client.client_harness import FakeOwner

WORDS = [f"{number:2000}" for number in range(40)]
"""More than fits into a message."""
# A script, whose functions and classes travel by value. It builds each graph with and without the memory.
SCRIPT = """
import contextlib, networkx, swarm
from swarm.client.jobs.graph_plans import read_graph
from swarm.client.jobs.graphs import add_graph, new_job
from swarm.client.specs.pickling.snapshots import Snapshots
from tests.unit.client.client_harness import FakeOwner

class Row:
    def __init__(self, number):
        self.values = [number]

def scale(number):
    "Doubles."
    return FACTOR * number

def use(*values, **named):
    return len(values)

def use_rows(*values, **named):
    return ROWS[0], scale(1)

FACTOR = 2
WORDS = [f"{number:2000}" for number in range(40)]
ROWS = [Row(word) for word in WORDS]
TABLE = dict.fromkeys(WORDS)
LISTS = [[word] for word in WORDS]
WITH_CODE = [scale, Row, dict(TABLE)]
SMALL = {"row": Row(1), "scale": scale, "set": {(1, 2), (3,)}}
TEXT = "".join(WORDS)
FIRST = swarm.result_of("first")
WITH_RESULT = [FIRST, list(WORDS)]
CALLS = [
    (TABLE,), (TABLE, TABLE), (LISTS, TABLE), (FIRST, LISTS), (LISTS, FIRST), (ROWS,), (TEXT, 1),
    (LISTS[5], LISTS), (LISTS, LISTS[5]), ([], LISTS), ([LISTS], LISTS), (ROWS, Row(0)), (Row(0), ROWS),
    (WITH_CODE,), (scale, WITH_CODE), (SMALL,), (SMALL, ROWS), (use_rows, SMALL), (SMALL["row"], SMALL),
    (WITH_RESULT,), (SMALL, SMALL["set"]),
]

def built(function):
    graph = networkx.DiGraph()
    graph.add_node("first", task=swarm.task(abs, 1))
    for number, values in enumerate(CALLS * 3):
        graph.add_node(number, task=swarm.task(function, *values[:1], **dict(zip("ab", values[1:]))))
        graph.add_edge("first", number, order_only=True)
    job = new_job(FakeOwner(), "graph", is_session=False)
    job.builder.key_graph()
    add_graph(job, read_graph(graph), (), {})
    keys = job.builder.keys
    differences = [keys.difference(key, dict.fromkeys(keys.parts, b"")) for key in keys.of_runs]
    return keys.by_task, keys.parts, differences, job.builder.pending_specs()

remembering = [built(use), built(use_rows)]
Snapshots.sharing_arguments = lambda _: contextlib.nullcontext()
for found, expected in zip(remembering, [built(use), built(use_rows)]):
    print([one == other for one, other in zip(found, expected)])
"""


class Table(dict):
    """Counts how often it is gone through."""

    visits = 0

    def __reduce__(self):
        self.visits += 1
        return dict, (dict(self),)

    def values(self):
        self.visits += 1
        return super().values()


def build(count, *arguments):
    graph = networkx.DiGraph()
    for number in range(count):
        graph.add_node(number, task=swarm.task(print, number, *arguments))
    job = new_job(FakeOwner(), "graph", is_session=False)
    job.builder.key_graph()
    add_graph(job, read_graph(graph), (), {})
    return job


def visits(count, *others):
    table = Table.fromkeys(WORDS)
    build(count, *others, table)
    return table.visits


@pytest.mark.parametrize("others", [(), ([1],), (swarm.task(abs, 1),)])
def test_a_large_argument_is_gone_through_as_often_for_many_tasks_as_for_few(others):
    assert 0 < visits(20, *others) == visits(4, *others) < 15


def test_without_the_memory_it_would_be_for_each_task(monkeypatch):
    monkeypatch.setattr(Snapshots, "sharing_arguments", lambda _: contextlib.nullcontext())
    assert visits(8) >= visits(4) + 4


def test_the_next_graph_has_what_the_argument_has_become():
    table = list(WORDS)
    before = build(3, table).builder
    table[-1] = 0
    after = build(3, table).builder
    assert set(before.keys.of_runs).isdisjoint(after.keys.of_runs)
    assert before.content() != after.content()


def test_keys_and_tasks_are_those_of_pickling_each_call_by_itself(tmp_path):
    (tmp_path / "script.py").write_text(SCRIPT)
    variables = clean_environment() | {"PYTHONPATH": str(Path(__file__).parents[4])}
    command = [sys.executable, tmp_path / "script.py"]
    done = subprocess.run(command, env=variables, capture_output=True, text=True, check=False)
    assert done.stdout.splitlines() == ["[True, True, True, True]"] * 2, done.stderr
