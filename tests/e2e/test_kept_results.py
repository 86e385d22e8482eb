"""Large results of an ended job outlive the death of every node at once."""

from __future__ import annotations

import sqlite3
from contextlib import closing
from typing import Any

import pytest

import swarm
from swarm.daemon.storage.kept_objects import STORE_TABLE
from swarm.exec.ipc.cached_files import marks_in
from tests.e2e.test_files import Laptop, job_in
from tests.mesh_processes import Host, Node, agreed_leader, finished_well, free_port, wait_for

ALONE = ("--no-multicast", "--listen", "127.0.0.1", "--cores", "1")
SIZE = 3_000_000
PROGRAM = f"""\
[[tasks]]
id = "large"
command = ["sh", "-c", "yes swarm | head -c {SIZE}"]
"""


def results_on_disk(node: Node) -> int:
    """How many objects a node will find again."""
    with closing(sqlite3.connect(f"file:{node.home.journal}?mode=ro", uri=True)) as journal:
        (count,) = journal.execute("SELECT count(*) FROM rows WHERE tab = ?", [STORE_TABLE]).fetchone()
    return int(count)


def test_results_are_there_after_every_node_was_killed_at_once(host: Host) -> None:
    # Ports of their own: on a busy host another mesh may take theirs while they are down.
    nodes = [host.node(name, *ALONE, "--port", str(free_port())) for name in ("one", "two")]
    invitation = nodes[0].join("--new")["invitation"]
    nodes[1].join(invitation)
    wait_for(lambda: agreed_leader(nodes), what="two nodes that agree")
    (host.folder / "job.toml").write_text(PROGRAM)
    home = ("--home", str(nodes[0].home.root))
    finished_well(host.swarm("submit", "--no-workspace", "job.toml", "--output", "first", *home))
    (first,) = (host.folder / "first").iterdir()
    assert first.stat().st_size == SIZE
    (row,) = nodes[0].ask("jobs")
    assert any(results_on_disk(node) for node in nodes), "it is on a disk before the job is done"
    for node in nodes:
        node.kill()
    for node in nodes:
        node.begin()
    for node in nodes:
        node.wait_ready()
    wait_for(lambda: agreed_leader(nodes), 60.0, "two nodes that agree again")

    def told() -> Any:
        return nodes[0].ask("job", {"job": row["job"]})["state"] == "done"

    wait_for(told, 60.0, "the job")
    finished_well(host.swarm("results", row["job"], "--output", "again", *home))
    assert (host.folder / "again" / first.name).read_bytes() == first.read_bytes()
    assert nodes[0].ask("job", {"job": row["job"]})["attempts"] == 1, "nothing ran again"
    with swarm.connect(home=nodes[0].home.root) as mesh:
        assert [each["state"] for each in mesh.jobs()] == ["done"]


FAILING = """
import os, random, sys
if os.path.exists("state"):
    sys.exit(print("resumed"))
print("x" * 2_000_000)
with open("state", "wb") as file:
    file.write(random.Random(1).randbytes(200_000))
sys.exit(3)
"""


@pytest.mark.slow
def test_the_files_output_and_checkpoint_of_a_failed_script_outlive_its_node(host: Host) -> None:
    first, second = nodes = [host.node(name, *ALONE) for name in ("one", "two")]
    first.join("--new")
    (host.folder / "work").mkdir()
    (host.folder / "work/job.py").write_text(FAILING)
    second.join(first.ask("invite")["invitation"])
    wait_for(lambda: agreed_leader(nodes), what="two nodes that agree")
    words = ("submit", "--no-stdin", "--working-dir", "work", "--checkpoint", "state", "work/job.py")
    printed, err = Laptop(host, first).run(*words, code=1)
    job, kinds = job_in(err), {".failed", ".resumable"}
    wait_for(lambda: all(kinds <= {mark.suffix for mark in marks_in(one.home.store)} for one in nodes), 120.0)
    ran_on = first.ask("job", {"job": job})["tasks_detail"][0]["node"]
    left, lost = sorted(nodes, key=lambda one: one.name == ran_on)
    lost.kill()
    wait_for(lambda: agreed_leader([left], 1), 60.0, "the node that is left")
    laptop = Laptop(host, left)
    assert (laptop.run("attach", job, "--save", "out", code=1)[0] == printed) is True
    assert list(map(len, laptop.files(f"out/swarm-{job}-failed").values())) == [200_000]
    assert laptop.run("retry", job)[0].removeprefix(printed)[:99] == "resumed\n"
