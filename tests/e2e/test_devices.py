"""The lasting list of devices, and looking after a node from another machine."""

from __future__ import annotations

import json
import signal
import urllib.error
import urllib.request

import pytest

from swarm import __version__
from swarm.home.directory import running_pid
from swarm.home.mesh_file import read_ring
from tests.mesh_processes import agreed_leader, events, finished, finished_well, free_port, wait_for

pytestmark = pytest.mark.slow

GRAPH = """
import time, networkx, swarm

def outlast_the_drain():
    time.sleep(25)
    return 7

graph = networkx.DiGraph()
graph.add_node("only", task=swarm.task(outlast_the_drain, tags=["node=worker"]))
with swarm.connect() as mesh:
    print(mesh.run_graph(graph).results())
"""


def start(host, **options):
    """Start a mesh with a node for each keyword; return the nodes and the invitation."""
    nodes, invitation = [], "--new"
    for name, own in options.items():
        place = ("--no-multicast", "--listen", "127.0.0.1", "--port", str(free_port()))
        nodes.append(host.node(name, *place, "--cores", "1", *own))
        invitation = nodes[-1].join(invitation).get("invitation", invitation)
    agreed_leader(nodes)
    return nodes, invitation


def on(node, *words):
    return node.host.swarm(*words, "--home", str(node.home.root))


def answer(process):
    return json.loads(finished_well(process))


def devices(node):
    return {row["name"]: row for row in node.ask("nodes", {"absent": True})}


@pytest.mark.gate
def test_a_device_that_gossip_has_forgotten_is_shown_and_can_be_removed_and_invited_again(host):
    (first, lost, asleep), _ = start(host, first=(), lost=(), asleep=())
    wait_for(
        lambda: b"asleep" in read_ring(first.home) and b"lost" in read_ring(first.home), what="its write"
    )
    for node in (first, lost, asleep):
        node.kill()
    first.join()
    assert [row["name"] for row in first.ask("nodes")] == ["first"]
    rows = {row["name"]: row for row in answer(on(first, "nodes", "--json"))}
    assert (rows["lost"]["state"], rows["lost"]["version"]) == ("dead", __version__)
    assert rows["lost"].keys() == rows["first"].keys()
    assert rows["lost"]["last_seen"] <= rows["first"]["last_seen"]
    assert "absent   lost (lost, swarm" in finished_well(on(first, "status"))
    code, report, _ = finished(on(first, "doctor", "--json", "--seconds", "1"))
    assert code == 1
    assert [finding["code"] for finding in json.loads(report)["findings"]].count("device_absent") == 2

    rotated = answer(on(first, "key", "rotate", "--without", "lost", "--json"))
    assert [row["name"] for row in rotated["absent"]] == ["asleep"]
    first.kill()
    for node in (first, lost, asleep):
        node.join()
    wait_for(lambda: devices(first)["asleep"]["state"] == "alive", 60, "the return of the other")
    assert sorted(devices(first)) == ["asleep", "first"]
    wait_for(lambda: first.count("keys", "hints_ignored") > 0, what="a sign of the removed one")
    assert len(lost.ask("key_list")["keys"]) == 1

    lost.kill()
    lost.join(first.ask("invite")["invitation"])
    wait_for(lambda: first.count("keys", "known") == 2, 60, "its readmission")


@pytest.mark.gate
def test_an_owner_without_a_node_looks_after_one_and_removes_another(host):
    (first, attic, cellar), invitation = start(host, first=(), attic=(), cellar=())
    finished_well(host.swarm("login", invitation))
    finished_well(on(attic, "pause"))
    assert answer(host.swarm("resume", "--on", "attic", "--json"))["mode"] == "auto"
    assert "attic is not computing" in finished_well(host.swarm("pause", "1h", "--on", "attic,cellar"))
    assert cellar.ask("policy")["mode"] == "never"
    rules = answer(host.swarm("policy", "--on", "attic", "set", "cpu=50", "--json"))["rules"]
    assert [rule["rule"] for rule in rules if rule["source"] == "set"] == ["cpu"]
    assert finished(host.swarm("policy", "set", "cpu=0", "--on", "attic"))[0] == 2
    assert finished(host.swarm("pause", "--on", "nobody"))[0] == 2
    assert first.ask("policy")["mode"] == "auto"

    told = finished_well(host.swarm("events", "--on", "attic", "--json", "-n", "500")).splitlines()
    changes = [event for event in map(json.loads, told) if event["event"] == "node_changed"]
    assert [event["change"] for event in changes] == ["pause", "resume", "pause", "policy_set"]
    assert ["@" in event["by"] for event in changes] == [False, True, True, True]
    report = json.loads(finished(host.swarm("doctor", "--on", "attic", "--json", "--seconds", "1"))[1])
    assert "no_node" not in [finding["code"] for finding in report["findings"]]

    assert answer(host.swarm("leave", "--on", "attic", "--json")) == {"pid": attic.pid, "stopped": True}
    wait_for(lambda: running_pid(attic.home) is None, what="its end")
    assert finished(host.swarm("resume", "--on", "attic"))[0] == 3
    rotated = answer(host.swarm("key", "rotate", "--without", "attic", "--json"))
    assert "invitation" not in rotated
    assert sorted(row["name"] for row in answer(host.swarm("nodes", "--json"))) == ["cellar", "first"]


