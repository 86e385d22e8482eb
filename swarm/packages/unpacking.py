"""Installing wheels without pip: each is unpacked once, and virtual environments get hard links to it."""

from __future__ import annotations

import os
import re
import shlex
import shutil
import zipfile
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO, Final

from installer import install
from installer.destinations import SchemeDictionaryDestination
from installer.records import RecordEntry
from installer.scripts import Script
from installer.sources import WheelFile
from installer.utils import Scheme, parse_entrypoints

from swarm.thread_warnings import suppress_warnings
from swarm.trees.hard_links import link_or_copy

_PYTHON_LINE: Final = re.compile(rb"#!(?:.*python.*|.*sh\n'''exec' .*\n' ''')\r?\n")
_LAUNCHER: Final = "#!{shell}\n'''exec' {python} \"$0\" \"$@\"\n' '''\n"
"""Both sh and Python can read this; a plain first line could not have a long path, or one with spaces."""


class _Destination(SchemeDictionaryDestination):
    """Keeps the first of two files with one name: a repacked wheel has the scripts of its entry points."""

    def write_to_fs(self, scheme: Scheme, path: str, stream: BinaryIO, is_executable: bool) -> RecordEntry:
        try:
            return super().write_to_fs(scheme, path, stream, is_executable or scheme == "scripts")
        except FileExistsError:
            return RecordEntry(path, None, None)


def unpack_wheel(archive: zipfile.ZipFile, name: str, prefix: Path, site: str) -> None:
    """Install the wheel with a file name below a prefix, with its modules in the subfolder `site`.

    Raises:
        ValueError: it is malformed.
        OSError: it cannot be written.
    """
    archive.filename = name
    places = {"purelib": site, "platlib": site, "scripts": "bin", "headers": "include", "data": ""}
    target = _Destination({key: str(prefix / place) for key, place in places.items()}, "python", "posix")
    try:
        with suppress_warnings():
            install(WheelFile(archive), target, {"INSTALLER": b"swarm\n"})
    except (OSError, MemoryError):
        raise
    except Exception as error:  # the library's parsers also assert
        raise ValueError(f"{name} is malformed ({error!r})") from error


def console_scripts(entry_points: str) -> Iterator[tuple[str, bytes]]:
    """Yield the names and contents of the programs that an ``entry_points.txt`` declares, if it is valid."""
    try:
        points = list(parse_entrypoints(entry_points))
    except Exception:  # noqa: BLE001 - likewise
        return
    yield from [Script(*point).generate("python", "posix") for point in points if "/" not in point[0]]


def write_program(path: Path, content: bytes, python: Path) -> None:
    """Write or replace a Python program, with a first line that names an interpreter."""
    line = f"#!{python}\n"
    if len(os.fsencode(line)) > 127 or " " in line:
        line = _LAUNCHER.format(shell=shutil.which("sh") or "/bin/sh", python=shlex.quote(str(python)))
    draft = path.with_name(".draft")
    draft.write_bytes(_PYTHON_LINE.sub(lambda _: os.fsencode(line), content, count=1))
    draft.chmod(0o755)
    draft.replace(path)


def link_tree(source: Path, target: Path, python: Path, made: list[Path]) -> None:
    """Merge a folder into another; the Python programs in its ``bin`` get an interpreter.

    Symbolic links would not do: loaders such as OpenCV's look for their neighbours from their real paths.
    `made` gets the new files and folders, also if this raises OSError.
    """
    for folder, inner, files in os.walk(source):
        inner[:] = sorted({*inner} - {"__pycache__"}, key=lambda name: name.endswith(".dist-info"))
        origin = Path(folder)
        place = target / origin.relative_to(source)
        if not place.is_dir():
            place.mkdir()
            made.append(place)
            if "__init__.py" in files:  # a board takes long to compile a package again
                (origin / "__pycache__").mkdir(exist_ok=True)
                (place / "__pycache__").symlink_to(origin / "__pycache__")
        has_programs = origin == source / "bin"
        for name in files:
            if not os.path.lexists(path := place / name):
                made.append(path)
            if has_programs and _is_python(origin / name):
                write_program(path, (origin / name).read_bytes(), python)
            else:
                path.unlink(missing_ok=True)
                link_or_copy(origin / name, path)


def _is_python(program: Path) -> bool:
    with program.open("rb") as file:
        return _PYTHON_LINE.match(file.read(4096)) is not None
