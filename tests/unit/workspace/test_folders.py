"""The client's description of the folders that a workspace has besides the project."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from swarm.core.errors import ConfigError, DecodeError
from swarm.trees.layout import Layout
from swarm.workspace import manifest
from swarm.workspace.manifest import HIDDEN, IGNORED, ON_DEMAND, PRIVATE, Header, Manifest, manifest_untrusted
from swarm.workspace.project import Workspace


def write(*names):
    for name in map(Path, names):
        name.parent.mkdir(parents=True, exist_ok=True)
        name.write_text("content")
        name.chmod(0o644)


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    (tmp_path / "work/code").mkdir(parents=True)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path / "work/code")
    write("job.py", "../data/a", "../data/deep/b", "../other/c")


def with_arguments(*words, **options):
    (workspace := Workspace(**options)).include_arguments(words)
    return workspace


@pytest.mark.parametrize("folder", ["../data", ".."])
def test_a_node_follows_the_changes_of_an_added_folder(folder):
    def on_node(workspace, *bases):
        packed = Manifest(workspace.header, workspace.refresh(), {}, *bases[:1]).packed()
        return manifest_untrusted(packed, *bases[1:]).entries

    def sizes(entries):
        return {name: (one.mode, one.size) for name, one in entries.items()}

    live = with_arguments(folder, live=True)
    bases = live.entries(), on_node(live)
    for change in (
        lambda: write("../data/new/x", "own"),
        lambda: Path("../data/a").write_text("longer than before"),
        lambda: shutil.rmtree("../data/deep"),
        lambda: write("../beside/y"),
        lambda: Path("../data/new").rename("moved"),
    ):
        change()
        assert sizes(on_node(live, *bases)) == sizes(on_node(with_arguments(folder)))


@pytest.mark.parametrize("folder", ["../data", "ignored/raw"])
def test_an_argument_is_asked_for_without_its_secrets(folder):
    write(*[f"{folder}/{name}" for name in ("a", ".env", "closed", "big")], "ignored/rest")
    Path(".gitignore").write_text("ignored")
    Path(folder, ".swarmignore").write_text("big")
    Path(folder, "closed").chmod(0o600)
    entries = with_arguments(f"--input={folder}").entries()
    states = [entries[f"{folder}/{name}"].state for name in ("a", ".env", "closed", "big")]
    assert (states, entries["ignored/rest"].state) == ([ON_DEMAND, HIDDEN, PRIVATE, IGNORED], IGNORED)
    assert "../other/c" not in entries


def test_the_home_folder_the_system_and_hidden_folders_are_no_arguments():
    write("../../.ssh/config")
    Path("../keys").symlink_to("../.ssh")
    workspace = with_arguments(
        "~", "../..", "/", "/usr/lib", "/tmp", "~/.ssh", "../keys", ".", "", "\0", "x" * 999
    )
    assert (workspace.header.layout, [*workspace.entries()]) == (Layout(), ["job.py"])


@pytest.mark.parametrize("path", ["../..", "/", "../absent", "/dev/null"])
def test_what_cannot_be_added_is_named(path):
    with pytest.raises(ConfigError, match=f"'{Path(path).resolve()}'"):
        Workspace().include(path)


def test_the_advice_before_a_run_names_the_folder():
    write("../data/1.txt", "../data/2.txt")
    Path("link").symlink_to("../data")
    (workspace := Workspace()).scan(["sh", "-c", "cat link/*.txt"], ())
    assert [line.rpartition("--with ")[2] for line in workspace.report()] == ["link"]


def test_too_many_entries_take_one_line(monkeypatch):
    monkeypatch.setattr(manifest, "ENTRIES_MAX", 3)
    (line,) = with_arguments("../data").report()
    (asked := Workspace()).include("../data")
    with pytest.raises(ConfigError, match="data has more than 3") as raised:
        asked.entries()
    assert str(raised.value) in line


@pytest.mark.parametrize("layout", [Layout("/", ".."), Layout("/", "a", places=("../b",)), Layout("/", "")])
def test_a_layout_stays_in_the_tree(layout):
    with pytest.raises(DecodeError):
        manifest_untrusted(Manifest(Header(layout=layout), {}, {}).packed())
