"""Quorums on three real nodes, one of which computes wrongly."""

from __future__ import annotations

import dataclasses
import json

import numpy as np
import pytest

import swarm
from swarm.validators import close_to
from tests.mesh_processes import Host, agreed_leader, finished, finished_json, finished_well, wait_for


@pytest.fixture(scope="module")
def nodes():
    host = Host()
    try:
        options = ("--no-multicast", "--listen", "127.0.0.1", "--cores", "1")
        made = [host.node(name, *options) for name in ("one", "two", "three")]
        invitation = made[0].join("--new")["invitation"]
        for node in made[1:]:
            node.join(invitation)
        wait_for(lambda: agreed_leader(made), 60.0, "three nodes that agree")
        yield made
    finally:
        host.close()


def run(node, verb, *words):
    return node.host.swarm(verb, "--home", str(node.home.root), *words)


def test_equal_values_agree_and_others_say_who_answered_what(nodes):
    @dataclasses.dataclass
    class Counts:
        by_name: dict

    def shuffled():
        names = sorted(["one", "two", "three"], key=lambda name: name != swarm.this_task().node)
        return Counts({name: len(name) for name in names})

    def noisy(size):
        return np.ones(size) * (1 + 1e-13 * sum(swarm.this_task().node.encode()))

    with swarm.connect(home=nodes[0].home.root) as mesh:
        twice = mesh.options(quorum=2)
        assert twice.submit(shuffled).result(120).by_name == {"one": 3, "two": 3, "three": 5}
        large = twice.options(quorum=3, compare=close_to(1e-9)).submit(noisy, 50_000)
        assert mesh.submit(np.sum, large).result(120) == pytest.approx(50_000)
        with pytest.raises(swarm.TaskFailed, match="no 2 results agree") as raised:
            twice.submit(lambda: swarm.this_task().node).result(120)
        assert all(f"{node.name} answered '{node.name}'" in str(raised.value) for node in nodes)
        with pytest.raises(ZeroDivisionError):
            twice.submit(divmod, 1, 0).result(120)


def test_every_node_shows_the_credit_of_all(nodes):
    with swarm.connect(home=nodes[0].home.root) as mesh:
        mesh.options(quorum=3).submit(sum, range(100_000)).result(120)

    def has_all(node):
        rows = finished_json(run(node, "credit", "--json"))
        return len([row for row in rows if row["total"] > row["recent"] > 0]) == 3

    for node in nodes:
        wait_for(lambda node=node: has_all(node), 60.0, "credit for three nodes")


def test_commands_and_workflows_take_a_quorum(nodes):
    node, folder = nodes[0], nodes[0].host.folder
    (folder / "flow").mkdir()
    (folder / "flow" / "first.py").write_text(
        "import sys\nsys.exit(len({open(path).readline() for path in sys.argv[1:]}) - 1)\n"
    )
    (folder / "flow" / "flow.toml").write_text(
        '[[tasks]]\nid = "a"\ncommand = ["sh", "-c", "echo same; echo $$"]\n'
        'quorum = 2\ncompare = "first.py"\n'
    )
    assert "same" in json.dumps(finished_json(run(node, "submit", "--json", "flow/flow.toml")))
    (folder / "items").write_text("1\n2\n")
    words = ("--quorum", "3", "--tolerance", "1e-3", "--lines", "items", "--", "sh", "-c", "echo {}.00000$$")
    assert "2.00000" in finished_well(run(node, "map", *words))
    code, _, said = finished(run(node, "submit", "--quorum", "2", "--command", "--", "sh", "-c", "echo $$"))
    assert (code, "no 2 results agree" in said) == (1, True), said


def test_every_answer_is_right_although_the_leader_dies_and_the_faulty_node_is_named(nodes):
    (leader,) = [node for node in nodes if node.name == agreed_leader(nodes)]
    sound, faulty = [node for node in nodes if node is not leader]
    gate, name = nodes[0].host.folder / "gate", faulty.name
    reached = gate.with_name("reached")

    def square(number):
        import time

        while number >= 10 and not gate.exists():
            reached.touch()
            time.sleep(0.05)
        return number * number + (swarm.this_task().node == name)

    def row():
        return next(one for one in sound.ask("nodes") if one["name"] == name)

    with swarm.connect(home=sound.home.root) as mesh:
        # These end first: the run that outvotes a wrong result must not queue behind one at the gate.
        squares = []

        def is_caught():
            squares[:] = mesh.options(quorum=2).map(square, range(10))
            assert [future.result(120) for future in squares] == [number * number for number in range(10)]
            return row()["record"]["invalid"]

        wait_for(is_caught, 120.0, "a wrong result")
        squares += mesh.options(quorum=2).map(square, range(10, 20))
        total = mesh.options(quorum=2).submit(sum, squares)
        wait_for(reached.exists, 120.0, "a task at the gate")
        leader.kill()
        wait_for(lambda: agreed_leader([sound, faulty]) not in ("", leader.name), 60.0, "a new leader")
        wait_for(lambda: "wrong results" in row()["reason"], 60.0, "the new leader's suspicion")
        listed = finished_well(run(sound, "nodes", "--wide"))
        assert [line.split()[0] for line in listed.splitlines() if "wrong" in line] == [name]
        gate.touch()
        leader.join()  # the other two cannot agree
        assert [future.result(120) for future in squares] == [number * number for number in range(20)]
        assert total.result(120) == 2470
    assert [one["name"] for one in sound.ask("nodes") if one["record"]["invalid"]] == [name]
