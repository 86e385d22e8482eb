"""What a workspace shows of a folder, and what it lets leave."""

from __future__ import annotations

import ctypes
import io
import os
import pickle
import random
import stat
import unicodedata
from pathlib import Path

import pytest

from swarm.core.errors import ConfigError, DecodeError
from swarm.workspace import capture, manifest, project
from swarm.workspace.manifest import IGNORED, Entry, Header, Manifest, manifest_untrusted
from swarm.workspace.packs import MAGIC, Pack, chunks_in, recipe_of, record_of
from swarm.workspace.paths import Relocation
from swarm.workspace.project import Workspace

KEY = "-----BEGIN PRIVATE KEY" + "-----\\n" + "made0up" * 9


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    (tmp_path / "project").mkdir()
    monkeypatch.chdir(tmp_path / "project")


def write(files):
    for name, text in files.items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_text(text)


def served(workspace):
    files = {name: one for name, one in workspace.entries().items() if one.is_file}
    return {name for name, one in files.items() if isinstance(workspace.recipe(name, *one[1:4]), bytes)}


def test_private_files_have_names_and_leave_only_when_they_are_named():
    kept = {"cafe\u0301.json": "1", "data/a.json": "2", "mode.json": "3", "key.json": KEY}
    write({"../.git/HEAD": "", "../.gitignore": "data/\ncafé.json", "../other/b": "4", "a.json": "5", **kept})
    write({".env": "6", "env/pyvenv.cfg": "", "__pycache__/a.pyc": ""})
    Path("mode.json").chmod(0o600)
    Path("out").symlink_to("../other")
    Path("alias").symlink_to(".env")
    workspace = Workspace(detached=True)
    workspace.scan(["sh", "-c", "cat *.json */*"])
    assert set(workspace.entries()) == {*kept, "a.json", "data", "out", "out/b", "alias", ".env"}
    assert served(workspace) == {"a.json"}
    assert "--with .env" in "".join(workspace.report())
    for name in (".env", "../other/b"):
        assert isinstance(workspace.recipe(name, 1, Path(name).stat().st_mtime_ns, 0), str)
    named = Workspace()
    named.add("out")
    named.add(".env")
    named.scan(["cat", *kept])
    assert served(named) == {"a.json", "mode.json", "key.json", "out/b", ".env"}


def test_the_home_folder_shows_only_what_is_named(monkeypatch):
    monkeypatch.setenv("HOME", str(Path("me").absolute()))
    write({"me/tax": "1", "in/a": "2"})
    workspace = Workspace()
    workspace.scan(["du", ".", "in/a"])
    assert set(workspace.entries()) == {"in", "in/a"}


def test_detached_work_takes_the_smallest_files_of_a_project_and_names_the_rest(monkeypatch):
    monkeypatch.setattr(project, "UNASKED_BYTES_MAX", 10)
    write({"a": "1" * 8, "b": "22", "c": "333"})
    assert Workspace(detached=True).listing() == ([], ["a", "b", "c"])
    write({"pyproject.toml": ""})
    assert Workspace(detached=True).listing() == (["b", "c"], ["a"])
    assert "--with a" in Workspace(detached=True).report()[0]


def test_too_many_entries_are_refused_until_their_folder_is_ignored(monkeypatch):
    monkeypatch.setattr(manifest, "ENTRIES_MAX", 10)
    monkeypatch.setattr(capture, "WITHHELD_ENTRIES_MAX", 5)
    write({f"many/{number}": "" for number in range(11)})
    with pytest.raises(ConfigError, match=r"\.swarmignore"):
        Workspace().entries()
    write({".swarmignore": "many"})
    assert {name: one.state for name, one in Workspace().entries().items()} == {
        ".swarmignore": 0,
        "many": IGNORED,
    }


def test_a_version_that_a_result_replaces_is_still_served():
    write({"a": "old", "b": "other"})
    workspace = Workspace()
    workspace.preserve(Path("a"))
    write({"a": "newer", "b": "newest"})
    assert served(workspace) == {"a"}
    assert workspace.source.chunk(workspace.recipe("a", *workspace.entries()["a"][1:4])) == b"old"


def test_a_file_that_has_changed_but_kept_its_size_is_not_served():
    write({"same": "old", "edited": "old"})
    workspace = Workspace()
    workspace.entries()
    write({"edited": "new"})
    os.utime("edited", (1, 1))  # the clock of the files may not have advanced
    assert served(workspace) == {"same"}


@pytest.mark.parametrize("name", ["/etc", "..", "link/x", "absent/x", "", "a\0"])
def test_no_name_of_a_manifest_leads_outside(name):
    good = Manifest(
        Header(), {"link": Entry(stat.S_IFLNK, data=b"/"), "\udcff": Entry(stat.S_IFREG, 1, 2)}, {}
    )
    assert manifest_untrusted(good.packed() + bytes(9)) == good
    with pytest.raises(DecodeError):
        manifest_untrusted(good._replace(entries={**good.entries, name: Entry(stat.S_IFREG)}).packed())


def test_an_insertion_changes_few_chunks_and_damage_is_never_read():
    rng, chunks = random.Random(0), {}
    table = "".join(f"{row},{rng.randrange(9)}\n" for row in range(200_000)).encode()
    digests = chunks_in(recipe_of(io.BytesIO(table), chunks.__setitem__))
    assert b"".join(map(chunks.get, digests)) == table
    assert (
        len({*chunks_in(recipe_of(io.BytesIO(b"a,b\n" + table), max))} - {*digests}) <= 2 < len(digests) / 9
    )
    data = bytearray(MAGIC + b"".join(record_of(*one) for one in chunks.items()))
    data[100] ^= 1
    pack = Pack(io.BytesIO(data[:-1]))
    assert list(map(pack.read, chunks)) == [None, *list(chunks.values())[1:-1], None]


