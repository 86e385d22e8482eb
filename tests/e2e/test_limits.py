"""Limits end to end: the error says what was exceeded, the rest of a workflow goes on, output is bounded."""

from __future__ import annotations

import json
import sys
from typing import Any

import pytest

import swarm
from swarm.exec.isolation.limits import MIB
from swarm.exec.isolation.sandbox import refusal
from swarm.exec.worker.config import ExecConfig
from tests.mesh_processes import (
    HAS_PROC,
    Host,
    Node,
    finished,
    finished_json,
    finished_well,
    proportional_bytes,
)

pytestmark = pytest.mark.skipif(not HAS_PROC, reason="the watchdog reads /proc")

GREEDY = "import time; kept = b'x' * 120_000_000; time.sleep(60)"
PRINTED_MB = 50


def started(host: Host, *options: str) -> Node:
    """Return a running node of two cores."""
    made = host.node("node", "--no-multicast", "--listen", "127.0.0.1", "--cores", "2", *options)
    made.join("--new")
    return made


def test_a_workflow_goes_on_without_the_tasks_that_took_too_much(host: Host) -> None:
    node = started(host)
    home = ["--home", str(node.home.root)]
    tasks = [
        {"id": "greedy", "command": [sys.executable, "-c", GREEDY], "memory": "30M"},
        {"id": "after", "command": ["true"], "needs": ["greedy"]},
        {"id": "writer", "command": ["head", "-c", "20000000", "/dev/zero"], "disk": "5M"},
        {"id": "one", "command": ["sh", "-c", "sleep 0.5; echo one"]},
        {"id": "two", "command": ["cat"], "stdin": "task:one"},
    ]
    file, saved = host.folder / "work.json", host.folder / "saved"
    file.write_text(json.dumps({"on_error": "continue", "tasks": tasks}))
    code, out, err = finished(
        host.swarm("submit", "--no-workspace", str(file), "--json", "-o", str(saved), *home)
    )
    assert code == 1, err
    told = json.loads(out.splitlines()[-1])
    assert told["results"] == {"two": "one\n"}
    assert [path.read_text() for path in saved.iterdir()] == ["one\n"]
    detail = finished_json(host.swarm("job", told["job"], "--json", *home))["tasks_detail"]
    rows: dict[str, dict[str, Any]] = {row["name"]: row for row in detail}
    assert {name: row["state"] for name, row in rows.items() if row["state"] == "done"} == {
        "one": "done",
        "two": "done",
    }
    assert "the task used more than its memory of 30 MB (it had " in rows["greedy"]["error"]
    assert "the task wrote a file of more than 5 MB" in rows["writer"]["error"]
    assert rows["greedy"]["attempts"] == 1, "it is the task's error, not that of an executor that was lost"


def test_printing_without_end_fills_neither_memory_nor_disk(host: Host) -> None:
    node = started(host)
    home = ["--home", str(node.home.root)]
    finished_well(host.swarm("submit", "--command", *home, "--", "true"))
    before = proportional_bytes(node.pid)
    count = PRINTED_MB * MIB
    out = finished_well(host.swarm("submit", "--command", *home, "--", "head", "-c", str(count), "/dev/zero"))
    bound = ExecConfig().output_bytes_max
    assert len(out) == count
    assert proportional_bytes(node.pid) - before < 4 * bound
    size = sum([path.stat().st_size for path in node.home.root.rglob("*") if path.is_file()])
    assert size < count + 2 * bound  # the result, and a bounded log
    code, _, err = finished(
        host.swarm("submit", "--command", *home, "--", "head", "-c", "1000000000", "/dev/zero")
    )
    assert code == 1
    assert "the task printed more than 250 MB, the limit of this node" in err
    with swarm.connect(home=node.home.root) as mesh:
        flood = mesh.submit(exec, "for _ in range(1000): print('x' * 1_000_000)", {})
        behind = mesh.map(abs, range(20))
        with pytest.raises(swarm.TaskError, match="the task printed more than 250 MB"):
            flood.result(60)
        assert mesh.info(flood)["attempts"] == 1
        assert mesh.gather(behind) == list(range(20))


@pytest.mark.soak  # a fault of the node is tried again for half a minute
def test_a_node_stores_nothing_in_what_its_owner_wants_free(host: Host) -> None:
    node = host.node("node", "--no-multicast", "--listen", "127.0.0.1", "--disk", "50%")
    node.home.create()
    node.home.config.write_text('[limits]\ndisk-free = "100%"')
    node.join("--new")
    with swarm.connect(home=node.home.root) as mesh:
        assert mesh.submit(bytes, 1).result(60) == bytes(1)
        with pytest.raises(swarm.SwarmError, match="room for 0"):
            mesh.submit(bytes, MIB).result(60)
        with pytest.raises(swarm.SwarmError, match=r"room|full"):
            mesh.submit(len, mesh.put(bytes(MIB))).result(60)


SCRIPT = """
import os, sys
from pathlib import Path
import swarm
from swarm.core.errors import SwarmError
from swarm.home.api_client import call_local
from swarm.home.directory import Home

node, guests = Home(Path(sys.argv[1])), Home(Path(os.environ["SWARM_HOME"]))
for place in (node.mesh, node.root / "node.key", node.root, Path(sys.argv[2].removeprefix("node:"))):
    try:
        list(place.iterdir()) if place.is_dir() else place.read_bytes()
    except PermissionError:
        print("hidden")
for op in ("invite", "stop"):
    try:
        call_local(guests, op)
    except SwarmError as error:
        print(error)
print(call_local(guests, "ping")["name"])
with swarm.connect() as mesh:
    print(mesh.submit(sum, [1, 2, 3]).result(60))
"""


@pytest.mark.skipif(bool(refusal()), reason=refusal() or "it can")
def test_an_isolated_script_is_a_client_and_sees_no_secret(host: Host) -> None:
    node = started(host, "--sandbox", "isolated")
    (host.folder / "job.py").write_text(SCRIPT)
    words = [str(host.folder / "job.py"), "--", str(node.home.root), f"node:{host.folder}"]
    # A folder as an argument, or a path into this one, would mean the workspace and not the node's disk.
    below = ("sh", "-c", 'mkdir project && cd project && exec "$@"', "sh", host.python, "-m", "swarm")
    out = finished_well(host.spawn(*below, "submit", "--home", str(node.home.root), *words))
    refused = [f"a task may not ask this node for {op!r}" for op in ("invite", "stop")]
    assert out.splitlines() == ["hidden"] * 4 + refused + ["node", "6"]
