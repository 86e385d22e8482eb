"""`--keep`, `swarm rm` and a full store, with real nodes whose jobs have been archived."""

from __future__ import annotations

import os
import re
import shutil

import pytest

from swarm.exec.ipc.wheels import WHEEL_FILES
from tests.e2e.test_files import ALONE, Laptop, job_in
from tests.mesh_processes import agreed_leader, free_port, wait_for

KEEP = "8 minutes"
"""So short that jobs are archived after 24 s."""


def wait_archived(node, job):
    """Only a job in memory has keepers of its record."""
    wait_for(lambda: not node.ask("job", {"job": job})["records"], 120.0, "the archive")


@pytest.mark.slow
def test_an_archived_job_is_fetched_retried_and_removed(host, tmp_path):
    words = (*ALONE, "--cores", "1", "--keep", KEEP)
    nodes = [host.node(name, *words, "--port", str(free_port())) for name in "ab"]
    nodes[1].join(nodes[0].join("--new")["invitation"])
    leader = wait_for(lambda: agreed_leader(nodes), 60.0, "two nodes that agree")
    (left,) = [node for node in nodes if node.name != leader]
    laptop = Laptop(host, left)
    line = f"echo note $0 >&2; [ $0 != 2 -o -e {tmp_path}/mended ] && head -c ${{0}}00000 /dev/zero > f$0"
    job = job_in(laptop.run("map", "--range", "1-3", "--", "sh", "-c", line, "{}", code=1)[1])
    logs = laptop.run("logs", job)
    assert logs[1] == "1 | note 1\n2 | note 2\n3 | note 3\n"
    wait_archived(left, job)
    for node in nodes:
        node.kill()
    left.begin()
    left.wait_ready()
    wait_for(lambda: agreed_leader([left], 1), 60.0, "the node that is left")
    wait_archived(left, job)

    assert laptop.run("logs", job) == logs
    assert "3 | note 3" in laptop.run("attach", job, "--save", "out", code=1)[1]
    assert {path: len(data) for path, data in laptop.files("out").items() if data} == {
        "f1": 100_000,
        "f3": 300_000,
    }
    (tmp_path / "mended").touch()
    err = laptop.run("retry", job, "--save", "out")[1]
    assert "runs 1 of 3 tasks again" in err
    assert "remove that job first" in laptop.run("rm", job, code=1)[1]
    assert laptop.run("rm", job_in(err), job)[0].count("is removed") == 2
    err = laptop.run("results", job, code=1)[1]
    assert re.search(r"expired on 20\d\d-\d\d-\d\d \d\d:\d\d UTC: they were removed with `swarm rm`", err)
    wait_for(lambda: not list(left.home.store.iterdir()), 30.0, "an empty store")


@pytest.mark.slow
def test_a_full_store_drops_fetched_results_and_keeps_older_ones_that_nobody_has(host):
    node = host.node("a", *ALONE, "--cores", "1", "--disk", "10M")
    node.join("--new")
    laptop = Laptop(host, node)
    words = ("map", "--range", "1-1", "--keep", KEEP)
    command = ("--", "sh", "-c", "head -c 3200000 /dev/urandom > f", "{}")
    detached = laptop.run(*words, "--detach", *command)[0].strip()
    saved = job_in(laptop.run(*words, "--save", "first", *command)[1])
    wait_archived(node, saved)
    laptop.run(*words, "--save", "second", *command)
    wait_for(lambda: saved not in [row["job"] for row in node.ask("jobs")], 60.0, "room")
    assert "had been fetched, and the store of a was full" in laptop.run("results", saved, code=1)[1]
    laptop.run("results", detached, "--save", "out")
    assert len(laptop.files("out")["f"]) == 3_200_000


GRAPH = """
import os, pathlib, sys, networkx, swarm
def write():
    pathlib.Path("raw").write_bytes(os.urandom(3_000_000))
graph = networkx.DiGraph()
graph.add_node("write", task=write)
with swarm.connect() as mesh:
    mesh.run_graph(graph).result()
print(os.path.getsize("raw"))
os.remove("raw")
"""


@pytest.mark.slow
def test_the_graphs_of_finished_scripts_make_room_for_an_output(host):
    node = host.node("a", *ALONE, "--cores", "1", "--disk", "8M")
    node.join("--new")
    laptop = Laptop(host, node)
    (host.folder / "project").mkdir()
    (host.folder / "project/dag.py").write_text(GRAPH)
    line = f"cd project; exec {host.python} -m swarm submit dag.py"
    for _ in range(4):
        process = host.spawn("sh", "-c", line, environment={"SWARM_MESH": laptop.invitation})
        out, err = process.communicate(timeout=120)
        assert (process.returncode, out) == (0, "3000000\n"), err
    assert node.count("node", "exec", "failed") == 0
    shutil.rmtree(node.home.store / "cache", ignore_errors=True)  # it has the layers of slow runs


@pytest.mark.slow
@pytest.mark.parametrize("damage", [lambda data: data[:500_000], lambda data: data[:-9] + b"x" * 9])
def test_a_damaged_pack_is_replaced_by_the_copy_of_another_node(host, damage):
    invitation = "--new"
    for name in "ab":
        node = host.node(name, "--cores=1", "--listen", "127.0.0.1", "--no-multicast")
        invitation = node.join(invitation).get("invitation", "")
    wait_for(lambda: agreed_leader(host.nodes))
    (host.folder / "project").mkdir()
    (host.folder / "project/table").write_bytes(table := os.urandom(1_000_000))
    (host.folder / "project/size.py").write_text("print(len(open('table', 'rb').read()))")

    def submit(name):
        words = f"submit --home {node.home.root} --tag node={name} size.py"
        line = f"cd project; exec {host.python} -m swarm {words}"
        out, err = host.spawn("sh", "-c", line).communicate(timeout=120)
        assert out == "1000000\n", err

    submit("a")
    submit("b")
    node.kill()
    (pack,) = [
        one for one in (node.home.root / "store").glob(f"{WHEEL_FILES}*") if table[-99:] in one.read_bytes()
    ]
    whole = pack.read_bytes()
    pack.unlink()
    pack.write_bytes(damage(whole))
    node.join()
    wait_for(lambda: agreed_leader(host.nodes))
    submit("b")
    assert pack.read_bytes() == whole