def test_only_whole_paths_are_relocated():
    value = ["/p/q", "--in=/p/q/a b", "-I/p/q", "file:///p/q/x", "/p/q2", "/x/p/q", b"/p/q", "x" * 70_000]
    moved = Relocation(["/p/q"], "/tree").pickled(pickle.dumps(value, 5) + b"rest")
    assert pickle.loads(moved) == ["/tree", "--in=/tree/a b", "-I/tree", "file:///tree/x", *value[4:]]
    assert moved.endswith(b".rest")
    assert Relocation([r"C:\p"], "/tree").text(r"C:\p\a\b") == "/tree/a/b"


def test_a_folder_that_is_left_out_for_a_mkdir_is_named():
    write({"out/a": "1"})
    for is_asked in (False, True):
        workspace = Workspace()
        if is_asked:
            workspace.add("out")
        workspace.scan(["sh", "-c", "mkdir out new"])
        assert ("out/a" in workspace.entries()) == is_asked != ("--with out" in "".join(workspace.report()))


def test_a_name_that_the_disk_lists_decomposed_is_sent_as_the_work_spells_it(monkeypatch):
    write({"\xe9/\xfc.txt": "1"})
    workspace, listdir = Workspace(), os.listdir
    workspace.scan(["cat", "\xe9/\xfc.txt"])
    monkeypatch.setattr(
        os, "listdir", lambda path: [unicodedata.normalize("NFD", one) for one in listdir(path)]
    )
    assert workspace.listing() == (["\xe9/\xfc.txt"], [])


@pytest.fixture
def in_burst(monkeypatch):
    """Give a workspace without inotify that has used up its time for looking at the folder."""
    monkeypatch.setattr(project, "_RECENT_COUNT", 1)
    write({"old": "1", "gone": "1", "log": "", "newest": "1"})
    for name in ("old", "gone"):
        os.utime(name, (1, 1))
    with Path("log").open("a") as log:
        workspace = Workspace(live=True)
        workspace._events.is_complete = False
        workspace.refresh()
        workspace._scan_due_s = float("inf")
        yield workspace, log


@pytest.mark.parametrize(
    "code",
    [
        "Path('old').write_text('22')",
        "os.makedirs('new/inner'); Path('new/inner/a').write_text('22')",
        "os.rename('gone', 'moved')",
        "log.write('line'); log.flush()",
        "os.system('echo 22 > old')",
    ],
)
def test_without_inotify_a_burst_of_calls_sees_what_the_program_writes(in_burst, code):
    workspace, log = in_burst
    exec(code, globals() | {"log": log})
    sizes = {name: entry.size for name, entry in workspace.refresh().items()}
    assert sizes == {name: entry.size for name, entry in Workspace().entries().items()}
    assert not workspace.missed_changes()


@pytest.mark.parametrize("has_native_code", [True, False])
def test_a_change_that_a_burst_of_calls_misses_counts_if_the_program_may_have_made_it(
    in_burst, monkeypatch, has_native_code
):
    workspace, _ = in_burst
    monkeypatch.setattr("swarm.workspace.tracing.libraries.has_hidden_code", lambda: has_native_code)
    ctypes.CDLL(None).truncate(b"old", ctypes.c_long(2))
    workspace.refresh()
    assert workspace.missed_changes() == (["old"] if has_native_code else [])


@pytest.mark.parametrize("is_detached", [True, False])
@pytest.mark.parametrize("words", [["--exclude", "key.pem"], ["--exclude=credentials.json"], ["closed"]])
def test_a_private_file_is_not_sent_merely_because_it_is_an_argument(words, is_detached):
    write({"key.pem": KEY, "credentials.json": "{}", "closed": "1", "job.sh": "true", "public": "1"})
    for name in ("closed", "job.sh"):
        Path(name).chmod(0o700)
    workspace = Workspace(detached=is_detached)
    workspace.scan(["sh", "job.sh", *words])
    ahead, on_demand = workspace.listing()
    assert ahead == ["job.sh"]
    assert words[-1].rpartition("=")[2] in on_demand


@pytest.mark.parametrize(
    "code",
    [
        "os.open('data', os.O_RDONLY)",
        "tarfile.open('data/a', 'r:xz')",
        "shutil.rmtree('data', ignore_errors=True); os.makedirs('data')",
        "os.system('rm -rf data && mkdir data')",
        "subprocess.run(['rm', '-rf', 'data']); os.mkdir('data')",
        "os.makedirs('data', 0o777, True)",
        "os.makedirs('data', exist_ok=resume)",
        "with suppress(FileExistsError): os.mkdir('data')",
        "def read():\n folder = 'data'; os.listdir(folder)\ndef make():\n folder = 'out'; os.mkdir(folder)",
    ],
)
def test_only_a_plain_mkdir_leaves_a_folder_out(code):
    write({"data/a": "1", "job.py": code})
    (workspace := Workspace()).scan(["job.py"])
    assert "data/a" in workspace.entries()


def test_links_within_an_added_folder_stay_links():
    write({".swarmignore": "build/\nraw/\n", "build/run/a": "A", "raw/b": "B"})
    for name, target in {"file": "run/a", "latest": "run", "other": "../raw/b"}.items():
        Path("build", name).symlink_to(target)
    (workspace := Workspace()).add("build")
    links = {name: one.data for name, one in workspace.entries().items() if stat.S_ISLNK(one.mode)}
    assert links == {"build/file": b"run/a", "build/latest": b"run"}
    assert served(workspace) - {".swarmignore"} == {"build/run/a", "build/other"}
