"""A node of the last release without lent calls joins during a session, and leads or serves it."""

import os
import signal

import pytest

from tests.mesh_processes import Host, agreed_leader, finished_json, free_port, wait_for
from tests.release.recorded import environment_of

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

CLIENT = """
import json, os, pathlib, sys, time, swarm

def sample(text, gate):
    while gate and not os.path.exists(gate):
        time.sleep(0.05)
    return text[:8] + os.urandom(10_000)

def same(value):
    return value

attached, gate = map(pathlib.Path, sys.argv[1:])
texts = [os.urandom(20_000) for _ in range(40)]
with swarm.connect() as mesh:
    done = [mesh.submit(sample, text, "") for text in texts[:20]]
    read = mesh.gather(done)
    waiting = [mesh.submit(sample, text, str(gate)) for text in texts[20:]]
    both = mesh.submit(same, done + waiting)
    while mesh.engine.unaccepted_jobs():
        time.sleep(0.05)
    lent = sum(len(calls.payloads) for calls in mesh.engine.session.lent_calls.values())
    while not gate.exists():
        (attached / mesh.engine.session.node_name).touch()
        time.sleep(0.05)
    later = mesh.gather(waiting)
    found = {
        "lent": lent > 30,
        "answers": [one[:8] for one in read + later] == [text[:8] for text in texts],
        "unchanged": both.result() == mesh.submit(same, done + waiting).result() == read + later,
    }
print(json.dumps(found))
"""


@pytest.fixture
def host():
    made = Host()
    yield made
    made.close()


@pytest.mark.parametrize("leader", ["old", "new"])
def test_lent_calls_wait_for_the_upgrade_of_an_older_node_and_say_so(host, tmp_path, leader):
    new, old = [
        host.node(name, *f"--no-multicast --listen 127.0.0.1 --port {free_port()} --cores 1".split())
        for name in ("new", "old")
    ]
    new.begin("--new")
    invitation = new.wait_ready()["invitation"]
    script, gate = host.folder / "client.py", tmp_path / "gate"
    script.write_text(CLIENT)
    variables = {"SWARM_HOME": str(new.home.root)}
    client = host.spawn(host.python, str(script), str(tmp_path), str(gate), environment=variables)
    wait_for(lambda: (tmp_path / "new").exists() or client.poll() is not None, 60)

    old.begin(invitation, environment=environment_of("0.4.0", tmp_path))
    old.wait_ready()
    wait_for(lambda: agreed_leader([new, old]) == "new", 60)
    wait_for(lambda: old.ask("jobs"), 60)
    new.kill()
    wait_for(lambda: agreed_leader([old]) == "old" and (tmp_path / "old").exists(), 60)
    counter = old.ask("status")["ballot"][0]
    paused = [client.pid, old.pid] if leader == "new" else []  # the client too, or it would go over to `new`
    for pid in paused:
        os.kill(pid, signal.SIGSTOP)
    new.join("--peer", f"127.0.0.1:{old.address[1]}")  # it may have died before it wrote down its members
    wait_for(lambda: agreed_leader([new], 1 if paused else 2) == leader, 60)
    while paused and new.ask("status")["ballot"][0] <= counter:  # the random ids would decide a tie
        new.kill()
        new.join("--peer", f"127.0.0.1:{old.address[1]}")
        wait_for(lambda: agreed_leader([new], 1) == "new", 60)
    for pid in reversed(paused):
        os.kill(pid, signal.SIGCONT)
    wait_for(lambda: agreed_leader([new, old]) == leader, 60)
    gate.touch()
    assert any("large calls" in line for line in map(os.fsdecode, client.stderr))
    old.kill()
    old.join()
    assert finished_json(client, 90) == {"lent": True, "answers": True, "unchanged": True}
