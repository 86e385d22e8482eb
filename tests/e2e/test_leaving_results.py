"""A result of any size outlasts the node that made it."""

from __future__ import annotations

import json

from tests.mesh_processes import Host, Node, agreed_leader, finished_json, finished_well, wait_for

ALONE = ("--no-multicast", "--listen", "127.0.0.1", "--cores", "1")
SIZE = 70_000_000
LEAVING_S = 120.0


def large_objects(node: Node) -> int:
    """Return how many objects as large as the result a node has."""
    return sum(path.stat().st_size == SIZE for path in node.home.store.glob("*"))


def test_a_large_result_is_there_after_its_maker_left(host: Host) -> None:
    first, second = host.node("one", *ALONE), host.node("two", *ALONE)
    second.join(first.join("--new")["invitation"])
    wait_for(lambda: agreed_leader([first, second]), 60.0, "two nodes that agree")
    begun = host.folder / "begun"
    line = f"echo once >> {begun}; yes swarm | head -c {SIZE}"
    row = {"id": "large", "command": ["sh", "-c", line], "tags": ["node=two"]}
    (host.folder / "flow.json").write_text(json.dumps({"tasks": [row]}))
    at = ("--home", str(first.home.root))
    job = finished_json(host.swarm("submit", "flow.json", "--detach", "--json", *at))["job"]
    wait_for(lambda: first.ask("job", {"job": job})["state"] == "done", 60.0, "the end of the job")
    wait_for(lambda: (large_objects(first), large_objects(second)) == (1, 1), 60.0, "the second copy")
    said = finished_well(host.swarm("leave", "--home", str(second.home.root)), LEAVING_S)
    assert said.endswith("has left\n"), "nothing is on its disk alone"
    finished_well(host.swarm("results", job, "--output", "found", *at), 60.0)
    (found,) = (host.folder / "found").iterdir()
    assert found.stat().st_size == SIZE
    assert begun.read_text() == "once\n", "nothing ran again"
