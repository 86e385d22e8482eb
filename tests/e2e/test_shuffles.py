"""Slices and groups on real nodes: results, what the leader sees, and the loss of a node."""

import heapq
import os
import signal
import time
from pathlib import Path

import networkx
import pytest

import swarm
from swarm.client.jobs.building.builder import JobBuilder
from swarm.client.jobs.building.pending import PendingTasks
from swarm.core.errors import ConfigError, GraphError
from swarm.shuffle import group
from tests.mesh_processes import wait_for


@pytest.fixture(scope="module")
def mesh():
    with swarm.local(nodes=2, cores=1, workspace=False) as opened:
        yield opened


def pieces(member, count, size=5000):
    return [f"{member}/{number}".encode().ljust(size) for number in range(count)]


def labels(values):
    return [value.strip().decode() for value in values]


def stored(mesh):
    return sorted(path.name for home in mesh.nodes_started.homes for path in home.store.glob("[!.]*"))


@pytest.fixture
def edges(monkeypatch):
    """Give the number of inputs that the mesh is told of, by task."""
    found, append = {}, JobBuilder._append

    def note(builder, pending, **more):
        index = append(builder, pending, **more)
        found[index] = len(pending.inputs) // 2
        return index

    monkeypatch.setattr(JobBuilder, "_append", note)
    return found


@pytest.mark.parametrize("size", [10, 5000])
def test_numbered_outputs_are_shuffled_through_one_group(mesh, edges, size):
    maps = [mesh.options(outputs=20).submit(pieces, member, 20, size) for member in range(5)]
    reduces = [mesh.submit(labels, [one[number] for one in maps]) for number in range(20)]
    assert {edges[one.task] for one in reduces} == {1}
    assert mesh.gather(reduces) == [[f"{member}/{number}" for member in range(5)] for number in range(20)]
    assert labels([maps[3].result(), maps[3][19].result()]) == ["3/0", "3/19"]
    mixed = mesh.submit(
        lambda a, b, c: labels([a, b.read_bytes(), c]), maps[0][1], swarm.as_file(maps[0][2]), maps[1]
    )
    assert mixed.result() == ["0/1", "0/2", "1/0"]


def test_slices_are_streams_of_records_or_bytes_and_go_with_their_futures(mesh):
    def write(member):
        yield iter(range(member, 300_000, 3))
        Path("part").write_bytes(bytes([member]) * 3_000_000)
        yield swarm.stage("part")
        yield iter(())
        yield {"member": member}

    def read(runs, files, empty, values):
        is_sorted = all(
            found == wanted for found, wanted in zip(heapq.merge(*runs), range(300_000), strict=True)
        )
        heads = [files.open(at).read(2) for at in range(len(files))]
        return is_sorted, heads, [len(one) for one in files], [list(one) for one in empty], values[-1], values

    before = stored(mesh)
    maps = [mesh.options(slices=4).submit(write, member) for member in range(3)]
    parts = group(maps)
    assert mesh.submit(read, *[parts[number] for number in range(4)]).result() == (
        True,
        [b"\0\0", b"\1\1", b"\2\2"],
        [3_000_000] * 3,
        [[], [], []],
        {"member": 2},
        [{"member": member} for member in range(3)],
    )
    assert maps[1].result() == list(range(1, 300_000, 3))
    with swarm.connect(home=mesh.nodes_started.homes[0].root) as other:
        shared = mesh.share(maps[2][3])
        assert (
            other.borrow(shared).result()
            == other.borrow(shared._replace(known=None)).result()
            == {"member": 2}
        )
    del maps, parts
    wait_for(lambda: len(set(stored(mesh)) - set(before)) == 1, what="only the shared result staying")


@pytest.mark.parametrize("count", [2, 20])
def test_the_future_of_one_output_keeps_it_when_the_task_has_ended(mesh, count):
    made = mesh.options(outputs=count).submit(pieces, "kept", count, 100_000)
    made.exception()
    second, task = made[1], made.task
    del made
    mesh.submit(int).result()
    assert second.job.table.is_wanted(task)
    assert mesh.submit(labels, [second]).result() == labels([second.result()]) == ["kept/1"]


