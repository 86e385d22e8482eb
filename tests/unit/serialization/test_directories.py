"""Directories as objects: what comes out is what went in, and nothing lands outside."""

from __future__ import annotations

import io
import os
import shutil
import tarfile
from pathlib import Path

import pytest

from swarm.adapter.serialization import unpack_archive
from swarm.serialization.folders.directories import (
    pack_directory,
    read_directory,
    unpack_directory,
    write_mapping,
)
from swarm.serialization.serialize import load_value, load_value_file
from swarm.wire.messages import ENCODING_DIRECTORY


def build(folder: Path) -> Path:
    (folder / "in" / "empty").mkdir(parents=True)
    (folder / "run.sh").write_bytes(b"#!/bin/sh\n")
    (folder / "run.sh").chmod(0o755)
    (folder / "in" / "data").write_bytes(bytes(range(256)))
    (folder / "in" / "link").symlink_to("../run.sh")
    (folder / "again").symlink_to("in/link")
    (folder / "ring").symlink_to("ring")
    (folder / "second name").hardlink_to(folder / "run.sh")
    return folder


def packed(folder: Path, target: Path) -> bytes:
    pack_directory(folder, target)
    return target.read_bytes()


def test_there_and_back(tmp_path: Path) -> None:
    data = packed(build(tmp_path / "a"), tmp_path / "a.tar")
    copy = tmp_path / "copy"
    unpack_directory(io.BytesIO(data), copy)
    assert (copy / "in" / "empty").is_dir()
    assert (copy / "in" / "link").readlink() == Path("../run.sh")
    assert os.access(copy / "run.sh", os.X_OK)
    program = b"#!/bin/sh\n"
    files = {"run.sh": program, "in/data": bytes(range(256)), "in/link": program, "again": program}
    files["second name"] = program
    assert read_directory(io.BytesIO(data)) == files
    assert load_value(data, ENCODING_DIRECTORY) == files
    assert load_value_file(tmp_path / "a.tar", ENCODING_DIRECTORY) == files


def test_links_out_of_a_directory_are_no_files_of_it(tmp_path: Path) -> None:
    folder = build(tmp_path / "a")
    (folder / "outside").symlink_to("/in/data")
    (folder / "above").symlink_to("../in/data")
    found = read_directory(io.BytesIO(packed(folder, tmp_path / "a.tar")))
    assert sorted(found) == ["again", "in/data", "in/link", "run.sh", "second name"]


def test_equal_content_is_equal_bytes(tmp_path: Path) -> None:
    first, second = build(tmp_path / "a"), build(tmp_path / "b")
    os.utime(second / "run.sh", (0, 0))
    assert packed(first, tmp_path / "a.tar") == packed(second, tmp_path / "b.tar")


def archive_of(member: tarfile.TarInfo) -> io.BytesIO:
    file = io.BytesIO()
    with tarfile.open(fileobj=file, mode="w") as archive:
        archive.addfile(member, io.BytesIO(b""))
    return io.BytesIO(file.getvalue())


@pytest.mark.parametrize(
    ("name", "target"),
    [("../up", ""), ("/etc/x", ""), ("a/../../up", ""), ("l", "/etc"), ("a/l", "../../up")],
)
def test_nothing_leads_out(tmp_path: Path, name: str, target: str) -> None:
    member = tarfile.TarInfo(name)
    if target:
        member.type, member.linkname = tarfile.SYMTYPE, target
    with pytest.raises(ValueError, match="leads out"):
        unpack_directory(archive_of(member), tmp_path / "x" / "y")
    assert not [path for path in tmp_path.rglob("*") if path.is_file() or path.is_symlink()]


def test_links_do_not_lead_out_together(tmp_path: Path) -> None:
    """The way up goes by a link to the directory itself: none of the paths looks like one out of it."""
    links = {"a/b/top": "../..", "out": "a/b/top/.."}
    for name in ("out/file", "a/b/top/../file", "file"):
        data = io.BytesIO()
        with tarfile.open(fileobj=data, mode="w") as archive:
            for path, target in links.items():
                link = tarfile.TarInfo(path)
                link.type, link.linkname = tarfile.SYMTYPE, target
                archive.addfile(link)
            archive.addfile(tarfile.TarInfo(name))
        with pytest.raises((ValueError, FileExistsError)):
            unpack_directory(io.BytesIO(data.getvalue()), tmp_path / name[0] / "x")
        assert [path.name for path in (tmp_path / name[0]).iterdir()] == ["x"]
        shutil.rmtree(tmp_path / name[0])


def test_an_archive_of_the_user_keeps_hard_links_and_times(tmp_path: Path) -> None:
    folder = build(tmp_path / "env")
    (folder / "python").symlink_to("/usr/bin/python3")
    os.utime(folder / "run.sh", (10**9, 10**9))
    archive = Path(shutil.make_archive(str(tmp_path / "env"), "gztar", folder))
    with pytest.raises(ValueError, match="python"):
        unpack_archive(archive, tmp_path / "strict")
    assert unpack_archive(archive, tmp_path / "out", any_links=True)
    assert (tmp_path / "out/python").readlink() == Path("/usr/bin/python3")
    second = tmp_path / "out/second name"
    assert (second.read_bytes(), second.stat().st_mtime) == (b"#!/bin/sh\n", 10**9)


def test_what_is_no_directory(tmp_path: Path) -> None:
    with pytest.raises(ValueError, match="no packed directory"):
        read_directory(io.BytesIO(b"x" * 2000))
    with pytest.raises(ValueError, match="no packed directory"):
        unpack_directory(io.BytesIO(b"x" * 2000), tmp_path / "unpacked")
    (tmp_path / "a").mkdir()
    os.mkfifo(tmp_path / "a" / "pipe")
    with pytest.raises(ValueError, match="'pipe' is no file"):
        pack_directory(tmp_path / "a", tmp_path / "a.tar")
    with pytest.raises(ValueError, match="leads out"):
        write_mapping({"../x": b""}, tmp_path / "b")
    with pytest.raises(TypeError, match="neither bytes nor text"):
        write_mapping({"x": 1}, tmp_path / "b")
