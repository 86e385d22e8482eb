"""`swarm.localfiles` on nodes that cannot see the client's folder."""

from __future__ import annotations

import hashlib
import os
import random
import tempfile
from pathlib import Path

import pytest

import swarm
from swarm.adapter import original_errors
from swarm.errors import ConfigError, LocalProtocolError
from swarm.localfiles import FileChanged, SharedPath, share
from tests.apart import mesh_apart

LARGE = random.Random(0).randbytes(5_000_001)


@pytest.fixture(scope="module")
def hidden(tmp_path_factory):
    return tmp_path_factory.mktemp("hidden")


@pytest.fixture(scope="module")
def mesh(hidden):
    with mesh_apart(hidden), swarm.connect(workspace=False) as mesh:  # so only a share reaches the files
        yield mesh


@pytest.fixture
def run(mesh, hidden, monkeypatch):
    monkeypatch.chdir(tempfile.mkdtemp(dir=hidden))

    def run(function, *args):
        with original_errors():
            return mesh.submit(function, *args).result(60)

    return run


def test_tasks_on_every_node_read_ranges_and_seek(run, mesh):
    def read(path):
        assert not Path(path.path).exists()
        with path.open("rb") as file:
            whole = hashlib.sha256(b"".join(iter(lambda: file.read(70_001), b""))).digest()
            file.seek(-10, os.SEEK_END)
            tail = file.read()
            file.seek(7)
            return (
                whole,
                tail,
                file.read(3),
                path.read_bytes(600_000, 1_900_000),
                path.read_bytes(5_000_000, 2**40),
            )

    Path("a").write_bytes(LARGE)
    right = (hashlib.sha256(LARGE).digest(), LARGE[-10:], LARGE[7:10], LARGE[600_000:1_900_000], LARGE[-1:])
    with share("a") as path:
        assert [
            mesh.options(tags=[f"name={name}"]).submit(read, path).result(60) for name in ("pi0", "pi1")
        ] == [right] * 2


@pytest.mark.parametrize("name", ["a b", 'it\'s "é"', "..x", "a\\b", os.fsdecode(b"\xff")])
@pytest.mark.parametrize("content", [b"", LARGE], ids=["empty", "large"])
def test_a_file_is_copied_whatever_its_name(run, name, content):
    content = content if name == "a b" else content[:9]
    Path(name).write_bytes(content)
    with share(name) as source, share("out", "w") as out:
        run(lambda: (out / "deep" / source.name).write_bytes(source.read_bytes()))
        assert run(lambda: [one[:2] for one in out.ls(True)]) == [("deep", 0), (f"deep/{name}", len(content))]
    assert Path("out/deep", name).read_bytes() == content


def test_trees_travel_both_ways(run):
    def copy(source, target):
        source.get("here")
        (target / "first").put("here")
        (target / "first").rename(target / "second")
        (target / "second/gone").remove()

    Path("in/empty").mkdir(parents=True)
    Path("in/gone").touch()
    Path("in/run.sh").write_text("true")
    Path("in/run.sh").chmod(0o755)
    with share("in") as source, share("out", "w") as target:
        run(copy, source, target)
    assert sorted(map(str, Path("out").rglob("*"))) == ["out/second", "out/second/empty", "out/second/run.sh"]
    assert os.access("out/second/run.sh", os.X_OK)


@pytest.mark.parametrize("mode", ["w", "wb", "ab"])
@pytest.mark.parametrize("is_closed", [True, False])
def test_a_write_that_fails_changes_nothing(run, mode, is_closed):
    def fail(path):
        file = path.open(mode)
        file.write(bytes(3_000_000) if "b" in mode else "x" * 3_000_000)
        assert path.read_text() == "old"
        if is_closed:
            with file:
                raise KeyError
        raise KeyError

    Path("a").write_text("old")
    with share("a", "w") as path, pytest.raises(KeyError):
        run(fail, path)
    assert [(path.name, path.read_text()) for path in Path().iterdir()] == [("a", "old")]


