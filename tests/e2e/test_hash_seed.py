"""Tasks on all nodes agree on `hash`, unless a node is told otherwise."""

import subprocess
import sys

import pytest

import swarm


@pytest.mark.parametrize(("given", "seed"), [(None, "0"), ("7", "7")])
def test_the_hash_seed_of_executors(monkeypatch, given, seed):
    monkeypatch.setenv("PYTHONHASHSEED", seed)
    right = int(subprocess.check_output([sys.executable, "-c", "print(hash('word'))"]))
    if given is None:
        monkeypatch.delenv("PYTHONHASHSEED")
    with swarm.local(nodes=1, cores=1) as mesh:
        assert mesh.submit(hash, "word").result() == right
