"""Reading a pickled number or text for a message, without unpickling anything."""

from __future__ import annotations

import struct
from typing import Final

_CONSTANTS: Final = {b"N": "None", b"\x88": "True", b"\x89": "False"}
_FRAME: Final = b"\x95"
_FRAME_SIZE: Final = 9
_INTEGER_SIZES: Final = {b"K": 1, b"M": 2, b"J": 4}


def scalar_text(pickled: bytes) -> str:
    """Return the `repr` of a pickled None, bool, int, float or short str; "" for anything else."""
    body = pickled[2:-1]  # without the protocol and STOP
    if body[:1] == _FRAME:
        body = body[_FRAME_SIZE:]
    code, rest = body[:1], body[1:]
    if len(rest) == _INTEGER_SIZES.get(code):
        return str(int.from_bytes(rest, "little", signed=code == b"J"))
    if code == b"\x8a" and rest and len(rest) == 1 + rest[0]:
        return str(int.from_bytes(rest[1:], "little", signed=True))
    if code == b"G" and len(rest) == 8:
        return repr(struct.unpack(">d", rest)[0])
    if code == b"\x8c" and rest and len(rest) == 2 + rest[0]:  # MEMOIZE follows
        return repr(rest[1:-1].decode("utf-8", "replace"))
    return _CONSTANTS.get(body, "")
