"""What a task is given and what it leaves: inputs and outputs in messages or in the node's store."""

from __future__ import annotations

import contextlib
import errno
import io
import os
from collections import Counter
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import IO, Any, NoReturn

from swarm.core.ids import DIGEST_ATTRIBUTE, KEYED_HEAD_SIZE, OBJECT_MODE
from swarm.exec.ipc.spare_files import take_spare
from swarm.exec.isolation.usage import folder_bytes
from swarm.exec.runtime.data.store_room import make_room
from swarm.exec.runtime.failures import AttemptFailed, failure_of, missing_object, node_failure
from swarm.formats.keyed_digests import MARK, SIZE_MIN, ObjectHash, head_for
from swarm.serialization.buffers import Piece
from swarm.serialization.folders.directories import pack_directory
from swarm.serialization.serialize import load_value, load_value_file
from swarm.wire.facts import Output, digest_of
from swarm.wire.messages import (
    ENCODING_BUFFERS,
    ENCODING_DIRECTORY,
    ENCODING_PICKLE,
    ENCODING_RAW,
    INLINE_SIZE_MAX,
)
from swarm.workspace.paths import OWN_USE, open_own

_WRITE_SIZE = 1024 * 1024


class TaskInput:
    """An input or a function as a frame has it: ``[digest, encoding, data | nil, file name | nil]``."""

    __slots__ = ("_path", "_store", "data", "digest", "encoding", "file")

    def __init__(self, fields: Sequence[Any], store: Path) -> None:
        self.digest: bytes = fields[0]
        self.encoding: int = fields[1]
        self.data: bytes | None = fields[2]
        self._store = store
        self.file: str | None = fields[3]
        self._path: Path | None = None

    @property
    def path(self) -> Path | None:
        """Its file in the store, None if the frame names none."""
        if self._path is None and self.file is not None:
            self._path = self._store / self.file
        return self._path

    def mapped_bytes(self) -> int:
        """Return how many bytes :meth:`load` maps into memory."""
        with contextlib.suppress(OSError):  # `load` reports it
            if self.path is not None and self.encoding == ENCODING_BUFFERS:
                return self.path.stat().st_size
        return 0

    def load(self) -> object:
        """Return the value.

        Raises:
            AttemptFailed: the node's store lost the file (the node's fault, not the task's).
        """
        try:
            if self.data is not None:
                return load_value(self.data, self.encoding)
            assert self.path is not None, "an input comes with data or a file"
            return load_value_file(self.path, self.encoding, open_own)
        except FileNotFoundError as error:
            if self.path is not None and error.filename == str(self.path):
                raise AttemptFailed(missing_object(self.path)) from None
            raise

    def source(self) -> Path | bytes:
        """Return where the bytes are; raises as :meth:`load`."""
        if self.data is not None or self.path is None:
            return self.read()
        self.read(0)
        return self.path

    def read(self, size: int = -1) -> bytes:
        """Return the bytes as they are, or the first `size`; raises as :meth:`load`."""
        if self.data is not None:
            return self.data if size < 0 else self.data[:size]
        with self.open() as file:
            return file.read(size)

    def open(self) -> IO[bytes]:
        """Return the bytes as a file; raises as :meth:`load`."""
        if self.data is not None:
            return io.BytesIO(self.data)
        assert self.path is not None, "an input comes with data or a file"
        try:
            return open(self.path, "rb", opener=open_own)
        except FileNotFoundError:
            raise AttemptFailed(missing_object(self.path)) from None