def test_create_and_append(run):
    def write(path, mode, once=""):
        with path.open(mode, once=once) as file:
            file.write(mode)

    with share("a", "w") as path:
        for mode, once in (("x", ""), ("a", "key"), ("a", "key"), ("a", "")):
            run(write, path, mode, once)
        with pytest.raises(FileExistsError):
            run(write, path, "x")
        assert path.read_text() == "xaa"


@pytest.mark.parametrize("name", ["../secret", "link", "folder/secret", "../data2/x", "/etc/passwd", ".."])
def test_nothing_outside_the_share_is_reached(run, name):
    Path("data").mkdir()
    Path("secret").write_text("secret")
    Path("data/link").symlink_to("../secret")
    Path("data/folder").symlink_to("..")
    with share("data", "w") as data:
        path = data / name
        for use in (SharedPath.read_bytes, SharedPath.stat, SharedPath.ls, lambda path: path.write_text("")):
            with pytest.raises(PermissionError, match="outside what the program has shared") as caught:
                run(use, path)
            assert caught.value.filename == path.path
        assert [one[:2] for one in run(data.ls, True)] == [("folder", 0), ("link", 0)]
        with pytest.raises(PermissionError):
            run((data / "link").rename, data / "../moved")
        run(data.remove, True)
    assert [(path.name, path.read_text()) for path in Path().iterdir()] == [("secret", "secret")]


def test_a_share_is_read_only_and_ends(run):
    Path("a").write_text("a")
    Path("link").symlink_to("a")
    with share(".") as folder:
        assert run((folder / "link").read_text) == "a"
        for use in (SharedPath.remove, SharedPath.mkdir, lambda path: path.write_text("")):
            with pytest.raises(PermissionError, match="reading only"):
                run(use, folder / "a")
        with pytest.raises(FileNotFoundError, match="missing"):
            run((folder / "missing").read_text)
    with pytest.raises(PermissionError, match="has ended"):
        run((folder / "a").read_text)


def test_a_file_that_changes_is_an_error(run):
    def replace_while_reading(path):
        with path.open("rb") as file:
            file.read(10)
            path.write_bytes(bytes(5_000_001))
            file.read()

    Path("a").write_bytes(LARGE)
    with share("a") as path:
        Path("a").write_text("other")
        with pytest.raises(FileChanged, match=path.path):
            run(path.read_bytes)
    Path("a").write_bytes(LARGE)
    with share("a", "w") as path, pytest.raises(FileChanged):
        run(replace_while_reading, path)


def test_a_session_that_closes_serves_its_tasks_first(run):
    Path("a").write_text("a")
    with swarm.connect() as other:
        path = share("a")
        future = other.submit(path.read_text)
    assert future.result() == "a"
    with pytest.raises(ConnectionError, match="has ended or cannot be reached"):
        run(path.read_text)
    with pytest.raises(LocalProtocolError):
        share("a", mesh=other)


def test_faulty_shares_are_refused(run):
    with pytest.raises(FileNotFoundError, match="missing"):
        share("missing")
    with pytest.raises(ConfigError, match="'rw'"):
        share(".", "rw")


def test_a_file_at_an_absolute_path_arrives(run, tmp_path):
    def write(*paths):
        for path in paths:
            path.write_text("x")

    paths = [tmp_path / "shared disk", Path("workspace").absolute()]
    with swarm.connect() as mesh:
        mesh.submit(write, *paths).result(60)
    assert [path.read_text() for path in paths] == ["x", "x"]


def test_a_share_that_is_taken_for_a_local_path_names_the_cure(run, mesh):
    with share(".") as here, pytest.raises(swarm.errors.TaskFailed, match=r"use path\.open"):
        mesh.submit(open, here / "a").result(60)


def test_a_joblib_cache_that_the_nodes_lack_is_reported(run):
    joblib = pytest.importorskip("joblib")
    from swarm.compat.joblib import SwarmBackend

    cached = joblib.Memory("cache", verbose=0).cache(lambda n: n + 1)
    with swarm.connect(), pytest.warns(UserWarning, match="joblib.Memory in '.*cache"):
        assert joblib.Parallel(2, backend=SwarmBackend())([joblib.delayed(cached)(1)]) == [2]
