"""Temporary homes that nobody removed: the next start does, and only those."""

from __future__ import annotations

import os
import time
from pathlib import Path

import pytest

from swarm.client.local_nodes import ABANDONED_S, LocalNodes, sweep_homes
from swarm.home.directory import Home, HomeLock


def aged(path: Path) -> Path:
    long_ago = time.time() - 2 * ABANDONED_S
    os.utime(path, (long_ago, long_ago))
    return path


def test_abandoned_homes_are_swept(tmp_path: Path) -> None:
    for name in ("swarm-local-dead", "swarm-local-young", "swarm-local-running", "other"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "mesh").write_text("secret")
    lock = HomeLock(Home(tmp_path / "swarm-local-running"))
    lock.acquire()
    (tmp_path / "swarm-local-link").symlink_to(tmp_path / "other")
    for name in ("swarm-local-dead", "swarm-local-running", "other"):
        aged(tmp_path / name)
    assert sweep_homes(tmp_path) == 1
    left = sorted([path.name for path in tmp_path.iterdir()])
    assert left == ["other", "swarm-local-link", "swarm-local-running", "swarm-local-young"]
    assert (tmp_path / "other" / "mesh").exists()
    lock.release()


def test_a_forked_child_stops_no_nodes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    nodes = LocalNodes(1)
    nodes.homes = [Home(tmp_path / "home")]
    nodes.homes[0].root.mkdir()
    with monkeypatch.context() as child:
        child.setattr(os, "getpid", lambda: 1)
        nodes.stop()
    assert nodes.homes[0].root.exists()
    nodes.stop()
    assert not (tmp_path / "home").exists()


def test_a_single_tag_is_not_split_into_its_letters(tmp_path):
    nodes = LocalNodes(1, arguments="gpu")
    nodes.homes = [Home(tmp_path)]
    assert nodes._options(0).tag == ("gpu",)