class OutputWriter:
    """Makes outputs of one attempt: inline up to `INLINE_SIZE_MAX` in all, others as files in the store.

    With a `digest_key`, large pickles get the digests of `swarm.formats.keyed_digests`.
    """

    __slots__ = ("_digest_key", "_inline_room", "_staying", "_stem", "_store")

    def __init__(self, store: Path, stem: str, digest_key: bytes = b"") -> None:
        self._digest_key = digest_key
        self._store = store
        self._stem = stem
        self._inline_room = INLINE_SIZE_MAX
        self._staying: set[Path] = set()

    @property
    def store(self) -> Path:
        """The folder of the node's objects."""
        return self._store

    def expect(self, places: Sequence[Path], all_stay: bool = False) -> None:
        """Take the places of all outputs before any is kept: a file that several have is not moved away."""
        counts = Counter(
            [Path(os.path.realpath(place)) for place in places] if len(places) > 1 or all_stay else []
        )
        self._staying = {
            place
            for place, count in counts.items()
            if all_stay or count > 1 or not counts.keys().isdisjoint(place.parents)
        }

    def keep(self, index: int, encoding: int, data: bytes) -> Output:
        """Return output number `index`; raises AttemptFailed when the store cannot take it."""
        return self.keep_pieces(index, encoding, [data])

    def keep_pieces(self, index: int, encoding: int, pieces: Sequence[Piece]) -> Output:
        """Do what :meth:`keep` does, with bytes that lie in several places."""
        size = sum(map(len, pieces))
        if size <= self._inline_room:
            self._inline_room -= size
            data = b"".join(pieces)
            return Output(digest_of(data), size, encoding, data)
        digest = ObjectHash()
        if self._digest_key and size >= SIZE_MIN and encoding in (ENCODING_PICKLE, ENCODING_BUFFERS):
            digest = ObjectHash(MARK)
            pieces = [head_for(self._digest_key), *pieces]
            size += KEYED_HEAD_SIZE
        temporary = self.temporary_path(index)
        try:
            make_room(self._store, size)
            take_spare(temporary, size, OWN_USE)
            with os.fdopen(open_own(temporary, os.O_WRONLY | os.O_CREAT), "wb") as file:
                for piece in pieces:
                    digest.update(piece)
                    file.write(piece)
                file.truncate()  # an earlier attempt may have left more
            self._publish(temporary, index, digest.digest())
        except OSError as error:
            self._give_up(temporary, error)
        return Output(digest.digest(), size, encoding, None)

    def keep_stream(self, index: int, encoding: int, pieces: Iterable[Piece], is_stored: bool) -> Output:
        """Do what :meth:`keep` does, with bytes that are still being made; `is_stored`: never inline."""
        temporary, digest = self.temporary_path(index), ObjectHash()
        gathered, size = bytearray(), 0

        def write(piece: Piece | bytearray, is_last: bool = False) -> None:
            digest.update(piece)
            try:
                make_room(self._store, len(piece))
                with temporary.open("ab" if size else "wb") as file:
                    file.write(piece)
                if is_last:
                    self._publish(temporary, index, digest.digest())
            except OSError as error:  # errors of the task's own code, which makes the pieces, pass by
                self._give_up(temporary, error)

        try:
            for piece in pieces:
                for start in range(0, len(piece), _WRITE_SIZE):
                    gathered += piece[start : start + _WRITE_SIZE]
                    if len(gathered) >= _WRITE_SIZE:
                        write(gathered)
                        size += len(gathered)
                        gathered.clear()
            if not size and not is_stored:
                return self.keep(index, encoding, bytes(gathered))
            write(gathered, True)
        finally:
            temporary.unlink(missing_ok=True)
        return Output(digest.digest(), size + len(gathered), encoding, None)

    def keep_path(self, index: int, path: Path, comment: str = "", since: float | None = None) -> Output:
        """Return output number `index` made of a file, which is moved, or of a directory, which is packed.

        It is packed into the store: in the folder of the task it would count as the task's, once again.

        Raises:
            ValueError: it, or something in the directory, cannot travel.
        """
        try:
            os.close(os.open(path, os.O_RDONLY | os.O_NONBLOCK))  # modes do not tell what a sandbox forbids
        except PermissionError:
            raise ValueError("it may not be read") from None
        if not path.is_dir():
            return self.keep_file(index, ENCODING_RAW, path)
        packed = self.temporary_path(index)
        try:
            if (size := folder_bytes(path)) > self._inline_room:
                make_room(self._store, size)
            pack_directory(path, packed, comment, since)
            size = packed.stat().st_size
            if size <= self._inline_room:
                return self.keep(index, ENCODING_DIRECTORY, packed.read_bytes())
            digest = _move_with_digest(packed, packed)
            self._publish(packed, index, digest)
        except OSError as error:
            self._give_up(packed, error)
        finally:
            packed.unlink(missing_ok=True)
        return Output(digest, size, ENCODING_DIRECTORY, None)

    def keep_file(self, index: int, encoding: int, path: Path) -> Output:
        """Return output number `index` made of a file, which is moved."""
        size = path.stat().st_size
        if size <= self._inline_room:
            return self.keep(index, encoding, path.read_bytes())
        temporary = self.temporary_path(index)
        try:
            make_room(self._store, size)
            stays = bool(self._staying) and Path(os.path.realpath(path)) in self._staying
            digest = _move_with_digest(path, temporary, stays)
            self._publish(temporary, index, digest)
        except OSError as error:
            self._give_up(temporary, error)
        return Output(digest, size, encoding, None)

    def keep_behind(self, index: int, encoding: int, path: Path, pieces: Iterable[bytes]) -> Output:
        """Do :meth:`keep_file` with a file to which some pieces are appended first."""
        try:
            path.chmod(0o600)
            with path.open("ab") as file:
                file.writelines(pieces)
        except OSError as error:
            self._give_up(path, error)
        return self.keep_file(index, encoding, path)

    def path_of(self, index: int) -> Path:
        """Return where output `index` is, unless it is inline."""
        return self._store / f"{self._stem}.{index}"

    def temporary_path(self, index: int) -> Path:
        """Return where output `index` is written before it gets its name."""
        return self._store / f".{self._stem}.{index}.{os.getpid()}"

    def _publish(self, temporary: Path, index: int, digest: bytes) -> None:
        descriptor = open_own(temporary, os.O_RDONLY)
        try:
            with contextlib.suppress(OSError, AttributeError):  # not every file system has attributes
                os.setxattr(descriptor, DIGEST_ATTRIBUTE, digest)
            os.fchmod(descriptor, OBJECT_MODE)
        finally:
            os.close(descriptor)
        os.replace(temporary, self.path_of(index), src_dir_fd=OWN_USE, dst_dir_fd=OWN_USE)

    def _give_up(self, temporary: Path, error: OSError) -> NoReturn:
        with contextlib.suppress(OSError):
            temporary.unlink(missing_ok=True)
        if error.errno == errno.EFBIG:  # the task's own limit
            raise AttemptFailed(failure_of(error)) from None
        raise AttemptFailed(node_failure(f"the node could not store an output: {error}")) from None


def _move_with_digest(source: Path, target: Path, stays: bool = False) -> bytes:
    """Move a file of a task to `target` and return its digest.

    One that `stays`, a link, or one of several names, is copied.
    """
    digest = ObjectHash()
    is_movable = not stays and not source.is_symlink() and source.stat().st_nlink == 1
    if is_movable:
        try:
            source.rename(target)
        except OSError:
            is_movable = False
    if is_movable:
        with target.open("rb") as file:
            while block := file.read(1 << 20):
                digest.update(block)
        return digest.digest()
    with source.open("rb") as file, target.open("wb") as copy:
        while block := file.read(1 << 20):
            digest.update(block)
            copy.write(block)
    return digest.digest()
