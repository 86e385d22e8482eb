"""Nodes that have one name are called NAME-ID wherever a name is shown, and in their tasks."""

import re

import pytest

import swarm
from tests.mesh_processes import finished, finished_json, finished_well, wait_for

LOCAL = ("--no-multicast", "--listen", "127.0.0.1", "--cores", "1")


@pytest.mark.slow
def test_namesakes_are_apart_for_as_long_as_both_are_there(host):
    first, second = host.node("first", *LOCAL), host.node("second", *LOCAL)
    first.name = second.name = "pi"
    invitation, home = first.join("--new")["invitation"], f"--home={first.home.root}"

    def command(*words):
        return host.swarm(words[0], home, *words[1:])

    with swarm.connect(mesh=invitation) as mesh:

        def where(tag):
            return mesh.submit(lambda: swarm.this_task().node, tags=[tag]).result(60)

        assert where("node=pi") == "pi"  # its executor is older than the namesake
        second.join(invitation)
        names = sorted(f"pi-{node.ready['id'][:8]}" for node in (first, second))
        for node in (first, second):
            wait_for(lambda node=node: sorted(row["name"] for row in node.ask("nodes")) == names)
        assert [where(f"node={name}") for name in names] == names
        assert first.ask("status")["leader"] in names

        code, out, error = finished(command("run", "--on", "pi", "--", "echo", "hi"))
        assert (code, out, [name in error for name in names]) == (2, "", [True, True])
        out = finished_well(command("run", "--on", "node=pi", "--", "sh", "-c", "echo $SWARM_NODE"))
        assert sorted(re.findall(r"pi-\w+", out)) == sorted(names * 2)

        for words in (("nodes",), ("ps",)):
            shown = finished_well(command(*words))
            assert not re.search(r"(?<![=\w])pi(?![-\w])", shown), shown

        finished_json(host.swarm("stop", "--json", f"--home={second.home.root}"))
        wait_for(lambda: "pi" in [row["name"] for row in mesh.nodes()])
        assert where(f"node=pi-{first.ready['id'][:8]}") == "pi"
        assert finished_well(command("run", "--on", "pi", "--", "echo", "hi")).split()[-1] == "hi"
