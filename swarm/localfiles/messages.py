"""Requests and replies: the length of a JSON value in 4 bytes, that value, and the bytes of a file.

A request, on the port CALLS, is ``[token, operation, path, options]``. Its reply, on REPLIES with the same
number, is ``[error, value]``; `error` is null or ``[name of the errno, text]``. A request to read may have
`MAY_DEFLATE` for its bytes. The reply may then have compressed bytes, and their plain size as a third item.
"""

from __future__ import annotations

import errno
import json
from typing import Any, Final

from swarm.channels.streams import Bytes
from swarm.localfiles.access import os_error

MAY_DEFLATE: Final = b"deflate"


def packed(head: list[Any], data: Bytes = b"") -> list[Bytes]:
    """Return the parts of a message; `data` is not copied."""
    text = json.dumps(head).encode()
    return [len(text).to_bytes(4) + text, data]


def unpacked(parts: list[Bytes]) -> tuple[Any, memoryview]:
    """Return the value and the bytes of a message; ValueError if it is malformed."""
    message = b"".join(parts)
    end = 4 + int.from_bytes(message[:4])
    return json.loads(message[4:end]), memoryview(message)[end:]


def error_row(error: OSError) -> list[str]:
    """Return an error as it travels: by name, since its number depends on the system."""
    return [errno.errorcode.get(error.errno or 0, "EIO"), error.strerror or str(error)]


def error_of(row: list[str], path: str) -> OSError:
    """Return the exception of a reply."""
    return os_error(getattr(errno, row[0], errno.EIO), path, row[1])
