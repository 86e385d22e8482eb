"""Installing wheels without pip: each is unpacked once, and an environment links to those that it has."""

from __future__ import annotations

import configparser
import os
import re
import shlex
import shutil
import sys
import zipfile
from collections.abc import Sequence
from pathlib import Path
from typing import Final

_LAUNCHER: Final = "#!{shell}\n'''exec' {python} \"$0\" \"$@\"\n' '''\n"
"""Both sh and Python can read this; a plain first line could not have a long path, or one with spaces."""
_PYTHON: Final = '#!{shell}\nexec {python} "$@"\n'
_SCRIPT: Final = "import sys\nfrom {module} import {name}\nsys.exit({function}())\n"


def unpack_wheel(archive: zipfile.ZipFile, folder: Path) -> None:
    """Unpack a wheel as ``pip install --target`` would, with its programs in ``bin``."""
    for member in archive.infolist():
        name = re.sub(r"^[^/]+\.data/scripts/", "bin/", member.filename)
        member.filename = re.sub(r"^[^/]+\.data/(\w+/)?", "", name)
        if member.filename:
            written = Path(archive.extract(member, folder))  # zipfile keeps it inside the folder
            if member.external_attr >> 16 & 0o100 or name.startswith("bin/"):
                written.chmod(0o755)


def link_together(packages: Sequence[Path], folder: Path) -> None:
    """Make a folder that has all of some unpacked wheels, with programs that run this Python."""
    _merge(packages, folder, "bin")
    programs = folder / "bin"
    programs.mkdir()
    places = {"shell": shutil.which("sh") or "/bin/sh", "python": shlex.quote(sys.executable)}
    launcher = _LAUNCHER.format(**places)
    # The system's Python may be another version, which cannot load these packages.
    scripts = dict.fromkeys(("python", "python3"), _PYTHON.format(**places).encode())
    for file in folder.glob("*.dist-info/entry_points.txt"):
        points = configparser.ConfigParser(delimiters="=", interpolation=None, strict=False)
        points.optionxform = str  # type: ignore[assignment,method-assign]  # the documented way to keep case
        points.read(file, encoding="utf-8")
        for name, value in points.items("console_scripts") if "console_scripts" in points else []:
            module, _, function = value.split("[")[0].replace(" ", "").partition(":")
            text = _SCRIPT.format(module=module, name=function.split(".")[0], function=function)
            scripts[Path(name).name] = (launcher + text).encode()
    brought = {path.name: path for one in packages for path in one.glob("bin/*") if path.name not in scripts}
    for name, path in brought.items():
        if path.is_file():
            with path.open("rb") as source:
                if re.match(rb"#!.*python", source.readline(1000)):
                    scripts[name] = f"#!{sys.executable}\n".encode() + source.read()
                    continue
        (programs / name).symlink_to(os.path.relpath(path, programs))
    for name, content in scripts.items():
        (programs / name).write_bytes(content)
        (programs / name).chmod(0o755)


def _merge(sources: Sequence[Path], folder: Path, skipped: str = "") -> None:
    folder.mkdir()
    entries: dict[str, list[Path]] = {}
    for source in sources:
        for path in source.iterdir():
            if path.name not in (skipped, "__pycache__"):
                entries.setdefault(path.name, []).append(path)
    for name, paths in entries.items():
        # Shared libraries find those of other wheels through "..", which would leave a linked folder.
        if all([path.is_dir() for path in paths]) and (len(paths) > 1 or any(paths[0].rglob("lib*.so*"))):
            _merge(paths, folder / name)
        else:
            (folder / name).symlink_to(os.path.relpath(paths[-1], folder))  # the home may be moved
