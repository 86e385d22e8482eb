"""Commands in a lasting folder that has placeholders."""

from __future__ import annotations

import os
import stat
import subprocess

import pytest

from swarm.exec.isolation.usage import children_of
from swarm.fleet.sent_files import MANIFEST, install, remove_placeholders
from swarm.fleet.unsent_files import register, sweep
from swarm.fleet.watched_run import WatchedRun
from swarm.workspace import opens
from swarm.workspace.manifest import IGNORED, Entry, Header, Manifest

FILE = Entry(stat.S_IFREG | 0o644, 5000, 10**18)
ENTRIES = {
    "data": Entry(stat.S_IFDIR | 0o755),
    "data/a": FILE,
    "data/b": FILE,
    "empty": FILE._replace(size=0),
    "huge": Entry(stat.S_IFDIR | 0o755, state=IGNORED),
    "link": Entry(stat.S_IFLNK | 0o777, data=b"data/a"),
    "state": FILE,
}


@pytest.fixture
def folder(tmp_path, monkeypatch):
    monkeypatch.setattr(WatchedRun, "_why_unwatched", "")
    for name in ("sent", "lasting"):
        (tmp_path / name).mkdir()
    (tmp_path / "sent" / MANIFEST).write_bytes(Manifest(Header(), ENTRIES, {}).packed())
    (tmp_path / "lasting/state").write_text("own")
    install(tmp_path / "sent", tmp_path / "lasting", pytest.fail)
    yield tmp_path / "lasting"
    remove_placeholders()


def shell(folder, line, watches="1"):
    run = WatchedRun(folder, children_of(os.getpid()), print)
    with run.watching({opens.WATCH_VARIABLE: watches}) as enter:
        done = subprocess.run(
            ["sh", "-c", line], cwd=folder, preexec_fn=enter, capture_output=True, text=True, check=False
        )
    return run, done


def left_in(folder):
    remove_placeholders()
    return sorted(path.name for path in folder.glob("[!.]*"))


@pytest.mark.parametrize(
    ("line", "named"),
    [
        ("cat data/a", "data/a"),
        ("gzip -c data/b", "data/b"),
        ("cat link", "data/a"),
        ("chmod 644 data/a; cat data/a", "data/a"),
        ("mv data/b moved; cat moved", "data/b"),
        ("touch -c data/a; cat data/a", "data/a"),
        ("ls huge", "huge"),
        ("cat huge/x", "huge/x"),
    ],
)
def test_a_reader_does_not_go_on(folder, line, named):
    run, done = shell(folder, f"{line}; echo went on")
    assert (done.stdout, run.failure.split()[-2:]) == ("", ["--with", named])
    assert left_in(folder) == ["state"]


@pytest.mark.parametrize("watches", ["0", "1"])
def test_names_are_true_and_writes_stay(folder, watches):
    line = "find data -type f -size 5000c | sort; cat state empty; echo 1 > data/a; echo 2 >> data/b"
    assert shell(folder, line, watches)[1].stdout == "data/a\ndata/b\nown"
    assert shell(folder, "cat data/*", watches)[1].stdout == "1\n2\n"
    assert left_in(folder) == ["data", "state"]


def test_after_a_setuid_program_placeholders_are_only_unreadable(folder, monkeypatch):
    monkeypatch.setattr(opens, "may_gain_privileges", lambda: True)
    (folder / "tool").write_text("#!/bin/sh\necho ran; cat data/a")
    (folder / "tool").chmod(0o4700)
    assert shell(folder, "./tool")[0].must_repeat
    run, done = shell(folder, "./tool")
    assert (run.must_repeat, done.stdout, done.returncode) == (False, "ran\n", 1)


def test_a_placeholder_stays_for_another_service_and_makes_way_for_its_file(folder, tmp_path):
    with register(tmp_path / "sent" / MANIFEST, folder):
        assert "link" in left_in(folder)
        (tmp_path / "other/data").mkdir(parents=True)
        (tmp_path / "other/data/a").write_text("x" * FILE.size)
        os.utime(tmp_path / "other/data/a", ns=(FILE.mtime_ns,) * 2)
        install(tmp_path / "other", folder, pytest.fail)
        assert shell(folder, "cat data/*")[1].stdout == "x" * FILE.size
    sweep(folder)
    assert [path.name for path in (folder / "data").iterdir()] == ["a"]
