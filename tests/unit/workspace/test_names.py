"""A workspace has the names of its folder, withholds what git ignores, and follows changes cheaply."""

import contextlib
import os
import random
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from swarm.trees.secrets import package_files
from swarm.workspace import capture
from swarm.workspace.manifest import IGNORED, Header, Manifest, manifest_untrusted
from swarm.workspace.project import Workspace
from tests.unit.workspace.test_project import KEY, served, write

needs_git = pytest.mark.skipif(not shutil.which("git"), reason="git is not installed")
needs_inotify = pytest.mark.skipif(sys.platform != "linux", reason="only Linux reports changes")
FILES = ["a.txt", "B.LOG", "data/c.txt", "data/d.log", "data/deep/e.txt", "src/f.txt", "src/data/é.txt"]
SETUPS = [
    *[f"echo '{stem}.txt' > .gitignore" for stem in ("?", "??", "é", "[é]", "[é][é]", "[!a]")],
    r"printf 'data[!-x]*\n*.txt\n!src[^]x]*' > .gitignore",
    "echo '*.txt' > .git/info/exclude; echo '!a.txt' > .gitignore",
    "mkdir -p ~/.config/git; echo '*.txt' > ~/.config/git/ignore; echo '!c.txt' > .git/info/exclude",
    "echo /data > ~/mine; git config --global core.excludesFile '~/mine'",
    "echo data/ > .gitignore; git add -f data/deep/e.txt src/data; echo '!d.log' > data/.gitignore",
    "echo '*.log' > .gitignore; git config core.ignoreCase true",
    r"printf '*.log\ne\0n\0v\0\r\0\n\0' > .gitignore",
    r"printf '\377\376a\0.\0t\0x\0t\0\n\0' > .gitignore",
    r"printf '\357\273\277a.txt\r\ncaf\351\nd.log\rc.txt' > .gitignore",
    "echo '*.txt' > .gitignore; cd src; git init -q; echo data > .git/info/exclude",
    "git init -q --separate-git-dir ../apart; echo a.txt > ../apart/info/exclude",
]


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    for name in ("project", "user"):
        (tmp_path / name).mkdir()
    monkeypatch.chdir(tmp_path / "project")
    monkeypatch.setenv("HOME", str(tmp_path / "user"))
    for name in ("XDG_CONFIG_HOME", "GIT_CONFIG_GLOBAL"):
        monkeypatch.delenv(name, raising=False)


def in_repository(script):
    subprocess.run(["sh", "-ec", f"git init -q; mkdir -p .git/info; {script}"], check=True)


@needs_git
@pytest.mark.parametrize("setup", SETUPS)
def test_a_file_is_withheld_exactly_if_git_ignores_it(setup):
    write(dict.fromkeys(FILES, "x"))
    in_repository(setup)
    expected = {
        str(path)
        for path in map(Path, FILES)
        if subprocess.run(["git", "check-ignore", "-q", path.name], cwd=path.parent, check=False).returncode
    }
    assert served(Workspace()) & {*FILES} == expected == set(filter(Workspace().selection.may_send, FILES))
    assert {f"src/{name}" for name in served(Workspace("src"))} == {one for one in expected if "src" in one}


@needs_git
def test_without_git_the_excludes_of_a_clone_still_hold(monkeypatch):
    write({"a": "1", "b": "2"})
    in_repository("echo a > .git/info/exclude")
    monkeypatch.setenv("PATH", "/nowhere")
    assert served(Workspace()) == {"b"}


@needs_git
def test_a_large_ignored_folder_stays_sealed_despite_a_tracked_file(monkeypatch):
    monkeypatch.setattr(capture, "WITHHELD_ENTRIES_MAX", 2)
    write(dict.fromkeys(FILES, "x"))
    in_repository("echo /data > .gitignore; git add -f data/c.txt")
    assert Workspace().entries()["data"].state == IGNORED


