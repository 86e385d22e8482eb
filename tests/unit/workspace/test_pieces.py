"""What searches or rewrites a file reads it in pieces."""

import pickle
import tracemalloc

import networkx
import pytest

from swarm.serialization.modules.needed_modules import needs_in_file
from swarm.trees import spools
from swarm.trees.descriptors import contains
from swarm.workspace.paths import Relocation

SIZE = 6_000_000


@pytest.fixture
def path(tmp_path):
    return tmp_path / "large"


def in_little_memory(function, *arguments):
    tracemalloc.start()
    try:
        result = function(*arguments)
        assert tracemalloc.get_traced_memory()[1] < SIZE // 2
    finally:
        tracemalloc.stop()
    return result


def test_a_mark_is_found_across_pieces(path):
    at = 256 * 1024 - 2
    path.write_bytes(bytes(at) + b"mark" + bytes(SIZE))
    assert contains(path, b"mark")
    assert not in_little_memory(contains, path, b"mark", at + 1)


def test_paths_are_replaced_in_one_long_line(path):
    row = '"/node/tree/ä.txt",' + '"other",' * 1000
    count = SIZE // len(row)
    path.write_text(row * count, "utf-8")
    in_little_memory(Relocation(["/node/tree"], "/home/me").rewrite, path)
    assert path.read_text("utf-8") == row.replace("/node/tree", "/home/me") * count


def test_the_packages_of_a_large_pickle_are_found_at_its_ends(path):
    path.write_bytes(pickle.dumps([bytes(SIZE), networkx.Graph]))
    with path.open("rb") as file:
        assert in_little_memory(needs_in_file, file) == {"networkx.classes.graph"}


@pytest.mark.parametrize(
    ("file_system", "is_chosen", "is_apart"), [("tmpfs", 0, 1), ("tmpfs", 1, 0), ("ext4", 0, 0)]
)
def test_large_files_avoid_a_temporary_folder_in_memory(
    monkeypatch, tmp_path, file_system, is_chosen, is_apart
):
    class Owner:
        pass

    monkeypatch.setattr(spools, "file_system_of", lambda _path: file_system)
    monkeypatch.setattr(spools, "_FOR_LARGE_FILES", str(tmp_path))
    monkeypatch.delenv("TMPDIR", raising=False)
    if is_chosen:
        monkeypatch.setenv("TMPDIR", "/tmp")
    owner = Owner()
    folder = spools.spool_folder(owner, "swarm-")
    assert (folder.parent == tmp_path) == is_apart
    del owner
    assert not folder.exists()
