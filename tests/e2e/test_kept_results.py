"""Large results of an ended job outlive the death of every node at once."""

from __future__ import annotations

import sqlite3
from contextlib import closing
from typing import Any

import swarm
from swarm.daemon.storage.kept_objects import STORE_TABLE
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
    finished_well(host.swarm("submit", "job.toml", "--output", "first", *home))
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
