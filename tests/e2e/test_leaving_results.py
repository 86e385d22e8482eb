"""A result of any size outlasts the node that made it."""

from __future__ import annotations

import json

import pytest

from tests.mesh_processes import Host, Node, agreed_leader, finished, finished_json, finished_well, wait_for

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
    job = finished_json(host.swarm("submit", "--no-workspace", "flow.json", "--detach", "--json", *at))["job"]
    wait_for(lambda: first.ask("job", {"job": job})["state"] == "done", 60.0, "the end of the job")
    wait_for(lambda: (large_objects(first), large_objects(second)) == (1, 1), 60.0, "the second copy")
    said = finished_well(host.swarm("leave", "--home", str(second.home.root)), LEAVING_S)
    assert said.endswith("has left\n"), "nothing is on its disk alone"
    finished_well(host.swarm("results", job, "--output", "found", *at), 60.0)
    (found,) = (host.folder / "found").iterdir()
    assert found.stat().st_size == SIZE
    assert begun.read_text() == "once\n", "nothing ran again"


@pytest.mark.slow
def test_a_single_copy_is_named_and_its_loss_fails_until_a_retry(host: Host) -> None:
    first, second = host.node("one", *ALONE, "--disk", "2MB"), host.node("two", *ALONE, "--tag", "roomy")
    second.join(first.join("--new")["invitation"])
    wait_for(lambda: agreed_leader([first, second]), 60.0, "two nodes that agree")
    (host.folder / "empty").mkdir()
    at, words = ("--home", str(first.home.root)), ("--no-stdin", "--working-dir", "empty", "--tag", "roomy")
    _, out, err = finished(host.swarm("submit", "--detach", *at, *words, "--command", "--", "seq", "700000"))
    assert "second copy" in err
    wait_for(
        lambda: [(one["state"], "has_one_copy" in one) for one in first.ask("jobs")] == [("done", True)], 60.0
    )
    second.kill()
    for path in second.home.store.iterdir():
        if path.stat().st_size > 2_000_000:
            path.unlink()
    second.join()
    wait_for(lambda: agreed_leader([first, second]), 60.0, "two nodes again")
    assert finished(host.swarm("attach", out.strip(), *at), 60.0)[:2] == (1, "")
    assert finished_well(host.swarm("retry", out.strip(), *at), 60.0).count("\n") == 700_000