def test_tasks_that_take_the_same_futures_share_a_group(mesh, edges):
    sizes = [
        1,
        100_000,
        *[60_000] * 20,
    ]  # in the description, in the store, and beyond the description's room
    shared = [mesh.submit(os.urandom, size) for size in sizes]
    own = [mesh.submit(bytes, size) for size in range(6)]
    found = [mesh.submit(lambda *values: list(map(len, values)), one, *shared) for one in own]
    assert [edges[one.task] for one in found] == [23, 2, 2, 2, 2, 2]
    assert mesh.gather(found) == [[size, *sizes] for size in range(6)]
    assert mesh.submit(lambda values: len(values[1]), group(shared)).result() == 100_000


def test_a_graph_shuffles_and_counts_only_its_nodes(mesh):
    graph, maps = networkx.DiGraph(), [f"map{member}" for member in range(16)]
    for name in maps:
        graph.add_node(name, task=swarm.task(pieces, name, 16, outputs=16))
    parts = group(map(swarm.result_of, maps))
    for number in range(4):
        graph.add_node(number, task=swarm.task(labels, parts[number]))
        graph.add_edges_from([(name, number) for name in maps])
    for name in ("x", "y", "z"):
        graph.add_node(name, task=lambda *values: len(values))
        graph.add_edges_from([(one, name) for one in maps])
    job = mesh.run_graph(graph)
    wanted = {number: [f"{name}/{number}" for name in maps] for number in range(4)}
    assert job.results() == {**wanted, "x": 16, "y": 16, "z": 16}
    assert job.job.counts[:3] == (23, 23, 0)


@pytest.mark.parametrize(
    "outputs", [1100, [f"named{number}" for number in range(1100)]], ids=["numbered", "named"]
)
def test_the_bytes_that_a_task_sends_inline_are_bounded(mesh, outputs):
    made = mesh.options(outputs=outputs).submit(pieces, 0, 1100, 60 * 1024)
    assert labels([made[1099].result()]) == ["0/1099"]
    outcomes = [made[number].outcome() for number in range(1100)]
    assert sum([one.size for one in outcomes if one.data is not None]) <= 65536
    assert mesh.submit(labels, [made[0], made[700]]).result() == ["0/0", "0/700"]


def test_a_failed_member_fails_the_readers_and_mistakes_are_named(mesh):
    def breaks():
        yield b"first"
        raise FileNotFoundError("no such block")

    maps = [mesh.options(slices=2).submit(pieces, 0, 2), mesh.options(slices=2).submit(breaks)]
    parts = group(maps)
    for _ in range(2):  # the second is submitted when the group has failed already
        with pytest.raises(swarm.TaskError, match="needs breaks, which failed"):
            mesh.submit(labels, parts[0]).result()
    with pytest.raises(FileNotFoundError, match="no such block"):
        maps[1].result()
    with pytest.raises(swarm.TaskError, match="should return 3 slices, got 2"):
        mesh.options(slices=3).submit(pieces, 0, 2).result()
    with pytest.raises(GraphError, match="'pieces' has 2 slices, so it has no slice 2"):
        mesh.submit(labels, parts[2])
    with pytest.raises(GraphError, match="has 2 slices; choose one"):
        mesh.submit(labels, parts)
    with pytest.raises(TypeError, match="not of a bytes"):
        group([b"value"])
    for options in ({"slices": 0}, {"slices": 2, "outputs": 2}, {"slices": 2, "quorum": 2}):
        with pytest.raises(ConfigError, match="slices"):
            mesh.options(**options)
    with pytest.raises(ConfigError, match="slices"):
        swarm.program(["true"], slices=2)


def test_cancelling_the_readers_lets_the_members_be_cancelled(mesh):
    maps = [mesh.options(slices=2).submit(time.sleep, 100) for _ in range(2)]
    readers = [mesh.submit(labels, group(maps)[number]) for number in range(2)]
    wait_for(lambda: maps[0].job.counts[3] == 2)
    assert all([one.cancel() for one in [*maps, *readers]])
    assert mesh.submit(abs, -1).result(60) == 1


