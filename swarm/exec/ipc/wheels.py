"""Wheels in a node's store: objects of no job, named by their digests (`swarm.packages.locks`)."""

from __future__ import annotations

from typing import Final

from swarm.core.ids import DIGEST_SIZE, JOB_ID_SIZE, ObjectName, object_path

_PREFIX: Final = b"\xffwhls"
"""Five bytes make eight whole characters of a file name."""
ONLY_ROOM: Final = bytes(DIGEST_SIZE)
"""In place of a digest, when an executor asks its node to make room for an output."""


def wheel_name(digest: bytes) -> ObjectName:
    """Return the name of the wheel with a digest."""
    return (_PREFIX + digest)[:JOB_ID_SIZE], int.from_bytes(digest[-3:]), 0


def wheel_file(digest: bytes) -> str:
    """Return the name of its file."""
    return object_path(wheel_name(digest))


WHEEL_FILES: Final = wheel_file(bytes(JOB_ID_SIZE))[:8]
"""How the names of all such files begin."""
