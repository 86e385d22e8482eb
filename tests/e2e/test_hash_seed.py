"""Tasks on all nodes agree on `hash`, whatever their owners' shells have set."""

import subprocess
import sys

import pytest

import swarm


def hash_of_word(seed):
    command = [sys.executable, "-c", "print(hash('word'))"]
    return int(subprocess.check_output(command, env={"PYTHONHASHSEED": seed}))


def test_a_joined_node_ignores_the_seed_of_its_shell(host):
    node = host.node("pi", "--cores=1", "--listen=127.0.0.1", "--no-multicast")
    node.begin("--new", environment={"PYTHONHASHSEED": "7"})
    node.wait_ready()
    with swarm.connect(home=node.home.root) as mesh:
        assert mesh.submit(hash, "word").result() == hash_of_word("0")


@pytest.mark.parametrize(("given", "seed"), [(None, "0"), ("7", "7")])
def test_the_hash_seed_of_executors(monkeypatch, given, seed):
    monkeypatch.setenv("PYTHONHASHSEED", seed)
    if given is None:
        monkeypatch.delenv("PYTHONHASHSEED")
    with swarm.local(nodes=1, cores=1) as mesh:
        assert mesh.submit(hash, "word").result() == hash_of_word(seed)
