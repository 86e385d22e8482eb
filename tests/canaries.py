"""Searches files for made-up secrets, also inside what swarm has compressed."""

from __future__ import annotations

import contextlib
import functools
import os
import re
import stat
import struct
import threading
import zlib
from pathlib import Path

PREFIX = "made-up-"
_DEPTH_MAX = 3
_PAIRS = [bytes([window, flags]) for window in range(0x18, 0x79, 0x10) for flags in range(256)]
_ZLIB_HEADERS = [pair for pair in _PAIRS if not (int.from_bytes(pair) % 31 or pair[1] & 0x20)]
_ZIP = b"PK\x03\x04"
_ZLIB_OR_ZIP = re.compile(b"|".join(map(re.escape, [*_ZLIB_HEADERS, _ZIP])))
_ZIP_HEADER = struct.Struct("<26xHH")
_scanning = threading.Lock()


def _unpacked(data):
    """Yield what each zlib stream and each member of a zip file in some bytes holds."""
    view, end = memoryview(data), 0
    for found in _ZLIB_OR_ZIP.finditer(data):
        start, bits = found.start(), zlib.MAX_WBITS
        with contextlib.suppress(zlib.error, struct.error):
            if found[0] == _ZIP:
                start += _ZIP_HEADER.size + sum(_ZIP_HEADER.unpack_from(data, start))
                bits = -bits
            elif start < end:
                continue
            unpacker = zlib.decompressobj(bits)
            piece = view[start : start + 1_000_000]
            yield unpacker.decompress(piece)
            if unpacker.eof:
                end = start + len(piece) - len(unpacker.unused_data)


def canaries_in(data, depth=_DEPTH_MAX):
    """Return the texts that begin with `PREFIX` in some bytes."""
    found = {text.decode() for text in re.findall(PREFIX.encode() + rb"[0-9a-f]{16}", data)}
    for inner in _unpacked(data) if depth else ():
        found |= canaries_in(inner, depth - 1)
    return found


def new_canary():
    return PREFIX + os.urandom(8).hex()


def canaries_below(folder, since=0.0):
    """Return those in the files of a folder that have changed after some time."""
    found = set()
    for parent, _, names in os.walk(folder):
        for path in [Path(parent, name) for name in names]:
            with contextlib.suppress(OSError):
                status = path.lstat()
                if stat.S_ISREG(status.st_mode) and status.st_ctime >= since:
                    with _scanning:
                        found |= _canaries_of(path, status.st_ino, status.st_size, status.st_mtime_ns)
    return found


@functools.cache
def _canaries_of(path, *_version):
    """Search each version once: a node's packages get a new ctime whenever it links them again."""
    return canaries_in(path.read_bytes())
