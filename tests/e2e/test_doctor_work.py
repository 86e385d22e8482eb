"""`swarm doctor --work` tells a healthy node from one that has a faulty program and cannot trace."""

from __future__ import annotations

import json
import os
import shutil

import pytest

from tests.e2e.test_files import ALONE
from tests.e2e.test_laptop_apart import Laptop
from tests.leaks import without_leaks
from tests.mesh_processes import Host, agreed_leader, wait_for

pytestmark = pytest.mark.slow


@pytest.mark.timeout(600)
def test_each_node_is_judged_by_its_own_results(tmp_path, monkeypatch):
    (tmp_path / "tr").write_text(
        f'#!/bin/sh\n[ -z "$IS_FAULTY" ] || exec cat\nexec {shutil.which("tr")} "$@"\n'
    )
    (tmp_path / "tr").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    nodes = {"healthy": {}, "faulty": {"IS_FAULTY": "1", "SWARM_WATCH_OPENS": "0"}}
    with without_leaks(Host()) as host:
        invitation = "--new"
        for name, variables in nodes.items():
            (node := host.node(name, *ALONE, "--cores", "1")).begin(invitation, environment=variables)
            invitation = node.wait_ready().get("invitation") or invitation
        wait_for(lambda: agreed_leader(host.nodes), 60.0, "nodes that agree")
        laptop = Laptop(host, tmp_path, "")
        report = json.loads(laptop.run("doctor", "--work", "--json", code=1)[0])
        assert "'absent'" in laptop.run("doctor", "--work", "--on", "absent", code=2)[1]
    trials = {row["name"]: {one["work"]: one for one in row["trials"]} for row in report["nodes"]}
    assert {name: [one["status"] for one in own.values()] for name, own in trials.items()} == {
        "healthy": ["ok"] * 5,
        "faulty": ["wrong", "unsupported", "wrong", "ok", "unsupported"],
    }, report
    assert (report["problems"], "out/a.txt" in trials["faulty"]["map"]["reason"]) == (2, True)
