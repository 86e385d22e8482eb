"""swarm:// under fsspec's own tests, and the inherited methods that could lose data."""

import errno
import io
import pickle
import zipfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import PurePosixPath

import fsspec
import pytest
from fsspec.tests import abstract

from swarm.fs import FileSystem, remote


class TestSuiteOfFsspec(
    abstract.AbstractCopyTests,
    abstract.AbstractGetTests,
    abstract.AbstractOpenTests,
    abstract.AbstractPipeTests,
    abstract.AbstractPutTests,
    abstract.AbstractFixtures,
):
    @pytest.fixture
    def fs(self, node):
        return fsspec.filesystem("swarm")

    @pytest.fixture
    def fs_path(self, top):
        return top


TREE = ["in/a", "in/b", "in/in/a", "out/in/c"]


@pytest.mark.parametrize(
    ("source", "target", "options", "expected"),
    [
        ("in/a", "in/", {}, TREE),
        ("in", "", {}, TREE),
        ("in", "in", {}, TREE),
        ("in/*", "in", {}, TREE),
        ("in", "in/in", {}, errno.EINVAL),
        (["in/a", "in/in/a"], "out", {}, errno.EINVAL),
        (["in/a", "in/b"], ["in/b", "in/a"], {}, errno.EINVAL),
        (["in/a", "missing"], "out", {}, errno.ENOENT),
        (["in/b", "in/a"], ["in/c", "in/b"], {}, ["in/b", "in/c", *TREE[2:]]),
        ("in", "out", {}, ["out/in/a", "out/in/b", "out/in/in/a", "out/in/c"]),
        ("in/", "out", {}, ["out/a", "out/b", "out/in/a", "out/in/c"]),
        ("in", "new", {"maxdepth": 1}, ["new/a", "new/b", *TREE[2:]]),
        ("in/*", "new", {"recursive": False}, ["new/a", "new/b", *TREE[2:]]),
        ("in/**", "new", {}, ["new/a", "new/b", "new/in/a", "out/in/c"]),
        ("in/[^a]", "new", {}, ["in/a", "new/b", *TREE[2:]]),
    ],
)
def test_moves_are_renames(fs, top, source, target, options, expected):
    def full(path):
        return f"{top}/{path}" if isinstance(path, str) else list(map(full, path))

    fs.pipe(dict.fromkeys(full(TREE), b""))
    versions = [fs.info(path)["version"] for path in full(TREE)]
    try:
        fs.mv(full(source), full(target), **{"recursive": True, **options})
    except OSError as error:
        expected = TREE if error.errno == expected else None
    found = {path: info["version"] for path, info in fs.find(top, detail=True).items()}
    assert found == dict(zip(full(expected), versions, strict=True))


def test_concurrent_appends_all_arrive(fs, top):
    files = [fs.open(f"{top}/log", "a") for _ in range(12)]
    for number, file in enumerate(files):
        file.write(f"{number}\n")
    with ThreadPoolExecutor(6) as pool:
        list(pool.map(io.TextIOWrapper.close, files))
    assert sorted(map(int, fs.cat(f"{top}/log").split())) == list(range(12))


def test_a_write_replaces_only_the_version_that_it_names(fs, top):
    fs.pipe(path := f"{top}/a", b"first")
    late = FileSystem().open(path, "wb", replaces=fs.info(path)["version"])
    fs.pipe(path, b"second")
    with pytest.raises(OSError, match=f"Errno {errno.ESTALE}"):
        late.close()
    assert fs.cat(path) == b"second"


@pytest.mark.parametrize("encoding", ["utf-16", "utf-8-sig"])
def test_text_has_one_byte_order_mark(fs, top, encoding):
    for mode in "wa":
        with fs.open(f"{top}/text", mode, encoding=encoding) as file:
            file.write(mode)
    assert fs.cat(f"{top}/text") == "wa".encode(encoding)


@pytest.mark.gate
def test_an_archive_is_written_as_a_stream(fs, top):
    with fs.open(f"{top}/a.zip", "wb") as file, zipfile.ZipFile(file, "w") as archive:
        archive.writestr("name", "content")
    assert zipfile.Path(io.BytesIO(fs.cat(f"{top}/a.zip")), "name").read_text() == "content"


@pytest.mark.parametrize("cache", [None, "readahead"])
def test_a_pickled_reader_goes_on_in_the_same_version(fs, top, cache):
    fs.pipe(path := f"{top}/a", b"abcdef")
    with fs.open(path, cache_type=cache) as file:
        assert file.read(2) == b"ab"
        pickled = pickle.dumps(file)
    assert pickle.loads(pickled).read() == b"cdef"
    fs.pipe(path, b"other")
    with pytest.raises(OSError, match=f"Errno {errno.ESTALE}"):
        pickle.loads(pickled)


@pytest.mark.filterwarnings("ignore::ResourceWarning")  # fsspec leaves the cache's file open
def test_a_block_cache(fs, top, tmp_path):
    fs.pipe(f"{top}/a", b"abcdef")
    with fsspec.open(f"blockcache::swarm://{top}/a", blockcache={"cache_storage": str(tmp_path)}) as file:
        assert file.read() == b"abcdef"
    assert b"abcdef" in [path.read_bytes() for path in tmp_path.iterdir()]


def test_other_methods_spare_what_they_do_not_name(fs, top, tmp_path, monkeypatch):
    fs.pipe({f"{top}/a1": b"plain", f"{top}/a[1]": b"odd"})
    fs.get(f"{top}/a[1]", tmp_path / "kept")
    fs.rm([PurePosixPath(top, "a[1]")])
    fs.touch(f"{top}/a1", truncate=False)
    with pytest.raises(NotADirectoryError):
        fs.rmdir(f"{top}/a1")
    assert fs.cat(f"{top}/*") == {f"{top}/a1": b"plain"}

    def fail(*_, **__):
        raise OSError(errno.EIO, "unreachable")

    monkeypatch.setattr(remote.Remote, "read", fail)
    monkeypatch.setattr(remote.Remote, "rows", fail)
    with pytest.raises(OSError, match="unreachable"):
        fs.get_file(f"{top}/a1", tmp_path / "kept")
    assert (tmp_path / "kept").read_bytes() == b"odd"
    with pytest.raises(OSError, match="unreachable"):
        list(fs.walk(top))
