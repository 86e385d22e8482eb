"""What tasks print stays readable when their node dies, and what they print on the next one is shown."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

from tests.mesh_processes import (
    Host,
    agreed_leader,
    finished,
    finished_json,
    finished_well,
    is_running,
    wait_for,
    without_summary,
)

TICK = "echo tick 1 >&2; while [ ! -e {} ]; do sleep 0.1; done"


def test_logs_of_tasks_that_move_to_another_node(host: Host) -> None:
    first, second = [host.node(name, "--listen", "127.0.0.1", "--cores", "2") for name in ("one", "two")]
    first.join("--new", "--no-multicast")
    second.join(first.ask("invite")["invitation"], "--no-multicast")
    leader = wait_for(lambda: agreed_leader([first, second]), 60.0, "two nodes that agree")
    stays, goes = (first, second) if leader == "one" else (second, first)
    home = ["--home", str(stays.home.root)]
    end: Path = host.folder / "end"
    tasks = [{"id": f"t{number}", "command": ["sh", "-c", TICK.format(end)]} for number in range(4)]
    (host.folder / "work.json").write_text(json.dumps({"tasks": tasks}))
    job = finished_well(
        host.swarm("submit", "--no-workspace", "--detach", str(host.folder / "work.json"), *home)
    ).strip()

    def ticks() -> list[str]:
        rows = finished_json(host.swarm("logs", job, "--json", *home))
        return [str(row["node"]) for row in rows if row["data"] == "tick 1\n"]

    wait_for(lambda: len(ticks()) == 4, what="the first line of all tasks")
    assert len(set(ticks())) == 2, "each node runs two"
    follower = host.swarm("logs", "-f", job, *home)
    goes.kill()
    end.touch()
    code, out, err = finished(follower)
    assert (code, out) == (0, "")
    assert [line.partition(" | ")[2] for line in err.splitlines()] == ["tick 1"] * 6
    assert {line.partition(" | ")[0] for line in err.splitlines()} == {"t0", "t1", "t2", "t3"}
    assert len(ticks()) == 6, "four before the death of a node, and two after it"


SERVICE = """
import os, time
import swarm

@swarm.remote
def watch():
    print("watching in", os.getpid())
    while True:
        time.sleep(0.1)

with swarm.connect() as mesh:
    mesh.submit(watch()).result()
"""


def test_a_task_without_an_end_moves_when_its_node_leaves_and_runs_until_cancelled(host: Host) -> None:
    pair = [host.node(name, "--no-multicast", "--listen", "127.0.0.1", "--cores", "1") for name in "ab"]
    pair[1].join(pair[0].join("--new")["invitation"])
    wait_for(lambda: agreed_leader(pair), 60.0, "two nodes that agree")
    nodes = {node.ready["id"]: node for node in pair}
    invitation = pair[0].ask("invite")["invitation"]
    host.spawn(host.python, "-c", SERVICE, environment={"SWARM_MESH": invitation})
    job = wait_for(lambda: pair[0].ask("jobs"), what="its job")[0]["job"]

    def said_on(names: list[str]) -> list[tuple[str, int]]:
        rows = finished_json(host.swarm("logs", job, "--json", "--home", str(nodes[names[0]].home.root)))
        lines = [(row["node"], row["data"].split()) for row in rows if row["node"] in names]
        return [(name, int(words[2])) for name, words in lines]

    ((first, pid),) = wait_for(lambda: said_on(list(nodes)), what="its first line")
    finished_well(host.swarm("leave", "--timeout", "0", "--home", str(nodes.pop(first).home.root)))
    assert not is_running(pid)
    ((second, pid),) = wait_for(lambda: said_on(list(nodes)), what="its line on the other node")
    assert is_running(pid)
    nodes[second].ask("cancel", {"job": job})
    wait_for(lambda: not is_running(pid), what="its end")


PROGRAM = """
import sys
import swarm

def speak(number):
    print("task", number)
    print("unfinished", end="", file=sys.stderr)

with swarm.connect() as mesh:
    mesh.submit(speak, 1).result()
print("done")
"""
SHOWN = ["speak | task 1", "speak | unfinished"]


def test_what_submitted_functions_print_reaches_the_terminal(host: Host) -> None:
    node = host.node("one", "--no-multicast", "--listen", "127.0.0.1", "--cores", "2")
    node.join("--new")
    home = str(node.home.root)
    program = host.folder / "program.py"
    program.write_text(PROGRAM)
    submit = ("submit", "--home", home, str(program))
    assert shown(host.swarm(*submit)) == ("done\n", SHOWN)
    assert shown(host.swarm(*submit, "--no-task-output")) == ("done\n", [])
    here = {"SWARM_HOME": home}
    assert shown(host.spawn(host.python, str(program), environment=here)) == ("done\n", [])
    program.write_text(PROGRAM.replace("connect()", "connect(output=True)"))
    assert shown(host.spawn(host.python, str(program), environment=here)) == ("done\n", SHOWN)


def shown(process: subprocess.Popen[str]) -> tuple[str, list[str]]:
    """Return what a program that ends well wrote to stdout, and the lines of its stderr in order."""
    code, out, err = finished(process)
    assert code == 0, err
    return out, sorted((without_summary(err) if "submit" in process.args else err).splitlines())
