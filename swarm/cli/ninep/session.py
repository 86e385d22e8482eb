"""The meaning of 9P requests: the files that one connection has walked to and opened."""

from __future__ import annotations

import contextlib
import errno
import getpass
import hashlib
import struct
from dataclasses import dataclass
from typing import Any, Final

from swarm.cli.ninep.entries import Entry, OpenFile, refusal
from swarm.cli.ninep.messages import pack_text, with_length
from swarm.errors import SwarmError

MESSAGE_BYTES_MAX: Final = 1 << 20
MESSAGE_BYTES_MIN: Final = 256
FID_COUNT_MAX: Final = 65_536

_IO_HEADER_BYTES: Final = 24
_DIRECTORY: Final = 0x8000_0000
_WRITE_MODES: Final = (1, 2)
_TRUNCATE: Final = 0x10
_REMOVE_ON_CLOSE: Final = 0x40
_SAME_LENGTH: Final = 2**64 - 1


@dataclass
class _Fid:
    path: list[Entry]
    mode: int | None = None
    file: OpenFile | None = None
    listing: dict[int, bytes] | None = None  # packed entries by their offset

    def close(self) -> None:
        file, self.file = self.file, None
        if file is not None:
            with contextlib.closing(file):
                file.commit()


class Session:
    """One connection's state. Each public method takes the fields of a request and returns its reply's body.

    Methods block and raise OSError or SwarmError. Requests for different fids may run at the same time.

    Attributes:
        message_bytes: the largest message that either side may send.
    """

    def __init__(self, root: Entry) -> None:
        self.message_bytes = MESSAGE_BYTES_MAX
        self._root = root
        self._fids: dict[int, _Fid] = {}
        self._owner = pack_text(getpass.getuser())

    def version(self, size: int, version: str) -> bytes:
        """Begin anew. Clients of the dialects .u and .L are offered plain 9P2000."""
        if size < MESSAGE_BYTES_MIN:
            raise refusal(errno.EINVAL, f"a client asks for messages of {size} bytes, which is too few")
        self.close()
        self.message_bytes = min(size, MESSAGE_BYTES_MAX)
        spoken = "9P2000" if version.partition(".")[0] == "9P2000" else "unknown"
        return struct.pack("<I", self.message_bytes) + pack_text(spoken)

    def auth(self, *_fields: object) -> bytes:
        """Refuse, which tells the client that it needs none: reaching the socket is the permission."""
        raise refusal(errno.EOPNOTSUPP)

    def attach(self, fid: int, _auth: int, _user: str, tree: str) -> bytes:
        """Give the root, or the folder that `tree` names."""
        path = [self._root]
        for name in tree.split("/"):
            path = _step(path, name)
        self._add(fid, path)
        return _qid(path)

    def walk(self, fid: int, new: int, names: list[str]) -> bytes:
        """Follow names; `new` is made only if all of them exist."""
        path, qids = self._fid(fid).path, list[bytes]()
        for name in names:
            try:
                path = _step(path, name)
            except (FileNotFoundError, NotADirectoryError):
                if not qids:
                    raise
                break
            qids.append(_qid(path))
        else:
            if new == fid:
                self._fids.pop(fid).close()
            self._add(new, path)
        return struct.pack("<H", len(qids)) + b"".join(qids)

    def open(self, fid: int, mode: int) -> bytes:
        """Open a file or folder."""
        held = self._fid(fid)
        entry, writes = held.path[-1], mode & 3 in _WRITE_MODES
        if held.mode is not None:
            raise refusal(errno.EINVAL)
        if entry.is_dir and (writes or mode & _TRUNCATE):
            raise refusal(errno.EISDIR)
        held.close()
        if not entry.is_dir:
            held.file = entry.open(writes, bool(mode & _TRUNCATE))
        held.mode = mode
        return _qid(held.path) + struct.pack("<I", self.message_bytes - _IO_HEADER_BYTES)

    def create(self, fid: int, name: str, permissions: int, mode: int) -> bytes:
        """Make and open an entry of a folder."""
        held = self._fid(fid)
        held.path = [*held.path, held.path[-1].create(_checked(name), bool(permissions & _DIRECTORY))]
        return self.open(fid, mode & ~_TRUNCATE if not permissions & _DIRECTORY else 0)

    def read(self, fid: int, offset: int, count: int) -> bytes:
        """Return bytes of a file, or whole entries of a folder. pyroute2 reads without opening."""
        held, count = self._fid(fid), min(count, self.message_bytes - _IO_HEADER_BYTES)
        if held.path[-1].is_dir:
            data = self._list(held, offset, count)
        else:
            if held.file is None or (held.mode is None and not offset):
                held.close()
                held.file = held.path[-1].open(False, False)
            data = held.file.read(offset, count)
        return struct.pack("<I", len(data)) + data

    def write(self, fid: int, offset: int, data: bytes) -> bytes:
        """Take bytes. A client that does not open will not close either, so it is committed at once."""
        held = self._fid(fid)
        if held.path[-1].is_dir:
            raise refusal(errno.EISDIR)
        if held.mode is not None and held.file is not None:
            if held.mode & 3 not in _WRITE_MODES:
                raise refusal(errno.EBADF)
            held.file.write(offset, data)
        else:
            with contextlib.closing(held.path[-1].open(True, not offset)) as file:
                file.write(offset, data)
                file.commit()
        return struct.pack("<I", len(data))

    def clunk(self, fid: int) -> bytes:
        """Commit what was written, and forget the fid."""
        held = self._fid(fid)
        if held.mode is not None and held.mode & _REMOVE_ON_CLOSE:
            return self.remove(fid)
        self._fids.pop(fid).close()
        return b""

    def remove(self, fid: int) -> bytes:
        """Remove an entry; the fid is forgotten even if that fails."""
        held = self._fid(fid)
        with contextlib.closing(self._fids.pop(fid)):
            held.path[-1].remove()
        return b""

    def stat(self, fid: int) -> bytes:
        """Describe an entry."""
        *above, entry = self._fid(fid).path
        return with_length(self._described([*above, entry.refreshed()]))

    def wstat(self, fid: int, *fields: Any) -> bytes:
        """Commit, resize or rename. Modes, owners and times cannot change, and are ignored."""
        held = self._fid(fid)
        entry = held.path[-1]
        length, name = fields[-5:-3]
        if held.file is not None:
            held.file.commit()
        if length != _SAME_LENGTH:
            entry.resize(length)
        if name and name != entry.name:
            entry.rename(_checked(name))
        return b""

    def close(self) -> list[str]:
        """Commit and forget all fids, and return what failed."""
        failures = []
        while self._fids:
            try:
                self._fids.popitem()[1].close()
            except (OSError, SwarmError) as error:
                failures.append(str(error))
        return failures

    def _fid(self, fid: int) -> _Fid:
        if fid not in self._fids:
            raise refusal(errno.EBADF)
        return self._fids[fid]

    def _add(self, fid: int, path: list[Entry]) -> None:
        if fid in self._fids or len(self._fids) >= FID_COUNT_MAX:
            raise refusal(errno.EBADF if fid in self._fids else errno.EMFILE)
        self._fids[fid] = _Fid(path)

    def _list(self, held: _Fid, offset: int, count: int) -> bytes:
        if held.listing is None or not offset:
            held.listing, at = {}, 0
            for entry in held.path[-1].children():
                held.listing[at] = self._described([*held.path, entry])
                at += len(held.listing[at])
        data = bytearray()
        while (packed := held.listing.get(offset + len(data))) and len(data) + len(packed) <= count:
            data += packed
        return bytes(data)

    def _described(self, path: list[Entry]) -> bytes:
        entry = path[-1]
        mode, time = entry.mode | (_DIRECTORY if entry.is_dir else 0), int(entry.mtime)
        numbers = struct.pack("<IIIQ", mode, time, time, 0 if entry.is_dir else entry.size)
        return with_length(bytes(6) + _qid(path) + numbers + pack_text(entry.name) + 3 * self._owner)


def _step(path: list[Entry], name: str) -> list[Entry]:
    if not path[-1].is_dir:
        raise refusal(errno.ENOTDIR)
    if name in ("", "."):
        return path
    if name == "..":
        return path[:-1] or path
    return [*path, path[-1].child(_checked(name))]


def _checked(name: str) -> str:
    if name in ("", ".", "..") or "/" in name or "\0" in name:
        raise refusal(errno.EINVAL, f"{name!r} cannot be the name of a file")
    return name


def _qid(path: list[Entry]) -> bytes:
    """Return the identity of an entry: type, version and a number that follows from its path."""
    entry, text = path[-1], "/".join([step.name for step in path])
    number = hashlib.blake2b(text.encode(errors="replace"), digest_size=8).digest()
    return struct.pack("<BI", 0x80 if entry.is_dir else 0, int(entry.mtime * 1000) % 2**32) + number
