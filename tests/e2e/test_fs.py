"""Files in the mesh, through the API, the command and fsspec, on real nodes."""

from __future__ import annotations

import contextlib
import errno
import itertools
import json
import os
import random

import pytest

import swarm
from swarm.cli.main import run
from swarm.core.ids import parse_object_path
from swarm.datasets.files import Storage
from swarm.fs import BLOCK_BYTES, FileSystem, copying, remote
from swarm.wire.files import is_block
from tests.caseless_disk import ignore_case
from tests.mesh_processes import Host, agreed_leader, free_port, wait_for

LARGE = random.Random(1).randbytes(2 * BLOCK_BYTES + 70_001)
ODD = ["with space", "quo\"te's", "café ☕", "a..b", "..x", "-r", "st*r[1]", "new\nline", "100%20#?", "b\\s"]


def start(host, count, *options):
    invitation = "--new"
    for number in range(count):
        port = ("--port", str(free_port()))  # a restarted node is looked for where it was
        node = host.node(
            f"n{number}", "--cores", "1", "--listen", "127.0.0.1", "--no-multicast", *port, *options
        )
        invitation = node.join(invitation).get("invitation", invitation)
    wait_for(lambda: agreed_leader(host.nodes))
    return invitation


def blocks_of(*nodes):
    paths = [path for node in nodes for path in node.home.store.iterdir() if not path.name.startswith(".")]
    return {path for path in paths if is_block(parse_object_path(path.name)[0])}


@pytest.fixture(scope="module")
def nodes():
    with contextlib.closing(Host()) as host:
        start(host, 3)
        yield host.nodes


@pytest.fixture
def mesh(nodes, monkeypatch):
    monkeypatch.setenv("SWARM_HOME", str(nodes[0].home.root))
    with swarm.connect() as opened:
        yield opened


@pytest.fixture
def files(mesh, nodes):
    """Give an empty file system; in the end, removing everything must leave no block."""
    made = FileSystem()
    yield made
    for one in made.list():
        made.remove(one.path, recursive=True)
    wait_for(lambda: not blocks_of(*nodes), what="stores without blocks")


