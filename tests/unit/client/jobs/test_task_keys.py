"""The keys of a script's tasks are equal wherever it runs, and differ whenever its work does."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

import swarm
from tests.mesh_processes import clean_environment

HELPER = """
FACTOR = 2
def scaled(number):
    return FACTOR * number
"""
# Prints the digest of the graph, and then that of each variation of it.
SCRIPT = """
import dataclasses, enum, functools, pathlib, sys
import networkx, helper, swarm
from swarm.client.jobs.building.task_keys import TaskKeys
from swarm.client.jobs.graph_plans import read_graph
from swarm.client.jobs.graphs import add_graph, new_job
from swarm.serialization.serialize import leave_out_folder
from tests.unit.client.client_harness import FakeOwner

class Colour(enum.Enum):
    RED = 1

@dataclasses.dataclass(frozen=True)
class Point:
    x: int
    colour: Colour = Colour.RED
    def size(self):
        return abs(self.x) + LIMIT

LIMIT, HERE, WORDS = 3, pathlib.Path(__file__).parent, {"a", "b", "c", None}

def leaf(point, words):
    return [point.size() * helper.FACTOR for _ in words if HERE and _ in WORDS]

def adder(step):
    return lambda *values: step + len(values)

def digest(step=1, x=0, edges=("a", "b"), twins=(0, 1), large=0, keep=(), **options):
    graph = networkx.DiGraph()
    for name in {"a", "b", "c", "d", "e"}:
        graph.add_node(name, task=swarm.task(leaf, Point(x), {name, "f", "g"}, **options))
    graph.add_node("sum", task=adder(step))
    graph.add_edges_from([(name, "sum") for name in edges])
    graph.add_node("large", task=swarm.task(len, {str(number + large) for number in range(20_000)}))
    graph.add_node("partial", task=functools.partial(helper.scaled, 3))
    inner = [swarm.task(id, 0), swarm.task(id, 0)]
    graph.add_node("nested", task=swarm.task(list, [*inner, *[inner[at] for at in twins]]))
    graph.add_node("command", command=["echo", "hello"])
    job = new_job(FakeOwner(), "graph", is_session=False)
    job.builder.key_graph()
    kept = add_graph(job, read_graph(graph), keep, {})
    return job.builder.keys.of_graph([future.task for future in kept.values()], "fail").hex()

leave_out_folder(str(HERE))
print(digest())
if sys.argv[1:]:
    print(digest(step=2), digest(x=1), digest(edges=("b", "a")), digest(edges=("a", "c")), digest(large=1))
    print(digest(twins=(0, 0)), digest(keep=["a"]), digest(retries=1), digest(python="3.11"))
    print(digest(environment={"env_vars": {"MODE": "fast"}}))
    LIMIT = 4
    print(digest())
    helper.FACTOR = 3
    print(digest())
"""


def digests(folder, *words, python=sys.executable, **variables):
    folder.mkdir()
    (folder / "helper.py").write_text(HELPER)
    (folder / "dag.py").write_text(SCRIPT)
    places = [Path(swarm.__file__).parents[1], Path(__file__).parents[4]]
    environment = clean_environment(PYTHONPATH=os.pathsep.join(map(str, places)), **variables)
    command = [python, str(folder / "dag.py"), *words]
    return subprocess.check_output(command, env=environment, cwd=folder, text=True).split()


@pytest.fixture(scope="module")
def variations(tmp_path_factory):
    return digests(tmp_path_factory.mktemp("keys") / "first", "all", PYTHONHASHSEED="1")


def test_a_graph_has_one_digest_in_any_folder_and_with_any_hash_seed(variations, tmp_path):
    assert digests(tmp_path / "second", PYTHONHASHSEED="2", TZ="Asia/Tokyo", LANG="C") == variations[:1]


def test_each_real_difference_gives_another_digest(variations):
    assert len(set(variations)) == len(variations) == 13
