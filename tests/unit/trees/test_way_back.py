"""Changes are detected on a node and written here without loss."""

from __future__ import annotations

import shutil
import time
from pathlib import Path

import pytest

from swarm.adapter.returned_files import save_files, written_files
from swarm.exec.runtime.calls.outside_writes import written_at
from swarm.fleet.sent_files import OWNER_VARIABLE, PROJECT_VARIABLE, install
from swarm.trees.changes import Snapshot, version_at


def fill(folder, **texts):
    folder.mkdir(exist_ok=True)
    for name, text in texts.items():
        (folder / name).write_text(text)
    return folder


def texts(folder):
    return {path.name: path.read_text() for path in folder.glob("[!.]*") if path.is_file()}


def test_only_files_that_are_as_they_were_sent_are_replaced(tmp_path, monkeypatch):
    monkeypatch.chdir(here := fill(tmp_path / "here", sent="1", edited="1"))
    sent = {path: version_at(path) for path in here.iterdir()}
    before = Snapshot(node := shutil.copytree(here, tmp_path / "node"))
    fill(here, edited="mine", unsent="mine", **{"unsent.a": "earlier"})
    fill(node, sent="new", edited="new", unsent="new")
    (node / "empty").mkdir()
    (node / "link").symlink_to("sent")
    (node / "out").symlink_to(tmp_path)
    said = []
    save_files([*written_files(before, "a"), ("b", "sent", 0o644, b"other")], sent, said.append)
    new = dict.fromkeys(["sent", "link", "edited.a", "unsent.a-2"], "new")
    assert texts(here) == {
        **new,
        "edited": "mine",
        "unsent": "mine",
        "unsent.a": "earlier",
        "sent.b": "other",
    }
    assert (Path("empty").is_dir(), Path("link").is_symlink(), Path("out").exists()) == (True, True, False)
    assert len(said) == 5


def test_a_service_gets_new_code_and_keeps_its_state(tmp_path):
    source, lasting = fill(tmp_path / "sent", app="1", state="0"), fill(tmp_path / "lasting")
    install(source, lasting, pytest.fail)
    fill(lasting, state="7")
    install(fill(source, app="2"), lasting, pytest.fail)
    install(fill(source, state="1"), lasting, len)
    assert texts(lasting) == {"app": "2", "state": "7", "state.submitter": "1"}


def test_a_new_snapshot_drops_old_files_and_spares_those_of_another_project(tmp_path, monkeypatch):
    lasting = fill(tmp_path / "lasting")

    row = {"state": "running"}
    monkeypatch.setattr("swarm.fleet.sent_files.ask_mesh", lambda *_: row)

    def start(owner, **files):
        monkeypatch.setenv(OWNER_VARIABLE, owner)
        monkeypatch.setenv(PROJECT_VARIABLE, owner)
        shutil.rmtree(tmp_path / owner, ignore_errors=True)
        return install(fill(tmp_path / owner, **files), lasting, len)

    start("a", page="a", old="1", state="1")
    fill(lasting, state="2")
    assert (start("b", page="b"), start("a", page="a")) == (["page"], [])
    assert texts(lasting) == {"page": "a", "page.submitter": "b", "state": "2"}
    row["state"] = "killed"
    assert (start("b", page="b"), texts(lasting)["page"]) == ([], "b")


@pytest.mark.parametrize(
    ("named", "written"), [("old", "old"), ("", "old"), ("", "new"), ("part-", "part-7")]
)
def test_writes_to_the_paths_that_a_command_names_are_seen(tmp_path, named, written):
    path = fill(tmp_path / "data", old="") / named
    since_ns = (tmp_path / "data/old").stat().st_ctime_ns + 1
    assert list(written_at(str(path), since_ns, set())) == []
    time.sleep(0.02)  # a tick of the disk's clock
    fill(tmp_path / "data", **{written: "x"})
    assert list(written_at(str(path), since_ns, set())) == [str(tmp_path / "data" / written)]
