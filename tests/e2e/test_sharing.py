"""A busy mesh of real nodes: fair shares, second copies of slow tasks, and why tasks wait."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

import pytest

import swarm
from swarm.core.errors import ConfigError
from tests.mesh_processes import (
    Host,
    Node,
    agreed_leader,
    finished,
    finished_json,
    finished_well,
    is_running,
    wait_for,
)

GATED = 'echo "$1" >> "$PLACE/started"; until test -e "$PLACE/end-$1" -o -e "$PLACE/end"; do sleep 0.1; done'
STALLS_ONCE = """
if test "$1" = slow; then
    if mkdir "$PLACE/first" 2> /dev/null; then echo $$ > "$PLACE/pid"; exec sleep 600; fi
    until test -e "$PLACE/go"; do sleep 0.1; done
fi
echo "$1"
"""


@pytest.fixture(scope="module")
def nodes() -> Iterator[list[Node]]:
    host = Host()
    try:
        options = ("--no-multicast", "--listen", "127.0.0.1", "--cores", "1")
        made = [host.node(name, *options) for name in ("one", "two", "three")]
        invitation = made[0].join("--new")["invitation"]
        for node in made[1:]:
            node.join(invitation)
        wait_for(lambda: agreed_leader(made), what="three nodes that agree")
        yield made
    finally:
        host.close()


def submit(node: Node, user: str, verb: str, *words: str) -> str:
    common = ["--detach", "--json", "--home", str(node.home.root), "--env", f"PLACE={node.host.folder}"]
    return str(finished_json(node.host.swarm(verb, *common, *words, environment={"LOGNAME": user}))["job"])


def rows_of(node: Node, job: str) -> dict[str, dict[str, Any]]:
    return {row["name"]: row for row in node.ask("job", {"job": job})["tasks_detail"]}


def test_a_second_user_takes_the_next_free_slot_and_is_told_why_it_waits(nodes: list[Node]) -> None:
    node, folder = nodes[0], nodes[0].host.folder
    (folder / "started").touch()

    def started() -> list[str]:
        return (folder / "started").read_text().split()

    anns = submit(
        node,
        "ann",
        "map",
        "--no-workspace",
        "--priority",
        "5",
        "--range",
        "1-12",
        "--",
        "sh",
        "-c",
        GATED,
        "sh",
        "{}",
    )
    wait_for(lambda: len(started()) == 3, what="a full mesh")
    tasks = [
        {"id": "first", "command": ["sh", "-c", GATED, "sh", "bob"]},
        {"id": "then", "command": ["true"], "needs": ["first"]},
        {"id": "film", "command": ["true"], "tags": ["camera"]},
    ]
    (folder / "bob.json").write_text(json.dumps({"tasks": tasks}))
    bobs = submit(nodes[1], "bob", "submit", "--no-workspace", "bob.json")
    wait_for(lambda: node.ask("job", {"job": anns})["tasks"]["running"] == 3, what="empty queues")

    home = ("--home", str(node.home.root))
    told = finished_json(node.host.swarm("job", bobs, "--json", *home))
    whys = {row["name"]: row["why"] for row in told["tasks_detail"]}
    assert whys["first"].startswith(f"waits for a free core; this job has 0 of 3, job {anns[:8]} of ann@")
    assert whys["first"].endswith("with priority 5 has 3")
    assert whys["then"] == "waits for first"
    assert whys["film"].endswith("it has no tag camera")
    table = finished_well(node.host.swarm("job", bobs, *home))
    assert all(why in table for why in whys.values())

    (folder / f"end-{started()[-1]}").touch()
    wait_for(lambda: len(started()) > 3, what="the next task")
    assert started()[3] == "bob"
    (folder / "end").touch()
    wait_for(lambda: node.ask("job", {"job": anns})["state"] == "done", what="the end of the first job")
    assert sorted(started()) == sorted(["bob", *map(str, range(1, 13))]), "nothing ran twice"
    node.ask("cancel", {"job": bobs})


def test_python_is_told_why_and_gets_the_result_of_the_copy(nodes: list[Node]) -> None:
    def stall_once(stalls: bool) -> str:
        import time

        if stalls and swarm.this_task().attempt == 1:  # its copy may begin sooner, in a warm executor
            time.sleep(600)
        return swarm.this_task().node

    with swarm.connect(home=nodes[0].home.root) as mesh:
        for name in ("one", "three", "two"):  # a cold node may be made to give the first attempt back
            pinned = mesh.options(tags=[f"node={name}"]).submit(stall_once, False)
            assert pinned.result(30) == name
        assert mesh.info(pinned)["why"] == "the only node that could run it"
        slow = mesh.options(speculative=True).submit(stall_once, True)
        winner = slow.result(30)
        info = mesh.info(slow)
        assert (info["node"], info["attempts"], info["why"]) == (winner, 2, "its second copy finished first")
        with pytest.raises(ConfigError, match="speculative is True or False, not 'yes'"):
            mesh.options(speculative="yes")


def test_a_script_is_not_copied(nodes: list[Node]) -> None:
    (nodes[0].host.folder / "script.py").touch()
    code, _, said = finished(nodes[0].host.swarm("submit", "--speculative", "script.py"))
    assert code == 2
    assert "mesh.options(speculative=True)" in said


def test_a_copy_wins_although_the_leader_dies_meanwhile(nodes: list[Node]) -> None:
    folder = nodes[0].host.folder
    (leader,) = [node for node in nodes if node.name == agreed_leader(nodes)]
    others = [node for node in nodes if node is not leader]
    (folder / "items").write_text("quick\nbrisk\nslow\n")
    words = ("--speculative", "--lines", "items", "--", "sh", "-c", STALLS_ONCE, "sh", "{}")
    job = submit(others[0], "ann", "map", "--no-workspace", *words)  # it waits for a file in this folder
    wait_for(lambda: "a second copy runs on" in rows_of(others[0], job)["slow"]["why"], what="a second copy")
    leader.kill()
    wait_for(lambda: agreed_leader(others) not in ("", leader.name), 60.0, "a new leader")
    (folder / "go").touch()
    wait_for(lambda: others[0].ask("job", {"job": job})["state"] == "done", 60.0, "the end of the job")
    told = finished_json(others[0].host.swarm("results", job, "--json", "--home", str(others[0].home.root)))
    assert "slow\\n" in json.dumps(told)
    wait_for(lambda: not is_running(int((folder / "pid").read_text())), what="the end of the first run")
