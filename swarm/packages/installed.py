"""The distributions that are installed on this computer, and wheels made of their files."""

from __future__ import annotations

import contextlib
import csv
import functools
import json
import re
import shutil
import zipfile
from pathlib import Path
from typing import Any, Final, final

from swarm.packages.platforms import installed_folders, normalized

_OF_THE_INSTALLER: Final = ("INSTALLER", "REQUESTED", "direct_url.json")


def header(metadata: str, name: str) -> list[str]:
    """Return the values of a one-line field of a METADATA or WHEEL file."""
    head = metadata.replace("\r", "").partition("\n\n")[0]
    return re.findall(rf"^{name}: *(.*)$", head, re.MULTILINE | re.IGNORECASE)


@final
class Installed:
    """One distribution, given its normalized name, its version and its metadata folder."""

    def __init__(self, name: str, version: str, folder: Path) -> None:
        self.name, self.version, self.folder = name, version, folder

    def text(self, file: str) -> str:
        """Return a file of its metadata, "" if there is none."""
        try:
            return (self.folder / file).read_text(encoding="utf-8", errors="replace")
        except OSError:
            return ""

    @functools.cached_property
    def metadata(self) -> str:
        """Its core metadata."""
        return self.text("METADATA") or self.text("PKG-INFO")

    @functools.cached_property
    def record(self) -> str:
        """The list of its files, with a line break before each."""
        return "\n" + self.text("RECORD")

    @functools.cached_property
    def is_of_system(self) -> bool:
        """Whether conda or the operating system installed it; its machine code then needs their libraries."""
        return self.text("INSTALLER").strip() in ("conda", "debian", "rpm") or not self.record.strip()

    @functools.cached_property
    def origin(self) -> tuple[str, bool]:
        """The URL that it was installed from, "" for an index; and whether it is editable (PEP 610)."""
        with contextlib.suppress(ValueError, KeyError, TypeError, AttributeError):
            about: Any = json.loads("" if self.is_of_system else self.text("direct_url.json"))
            return str(about["url"]), bool(about.get("dir_info", {}).get("editable"))
        return "", False

    @functools.cached_property
    def tag(self) -> str:
        """The tag of the wheel that its files make, "" if they make none."""
        tags = [one.split("-") for one in header(self.text("WHEEL"), "Tag") if one.count("-") == 2]
        tag = "-".join([".".join(sorted(set(part))) for part in zip(*tags, strict=True)])
        is_whole = self.record.strip() and not self.origin[1]
        return tag if is_whole and (tag.endswith("-any") or not self.is_of_system) else ""

    def size(self) -> int:
        """Return the bytes of its files."""
        return sum(map(int, re.findall(r",(\d+)$", self.record, re.MULTILINE)))

    def files(self) -> dict[str, str]:
        """Return the paths of its files, by their names in a wheel."""
        found: dict[str, str] = {}
        skipped = [f"{self.folder.name}/{name}" for name in _OF_THE_INSTALLER]
        root = str(self.folder.parent)
        for name in [row[0] for row in csv.reader(self.record.splitlines()) if row]:
            if script := re.fullmatch(r"(?:\.\./)+bin/([^/]+)", name):
                found[f"{self.folder.stem}.data/scripts/{script[1]}"] = f"{root}/{name}"
            elif not (name.startswith(("..", "/")) or "__pycache__/" in name or name in skipped):
                found[name] = f"{root}/{name}"
        return found

    def repack(self, folder: Path) -> None:
        """Write its wheel into a folder; equal files give an equal wheel. Raises OSError."""
        wheel = folder / f"{self.name.replace('-', '_')}-{self.version}-{self.tag}.whl"
        with zipfile.ZipFile(wheel, "w") as archive:
            for name, path in sorted(self.files().items()):
                with (
                    contextlib.suppress(FileNotFoundError, IsADirectoryError),
                    Path(path).open("rb") as source,
                ):
                    member, status = zipfile.ZipInfo(name), Path(path).stat()
                    member.external_attr = (0o100755 if status.st_mode & 0o100 else 0o100644) << 16
                    member.compress_type, member.file_size = zipfile.ZIP_DEFLATED, status.st_size
                    with archive.open(member, "w") as target:
                        shutil.copyfileobj(source, target)

    def is_from(self, wheel: Path, ending: str = "") -> bool:
        """Return whether a wheel has the files with an ending as they were installed, and there are some."""
        with zipfile.ZipFile(wheel) as archive:
            lists = [name for name in archive.namelist() if re.fullmatch(r"[^/]+\.dist-info/RECORD", name)]
            theirs = _hashes(archive.read(lists[0]).decode(errors="replace") if lists else "", ending)
        return bool(theirs) and theirs == _hashes(self.record, ending)


def _hashes(record: str, ending: str) -> set[tuple[str, str]]:
    rows = csv.reader(re.sub(r"(?m)^[^/\n]+\.data/(purelib|platlib)/", "", record).splitlines())
    hashed = [(row[0], row[1]) for row in rows if len(row) > 1 and row[1] and row[0].endswith(ending)]
    return {row for row in hashed if not re.match(r"\.\.|[^/]+\.(dist-info|data)/|.*\.pyc$", row[0])}


def installed_here() -> dict[str, Installed]:
    """Return the distributions of this Python, by name."""
    return {name: Installed(name, *found) for name, found in installed_folders().items()}


def providers_of(module: str, installed: dict[str, Installed]) -> list[str]:
    """Return the distributions that have a dotted name; several share a namespace such as ``google``."""
    parts = module.split(".")
    fixed = [one for one in installed.values() if not one.origin[1]]
    found: list[Installed] = []
    for count in range(1, len(parts) + 1):
        path = "\n" + "/".join(parts[:count])
        inner = [one for one in found or fixed if f"{path}/" in one.record or f"{path}." in one.record]
        found = inner or found
        if len(inner) < 2:
            break
    unlisted = [] if found else [one for one in fixed if not one.record.strip()]
    for one in unlisted:
        if one.name == normalized(parts[0]) or parts[0] in one.text("top_level.txt").split():
            found.append(one)
    return [one.name for one in found]
