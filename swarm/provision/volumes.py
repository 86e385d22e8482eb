"""A boot partition, mounted as a folder or inside an image file, which mtools writes without root."""

from __future__ import annotations

import os
import re
import shutil
import struct
import subprocess
from pathlib import Path
from typing import Final, Protocol, final

from swarm.core.errors import ConfigError, StorageError
from swarm.net.fsync import full_fsync

_SECTOR: Final = 512
_GPT_TYPE: Final = 0xEE
_GPT_ENTRIES_MAX: Final = 128
_COMPRESSED: Final = (b"\xfd7zXZ", b"\x1f\x8b", b"PK\x03\x04", b"\x28\xb5\x2f\xfd")


class Volume(Protocol):
    """The files of a partition, by their paths in it. Every method can raise OSError or StorageError."""

    def has(self, name: str) -> bool:
        """Return whether a file or folder exists."""
        ...

    def read(self, name: str) -> bytes | None:
        """Return a file, None if it does not exist."""
        ...

    def free_bytes(self) -> int:
        """Return the free space."""
        ...

    def copy_in(self, folder: Path, name: str) -> None:
        """Copy a folder of this machine to a new name."""
        ...

    def move(self, name: str, to: str) -> None:
        """Rename a folder to a new name, or a file over another."""
        ...

    def remove(self, name: str) -> None:
        """Delete a folder, if it exists."""
        ...


def open_volume(path: Path) -> Volume:
    """Return the Raspberry Pi boot partition that is mounted at `path`, or is in the image file `path`.

    Raises:
        ConfigError: it is neither, or mtools is missing.
        OSError: it cannot be read.
    """
    if path.is_dir():
        volumes: list[Volume] = [_Folder(path)]
    elif path.is_file():
        volumes = [_Image(path, offset) for offset in _fat_offsets(path)]
        if volumes and shutil.which("mcopy") is None:
            raise ConfigError(f"writing into {path} needs mtools; get it from apt or Homebrew, or mount it")
    elif path.exists():
        raise ConfigError(f"{path} is neither a folder nor an image file; mount it and name the folder")
    else:
        raise ConfigError(f"{path} does not exist; name a mounted boot partition or an image file")
    for volume in volumes:
        if volume.read("cmdline.txt") is not None:
            return volume
    what = "is not a boot partition" if path.is_dir() else "has no boot partition"
    raise ConfigError(f"{path} {what}: there is no cmdline.txt; Raspberry Pi OS calls that partition bootfs")


def _fat_offsets(path: Path) -> list[int]:
    """Return where FAT file systems begin in a file, by its MBR or GPT; 0 if it is one itself."""
    with path.open("rb") as file:

        def sector(number: int, count: int = 1) -> bytes:
            file.seek(min(number * _SECTOR, path.stat().st_size))
            return file.read(count * _SECTOR).ljust(count * _SECTOR, b"\0")

        first = sector(0)
        if first.startswith(_COMPRESSED):
            raise ConfigError(f"{path} is compressed; unpack it first")
        table = list(struct.iter_unpack("<4xB3xI4x", first[446:510]))
        starts = [start for _, start in table]
        if table[0][0] == _GPT_TYPE:
            entries = sector(struct.unpack_from("<Q", sector(1), 72)[0], _GPT_ENTRIES_MAX // 4)
            starts = [start for (start,) in struct.iter_unpack("<32xQ88x", entries)]
        heads = {start: sector(start) for start in (0, *starts)}
    return [start * _SECTOR for start, head in heads.items() if b"FAT" in (head[54:57], head[82:85])]


@final
class _Folder(Volume):
    def __init__(self, root: Path) -> None:
        self._root: Final = root

    def has(self, name: str) -> bool:
        return (self._root / name).exists()

    def read(self, name: str) -> bytes | None:
        return (self._root / name).read_bytes() if (self._root / name).is_file() else None

    def free_bytes(self) -> int:
        return shutil.disk_usage(self._root).free

    def copy_in(self, folder: Path, name: str) -> None:
        for path in [folder, *sorted(folder.rglob("*"))]:  # FAT refuses the modes and times of copytree
            copy = self._root / name / path.relative_to(folder)
            if path.is_dir():
                copy.mkdir()
                continue
            with os.fdopen(os.open(copy, os.O_WRONLY | os.O_CREAT, path.stat().st_mode), "wb") as file:
                file.write(path.read_bytes())
                file.flush()
                full_fsync(file.fileno())

    def move(self, name: str, to: str) -> None:
        (self._root / name).replace(self._root / to)

    def remove(self, name: str) -> None:
        if self.has(name):
            shutil.rmtree(self._root / name)


@final
class _Image(Volume):
    def __init__(self, path: Path, offset: int) -> None:
        self._path: Final = path
        self._offset: Final = offset

    def read(self, name: str) -> bytes | None:
        return self._tool("mtype", f"::{name}") if self.has(name) else None

    def free_bytes(self) -> int:
        found = re.search(rb"([\d ]+) bytes free", self._tool("mdir", "::"))
        return int(found[1].replace(b" ", b"")) if found else 0

    def copy_in(self, folder: Path, name: str) -> None:
        self._path.open("r+b").close()  # says better than mtools why it cannot be written
        self._tool("mcopy", "-s", "-Q", str(folder), f"::{name}")

    def move(self, name: str, to: str) -> None:
        self._tool("mmove", "-D", "o", f"::{name}", f"::{to}")

    def remove(self, name: str) -> None:
        if self.has(name):
            self._tool("mdeltree", f"::{name}")

    def has(self, name: str) -> bool:
        try:
            self._tool("mattrib", f"::{name}")
        except StorageError:
            return False
        return True

    def _tool(self, program: str, *words: str) -> bytes:
        done = subprocess.run(
            [program, "-i", f"{self._path.absolute()}@@{self._offset}", *words],
            env={**os.environ, "MTOOLS_SKIP_CHECK": "1"},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            start_new_session=True,  # it would ask its questions at the terminal
            check=False,
        )
        if done.returncode:
            said = " ".join(done.stderr.decode(errors="replace").split())
            raise StorageError(f"{program} failed on {self._path}: {said}")
        return done.stdout
