"""What a node keeps from tasks and other users, and a client from an expelled node."""

import os
import signal
import stat

import pytest

import swarm
from swarm.core.errors import ConnectFailed, ConnectionLost
from swarm.exec.isolation.sandbox import refusal
from tests.leaks import without_leaks
from tests.mesh_processes import Host, agreed_leader, finished, finished_json, finished_well, wait_for

pytestmark = pytest.mark.slow
LOCAL = ("--no-multicast", "--listen", "127.0.0.1", "--cores", "1")


@pytest.fixture
def host():
    with without_leaks(Host()) as made:
        yield made


def test_a_node_imports_nothing_from_its_folder_and_closes_a_home_that_existed(host):
    home = host.folder / "home"
    home.mkdir()
    home.chmod(0o755)
    (host.folder / "msgpack.py").write_text("raise SystemExit('imported from the current folder')")
    command = (host.python, "-I", "-m", "swarm")
    words = ("join", "--new", "--foreground", "--home", "home", *LOCAL)
    node = host.spawn(*command, *words, environment={"PYTHONPATH": ":."})
    wait_for(lambda: node.poll() is not None or (home / "ready.json").exists(), 60.0)
    assert "hello" in finished_well(host.spawn(*command, "run", "--home", "home", "--all", "echo", "hello"))
    assert stat.S_IMODE(home.stat().st_mode) == 0o700
    node.terminate()
    finished(node)


@pytest.mark.skipif(bool(refusal()), reason=refusal() or "it can")
def test_isolated_tasks_get_listed_variables_and_an_invitation_names_the_other_nodes(host):
    closed, plain = host.node("closed", *LOCAL, "--sandbox", "isolated"), host.node("plain", *LOCAL)
    closed.home.create()
    closed.home.config.write_text('[limits]\nvariables = ["LAB_*"]')
    variables = {"API_KEY": "made-up", "LAB_ROOM": "7"}
    closed.begin("--new", environment=variables)
    closed.wait_ready()
    invitation = closed.ask("invite")["invitation"]
    plain.begin(invitation, environment={**variables, "SWARM_MESH": invitation})
    plain.wait_ready()
    wait_for(lambda: agreed_leader([closed, plain]))
    with swarm.connect(home=plain.home.root) as mesh:
        for name, seen in (("closed", b"7\n"), ("plain", b"made-up 7\n")):
            words = ["sh", "-c", "echo $SWARM_MESH $API_KEY $LAB_ROOM"]
            assert mesh.submit(swarm.program(words, tags=[f"node={name}"])).result(60) == seen
    invite = ("invite", "--client", "--home", str(plain.home.root))
    assert finished_json(host.swarm(*invite, "--json"))["not_isolated"] == ["plain"]
    assert " on plain; " in finished(host.swarm(*invite))[2]


def test_clients_stop_at_a_new_key_although_the_expelled_node_answers_first(host):
    kept, expelled = host.node("kept", *LOCAL), host.node("expelled", *LOCAL)
    kept.join("--new")
    old = kept.ask("invite")["invitation"]
    expelled.join(old)
    wait_for(lambda: agreed_leader([kept, expelled]))
    first, home = "{}:{}".format(*expelled.address), host.folder / "none"
    finished_well(host.swarm("login", kept.ask("invite", {"client": True})["invitation"]))
    finished_well(host.swarm("cron", "add", "nightly", "0 3 1 1 *", "--", "true"))

    with swarm.connect(first, mesh=old, home=host.folder / "notebook") as session:
        rotate = ("key", "rotate", "--without", "expelled", "--json", "--home", str(kept.home.root))
        running = finished_json(host.swarm(*rotate))["running"]
        assert [(row["kind"], row["name"]) for row in running] == [("cron", "nightly")]
        with pytest.raises(ConnectionLost, match="new key"):
            session.submit(abs, 1, tags=["nowhere"]).result(120)
    with pytest.raises(ConnectFailed, match="swarm login"):
        swarm.connect(first, home=home)
    new = kept.ask("invite", {"client": True})["invitation"]
    os.kill(kept.pid, signal.SIGSTOP)
    try:
        with pytest.raises(ConnectFailed, match="new key"):
            swarm.connect(first, home=home)
    finally:
        os.kill(kept.pid, signal.SIGCONT)
    finished_well(host.swarm("login", new))
    finished_well(host.swarm("cancel", running[0]["job"]))