@pytest.fixture
def command(files, capsys, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return lambda *words: (run(["fs", *words]), *capsys.readouterr())


def paths(infos):
    return [one.path for one in infos]


def test_no_way_of_getting_loses_a_name_in_other_case(files, tmp_path, monkeypatch):
    from swarm.fs.protocol import SwarmFileSystem

    for name in ("IMG", "img"):
        files.write_bytes(f"/d/{name}", name.encode())
    ignore_case(monkeypatch, tmp_path)
    with pytest.warns(UserWarning, match="'img'"):
        files.get("/d", tmp_path)
    assert run(["fs", "get", "/d/*", str(tmp_path)]) == 0
    for get in (files.get, SwarmFileSystem(skip_instance_cache=True).get):
        with pytest.raises(OSError, match="'IMG'"):
            get("/d/img", str(tmp_path / "img"))
    assert sorted(path.read_text() for path in tmp_path.iterdir()) == ["IMG", "img"]


def test_a_large_file_has_two_copies_and_is_read_by_range(files, nodes):
    files.write_bytes("swarm://a/large", LARGE)

    assert len(blocks_of(*nodes)) == 6
    assert files.read_bytes("a/large") == LARGE
    with files.open("/a/large") as reader:
        for first, count in [(0, 1), (65_535, 2), (BLOCK_BYTES - 3, 200_000), (len(LARGE) - 5, 99)]:
            reader.seek(first)
            assert reader.read(count) == files.read_bytes("/a/large", first, first + count)
            assert files.read_bytes("/a/large", first, first + count) == LARGE[first : first + count]
        reader.seek(BLOCK_BYTES)
        assert reader.read() == LARGE[BLOCK_BYTES:]
    assert files.read_bytes("/a/large", -3) == LARGE[-3:]
    usage = files.usage("/a")
    assert (usage.files, usage.size, usage.short) == (1, len(LARGE), ())
    assert 2 * len(LARGE) < usage.stored < 2.001 * len(LARGE)


def test_a_write_appears_whole_or_not_at_all(files, capsys):
    files.write_bytes("/f", b"old")
    for mode, data in [("wb", LARGE), ("w", "text")]:
        with contextlib.suppress(KeyError), files.open("/f", mode) as writer:
            writer.write(data)
            assert files.read_bytes("/f") == b"old"
            raise KeyError
    files.open("/f", "w").write("never closed")
    assert "'/f' was not written" in capsys.readouterr().err
    assert files.read_bytes("/f") == b"old"

    first, second = files.open("/x", "xb"), files.open("/x", "xb")
    first.write(b"1")
    second.write(b"2")
    first.close()
    with pytest.raises(FileExistsError):
        second.close()
    assert files.read_bytes("/x") == b"1"


def test_folders_are_listed_renamed_and_removed(files):
    for path in ["/a/x", "/a/b/y.txt", "/a/b.txt", "/a.txt"]:
        files.write_bytes(path, path.encode())
    files.mkdir("/empty")

    assert paths(files.list()) == ["/a", "/a.txt", "/empty"]
    assert paths(files.list("/a")) == ["/a/b", "/a/b.txt", "/a/x"]
    assert paths(files.glob("/**/*.txt")) == ["/a.txt", "/a/b.txt", "/a/b/y.txt"]
    assert paths(files.glob("/a/*.txt")) == ["/a/b.txt"]
    for number, refused in [
        (errno.EEXIST, lambda: files.rename("/a", "/empty")),
        (errno.EINVAL, lambda: files.rename("/a", "/a/b/c")),
        (errno.ENOTEMPTY, lambda: files.rename("/empty", "/a", overwrite=True)),
        (errno.EISDIR, lambda: files.rename("/a.txt", "/a", overwrite=True)),
        (errno.ENOTEMPTY, lambda: files.remove("/a")),
        (errno.ENOTDIR, lambda: files.write_bytes("/a.txt/z", b"z")),
        (errno.EISDIR, lambda: files.write_bytes("/a", b"z")),
        (errno.ENOENT, lambda: files.open("/none")),
        (errno.EINVAL, lambda: files.stat("/a/../..")),
        (errno.EINVAL, lambda: files.mkdir("/\udcff")),
        (errno.ENAMETOOLONG, lambda: files.mkdir("x" * 2000)),
    ]:
        with pytest.raises(OSError, match="swarm://") as raised:
            refused()
        assert raised.value.errno == number
    files.rename("/a", "/new/c")
    assert paths(files.list("/new/c", recursive=True)) == [
        "/new/c/b",
        "/new/c/b.txt",
        "/new/c/b/y.txt",
        "/new/c/x",
    ]
    assert files.read_bytes("/new/c/b/y.txt") == b"/a/b/y.txt"
    assert not files.exists("/a")


def test_tasks_read_ranges_and_write(files, mesh):
    def measure(part, target):
        data = part.read_bytes()
        with target.open(f"/out/{part.start}", "w") as writer:
            writer.write(f"{len(data)} é")
        return data[:5]

    files.write_bytes("/large", LARGE)
    parts = files.file("/large").split()

    assert mesh.get([mesh.submit(measure, part, files) for part in parts]) == [
        LARGE[p.start :][:5] for p in parts
    ]
    assert files.read_bytes(f"/out/{2 * BLOCK_BYTES}").decode() == "70001 é"
    files.write_bytes("/large", b"other")
    with pytest.raises(OSError, match="was replaced"):
        parts[0].read_bytes()


def test_tasks_run_where_their_blocks_are(files, mesh):
    held, numbers = {}, itertools.count()

    def write_one():  # nodes take turns, but one that is slow to answer is passed over
        path = f"/{next(numbers)}"
        files.write_bytes(path, LARGE[: BLOCK_BYTES // 2], copies=1)
        held[mesh.node_name(files._remote.stat(path, blocks=True).holders[0][0])] = files.file(path)
        return len(held) == 3

    wait_for(write_one, what="a file on each node")
    for name in sorted(held) * 2:  # one at a time: a task waits only briefly for a holder that is busy
        (future,) = mesh.map(lambda _: swarm.this_task().node, [{"in": held[name]}])
        assert future.result() == name, mesh.info(future)
        assert mesh.submit(lambda _: swarm.this_task().node, held[name]).result() == name


def test_a_late_task_leaves_no_hidden_output_of_a_dataset(files, mesh, monkeypatch):
    with contextlib.ExitStack() as action:
        folder = action.enter_context(Storage(mesh).output("swarm://out"))
        with folder.create("part-00000"):
            action.close()
            monkeypatch.setattr(folder.files, "stat", lambda _: monkeypatch.undo())  # it was there just now
    assert paths(files.list(recursive=True)) == ["/out", "/out/_SUCCESS"]


def test_an_output_removes_what_killed_runs_have_left_of_it(files, mesh, tmp_path):
    for name in (".out.0123abcd.tmp", ".other.0123abcd.tmp"):
        files.write_bytes(f"/{name}/part-00000", b"half")
        (tmp_path / name).mkdir()
    with Storage(mesh).output("swarm://out"), Storage(None).output(tmp_path / "out"):
        pass
    assert paths(files.list()) == ["/.other.0123abcd.tmp", "/out"]
    assert sorted(one.name for one in tmp_path.iterdir()) == [".other.0123abcd.tmp", "out"]


def test_a_damaged_copy_is_not_read_and_is_replaced(files, mesh, nodes):
    files.write_bytes("/f", b"precious" * 100)
    holder = files._remote.stat("/f", blocks=True).holders[0][0]
    (block,) = blocks_of(next(node for node in nodes if node.name == mesh.node_name(holder)))
    block.chmod(0o644)
    block.write_bytes(b"x" + block.read_bytes()[1:])

    assert files.read_bytes("/f") == b"precious" * 100
    wait_for(lambda: [one.read_bytes()[:1] for one in blocks_of(*nodes)] == [b"p", b"p"])


def test_the_command_copies_trees_with_odd_names_once(command, tmp_path):
    (tmp_path / "in/sub/hollow").mkdir(parents=True)
    tree = {f"sub/{name}": name.encode() for name in ODD} | {"empty": b"", "medium": LARGE[:300_000]}
    tree |= {f"{number}.txt": b"%d" % number for number in range(600)}
    for name, content in tree.items():
        (tmp_path / "in" / name).write_bytes(content)

    assert json.loads(command("put", "in", "/t", "--json")[1]) == {"sent": sum(map(len, tree.values()))}
    assert command("put", "in", "/t") == (0, "sent 0 B\n", "")
    (tmp_path / "in/7.txt").write_bytes(tree.setdefault("7.txt", b"") and b"8")
    assert command("put", "in", "/t") == (0, "sent 1 B\n", "")
    assert command("mv", "/t", "/u")[0] == command("get", "swarm://u", "out")[0] == 0
    found = {
        str(one.relative_to("out")): one.read_bytes()
        for one in copying.Path("out").rglob("*")
        if one.is_file()
    }
    assert found == tree | {"7.txt": b"8"}
    assert (tmp_path / "out/sub/hollow").is_dir()
    assert command("cat", "/u/sub/st*r[1]", "/u/59?.txt")[1] == "st*r[1]" + "".join(map(str, range(590, 600)))
    assert len(command("ls", "/u/sub")[1].splitlines()) == len(ODD) + 2
    assert json.loads(command("du", "--json")[1])[0]["files"] == len(tree)
    assert command("rm", "/u/1*.txt", "/u/sub/-r")[0] == 0
    assert command("cat", "/u/2.txt")[1] == "2"


def test_the_command_refuses_in_one_line(command, files, tmp_path, monkeypatch):
    files.write_bytes("/d/f", b"old")
    (tmp_path / "loop").mkdir()
    (tmp_path / "loop/self").symlink_to(tmp_path / "loop")
    (tmp_path / "log").write_bytes(b"first line\n")
    write = copying.Writer.write

    def write_and_append(writer, data):
        with (tmp_path / "log").open("ab") as log:
            log.write(b"more\n")
        return write(writer, data)

    monkeypatch.setattr(copying.Writer, "write", write_and_append)
    for words, said in [
        (("put", "log", "/d/f"), "log: the file changed during the upload"),
        (("put", "none", "/x"), "none: No such file"),
        (("put", "loop", "/x"), "leads to a folder that contains it"),
        (("put", "log", "../x"), "leads above the root"),
        (("get", "/none", "x"), "swarm://none: No such file"),
        (("get", "/d/f", "log/x"), "log/x: Not a directory"),
        (("cat", "/d"), "swarm://d: Is a directory"),
        (("rm", "/d"), "`swarm fs rm -r`"),
        (("rm", "-r", "/"), "the root cannot be removed"),
    ]:
        code, out, err = command(*words)
        assert (code, out, err.count("\n")) == (1, "", 1)
        assert said in err
    assert files.read_bytes("/d/f") == b"old"


@pytest.mark.slow
def test_libraries_use_the_protocol_here_and_in_tasks(files, mesh):
    import dask.dataframe as dd
    import fsspec
    import numpy as np
    import pandas as pd
    import pyarrow.parquet as pq
    import zarr

    from swarm.compat.dask import get

    frame = pd.DataFrame({"key": np.arange(1000) % 7, "value": np.arange(1000)})
    frame.to_csv("swarm://in/t.csv", index=False)
    with contextlib.suppress(KeyError), fsspec.open("swarm://in/t.csv", "w") as broken:
        broken.write("half")
        raise KeyError
    sums = dd.read_csv("swarm://in/*.csv", blocksize=2000).groupby("key").sum()
    sums.to_parquet("swarm://sums", compute_kwargs={"scheduler": get})
    assert pd.read_parquet("swarm://sums").sort_index().equals(frame.groupby("key").sum())
    assert dd.read_parquet("swarm://sums")["value"].sum().compute(scheduler=get) == frame["value"].sum()
    assert pq.read_table("fsspec+swarm://sums").num_rows == 7
    assert pq.read_table("/sums", filesystem=fsspec.filesystem("swarm")).num_rows == 7
    dd.from_pandas(frame, 3).to_csv(
        "swarm://one.csv", single_file=True, index=False, compute_kwargs={"scheduler": get}
    )
    assert files.read_bytes("/one.csv") == files.read_bytes("/in/t.csv")

    from swarm.compat.dask.locality import handles_of

    for collection, path in [
        (dd.read_csv("swarm://in/t.csv"), "/in/t.csv"),
        (dd.read_parquet("swarm://sums"), "/sums/part.0.parquet"),
    ]:
        nodes = collection.optimize().__dask_graph__().values()
        assert [one.path for node in nodes for one in handles_of(node)] == [path]

    array = zarr.create_array("swarm://z", shape=(8, 8), chunks=(4, 4), dtype="i4")
    array[:4] = 3
    assert mesh.submit(lambda: int(zarr.open_array("swarm://z")[:].sum())).result() == 96

    import dask.array as da

    inner = zarr.open_group("swarm://g", zarr_format=2).create_array("a", data=np.ones(4))
    lazy = da.from_zarr("swarm://z").sum()
    assert (lazy.compute(scheduler=get), mesh.submit(np.sum, inner).result()) == (96, 4)
    files.remove("/z", recursive=True)
    files.remove("/g/a", recursive=True)
    with pytest.raises(swarm.TaskFailed, match=r"'swarm://z/zarr\.json'\n"):  # Zarr itself would read zeros
        lazy.compute(scheduler=get)
    with pytest.raises(swarm.TaskFailed, match=r"'swarm://g/a/\.zarray'\n"):
        mesh.submit(np.sum, inner).result()


@pytest.mark.slow
def test_files_survive_losses_and_restarts_and_a_full_mesh_says_so(host, monkeypatch):
    invitation = start(host, 3, "--disk", "20MB")
    monkeypatch.setattr(remote, "MISSING_S", 5.0)
    with swarm.connect(home=host.nodes[0].home.root) as mesh:
        files = FileSystem(mesh)
        with pytest.raises(OSError, match="remove files") as raised:
            files.write_bytes("/too large", LARGE * 4)  # blocks that arrive together may pass a quota
        assert raised.value.errno == errno.ENOSPC
        wait_for(lambda: not blocks_of(*host.nodes))
        for number in range(40):  # more than are kept as records of their own
            files.write_bytes(f"/d/{number % 30}", b"%d" % number)
        files.write_bytes("/large", LARGE)
        assert not mesh.jobs()
        leader = next(node for node in host.nodes if node.name == agreed_leader(host.nodes))
        leader.kill()
        assert files.read_bytes("/large") == LARGE
        others = [node for node in host.nodes if node is not leader]
        wait_for(lambda: len(blocks_of(*others)) == 2 * 33 and not files.usage().short)
        files.remove("/d/0")
    for node in others:
        node.kill()
        for block in blocks_of(node):
            os.utime(block, (0, 0))  # as after a copy of the home, or on a board without a clock
    for node in host.nodes:
        node.join()
    wait_for(lambda: agreed_leader(host.nodes))
    with swarm.connect(home=leader.home.root) as mesh:
        files = FileSystem(mesh)
        assert files.read_bytes("/large") == LARGE
        assert {one.name: int(files.read_bytes(one.path)) for one in files.list("/d")} == {
            str(number % 30): number for number in range(40) if number % 30
        }
        files.remove("/d", recursive=True)
        files.remove("/large")
        wait_for(lambda: not blocks_of(*host.nodes))
    late = host.node("late", "--listen", "127.0.0.1", "--no-multicast")
    late.join(invitation)
    wait_for(lambda: agreed_leader(host.nodes) and len(late.ask("nodes")) == 4)
    for node in host.nodes[:3]:
        node.kill()
    with swarm.connect(home=late.home.root) as mesh, pytest.warns(UserWarning, match="3 nodes are down"):  # noqa: PT031
        wait_for(
            lambda: FileSystem(mesh).list() == [] and "down" in FileSystem(mesh)._remote.ask("stat", "/")
        )
        FileSystem(mesh).write_bytes("/still", b"works")
