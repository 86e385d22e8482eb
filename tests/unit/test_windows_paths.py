"""Paths, and the functions for them, between Windows and the nodes."""

import os
import pathlib
import pickle
import subprocess
import sys

import pytest

from swarm.compat.spark.steps import whole_text
from swarm.datasets import files
from swarm.fs.paths import normalize
from swarm.net.object_files import read_at
from swarm.serialization.serialize import dump_value

FROM_WINDOWS = """
import ntpath, os, runpy, sys
from unittest import mock
from swarm.serialization import by_value, serialize, stand_ins
with mock.patch.multiple(os, name="nt", path=ntpath):
    by_value.MOVED.update(runpy.run_module(stand_ins.__name__)["MOVED"])
path, join = ntpath, ntpath.join
sys.stdout.buffer.write(serialize.dump_value(lambda: (path, join))[0])
"""


def test_os_path_is_that_of_the_node(tmp_path):
    (tmp_path / "program.py").write_text(FROM_WINDOWS)
    data = subprocess.check_output([sys.executable, tmp_path / "program.py"])
    assert pickle.loads(data)() == (os.path, os.path.join)


def test_a_path_in_a_result_is_loaded_where_there_is_no_posix_path(monkeypatch):
    data = dump_value([pathlib.Path("a/b")])[0]
    with monkeypatch.context() as patch:
        patch.setattr(pathlib, "Path", pathlib.PureWindowsPath)
        patch.delattr(pathlib, "PosixPath")
        loaded = pickle.loads(data)
    assert loaded == [pathlib.PureWindowsPath("a/b")]


def test_an_upload_reads_its_file_without_pread(tmp_path, monkeypatch):
    for name in ("pread", "preadv"):
        monkeypatch.delattr(os, name, raising=False)
    (tmp_path / "file").write_bytes(b"abcde")
    space = memoryview(bytearray(3))
    with (tmp_path / "file").open("rb") as file:
        assert [bytes(space[: read_at(file.fileno(), space, at)]) for at in (3, 0, 5)] == [b"de", b"abc", b""]


def test_a_path_object_names_a_file_of_the_mesh():
    assert normalize(pathlib.PureWindowsPath("/d/x")) == "/d/x"


@pytest.mark.parametrize("given", ["file:///Z:/a/b", "file://Z:/a/b", "file:/Z:/a/b", r"Z:\a\b"])
def test_a_url_with_a_drive_is_a_local_file(given, monkeypatch):
    class OnWindows(pathlib.PureWindowsPath):
        expanduser = absolute = lambda self: self

    for name in ("Path", "PurePath"):
        monkeypatch.setattr(files, name, OnWindows)
    assert files.parse_path(given) == ("", "Z:/a/b")


def test_spark_names_a_file_on_a_drive_as_hadoop_does():
    block = files.Block("Z:/a/b", 0, 0, pathlib.Path(os.devnull))
    assert list(whole_text(True, block)) == [("file:/Z:/a/b", "")]
