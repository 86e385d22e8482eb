"""Jobs from a host that is no member, while nodes of the mesh are killed."""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Iterator
from typing import Any

import pytest

from swarm.net.security.invitation import new_secret
from tests.leaks import without_leaks
from tests.mesh_processes import (
    COMMAND_TIMEOUT_S,
    EXAMPLES,
    Node,
    agreed_leader,
    finished,
    finished_json,
    finished_well,
    new_invitation,
    wait_for,
)
from tests.netns.lab import CROWDED, Lab, NamespaceHost, needs_lab, start_together

pytestmark = needs_lab()

NAMES = ("a", "b", "c")
TASKS = 48
TASK_S = 0.2
SUMS = -(-TASKS // 8) + 1
ANSWER = sum([number * number for number in range(TASKS)])
FAILOVER_WITHIN_S = 4.0 * CROWDED
RUNS_LOST_MAX = 6
"""Squares that run once more when one of three nodes dies, each of one core: at least ten were done by then.
That node ran one and may not have told of its last; the others may give back what they are about to begin."""

# Submits squares and sums of them; tells which node it is attached to, before and after. Each run of a task
# leaves a file in the folder RUNS: the hosts share the disk, and no leader counts what ran under all leaders.
PROGRAM = f"""
import json, os, time
import swarm

def square(number):
    open(os.path.join("RUNS", f"{{number}}-{{os.getpid()}}-{{time.monotonic_ns()}}"), "x").close()
    time.sleep({TASK_S})  # taking so long is the task
    return number * number

def total(*numbers):
    return sum(numbers)

with swarm.connect() as mesh:
    print(json.dumps({{"attached": mesh.status()["name"]}}), flush=True)
    squares = mesh.map(square, range({TASKS}))
    sums = [mesh.submit(total, *squares[at : at + 8]) for at in range(0, {TASKS}, 8)]
    answer = mesh.submit(total, *sums).result(timeout=100)
    print(json.dumps({{"attached": mesh.status()["name"], "answer": answer}}), flush=True)
"""


class Mesh:
    """Three nodes of one core each that agree, and a host beside them that is no member.

    Attributes:
        leader: the node that leads.
        client: the host beside them.
        runs: folder with a file for each run of a square.
    """

    def __init__(self, lab: Lab) -> None:
        self.nodes = lab.nodes(NAMES, "--cores", "1")
        self.secret = new_secret()
        timing = start_together(self.nodes, new_invitation("jobs", secret=self.secret))
        self.leader = self.nodes[NAMES.index(timing.leader)]
        self.client: NamespaceHost = lab.host()
        self.runs = self.client.folder / "runs"
        self.runs.mkdir()
        (self.client.folder / "program.py").write_text(PROGRAM.replace("RUNS", str(self.runs)))

    def invitation(self, *nodes: Node) -> str:
        """Return an invitation with the addresses of some nodes only."""
        return new_invitation("jobs", [node.address for node in nodes], self.secret)

    def followers(self) -> list[Node]:
        return [node for node in self.nodes if node is not self.leader]

    def others(self, dead: Node) -> list[Node]:
        return [node for node in self.nodes if node is not dead]


@pytest.fixture
def mesh() -> Iterator[Mesh]:
    with without_leaks(Lab()) as lab:
        yield Mesh(lab)


def job_rows(node: Node) -> list[dict[str, Any]]:
    rows = node.ask("jobs")
    assert isinstance(rows, list)
    return rows


def check_spread(mesh: Mesh, node: Node) -> None:
    """Check that every node ran tasks of the largest job."""
    assert [other.name for other in mesh.nodes if not other.count("node", "exec", "done")] == []
    job = max(job_rows(node), key=lambda row: int(row["tasks"]["total"]))["job"]
    detail = finished_json(mesh.client.swarm("job", job, "--json", "--mesh", mesh.invitation(node)))
    assert detail["state"] == "done"
    assert {row["node"] for row in detail["tasks_detail"]} == set(NAMES)


def test_wordcount_from_a_host_that_is_no_member(mesh: Mesh) -> None:
    """The corpus is read inside the mesh; its answer is checked against a single process by the example."""
    words = ["submit", str(EXAMPLES / "wordcount.py"), "--json", "--mesh", mesh.invitation(mesh.nodes[1])]
    # So that each node has an executor already: the start of one may take as long as all the counting.
    finished_well(mesh.client.swarm("run", "--all", "--mesh", mesh.invitation(mesh.nodes[1]), "--", "true"))
    code, out, err = finished(mesh.client.swarm(*words))
    assert code == 0, err
    report = json.loads(out)
    assert (report["state"], report["tasks"]) == ("done", {"total": 1, "done": 1, "failed": 0})
    assert "the same as counted by this process alone: yes" in err
    assert float(err.split(" MB of text")[0].splitlines()[-1]) >= 20
    check_spread(mesh, mesh.nodes[1])


def test_every_way_to_name_the_mesh(mesh: Mesh) -> None:
    """By option, variable and login, and by an invitation without an address: somebody answers a call."""
    invitation = mesh.invitation(mesh.nodes[1])
    for_clients = mesh.nodes[1].ask("invite", {"client": True})["invitation"]
    home = {"SWARM_HOME": str(mesh.client.folder / "mine")}
    login = mesh.client.swarm("login", for_clients, "--json", environment=home)
    assert finished_json(login) == {"mesh": "jobs", "client": True}
    command = ["submit", "--json", "--command"]
    ways: list[tuple[list[str], dict[str, str]]] = [
        ([*command, "--mesh", invitation], {}),
        ([*command, "--mesh", for_clients], {}),
        (command, {"SWARM_MESH": invitation}),
        (command, {"SWARM_MESH": mesh.invitation()}),
        (command, home),
    ]
    started = [
        mesh.client.swarm(*words, "--", "sh", "-c", "echo from within", environment=environment)
        for words, environment in ways
    ]
    for process in started:
        code, out, err = finished(process)
        assert code == 0, err
        assert err == "from within\n"
        assert json.loads(out)["state"] == "done"


@pytest.mark.gate
@pytest.mark.parametrize("victim", ["worker", "leader", "attached", "attached leader"])
def test_a_node_is_killed_in_mid_job(mesh: Mesh, victim: str, record_property: Any, time_limit) -> None:
    attached = mesh.leader if victim in ("worker", "attached leader") else mesh.followers()[0]
    dead = {
        "worker": mesh.followers()[0],
        "leader": mesh.leader,
        "attached": attached,
        "attached leader": mesh.leader,
    }[victim]
    started_at = time.monotonic()
    program = mesh.client.spawn(
        sys.executable, "program.py", environment={"SWARM_MESH": mesh.invitation(attached)}
    )
    assert program.stdout is not None
    assert json.loads(program.stdout.readline()) == {"attached": attached.name}
    survivors = mesh.others(dead)
    wait_for(lambda: any(row["tasks"]["done"] >= 10 for row in job_rows(survivors[0])), 20.0, "10 done tasks")
    killed_at = dead.kill()
    gone_s = time.monotonic() - killed_at
    leader = wait_for(lambda: agreed_leader(survivors, 2), 20.0, "a leader of those that are left")
    led_s = time.monotonic() - killed_at
    report = finished_json(program)
    took_s = time.monotonic() - started_at
    print(
        f"{victim}: gone in {gone_s:.2f} s, {leader} leads {led_s:.2f} s after the kill, job: {took_s:.2f} s"
    )
    record_property("led_again_s", round(led_s, 3))
    record_property("job_s", round(took_s, 3))
    assert report["answer"] == ANSWER
    assert (report["attached"] == attached.name) == (dead is not attached)
    assert led_s < time_limit(FAILOVER_WITHIN_S)
    row = max(job_rows(survivors[0]), key=lambda row: int(row["tasks"]["total"]))
    assert row["state"] == "done"
    assert row["tasks"] == {"total": TASKS + SUMS, "done": TASKS + SUMS, "failed": 0, "running": 0}
    runs = [path.name.partition("-")[0] for path in mesh.runs.iterdir()]
    print(f"{victim}: {len(runs)} runs of {TASKS} squares")
    assert len(set(runs)) == TASKS
    assert len(runs) <= TASKS + RUNS_LOST_MAX, "what was done is not done again"
    assert row["attempts"] >= TASKS + SUMS, "a later leader counts what ran under the one before"


def test_the_node_that_runs_the_script_is_killed(mesh: Mesh) -> None:
    submitted = mesh.client.swarm("submit", "program.py", "--json", "--mesh", mesh.invitation(*mesh.nodes))

    def inner() -> bool:
        return any(row["tasks"]["total"] > 1 and row["tasks"]["done"] >= 6 for row in job_rows(mesh.leader))

    wait_for(inner, COMMAND_TIMEOUT_S, "6 done tasks")
    script = next(row for row in job_rows(mesh.leader) if row["tasks"]["total"] == 1)
    detail = mesh.leader.ask("job", {"job": script["job"]})
    runner = next(node for node in mesh.nodes if node.name == detail["tasks_detail"][0]["node"])
    runner.kill()
    code, out, err = finished(submitted)
    assert code == 0, err
    assert json.loads(out)["state"] == "done"
    assert err.count('"attached"') == 3, "what the first attempt said before it died, and all of the second"
    printed = [line for line in err.splitlines() if not line.startswith("swarm: ")]
    assert json.loads(printed[-1])["answer"] == ANSWER


def test_a_job_that_was_left_is_done_when_its_node_died(mesh: Mesh) -> None:
    """Acknowledged means: it ends, whoever dies, the node that took it and the leader first."""
    words = ["submit", "program.py", "--detach", "--json", "--mesh", mesh.invitation(mesh.leader)]
    job = finished_json(mesh.client.swarm(*words))["job"]
    mesh.leader.kill()
    other = mesh.invitation(*mesh.followers())
    followed = mesh.client.swarm("logs", "--follow", job, "--mesh", other)
    # The log also warns of the files that the squares write outside their folders.
    lines = [line for line in finished_well(followed).splitlines() if not line.startswith("swarm: ")]
    assert json.loads(lines[-1])["answer"] == ANSWER
    told = finished_json(mesh.client.swarm("job", job, "--json", "--mesh", other))
    assert told["state"] == "done"


def test_a_dead_node_comes_back_and_works(mesh: Mesh) -> None:
    dead = mesh.followers()[0]
    dead.kill()
    wait_for(lambda: agreed_leader(mesh.others(dead), 2), 20.0, "two nodes without the third")
    dead.join()
    wait_for(lambda: agreed_leader(mesh.nodes), 20.0, "three nodes again")
    assert dead.ask("status")["node"] == dead.ready["id"]
    said = finished_well(
        mesh.client.swarm("run", "--all", "--mesh", mesh.invitation(dead), "--", "echo", "here")
    )
    assert sorted(said.split()) == sorted(" | here ".join([*NAMES, ""]).split())