def test_nobody_gains_a_power(host):
    (host.folder / "signed").mkdir(mode=0o700)
    (host.folder / "signed/swarm.toml").write_text(f'[trusted-keys]\nana = "{"ab" * 32}"\n')
    (plain, *protected), invitation = start(host, plain=(), signed=(), idle=("--cores", "0"))
    client = plain.ask("invite", {"client": True})["invitation"]
    refused = [("leave",), ("policy",), ("policy", "set", "cpu=50"), ("doctor",), ("resume", "--always")]
    for words in refused:
        assert finished(host.swarm(*words, "--on", "plain", "--mesh", client))[0] == 4, words
    for node in protected:
        for words in [("pause",), ("leave",), ("policy", "set", "cpu=50")]:
            assert finished(host.swarm(*words, "--on", node.name, "--mesh", invitation))[0] == 4, words
        assert events(node, "node_changed") == []
    for name, mesh in [("plain", client), ("signed", invitation)]:
        told = finished_well(host.swarm("events", "--on", name, "--mesh", mesh, "--json")).splitlines()
        assert {json.loads(line)["event"].split("_")[0] for line in told} <= {"member", "leader", "daemon"}

    # As through `swarm 9p`: a client may pause a plain node, but not end its owner's pause.
    assert answer(host.swarm("pause", "--on", "plain", "--mesh", client, "--json"))["mode"] == "never"
    assert answer(host.swarm("resume", "--on", "plain", "--mesh", client, "--json"))["mode"] == "auto"
    finished_well(host.swarm("pause", "--on", "plain", "--mesh", invitation))
    assert finished(host.swarm("resume", "--on", "plain", "--mesh", client))[0] == 4
    assert answer(on(protected[0], "pause", "--on", "signed", "--json"))["mode"] == "never"


def test_the_dashboard_pauses_and_resumes(host):
    (first, attic), _ = start(host, first=(), attic=())
    dashboard = on(first, "dashboard", "--no-open", "--port", "0")
    base, _, token = dashboard.stdout.readline().strip().partition("?")

    def post(action, node):
        body = json.dumps({"node": node}).encode()
        request = urllib.request.Request(
            f"{base}api/{action}?{token}", body, {"content-type": "application/json"}
        )
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as response:
            return response.status

    for action, mode in [("pause", "never"), ("resume", "auto")]:
        assert post(action, attic.ready["id"]) == 200
        assert attic.ask("policy")["mode"] == mode
    with pytest.raises(urllib.error.HTTPError, match="404") as refusal:
        post("pause", "nobody")
    refusal.value.close()
    dashboard.send_signal(signal.SIGINT)
    finished(dashboard)


def test_a_reboot_says_what_its_drain_waits_for(host):
    (host.folder / "attic").mkdir(mode=0o700)
    (host.folder / "attic/swarm.toml").write_text('[maintenance]\nreboot = ["false"]\n')
    (first, attic), _ = start(host, first=(), attic=("--cores", "2"))
    end = host.folder / "end"
    script = f"until [ -e {end} ]; do sleep 0.2; done"
    waiting = host.swarm("run", "--home", str(first.home.root), "--on", "attic", "--", "sh", "-c", script)
    wait_for(lambda: attic.ask("status")["running"], 60, "the task")
    reboot = on(first, "reboot", "--on", "attic")
    assert "attic waits for 1 task to end" in reboot.stderr.readline()
    end.touch()
    finished_well(waiting)
    assert finished(reboot)[0] == 1, "its command for a reboot fails"


def test_a_restart_changes_options_in_the_same_process(host):
    (node,), _ = start(host, node=())
    assert finished(on(node, "join", "--restart", "--cores", "many"))[0] == 2
    assert answer(on(node, "join", "--restart", "--tag", "shelf", "--json"))["pid"] == node.pid
    assert "shelf" in devices(node)["node"]["tags"]
    other = host.node("other", "--no-multicast", "--listen", "127.0.0.1")
    other.join("--new")
    assert finished(on(node, "join", "--restart", "--port", str(other.ready["port"])))[0] == 1
    assert node.ask("ping")["port"] == node.ready["port"], "it runs as before"
    assert "shelf" in devices(node)["node"]["tags"]


def test_a_failed_restart_names_its_cause_under_a_supervisor(host):
    (node, other), _ = start(host, node=(), other=())
    finished_well(on(node, "stop"))
    on(node, "join", "--foreground")  # whose standard error is not the node's log
    wait_for(node.home.ready.exists, what="its start")
    code, _, errors = finished(on(node, "join", "--restart", "--port", str(other.ready["port"])))
    assert (code, "is in use" in errors, '"event"' in errors) == (1, True, False), errors


@pytest.mark.parametrize("can_move", [True, False])
def test_a_drain_moves_a_script_that_only_waits_or_says_what_it_waits_for(host, can_move):
    (worker, *hosts), _ = start(host, worker=(), left=("--tag", "scripts"), right=("--tag", "scripts"))
    (host.folder / "project").mkdir()
    (host.folder / "project/graph.py").write_text(GRAPH)
    options = ["--home", str(worker.home.root), "--tag", "scripts" if can_move else "node=left"]
    submit = host.swarm("submit", *options, "project/graph.py")
    wait_for(lambda: worker.ask("status")["running"], 60, "the graph")
    (leaving,) = [node for node in hosts if node.ask("status")["running"]]
    leave = on(worker, "leave", "--on", leaving.name)
    if can_move:
        finished_well(leave)
    else:
        assert "left waits for 1 task to end: graph.py" in leave.stderr.readline()
    code, output, errors = finished(submit)
    assert (code, output) == (0, "{'only': 7}\n"), errors
    assert ("it is leaving" in errors) == can_move
    assert len(events(leaving, "scripts_moved")) == can_move
    if not can_move:
        finished_well(leave)
