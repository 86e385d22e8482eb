"""Directories as objects: a tar of files, folders and links, with equal bytes for equal content.

Owners are not kept, and times only on request. Where a directory is an argument of a Python function, it is a
mapping from path to bytes.
"""

from __future__ import annotations

import contextlib
import functools
import os
import posixpath
import shutil
import stat
import time
from collections.abc import Callable, Container, Iterator, Mapping
from pathlib import Path, PurePosixPath
from typing import IO, TYPE_CHECKING

from swarm.formats.file_names import LocalNames, mode_for_nodes
from swarm.trees.changes import nanoseconds
from swarm.trees.descriptors import reading
from swarm.trees.walk import Entry, walk

if TYPE_CHECKING:
    import tarfile

    from swarm.results.staging import Staged


def pack_directory(
    folder: Path, target: Path, comment: str = "", since: float | None = None, without: Container[str] = ()
) -> None:
    """Write everything in a folder into the new file `target`, with a comment that unpacking ignores.

    `since` is the `time.time` at which a task began. Files that it has not written since, but moved or dated,
    then keep their times. The others are unpacked in the order of theirs: this computer's clock may be wrong.
    The names in `without` are left out.

    Raises:
        ValueError: it has something that is no file, folder or link, or that may not be read.
        OSError: it cannot be read, or `target` not be written.
    """
    import tarfile  # half a megabyte that most processes never need

    headers = {"comment": comment} if comment else None
    with tarfile.open(target, "w", format=tarfile.PAX_FORMAT, pax_headers=headers) as archive:
        if comment and not any(folder.iterdir()):  # a header must be followed by a member
            top = tarfile.TarInfo(".")
            top.type, top.mode = tarfile.DIRTYPE, 0o755
            archive.addfile(top)
        entries = []
        for found in walk(folder, skip=lambda entry: entry.name in without):
            check_packable(found)  # before the walk enters it
            entries.append(found)
        if since is not None:
            entries.sort(key=lambda entry: entry.status.st_mtime_ns * entry.is_file)
        for name, path, status in entries:
            member = archive.gettarinfo(path, name)
            member.mtime = member.uid = member.gid = 0
            if since is not None and not since - 2 <= status.st_mtime <= time.time() + 2:  # FAT's steps
                member.mtime = status.st_mtime
            member.mode = mode_for_nodes(path, path.lstat().st_mode)
            member.uname = member.gname = ""
            if member.islnk():  # a second name of a file that is in the archive already
                member.type, member.linkname, member.size = tarfile.REGTYPE, "", path.stat().st_size
            if member.isreg():
                with reading(path) as file:
                    archive.addfile(member, file)
            else:
                archive.addfile(member)
        size = archive.offset + 2 * tarfile.BLOCKSIZE
    os.truncate(target, size)  # tarfile pads to 10 kB, which adds up over many small results


@contextlib.contextmanager
def _damage_as_value_error() -> Iterator[None]:
    import tarfile  # likewise

    try:
        yield
    except tarfile.TarError as error:  # in a header, or in the midst of a file
        raise ValueError(f"this is no packed directory: {error}") from None


def check_packable(entry: Entry) -> None:
    """Raise ValueError unless something in a folder can travel."""
    if not (entry.is_link or entry.is_file or entry.is_folder):
        raise ValueError(f"{entry.name!r} is no file, folder or link")
    if not (entry.is_link or entry.is_readable):
        raise ValueError(f"{entry.name!r} may not be read")


@_damage_as_value_error()
def unpack_directory(
    source: IO[bytes], folder: Path, names: LocalNames | None = None, *, any_links: bool = False
) -> None:
    """Make `folder` with everything that is in a packed directory.

    Without `names`, a name that this disk cannot keep is an OSError. With `any_links`, links may lead out of
    the folder, as those of a virtual environment do; nothing is written through them.

    Raises:
        ValueError: something in it would land outside of the folder, or it is no packed directory.
        OSError: it cannot be written.
    """
    folder.mkdir(parents=True, exist_ok=True)
    names = names or LocalNames()
    links: dict[Path, tuple[str, str]] = {}
    for member, file in _members(source):
        place = names.place(folder, member.name)
        place.parent.mkdir(parents=True, exist_ok=True)
        if member.issym():
            goal = posixpath.normpath(f"{PurePosixPath(member.name).parent}/{member.linkname}")
            is_outside = member.linkname.startswith("/") or _leads_out(goal)
            if is_outside and not any_links:
                raise ValueError(f"the link {member.name!r} leads out of the directory")
            links[place] = member.linkname, "" if is_outside else goal
        elif member.islnk():  # a second name of an earlier file, in an archive of the user
            if _leads_out(member.linkname):
                raise ValueError(f"the link {member.name!r} leads out of the directory")
            with contextlib.suppress(shutil.SameFileError):
                shutil.copy2(names.place(folder, member.linkname), place)
        elif file is None:
            place.mkdir(exist_ok=True)
        else:
            with place.open("wb") as target:
                shutil.copyfileobj(file, target, 1 << 20)
            place.chmod(0o600 | member.mode & 0o777)
            if member.mtime:
                with contextlib.suppress(OSError, OverflowError):  # a time that this disk cannot store
                    os.utime(place, (member.mtime, member.mtime))
    for place, (destination, goal) in links.items():  # last, so that nothing is written through them
        if place.is_symlink():  # unpacked here before
            place.unlink()
        saved = names.place(folder, goal)
        place.symlink_to(destination if saved == folder / goal else os.path.relpath(saved, place.parent))
    root = os.path.realpath(folder)
    for place in () if any_links else links:
        if not Path(os.path.realpath(place)).is_relative_to(root):  # by way of another link
            raise ValueError(f"the link {place.relative_to(folder).as_posix()!r} leads out of the directory")


