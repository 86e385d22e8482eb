"""The wheels that this computer has packed or downloaded, and notes of what an index has answered."""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final, NamedTuple, final

from swarm.packages.catalog import modified_ns
from swarm.packages.installed import wheel_text
from swarm.packages.locks import Wheel
from swarm.packages.platforms import normalized
from swarm.wire.facts import digest_of, digest_of_file

CACHE_SIZE_MAX: Final = 2 * 1024**3
REMEMBERED_S: Final = 24 * 3600.0


class Release(NamedTuple):
    """A version of a distribution with its METADATA.

    It has no `wheel` and `path` if the node has it, or if only its `expected_size` in bytes is known so far.
    """

    name: str
    version: str
    metadata: str
    wheel: Wheel | None = None
    path: Path | None = None
    expected_size: int = 0


@final
class WheelCache:
    """A `folder` that several processes may use. Keys count by their `repr`; methods raise OSError."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder.absolute()
        self.notes = self.folder / ".notes"
        self._used: set[Path] = set()

    def release(self, key: object, make: Callable[[Path], None]) -> Release:
        """Return the release of a key; if it is new, `make` writes its wheel into an empty folder."""
        folder = self.folder / _name_of(key)
        self._used.add(folder)
        with contextlib.suppress(OSError, StopIteration, ValueError):
            return _release_in(folder)
        shutil.rmtree(folder, ignore_errors=True)
        self.folder.mkdir(0o700, parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(prefix=".", dir=self.folder, ignore_cleanup_errors=True) as scratch:
            (draft := Path(scratch, "draft")).mkdir()
            make(draft)
            wheel = next(draft.glob("*.whl"))
            with wheel.open("rb") as file:
                about = f"{digest_of_file(file).hex()} {file.tell()} {metadata_of(wheel)}"
            (draft / "about").write_bytes(about.encode())
            with contextlib.suppress(OSError):  # another process was quicker
                draft.rename(folder)
        trim_cache(self.folder, self._used)
        return _release_in(folder)

    def remember(self, key: object, value: object) -> None:
        """Keep a JSON value for a day."""
        self.notes.mkdir(0o700, parents=True, exist_ok=True)
        for path in self.notes.iterdir():
            if not _is_fresh(path):
                path.unlink(missing_ok=True)
        (self.notes / _name_of(key)).write_text(json.dumps(value))

    def recall(self, key: object) -> Any:
        """Return such a value, None if there is none."""
        with contextlib.suppress(OSError, ValueError):
            if _is_fresh(path := self.notes / _name_of(key)):
                return json.loads(path.read_bytes())
        return None


def _name_of(key: object) -> str:
    return digest_of(repr(key).encode()).hex()


def _is_fresh(note: Path) -> bool:
    return abs(time.time() - modified_ns(note) / 1e9) < REMEMBERED_S


def trim_cache(cache: Path, kept: set[Path]) -> None:
    """Remove the least recently used entries of a cache that is too large."""
    room = CACHE_SIZE_MAX
    with contextlib.suppress(OSError):  # another process does the same
        for entry in sorted(cache.glob("[!.]*"), key=lambda one: -one.stat().st_mtime):
            room -= sum([path.stat().st_size for path in (entry, *entry.glob("*.whl"))])
            if room < 0 and entry not in kept:
                shutil.rmtree(entry) if entry.is_dir() else entry.unlink()


def _release_in(folder: Path) -> Release:
    path = next(folder.glob("*.whl"))
    digest, size, metadata = (folder / "about").read_bytes().decode().split(" ", 2)
    if int(size) != path.stat().st_size:
        raise ValueError(f"{path} is truncated")
    os.utime(folder)
    name, version = path.name.split("-")[:2]
    return Release(
        normalized(name), version, metadata, Wheel(path.name, bytes.fromhex(digest), int(size)), path
    )


def metadata_of(wheel: Path) -> str:
    """Return the fields of a wheel's METADATA."""
    return wheel_text(wheel, "METADATA").partition("\n\n")[0]
