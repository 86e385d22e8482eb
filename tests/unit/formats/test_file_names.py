"""Files keep their content and can run, between the nodes and a disk with the rules of Windows or macOS."""

import io
import os

import pytest

from swarm.cli.jobs.saving.result_tree import ResultTree
from swarm.cli.shared import complain
from swarm.client.management.result_files import ResultFolder
from swarm.client.management.results import CREATED, STDOUT, Result
from swarm.formats import file_names
from swarm.formats.file_names import LocalNames
from swarm.localfiles.access import Access
from swarm.results.sources import SaveRules
from swarm.serialization.folders.archives import packed_files, unpack_files
from swarm.serialization.folders.directories import pack_directory, unpack_directory, write_mapping
from swarm.wire.messages import ENCODING_DIRECTORY, ENCODING_RAW
from tests.caseless_disk import ignore_case

NAMES = ["A.txt", "a.txt", "D/x", "d/x", "E", "e/x", "Ü", "ü", "STDOUT", "a:b", "a?b", "a_b", "nul.txt", "x."]


@pytest.fixture
def disk(tmp_path, monkeypatch):
    (tmp_path / "disk").mkdir()
    ignore_case(monkeypatch, tmp_path / "disk")
    return tmp_path / "disk"


def created(tmp_path, names):
    write_mapping({name: name for name in names}, tmp_path / "task")
    pack_directory(tmp_path / "task", tmp_path / "tar")
    data = (tmp_path / "tar").read_bytes()
    return Result(b"j", 0, 0, 0, "t", CREATED, "", len(data), ENCODING_DIRECTORY, data)


def contents(folder):
    return sorted(path.read_text() for path in folder.rglob("*") if path.is_file())


def test_a_disk_that_keeps_all_names_gets_them_unchanged(tmp_path):
    unpack_directory(io.BytesIO(created(tmp_path, NAMES).data), tmp_path / "out")
    assert [(tmp_path / "out" / name).read_text() for name in NAMES] == NAMES


def test_saved_results_stay_apart_and_saving_again_adds_nothing(tmp_path, disk, monkeypatch, capsys):
    results = [created(tmp_path, NAMES), Result(b"j", 0, 0, 0, "t", STDOUT, "", 1, ENCODING_RAW, b"!")]
    monkeypatch.setattr(file_names, "IS_WINDOWS", True)
    for _ in range(2):
        ResultFolder(disk, complain).save(results)
        assert contents(disk) == sorted([*NAMES, "!"])
        assert len(capsys.readouterr().err.splitlines()) == 9
    assert not {"a:b", "a?b", "nul.txt", "x."} & {path.name for path in disk.rglob("*")}


def test_a_tree_keeps_an_input_whose_result_differs_in_case(tmp_path, disk, monkeypatch):
    (disk / "photo.JPG").write_text("original")
    monkeypatch.setenv("SWARM_HOME", str(tmp_path / "home"))
    ResultTree(disk, (), b"j", float("inf"), SaveRules()).save([created(tmp_path, [*NAMES, "photo.jpg"])])
    assert contents(disk) == sorted([*NAMES, "photo.jpg", "original"])


def test_a_link_follows_a_renamed_file_and_an_input_is_refused(tmp_path, disk):
    (tmp_path / "task").mkdir()
    (tmp_path / "task/link").symlink_to("a")
    data = created(tmp_path, ["A", "a"]).data
    unpack_directory(io.BytesIO(data), disk / "result", LocalNames(print))
    assert (disk / "result/link").read_text() == "a"
    with pytest.raises(OSError, match="'A'"):
        unpack_directory(io.BytesIO(data), disk / "input")


def test_a_share_refuses_a_name_in_other_case(disk):
    access = Access()
    access.allow(str(disk), True)

    def write(name):
        access.perform("write", f"{disk}/{name}", {"key": "k", "offset": 0, "commit": "w"}, [name.encode()])

    for name in ("D/A", "D/A", "b"):
        write(name)
    for name in ("D/a", "d/A"):
        with pytest.raises(OSError, match="rename"):
            write(name)
        with pytest.raises(OSError, match="rename"):
            access.perform("rename", f"{disk}/b", {"target": f"{disk}/{name}"}, [])
    assert contents(disk) == ["D/A", "b"]


def test_programs_from_windows_are_executable(tmp_path, monkeypatch):
    monkeypatch.setattr(file_names, "IS_WINDOWS", True)
    names = ["#!sh", "\x7fELF", "text"]
    unpack_directory(io.BytesIO(created(tmp_path, names).data), tmp_path / "input")
    packed = packed_files([(name, tmp_path / "task" / name) for name in names])
    unpack_files(io.BytesIO(packed), tmp_path / "working")
    for folder in ("input", "working"):
        assert [os.access(tmp_path / folder / name, os.X_OK) for name in names] == [True, True, False]