@_damage_as_value_error()
def stage_directory(
    source: IO[bytes],
    staged: Staged,
    top: str = "",
    rename: Callable[[str], str] = str,
) -> None:
    """Stage a packed directory under the name `top`, with the originals in its comment.

    `rename` returns the name under which to stage a member, or "." to leave it out.

    Raises:
        ValueError, OSError: as :func:`unpack_directory`.
    """
    from swarm.trees.originals import read_doubts, read_originals, read_unrelocated  # nodes stage nothing

    if top:
        staged.add(top, stat.S_IFDIR)
    for number, (member, file) in enumerate(_members(source)):
        if not number:
            originals = read_originals(comment := member.pax_headers.get("comment", ""))
            staged.doubts, staged.unrelocated = read_doubts(comment), read_unrelocated(comment)
            staged.originals = {new: one for name, one in originals.items() if (new := rename(name)) != "."}
        name = rename(posixpath.normpath(posixpath.join(top, member.name)))
        mode = stat.S_IFREG | 0o600 | member.mode & 0o777
        mtime_ns = nanoseconds(member.mtime)
        if name == ".":
            continue
        if member.issym():
            staged.add(name, stat.S_IFLNK, [os.fsencode(member.linkname)])
        elif member.islnk():  # a second name of an earlier file, in an archive of the user
            first = posixpath.normpath(posixpath.join(top, member.linkname))
            if not (found := [one for one in staged.entries() if one.name == first and one.is_file]):
                raise ValueError(f"the link {member.name!r} leads out of the directory")
            with found[0].path.open("rb") as earlier:
                staged.add(name, mode, iter(functools.partial(earlier.read, 1 << 20), b""), mtime_ns)
        elif file is None:
            staged.add(name, stat.S_IFDIR | member.mode & 0o777, mtime_ns=mtime_ns)
        else:
            staged.add(name, mode, iter(functools.partial(file.read, 1 << 20), b""), mtime_ns)


def open_files(source: IO[bytes]) -> Iterator[tuple[str, IO[bytes]]]:
    """Yield the regular files of a packed directory with their paths; ValueError if it is none."""
    return ((member.name, file) for member, file in _members(source) if file is not None)


def file_sizes(source: IO[bytes]) -> dict[str, int]:
    """Return the bytes of each regular file of a packed directory by path; ValueError if it is none."""
    return {member.name: member.size for member, file in _members(source) if file is not None}


@_damage_as_value_error()
def read_directory(source: IO[bytes]) -> dict[str, bytes]:
    """Return the files of a packed directory by path; a link to one of them is that file once more.

    Raises:
        ValueError: it is no packed directory.
    """
    files: dict[str, bytes] = {}
    links: dict[str, str] = {}
    for member, file in _members(source):
        if file is not None:
            files[member.name] = file.read()
        elif member.issym() and not member.linkname.startswith("/"):
            links[member.name] = posixpath.normpath(f"{PurePosixPath(member.name).parent}/{member.linkname}")
    for name in links:
        place, passed = name, {name}
        while place not in files and links.get(place, name) not in passed:  # a ring of links names nothing
            place = links[place]
            passed.add(place)
        if place in files:
            files[name] = files[place]
    return files


def write_mapping(files: Mapping[object, object], folder: Path) -> None:
    """Make `folder` with files as a mapping from path to bytes or text has them; ``{}`` is an empty folder.

    Raises:
        ValueError: a path leads out of the folder.
        TypeError: something in it is neither bytes nor text.
        OSError: it cannot be written.
    """
    folder.mkdir(parents=True, exist_ok=True)
    names = LocalNames()
    for name, data in files.items():
        if not isinstance(name, str) or _leads_out(name):
            raise ValueError(f"the path {name!r} leads out of the directory")
        if isinstance(data, dict) and not data:
            names.place(folder, name).mkdir(parents=True, exist_ok=True)
            continue
        if not isinstance(data, (str, bytes, bytearray, memoryview)):
            raise TypeError(f"the file {name!r} is a {type(data).__name__}, and neither bytes nor text")
        place = names.place(folder, name)
        place.parent.mkdir(parents=True, exist_ok=True)
        place.write_bytes(data.encode() if isinstance(data, str) else data)


def _members(source: IO[bytes]) -> Iterator[tuple[tarfile.TarInfo, IO[bytes] | None]]:
    import tarfile  # likewise

    with _damage_as_value_error(), tarfile.open(fileobj=source, mode="r|") as archive:
        for member in archive:
            if _leads_out(member.name):
                raise ValueError(f"the path {member.name!r} leads out of the directory")
            yield member, archive.extractfile(member) if member.isreg() else None


def _leads_out(path: str) -> bool:
    """Return whether a relative path leaves the folder that it begins in, or names nothing."""
    # A drive or a backslash would lead out on Windows, but `LocalNames` lets neither through.
    return not path or posixpath.normpath(path).partition("/")[0] in ("", "..")
