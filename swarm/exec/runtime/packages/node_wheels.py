"""Getting wheels into this node's store, and unpacking each once; nothing is resolved here."""

from __future__ import annotations

import contextlib
import os
import sys
import zipfile
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import IO, final

from swarm.exec.ipc.store_quota import check_room
from swarm.exec.ipc.wheels import wheel_file
from swarm.exec.runtime.packages.env_cache import EnvironmentFailed, MadeFolders, remove_unused
from swarm.exec.runtime.packages.import_hook import SITE
from swarm.packages.locks import Wheel
from swarm.serialization.folders.archives import unpack_files
from swarm.wire.facts import digest_of_file


@final
class NodeWheels:
    """Its methods raise EnvironmentFailed and OSError, and then leave no part of a package.

    Args:
        made: keeps what is unpacked.
        store: has the wheels.
        fetch: brings wheels there, given digests and sizes; returns why it cannot, else "".
    """

    def __init__(self, made: MadeFolders, store: Path, fetch: Callable[[list[object]], str]) -> None:
        self.made = made
        self._store = store
        self._fetch = fetch

    def unpacked(self, wheels: Sequence[Wheel]) -> list[Path]:
        """Return a folder for each wheel, laid out like a prefix; other archives are only extracted."""
        names = {
            wheel: f"{wheel.digest.hex()}-{sys.implementation.cache_tag}{sys.abiflags}" for wheel in wheels
        }
        self._bring([one for one in self.touch(wheels) if not (self.made.root / names[one]).is_dir()])
        return [self.made.folder(names[wheel], partial(self._unpack, wheel)) for wheel in wheels]

    def read(self, wheel: Wheel) -> bytes:
        """Return the content of something that is stored like a wheel."""
        self._bring(self.touch([wheel]))
        with self._opened(wheel) as file:
            return file.read()

    def touch(self, wheels: Sequence[Wheel]) -> list[Wheel]:
        """Postpone the eviction of wheels, and return those that the store lacks."""
        lacking: list[Wheel] = []
        for wheel in wheels:
            try:
                os.utime(self._store / wheel_file(wheel.digest))
            except OSError:
                lacking.append(wheel)
        return lacking

    def _bring(self, wheels: Sequence[Wheel]) -> None:
        if wheels and (reason := self._fetch([[wheel.digest, wheel.size] for wheel in wheels])):
            raise EnvironmentFailed(f"this node cannot get the packages: {reason}")

    @contextlib.contextmanager
    def _opened(self, wheel: Wheel) -> Iterator[IO[bytes]]:
        path = self._store / wheel_file(wheel.digest)
        with path.open("rb") as file:
            if digest_of_file(file) != wheel.digest:  # a signature covers the lock, and so this digest
                with contextlib.suppress(OSError):
                    path.unlink()
                raise EnvironmentFailed(
                    f"this node's copy of {wheel.file} was damaged; submit the work again"
                )
            file.seek(0)
            yield file

    def _unpack(self, wheel: Wheel, folder: Path) -> None:
        from swarm.packages.unpacking import unpack_wheel  # most executors find all unpacked

        with self._opened(wheel) as file, zipfile.ZipFile(file) as archive:
            size = sum([member.file_size for member in archive.infolist()])
            try:
                check_room(self._store, size)
            except OSError:
                remove_unused(folder.parent, size)
                check_room(self._store, size)
            try:
                if wheel.file.endswith(".whl"):
                    unpack_wheel(archive, wheel.file, folder, SITE)
                else:
                    unpack_files(file, folder)
            except ValueError as error:
                raise EnvironmentFailed(f"{error}; install that package again, and submit again") from None