def test_a_damaged_slice_is_made_again(mesh):
    made = mesh.options(slices=2).submit(pieces, "damaged", 2)
    made.exception()
    (path,) = [path for home in mesh.nodes_started.homes for path in home.store.glob(f"*.{made.task}.0")]
    path.chmod(0o644)
    with path.open("r+b") as file:
        file.write(b"X")
    assert mesh.submit(labels, group([made])[0]).result() == ["damaged/0"]


@pytest.mark.slow
def test_only_what_the_lost_leader_held_is_made_again(tmp_path):
    def write(member):
        with (tmp_path / str(member)).open("a") as file:
            file.write("ran ")
        time.sleep(0.1)
        return pieces(member, 4)

    with swarm.local(nodes=3, cores=1) as mesh:
        maps = [mesh.options(slices=4).submit(write, member) for member in range(9)]
        parts = group(maps)
        assert len(mesh.submit(labels, parts[0]).result()) == 9
        (leader,) = [row["name"] for row in mesh.nodes() if row["leader"]]
        lost = [member for member, one in enumerate(maps) if one.ran[0] == leader]
        assert 0 < len(lost) < 9
        wait_for(lambda: not mesh.engine.unaccepted_jobs())
        os.kill(next(one["pid"] for one in mesh.nodes_started.ready if one["name"] == leader), signal.SIGKILL)
        found = mesh.gather([mesh.submit(labels, parts[number]) for number in range(4)])
    assert found == [[f"{member}/{number}" for member in range(9)] for number in range(4)]
    assert [member for member in range(9) if (tmp_path / str(member)).read_text() != "ran "] == lost


def test_an_empty_group_is_an_empty_sequence(mesh):
    assert mesh.gather([mesh.submit(list, group([])), mesh.submit(len, group([])[3])]) == [[], 0]


def test_records_are_kept_as_they_were_yielded(mesh):
    def rows():
        row = {}
        for row["n"] in range(10):
            yield "key", row

    made = mesh.options(slices=1).submit(lambda: [rows()])
    assert [row["n"] for _, row in made.result()] == list(range(10))


@pytest.mark.gate
def test_a_task_with_very_many_inputs_has_them_in_bounded_groups(mesh, edges, monkeypatch):
    monkeypatch.setattr("swarm.client.jobs.building.groups.MEMBERS_MAX", 8)
    graph = networkx.DiGraph()
    graph.add_node("all", task=lambda *parts: [len(part) for part in parts])
    sizes = [100_000 if number % 7 == 0 else number for number in range(30)]
    for number, size in enumerate(sizes):
        graph.add_node(number, task=swarm.task(bytes, size))
        graph.add_edge(number, "all", argument=number)
    assert mesh.run_graph(graph).result() == sizes
    assert max(edges.values()) == 8
    parts = [mesh.submit(pieces, member, 1) for member in range(20)]
    assert mesh.submit(lambda found: found, [*parts, *parts]).result() == 2 * mesh.gather(parts)
    assert max(edges.values()) == 8


@pytest.mark.gate
def test_a_value_that_a_round_passes_to_every_part_is_sent_once_and_each_call_has_its_own(mesh, monkeypatch):
    def change(part, shared):
        shared[0] += part
        return shared[0], len(shared)

    sizes, append = [], PendingTasks.append
    parts = [mesh.submit(abs, number) for number in range(8)]
    monkeypatch.setattr(
        PendingTasks,
        "append",
        lambda pending, index, task: sizes.append(len(task.payload)) or append(pending, index, task),
    )
    for _ in range(2):  # the first round shows that there are rounds
        sizes.clear()
        shared = bytearray(b"\0" + os.urandom(2999))
        with mesh.engine.bunch():
            calls = [mesh.submit(change, part, shared) for part in parts]
        assert mesh.gather(calls) == [(number, 3000) for number in range(8)]
    assert len([size for size in sizes if size >= 3000]) == 1
