"""Graph programs on real nodes."""

import collections
import contextlib
import operator
import os
import subprocess
import sys
from pathlib import Path

import networkx as nx
import pytest

import swarm
from swarm import pregel
from swarm.fs import FileSystem
from swarm.home.directory import Home
from tests.apart import mesh_apart
from tests.e2e.test_dataset_failures import start_nodes
from tests.mesh_processes import EXAMPLES, wait_for


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    """Give a folder that the nodes cannot see."""
    return tmp_path_factory.mktemp("laptop")


@pytest.fixture(scope="module")
def mesh(folder):
    with mesh_apart(folder) as opened:
        yield opened


@pytest.mark.gate
def test_files_in_and_out(mesh, folder):
    (folder / "edges.csv").write_text("source,target,weight\n1,2,0.5\n2,3,2\n4,1,1\n")
    assert pregel.bfs(folder / "edges.csv", 1) == {1: 0, 2: 1, 3: 2, 4: pregel.UNREACHABLE}
    files = FileSystem(mesh)
    files.write_bytes("/g.e", b"1 2 0.5\n")
    files.write_bytes("/g.v", b"1\n2\n3\n")
    assert pregel.shortest_paths("swarm://g.e", 1, output="swarm://far") == {}
    saved = b"".join([files.read_bytes(info.path) for info in files.list("/far")])
    assert sorted(saved.splitlines()) == [b"1\t0.0", b"2\t0.5", b"3\tinf"]


@pytest.mark.usefixtures("mesh")
def test_errors_name_the_line_and_the_vertex(folder):
    (folder / "bad.txt").write_text("1 2\n3\n")
    with pytest.raises(pregel.PregelError, match=r"bad.txt, line 2: cannot read '3'"):
        pregel.pagerank(folder / "bad.txt")
    with pytest.raises(pregel.PregelError, match="the vertex 99, which does not exist"):
        pregel.run(nx.path_graph(3), lambda vertex, _: vertex.send(99, 0))


@pytest.mark.usefixtures("mesh")
def test_vertices_stay_and_old_supersteps_are_freed():
    def compute(vertex, _messages):
        vertex.value = (vertex.value[0] | {swarm.this_task().node}, bytes([vertex.superstep]) * 10_000)
        vertex.send_to_neighbors(1)

    def master(step):
        if step.superstep == 19:  # only this checkpoint and the edges remain
            wait_for(lambda: 0 < stored_bytes() < 2 * 60 * 10_000, what="the deletion of earlier supersteps")

    def stored_bytes():
        with contextlib.suppress(FileNotFoundError):
            return sum([path.stat().st_size for path in Home(Path(os.environ["SWARM_HOME"])).store.iterdir()])
        return 0

    found = pregel.run(
        nx.cycle_graph(60), compute, None, None, 20, initial=(set(), b""), master=master, partitions=4
    )
    places = collections.Counter([tuple(nodes) for nodes, _ in found.values()])
    assert places.keys() == {("pi0",), ("pi1",)}


@pytest.mark.usefixtures("mesh")
def test_the_example():
    words = [sys.executable, str(EXAMPLES / "pregel_routes.py")]
    lines = subprocess.run(words, capture_output=True, text=True, check=True, timeout=120).stdout.splitlines()
    assert lines[:2] == ["Valjean: rank 0.075", "Myriel: rank 0.043, distance 5 by Valjean - Myriel"]


@pytest.mark.slow
@pytest.mark.parametrize("kills_leader", [False, pytest.param(True, marks=pytest.mark.soak)])
def test_killing_a_node_at_superstep_5_of_10_changes_nothing(host, kills_leader):
    """The first victim dies just after a checkpoint, and the second, the leader, between two."""
    own, *victims = start_nodes(host)
    graph = nx.relabel_nodes(nx.gnm_random_graph(300, 900, seed=1, directed=True), str)

    def mix(vertex, messages):
        rank = 0.15 + 0.85 * sum(messages) + 1e-6 * (vertex.aggregated("total") or 0)
        vertex.value = (rank + vertex.value[0] / 2, bytes(1000))  # too large to be kept by the leader
        vertex.aggregate("total", rank)
        vertex.send_to_neighbors(rank / (len(vertex.edges) + 1))

    def ten_supersteps(victim=None, **options):
        def master(step):
            if victim and step.superstep == 4:
                victim.kill()

        aggregators = {"total": operator.add}
        found = pregel.run(
            graph,
            mix,
            operator.add,
            aggregators,
            10,
            initial=(0, b""),
            master=master,
            partitions=3,
            **options,
        )
        return found, found.aggregated, found.messages

    with swarm.connect(home=own.home.root):
        undisturbed = ten_supersteps()
        assert ten_supersteps(victims[0]) == undisturbed
        if kills_leader:
            assert ten_supersteps(victims[1], checkpoint_every=3) == undisturbed
