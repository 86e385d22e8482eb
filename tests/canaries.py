"""Searches files for made-up secrets, also inside what swarm has compressed."""

from __future__ import annotations

import contextlib
import os
import re
import stat
import struct
import zlib
from pathlib import Path

PREFIX = "made-up-"
_DEPTH_MAX = 3
_ZLIB_OR_ZIP = re.compile(rb"[\x18\x28\x38\x48\x58\x68\x78]|PK\x03\x04")
_ZIP_HEADER = struct.Struct("<26xHH")


def _unpacked(data):
    """Yield what each zlib stream and each member of a zip file in some bytes holds."""
    view, end = memoryview(data), 0
    for found in _ZLIB_OR_ZIP.finditer(data):
        start, bits = found.start(), zlib.MAX_WBITS
        with contextlib.suppress(zlib.error, struct.error):
            if len(found[0]) > 1:
                start += _ZIP_HEADER.size + sum(_ZIP_HEADER.unpack_from(data, start))
                bits = -bits
            elif start < end or int.from_bytes(data[start : start + 2]) % 31:  # zlib's own check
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
                    found |= canaries_in(path.read_bytes())
    return found
