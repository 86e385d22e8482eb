"""Generators, progress and own executors in a real mesh, from the submitter's side."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

import swarm
from tests.integration.exec.test_own_executors import SCRIPT
from tests.mesh_processes import (
    Host,
    Node,
    agreed_leader,
    descendants,
    finished_json,
    finished_well,
    wait_for,
)

ALONE = ("--no-multicast", "--listen", "127.0.0.1", "--cores", "1")


@pytest.fixture
def nodes(host: Host) -> list[Node]:
    """One node that clients use, and two that work and have an own executor."""
    made = [host.node("front", *ALONE)]
    made += [host.node(name, *ALONE, "--tag", "role=worker") for name in ("left", "right")]
    (host.folder / "own.py").write_text(SCRIPT)
    for node in made[1:]:
        node.home.root.mkdir()
        node.home.config.write_text(
            f"[executors.own]\ncommand = ['{sys.executable}', '{host.folder}/own.py']\n"
        )
    invitation = made[0].join("--new")["invitation"]
    for node in made[1:]:
        node.begin(invitation)
    for node in made[1:]:
        node.wait_ready()
    wait_for(lambda: agreed_leader(made), what="three nodes that agree")
    return made


def test_streams_progress_and_own_executors(host: Host, nodes: list[Node]) -> None:
    folder = str(host.folder)

    def gated(count: int) -> Iterator[int]:
        """Make item n when there is a file of that name."""
        import os
        import time

        Path(folder, "pid").write_text(str(os.getpid()))
        for number in range(count):
            while not Path(folder, str(number)).exists():
                time.sleep(0.01)  # what is waited for is made by another process
            swarm.progress(number / count, f"item {number}")
            yield number
        print("printed", flush=True)

    with swarm.connect(home=nodes[0].home.root) as mesh:
        future = mesh.submit(gated, 4, tags=["role=worker"])
        items = future.stream(timeout=60)
        for number in range(2):
            Path(folder, str(number)).touch()
            assert next(items) == number, "an item comes before the next one can be made"
        wait_for(lambda: future.progress == (0.25, "item 1"), what="progress")
        job = mesh.jobs()[0]["job"]
        (row,) = [row for row in mesh.call("job", {"job": job})["tasks_detail"] if row["state"] == "running"]
        assert (row["progress"], row["doing"]) == (0.25, "item 1")
        assert "25% item 1" in finished_well(host.swarm("job", job, "--home", str(nodes[0].home.root)))

        pid = int(Path(folder, "pid").read_text())
        runner = next(node for node in nodes if pid in descendants(node.pid))
        runner.kill()
        Path(folder, "2").touch()
        assert next(items) == 2, "the task began again on the other node, and nothing comes twice"
        Path(folder, "3").touch()
        assert list(items) == [3]
        assert future.result(60) == [0, 1, 2, 3]
        logs = finished_json(host.swarm("logs", job, "--json", "--home", str(nodes[0].home.root)))
        assert [row["data"] for row in logs] == ["printed\n"], "items and progress are no text"

        own = swarm.executor("own")
        echo = mesh.submit(own.call("echo", b"one", mesh.put("two"), outputs=2))
        assert (echo.result(60), echo[1].result(60)) == (b"one", b"two")
    rows = {row["name"]: row["tags"] for row in mesh_rows(host, nodes[0])}
    assert "executor=own" in rows["left"]
    assert "executor=own" not in rows["front"]


def mesh_rows(host: Host, node: Node) -> list[dict[str, Any]]:
    rows: list[dict[str, Any]] = finished_json(host.swarm("nodes", "--json", "--home", str(node.home.root)))
    return rows
