"""A submitted script loses its node, or runs on both sides of a partition, and ends with the right answer."""

from collections import Counter

import pytest

from swarm.net.security.invitation import new_secret
from tests.mesh_processes import agreed_leader, finished, new_invitation, wait_for
from tests.netns.lab import needs_lab, start_together

pytestmark = needs_lab()

QUICK = {f"quick{number}": 1 for number in range(6)}
# The hosts share a disk. Each run leaves a file there, and waits for those that the test makes.
SCRIPT = """
import socket, sys, time
from dataclasses import dataclass
from pathlib import Path
import networkx, swarm

PLACE, KIND = Path("RUNS"), sys.argv[1]

@dataclass
class Word:
    text: str

def note(name):
    (PLACE / f"{name} {socket.gethostname()} {time.monotonic_ns()}").touch()

def wait(name):
    while not (PLACE / name).exists():
        time.sleep(0.05)

def quick(word, salt):
    note(word.text)
    return word

def last(*words):
    note("last")
    wait("finish")
    with swarm.connect() as mesh:
        return mesh.submit(list, words).result()

note("started")
wait("submit")
words = [Word(name) for name in {f"quick{number}" for number in range(6)}]
salt = socket.gethostname() if KIND == "another graph" else __file__
if KIND == "commands":
    graph = networkx.DiGraph([("first", "last")])
    graph.add_node("first", command=f"echo True > first.txt; touch '{PLACE}/quick0 '$$")
    waiting = f"touch '{PLACE}/last '$$; until test -e {PLACE}/finish; do sleep 0.1; done"
    graph.add_node("last", command=f"{waiting}; cat first.txt > last.txt")
    with swarm.connect(workspace=True) as mesh:
        work = mesh.run_graph(graph)
        note("submitted")
        work.results()
    sys.exit(print(Path("last.txt").read_text()))
with swarm.connect() as mesh:
    if KIND == "futures":
        work = mesh.submit(last, *[swarm.task(quick, word, salt) for word in words])
    else:
        graph = networkx.DiGraph([(word.text, "last") for word in words])
        for word in words:
            graph.add_node(word.text, task=swarm.task(quick, word, salt))
        graph.add_node("last", task=last)
        work = mesh.run_graph(graph)
    note("submitted")
    print(work.result() == words)
"""


class Run:
    """A script that runs on the leader of three nodes, and waits for its last task on another."""

    def __init__(self, lab, kind):
        self.nodes, client, secret = lab.nodes(("a", "b", "c"), "--cores", "2"), lab.host(), new_secret()
        name = start_together(self.nodes, new_invitation("restarts", secret=secret)).leader
        self.leader = next(node for node in self.nodes if node.name == name)
        self.others = [node for node in self.nodes if node is not self.leader]
        self.place = client.folder / "runs"
        self.place.mkdir()
        (client.folder / "work").mkdir()
        (client.folder / "work/dag.py").write_text(SCRIPT.replace("RUNS", str(self.place)))
        self._set_paused(self.others, True)
        invitation = new_invitation("restarts", [node.address for node in self.nodes], secret)
        options = ["--unchecked"] * (kind == "commands")  # they leave files on the shared disk
        words = ["submit", "dag.py", *options, "--mesh", invitation, "--", kind]
        self.submit = client.spawn("env", "-C", "work", client.python, "-m", "swarm", *words)
        self.wait("started", 1)
        self._set_paused([self.leader], True)
        self._set_paused(self.others, False)
        (self.place / "submit").touch()
        self.wait("submitted", 1)
        self.wait("last", 1)

    def _set_paused(self, nodes, is_paused):
        for node in nodes:
            node.ask(
                *(("pause", {"seconds": 0, "finish": True}) if is_paused else ("resume", {"seconds": 0}))
            )

        def is_known():
            rows = {row["name"]: row for row in self.leader.ask("nodes")}
            return all(("paused" in rows[node.name]["reason"]) == is_paused for node in nodes)

        wait_for(is_known, 40.0, "the leader to know who computes")

    def runs(self, prefix):
        return Counter(path.name.split()[0] for path in self.place.glob(f"{prefix}* *"))

    def wait(self, name, count):
        wait_for(lambda: self.runs(name)[name] >= count or self.submit.poll() is not None, 40.0, name)
        assert self.submit.poll() is None, finished(self.submit)

    def work(self):
        """Return the rows of the jobs that the script has submitted, the oldest first."""
        rows = self.others[0].ask("jobs")
        script = next(row["job"] for row in rows if "script" in row)
        return [row for row in rows if row.get("parent") == script]

    def finish(self):
        """Let the last task end; return what the command said, and the states of the script's jobs."""
        (self.place / "finish").touch()
        code, out, err = finished(self.submit)
        assert (code, out.split()) == (0, ["True"]), err
        ended = ("done", "failed", "cancelled")
        wait_for(lambda: all(row["state"] in ended for row in self.others[0].ask("jobs")), 20.0, "all ends")
        return err, sorted(row["state"] for row in self.work())


@pytest.mark.parametrize("kind", [pytest.param("graph", marks=pytest.mark.gate), "futures", "commands"])
def test_the_work_of_a_script_outlives_the_node_that_runs_it_and_leads(lab, kind):
    run = Run(lab, kind)
    run.leader.kill()
    run.wait("submitted", 2)
    assert run.finish()[1] == ["done"]
    assert run.runs("quick") == ({"quick0": 1} if kind == "commands" else QUICK)
    assert len({path.name.split()[1] for path in run.place.glob("started *")}) == 2, "host names differ"


def test_the_old_graph_stops_when_the_restarted_script_builds_another(lab):
    run = Run(lab, "another graph")
    run.leader.kill()
    run.wait("submitted", 2)
    old = wait_for(lambda: [row for row in run.work() if row["state"] == "suspended"], 20.0, "a stop")[0]
    assert (old["is_abandoned"], old["tasks"]["running"]) == (True, 0)
    said, states = run.finish()
    assert states == ["cancelled", "done"]
    assert len([line for line in said.splitlines() if old["job"] in line]) == 1
    assert run.runs("quick") == dict.fromkeys(QUICK, 2)


def test_an_attempt_behind_a_partition_does_not_fail_the_first(lab):
    run = Run(lab, "another graph")
    lab.separate([run.others[1].host])
    run.wait("submitted", 2)
    lab.reunite()
    wait_for(lambda: agreed_leader(run.nodes), 60.0, "one mesh")
    wait_for(
        lambda: sorted(row["state"] for row in run.work()) == ["running", "suspended"], 60.0, "one graph"
    )
    assert run.finish()[1] == ["cancelled", "done"]