@needs_git
def test_hidden_files_are_ordinary_if_they_are_empty_or_tracked():
    ordinary = {".done": "", ".marks/1": "", ".flake8": "1", ".github/a.yml": "2"}
    kept = {".env": "3", "sub/.env": "4", ".netrc": "5", ".github/token": "6", ".aws/deep/key": "7"}
    unlisted = [".DS_Store", "._a", ".venv/pyvenv.cfg", ".tool/CACHEDIR.TAG", ".swarm-staged-1/a"]
    write(ordinary | kept | dict.fromkeys(unlisted, "8"))
    in_repository("git add .flake8 .github/a.yml .env sub/.env")
    workspace = Workspace(detached=True)
    assert {name for name, one in workspace.entries().items() if one.is_file} == {*ordinary, *kept}
    assert served(workspace) == {*ordinary}
    assert [one for one in (*ordinary, *kept, *unlisted) if capture.is_unlisted(Path(), one)] == unlisted


def test_a_link_out_of_a_named_folder_is_reported_and_leads_to_nothing_private():
    targets = {"table": "../table", "key": "../key", "token": "../.aws/token", "closed": "../closed"}
    write(dict.fromkeys(targets.values(), "x") | {"../key": KEY, "own.pem": KEY})
    Path("../closed").chmod(0o600)
    for name, target in targets.items():
        Path(name).symlink_to(target)
    workspace, lines = Workspace(whole=True), []
    assert (served(workspace), workspace.listing()[0]) == ({"table", "own.pem"}, [])
    assert all(name in "".join(workspace.report()) for name in (*targets, "own.pem"))
    assert package_files(Path.cwd(), lines.append) == []
    assert all(name in "".join(lines) for name in (*targets, "own.pem"))


def test_the_disk_is_asked_whether_it_ignores_case(monkeypatch):
    write({"1": "", "photo": ""})
    assert Workspace().header.folds_case == Path("PHOTO").exists()
    lstat = os.lstat
    monkeypatch.setattr(os, "lstat", lambda path, **more: lstat(str(path).replace("PHOTO", "photo"), **more))
    assert Workspace().header.folds_case


def change(rng):
    parts = ["a", "b", "c", "d", ".h", "x.log", "__pycache__"]
    one, other = [Path(*rng.choices(parts, k=rng.choice([1, 1, 2, 2, 3]))) for _ in range(2)]
    steps = [
        *[lambda: write({one: "x" * rng.randrange(3)})] * 6,
        *[one.unlink, lambda: one.replace(other)] * 2,
        lambda: shutil.rmtree(one),
        lambda: one.is_file() and one.chmod(rng.choice([0o600, 0o644])),
        lambda: one.symlink_to(Path("nowhere").absolute()),
        lambda: one.hardlink_to(other),
        lambda: rng.random() < 0.2 and write({".gitignore": rng.choice(["*.log", "b/"])}),
    ]
    with contextlib.suppress(OSError):
        rng.choice(steps)()


def described(entries):
    names = sorted(entries, key=lambda name: (name.rpartition("/")[0], entries[name].rank))
    return [
        (name, *entries[name][: 4 if entries[name].is_file else 1], entries[name].state) for name in names
    ]


@needs_inotify
@pytest.mark.parametrize("seed", range(8))
def test_following_changes_gives_what_a_new_capture_gives(seed):
    rng = random.Random(seed)
    for _ in range(20):
        change(rng)
    workspace = Workspace(live=True)
    first = workspace.entries()
    for _ in range(60):
        for _ in range(rng.randrange(5)):
            change(rng)
        version = workspace.refresh()
        assert described(version) == described(Workspace().entries())
        assert manifest_untrusted(Manifest(Header(), version, {}, first).packed(), first).entries == version
        assert workspace.refresh() is version


@needs_inotify
def test_a_change_costs_no_look_at_other_files_and_few_bytes(monkeypatch):
    write({f"data/{number}": "x" for number in range(500)})
    workspace, seen, entry_of = Workspace(live=True), [], capture.entry_of
    first = workspace.entries()
    monkeypatch.setattr(capture, "entry_of", lambda path, *rest: seen.append(path) or entry_of(path, *rest))
    write({"data/new": "x"})
    workspace.note_returned(["data/new"])
    assert len(Manifest(Header(), workspace.refresh(), {}, first).packed()) < 300
    assert {Path(one).name for one in seen} == {"data", "new"}
