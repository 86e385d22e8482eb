"""Files that stay on the client's disk until they are sent, so that its memory does not limit their size."""

from __future__ import annotations

import os
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Self, final

from swarm.client.shrinking import Shrunk
from swarm.core.errors import ConfigError
from swarm.trees.descriptors import reading
from swarm.wire.facts import digest_of_file


@final
@dataclass(frozen=True, slots=True)
class SourceFile:
    """One version of a regular file.

    Attributes:
        path: absolute and without links.
        size, mtime_ns: when it was hashed.
        digest: as `swarm.wire.facts.digest_of` gives it.
        ctime_ns: while it stays, the file has not been written, whatever its other time says.
    """

    path: str
    size: int
    mtime_ns: int
    digest: bytes
    ctime_ns: int = 0

    @classmethod
    def at(cls, path: Path) -> Self:
        """Hash a file; raises OSError."""
        with reading(path) as file:
            status = os.fstat(file.fileno())
            digest = digest_of_file(file)
            return cls(os.path.realpath(path), file.tell(), status.st_mtime_ns, digest, status.st_ctime_ns)

    def paths(self) -> list[str]:
        """Return its path, as :class:`PackedFiles` does."""
        return [self.path]

    def check(self, by_digest: bool = False) -> None:
        """Raise ConfigError if the file has changed since it was hashed; `by_digest` reads all of it."""
        try:
            status = Path(self.path).stat()
            is_same = (status.st_size, status.st_mtime_ns) == (self.size, self.mtime_ns)
            is_untouched = status.st_ctime_ns == self.ctime_ns and not by_digest
            is_same = is_same and (is_untouched or self.at(Path(self.path)).digest == self.digest)
        except OSError as error:
            raise self._unreadable(error) from None
        if not is_same:
            raise ConfigError(
                f"{self.path!r} changed while it was being sent; submit again when it is complete"
            )

    def read(self, size_max: int = -1) -> bytes:
        """Return the content, or its beginning; ConfigError if the file has changed."""
        try:
            with reading(self.path) as file:
                data = file.read(self.size if size_max < 0 else size_max)
        except OSError as error:
            raise self._unreadable(error) from None
        self.check()
        return data

    def _unreadable(self, error: OSError) -> ConfigError:
        return ConfigError(
            f"{self.path!r} cannot be read any more: {error.strerror}; keep it until it is sent"
        )


@final
class PackedFiles:
    """Small files that are sent as one object of `size` bytes; see `swarm.client.jobs.building.packs`."""

    __slots__ = ("_rows", "size")

    def __init__(self, files: list[SourceFile]) -> None:
        self.size: Final = sum([file.size for file in files])
        self._rows: Final = Shrunk(
            [(one.path, one.size, one.mtime_ns, one.digest, one.ctime_ns) for one in files]
        )

    def files(self) -> list[SourceFile]:
        """Return the files."""
        return [SourceFile(*row) for row in self._rows.restored()]

    def paths(self) -> list[str]:
        """Return the paths of the files."""
        return [file.path for file in self.files()]

    def check(self, by_digest: bool = False) -> None:
        """Raise ConfigError if one of them has changed; see :meth:`SourceFile.check`."""
        for file in self.files():
            file.check(by_digest)

    def read(self) -> bytes:
        """Return their contents, one after the other; ConfigError if one has changed."""
        return b"".join([file.read() for file in self.files()])
