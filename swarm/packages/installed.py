"""The distributions that are installed on this computer, and wheels made of their files."""

from __future__ import annotations

import contextlib
import csv
import functools
import json
import os
import re
import shutil
import zipfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final, final

from swarm.packages.active import active
from swarm.packages.platforms import installed_folders, normalized

OF_SWARM: Final = frozenset(
    "attrs cffi cloudpickle cryptography h11 idna msgpack outcome pycparser sniffio sortedcontainers "  # noqa: SIM905 - two lines
    "swarm-mesh threadpoolctl trio trio-websocket ujson wsproto".split()
)
"""Executors may have loaded these, so a node keeps its own version where that is allowed."""

_OF_THE_INSTALLER: Final = ("INSTALLER", "REQUESTED", "direct_url.json")
_LIBRARY: Final = re.compile(rb'\.(so[.\d]*|dylib|dll)"')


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

    def may_need_conda(self) -> bool:
        """Return whether conda may keep its machine code in another package, whatever its tag says."""
        if self.text("INSTALLER").strip() != "conda":
            return False
        with contextlib.suppress(OSError, ValueError, KeyError, StopIteration):
            records = next(filter(Path.is_dir, [one / "conda-meta" for one in self.folder.parents]))
            texts = map(Path.read_bytes, records.glob(f"*-{self.version}-*.json"))
            about = json.loads(next(text for text in texts if self.folder.name.encode() in text))
            names = [line.split()[0] for line in about["depends"]]
            others = [path.read_bytes() for name in names for path in records.glob(f"{name}-[0-9]*.json")]
            return any([b"site-packages" not in text and _LIBRARY.search(text) for text in others])
        return True

    def files(self) -> dict[str, str]:
        """Return the paths of its files, by their names in a wheel."""
        found: dict[str, str] = {}
        skipped = [f"{self.folder.name}/{name}" for name in _OF_THE_INSTALLER]
        root = str(self.folder.parent)
        for name in _names_in(self.record):
            if name.startswith("/") or "__pycache__/" in name or name in skipped:
                continue
            if outside := re.fullmatch(r"(?:\.\./)+(bin/|Scripts/)?(.+)", name):
                kind = "scripts" if outside[1] else "data"
                found[f"{self.folder.stem}.data/{kind}/{outside[2]}"] = f"{root}/{name}"
            else:
                found[name] = f"{root}/{name}"
        return found | self.added_files()

    def added_files(self) -> dict[str, str]:
        """Return those that no installer has put into its packages, such as data that it has downloaded."""
        listed, root = _names_in(self.record), str(self.folder.parent)
        packages = {name.removesuffix("/__init__.py") for name in listed if name.endswith("/__init__.py")}
        found: set[str] = set()
        for package in [one for one in packages if one.rpartition("/")[0] not in packages and one[0] != "."]:
            for folder, folders, names in os.walk(f"{root}/{package}"):
                folders[:] = [one for one in folders if one != "__pycache__" and one[0] != "."]
                inside = folder[len(root) + 1 :].replace(os.sep, "/")
                found.update([f"{inside}/{one}" for one in names if one[0] != "."])
        found -= listed
        for other in self.folder.parent.glob("*.dist-info") if found else ():
            found -= _names_in(Installed("", "", other).record)
        return {name: f"{root}/{name}" for name in sorted(found) if Path(root, name).is_file()}

    def likeness(self, wheel: Path, ending: str = "") -> float:
        """Return the share of the files with an ending that a wheel has as they were installed, 0 to 1."""
        theirs = _hashes(wheel_text(wheel, "RECORD"), ending)
        ours = _hashes(self.record, ending)
        return len(theirs & ours) / max(len(theirs), len(ours), 1)


def wheel_text(wheel: Path, file: str) -> str:
    """Return a file of the `.dist-info` folder of a wheel, or "" if it has none of that name."""
    with zipfile.ZipFile(wheel) as archive:
        names = [name for name in archive.namelist() if re.fullmatch(rf"[^/]+\.dist-info/{file}", name)]
        return archive.read(names[0]).decode(errors="replace") if names else ""


def add_to_wheel(wheel: Path, files: dict[str, str]) -> None:
    """Add the files that a wheel lacks, or create it; equal files give an equal wheel. Raises OSError."""
    with zipfile.ZipFile(wheel, "a") as archive:
        for name in sorted(files.keys() - archive.namelist()):
            path = Path(files[name])
            with contextlib.suppress(FileNotFoundError, IsADirectoryError), path.open("rb") as source:
                member, status = zipfile.ZipInfo(name), path.stat()
                member.external_attr = (0o100755 if status.st_mode & 0o100 else 0o100644) << 16
                member.compress_type, member.file_size = zipfile.ZIP_DEFLATED, status.st_size
                # The default level takes three times as long, for a tenth less. It is public from 3.13 on.
                member._compresslevel = 1  # type: ignore[attr-defined]  # noqa: SLF001
                with archive.open(member, "w") as target:
                    shutil.copyfileobj(source, target)


def _names_in(record: str) -> set[str]:
    return {row[0] for row in csv.reader(record.splitlines()) if row}


def _hashes(record: str, ending: str) -> set[tuple[str, str]]:
    rows = csv.reader(re.sub(r"(?m)^[^/\n]+\.data/(purelib|platlib)/", "", record).splitlines())
    hashed = [(row[0], row[1]) for row in rows if len(row) > 1 and row[1] and row[0].endswith(ending)]
    return {row for row in hashed if not re.match(r"\.\.|[^/]+\.(dist-info|data)/|.*\.pyc$", row[0])}


def installed_in(search_path: Sequence[str]) -> dict[str, Installed]:
    """Return the distributions in the folders of a search path, by normalized name."""
    return {name: Installed(name, *found) for name, found in installed_folders(search_path).items()}


def installed_here() -> dict[str, Installed]:
    """Return the distributions of the user's environment, by name."""
    return installed_in(active().path)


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
