"""Cores and memory that tasks ask for, on real nodes of four sizes: who runs where, together, or waits."""

from __future__ import annotations

import os
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import networkx
import pytest

import swarm
from tests.leaks import without_leaks
from tests.mesh_processes import Host, agreed_leader, wait_for

NODES = {"large": ("3", "2 GiB"), "middle": ("2", "1 GiB"), "small": ("2", "512 MiB"), "tiny": ("1", "256M")}
"""Cores and memory."""


@pytest.fixture(scope="module")
def mesh() -> Iterator[swarm.Mesh]:
    with without_leaks(Host()) as host:
        invitation = "--new"
        for name, (cores, memory) in NODES.items():
            sizes = ("--cores", cores, "--memory", memory)
            node = host.node(name, "--no-multicast", "--listen", "127.0.0.1", *sizes)
            invitation = node.join(invitation).get("invitation") or invitation
        wait_for(lambda: agreed_leader(host.nodes), what="one mesh")
        with swarm.connect(mesh=invitation) as opened:
            yield opened


def sleep(seconds: float) -> tuple[float, float]:
    """Return when it began and ended; all nodes have the same clock here."""
    began = time.monotonic()
    time.sleep(seconds)  # the work of the task
    return began, time.monotonic()


class Holder:
    """A task that holds what it asked for until it is let go."""

    def __init__(self, mesh: swarm.Mesh, file: Path, **options: Any) -> None:
        def hold(name: str) -> None:
            Path(name).write_text(os.environ["SWARM_NODE"])
            while Path(name).exists():
                time.sleep(0.01)  # only the file tells a task that it may end

        self._file = file
        self._future = mesh.submit(hold, str(file), timeout_s=120, **options)

    def node(self) -> str:
        """Return where it runs, "" while it waits."""
        return self._file.read_text() if self._file.exists() else ""

    def begun(self) -> str:
        return wait_for(self.node, what=f"the start of {self._file.name}")

    def let_go(self) -> None:
        self.begun()
        self._file.unlink()
        self._future.result(60)


@pytest.mark.parametrize(
    ("node", "cpus", "is_together"),
    [("tiny", (1, 1), False), ("middle", (1, 1), True), ("large", (1, 2), True), ("large", (2, 2), False)],
)
def test_two_tasks_run_together_where_the_cores_suffice(
    mesh: swarm.Mesh, tmp_path: Path, node: str, cpus: tuple[int, int], is_together: bool
) -> None:
    first = Holder(mesh, tmp_path / "first", cpus=cpus[0], tags=[f"node={node}"])
    first.begun()
    second = Holder(mesh, tmp_path / "second", cpus=cpus[1], tags=[f"node={node}"])
    if is_together:
        second.begun()
    else:
        time.sleep(0.5)  # in which it would have begun
        assert not second.node()
    first.let_go()
    second.let_go()


@pytest.mark.bench
@pytest.mark.parametrize(
    ("node", "cpus", "expected_s"), [("tiny", (1, 1), 2.0), ("middle", (1, 1), 1.0), ("large", (1, 2), 1.0)]
)
def test_what_two_tasks_of_a_second_take(
    mesh: swarm.Mesh, node: str, cpus: tuple[int, int], expected_s: float, capsys: pytest.CaptureFixture[str]
) -> None:
    took_s = []
    for _ in range(3):
        began = time.monotonic()
        mesh.gather([mesh.submit(sleep, 1.0, cpus=count, tags=[f"node={node}"]) for count in cpus], 60)
        took_s.append(time.monotonic() - began)
    with capsys.disabled():
        print(f"\ncpus={cpus} on {NODES[node][0]} cores:", *[f"{each:.3f} s" for each in took_s])
    assert sorted(took_s)[1] == pytest.approx(expected_s, abs=0.1)


def test_sizes_are_exact(mesh: swarm.Mesh) -> None:
    told = {row["name"]: row["memory"] for row in mesh.nodes()}
    assert told == {"large": 2**31, "middle": 2**30, "small": 2**29, "tiny": 256_000_000}


def test_no_task_lands_on_a_node_with_less_memory_than_it_asks_for(mesh: swarm.Mesh) -> None:
    def where() -> str:
        time.sleep(0.1)  # so that the others are full while the tiny one is idle
        return os.environ["SWARM_NODE"]

    assert "tiny" not in mesh.gather([mesh.submit(where, memory="512 MB") for _ in range(30)], 60)
    assert mesh.submit(where, memory="256 MB", tags=["node=tiny"]).result(60) == "tiny"


@pytest.mark.parametrize(
    ("options", "words"),
    [
        ({"memory": 2**31 + 1}, "bytes of memory of the 2147483649 asked for"),
        ({"memory": "100 MiB", "cpus": 3 + 1 / 16}, "3.0625"),
        ({"tags": ["room=attic"]}, "room=attic"),
        ({"tags": ["power=battery"]}, "power=battery"),
        ({"resources": {"gpu": 1}}, "0 gpu of the 1 asked for"),
    ],
)
def test_what_no_node_has_is_said(mesh: swarm.Mesh, options: dict[str, Any], words: str, time_limit) -> None:
    graph: networkx.DiGraph[str] = networkx.DiGraph()
    graph.add_node("wish", task=swarm.task(abs, 1, **options))
    began = time.monotonic()
    job = mesh.run_graph(graph)
    try:
        wait_for(lambda: words in str(mesh.call("job", {"job": job.id})["reason"]), what="the reason")
        assert time.monotonic() - began < time_limit(2.0)
    finally:
        job.cancel()


@pytest.mark.parametrize("rounds", [(2, 2), pytest.param((7, 6), marks=pytest.mark.soak)])
def test_nodes_are_filled_one_inside_the_other(
    mesh: swarm.Mesh, tmp_path: Path, rounds: tuple[int, int]
) -> None:
    """After Constellation's test of its limits: what fills a node goes there, and then nothing fits."""

    def holder(name: str, memory: str) -> Holder:
        return Holder(mesh, tmp_path / name, memory=memory)

    outer = [holder("outer", "2 GiB"), Holder(mesh, tmp_path / "rest", memory="256M", tags=["node=tiny"])]
    assert [each.begun() for each in outer] == ["large", "tiny"]
    for _ in range(rounds[0]):
        middle = holder("middle", "1 GiB")
        assert middle.begun() == "middle"
        for _ in range(rounds[1]):
            inner = holder("inner", "512 MiB")
            assert inner.begun() == "small"
            least = holder("least", "100 MiB")
            time.sleep(0.3)  # in which it would have begun: three nodes have a free core
            assert not least.node()
            inner.let_go()
            assert least.begun() == "small"
            least.let_go()
        middle.let_go()
    for each in outer:
        each.let_go()
