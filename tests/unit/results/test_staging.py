"""Staging changes nothing, and a commit neither tears nor truncates."""

from __future__ import annotations

import contextlib
import errno
import os
import resource
import stat
import subprocess
import sys

import pytest

from swarm.adapter.returned_files import save_files
from swarm.client.specs.incoming_writes import IncomingWrites
from swarm.errors import SwarmError
from swarm.results.saver import Saver
from swarm.results.sources import Source
from swarm.results.staging import Staged, StagingArea
from swarm.serialization.folders.directories import pack_directory, write_mapping
from swarm.trees.originals import APPENDED, DELETED, Original, digest_and_size

FILE = stat.S_IFREG | 0o644


@pytest.fixture(autouse=True)
def home(tmp_path_factory, monkeypatch):
    monkeypatch.setenv("SWARM_HOME", str(tmp_path_factory.mktemp("home")))


@contextlib.contextmanager
def staging(root):
    with StagingArea(root) as area:
        yield Staged(area)


@contextlib.contextmanager
def appending(root, data):
    with staging(root) as staged:
        staged.add("log", FILE, [data])
        staged.originals["log"] = Original(b"", 0, APPENDED)
        yield staged


def test_staged_files_match_no_pattern_and_can_be_discarded(tmp_path):
    with staging(tmp_path) as staged:
        staged.add("deep/a.png", FILE, [b"new"])
        assert not [*tmp_path.rglob("*.png"), *tmp_path.rglob("deep")]
    assert not any(tmp_path.iterdir())


@pytest.mark.parametrize("write_bytes", [5000, 10**6])
def test_appends_tear_no_line_of_another_writer(tmp_path, monkeypatch, write_bytes):
    monkeypatch.setattr("swarm.results.appending.WRITE_BYTES_MAX", write_bytes)
    saver, loop = Saver(tmp_path, len), "echo; until [ -e stop ]; do echo $((n+=1)) >>log; done"
    with subprocess.Popen(["sh", "-c", loop], cwd=tmp_path, stdout=subprocess.PIPE) as other:
        try:
            other.stdout.readline()
            for task in range(20):
                with appending(tmp_path, (b"x" * 998 + b"\n") * 600) as staged:
                    saver.save([Source(staged, "task", str(task))])
        finally:
            (tmp_path / "stop").touch()
    lines = (tmp_path / "log").read_text().splitlines()
    assert [one for one in lines if one != "x" * 998] == [str(n + 1) for n in range(len(lines) - 12000)]


@pytest.mark.parametrize("write_bytes", [8, 10**6])
def test_an_append_that_does_not_fit_is_taken_back_and_nothing_is_deleted(tmp_path, monkeypatch, write_bytes):
    monkeypatch.setattr("swarm.results.appending.WRITE_BYTES_MAX", write_bytes)
    write_mapping({"log": "", "input": ""}, tmp_path)
    os.truncate(tmp_path / "log", 10**8)
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    with appending(tmp_path, b"row\n" * 100) as staged:
        staged.originals["input"] = Original(b"", 0, DELETED, (tmp_path / "input").stat().st_mtime_ns)
        resource.setrlimit(resource.RLIMIT_FSIZE, (10**8 + 10, limits[1]))
        try:
            with pytest.raises(OSError, match="/log") as caught:
                Saver(tmp_path, len).save([Source(staged, "task", "task")])
        finally:
            resource.setrlimit(resource.RLIMIT_FSIZE, limits)
    assert caught.value.errno == errno.EFBIG
    assert {one.name: one.stat().st_size for one in tmp_path.iterdir()} == {"log": 10**8, "input": 0}


@pytest.mark.parametrize("is_blocked", [False, True])
def test_a_folder_that_moves_and_leaves_a_link_loses_no_file(tmp_path, is_blocked):
    write_mapping({"old/a": "1"} | ({"new": "in the way"} if is_blocked else {}), tmp_path)
    with staging(tmp_path) as staged, (tmp_path / "old/a").open("rb") as file:
        staged.add("new/a", FILE, [b"1"])
        staged.add("old", stat.S_IFLNK, [b"new"])
        staged.originals["old"] = Original(b"", 0, DELETED)
        staged.originals["old/a"] = Original(*digest_and_size(file), DELETED)
        Saver(tmp_path, len).save([Source(staged, "task", "task")])
    assert (tmp_path / ("new.task/a" if is_blocked else "old/a")).read_text() == "1"
    assert (tmp_path / "old").is_symlink()


def test_only_what_a_dead_program_has_staged_is_removed(tmp_path):
    stages = f"(one := Staged(StagingArea(Path()))).add('a', {FILE})"
    dies = f"from swarm.results.staging import *; {stages}; os._exit(0)"
    with appending(tmp_path, b"mine") as staged:
        for _ in range(2):
            subprocess.run([sys.executable, "-c", dies], cwd=tmp_path, check=True)
            assert len(list(tmp_path.iterdir())) == 2
        assert staged.entries()[0].path.read_bytes() == b"mine"


@pytest.mark.parametrize("links", [{"a": "/"}, {"a": "../b"}, {"../a": "b"}, {"b": "a/..", "a": "."}])
def test_no_link_leads_out(tmp_path, links):
    def stage():
        for name, goal in links.items():
            staged.add(name, stat.S_IFLNK, [goal.encode()])
        staged.entries()

    with staging(tmp_path) as staged, pytest.raises(ValueError, match="leads out"):
        stage()


@pytest.mark.parametrize("step", [700, 10240, 10**6])
def test_pieces_may_come_twice_or_stop_coming(tmp_path, step):
    write_mapping(files := {"a": os.urandom(30_000), "b": b"2"}, tmp_path / "task")
    pack_directory(tmp_path / "task", tmp_path / "tar")
    data, whole, cut = (tmp_path / "tar").read_bytes(), IncomingWrites(tmp_path), IncomingWrites(tmp_path)
    for offset in sorted([*range(0, len(data), step)] * 2):
        whole.feed(offset, len(data), data[offset : offset + step])
    cut.feed(0, len(data), data[:20_000])
    assert (whole.is_complete, cut.is_complete) == (True, False)
    assert {one.name: one.path.read_bytes() for one in whole.staged.entries()} == files
    whole.discard()
    cut.discard()
    assert {one.name for one in tmp_path.iterdir()} == {"task", "tar"}


@pytest.mark.parametrize("row", [("large", FILE, None), ("long" * 99, FILE, b"")])
def test_an_adapter_gets_an_error_for_a_file_that_is_not_saved(tmp_path, monkeypatch, row):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(SwarmError, match=row[0]):
        save_files([("task", "fine", FILE, b"1"), ("task", *row)], {}, len)
    assert (tmp_path / "fine").exists() == (row[0] == "large")
