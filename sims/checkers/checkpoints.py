"""Which parts of a job the checkpoints on a disk replace, read without the code that writes them."""

from __future__ import annotations

from bisect import bisect_right
from functools import lru_cache
from typing import Any, Final

import msgpack

from sims.mesh.host import Host

JOB_SIZE: Final = 10


def replaces(blob: bytes, number: int) -> bool:
    """Return whether a part holds a checkpoint after which the part of this number is not needed."""
    parts, _, staying, _ = _scope_in(blob)
    return number < parts and bisect_right(staying, number) % 2 == 0


def has_replacement(host: Host, key: bytes) -> bool:
    """Return whether a checkpoint is on a host's disk that replaces the part with this key."""
    job, number = key[:JOB_SIZE], int.from_bytes(key[JOB_SIZE:], "big")
    rows = host.disk.tables.get("parts", {})
    blobs = [host.disk.row("parts", other) for other in rows if other.startswith(job) and other > key]
    return any([blob is not None and replaces(blob, number) for blob in blobs])


def is_closed(host: Host, job: bytes, task: int) -> bool:
    """Return whether a checkpoint is on a host's disk that has settled or forgotten a task."""
    for key in host.disk.tables.get("parts", {}):
        blob = host.disk.row("parts", key) if key.startswith(job) else None
        _, tasks, _, open_tasks = _scope_in(blob or b"")
        if task < tasks and bisect_right(open_tasks, task) % 2 == 0:
            return True
    return False


def settled_digests(hosts: list[Host], job: bytes, task: int) -> list[bytes] | None:
    """Return the digests of the outputs with which a checkpoint on some disk has settled a task."""
    for host in hosts:
        for key in host.disk.tables.get("parts", {}):
            blob = host.disk.row("parts", key) if key.startswith(job) else None
            for row in _checkpoint_in(blob or b"")[3]:
                if row[4][0] == task:
                    return [output[0] for output in row[4][5] or []]
    return None


def _scope_in(blob: bytes) -> tuple[int, int, list[int], list[int]]:
    scope = _checkpoint_in(blob)[0]
    return (scope[0], scope[1], scope[2], scope[3])


@lru_cache(maxsize=1024)
def _checkpoint_in(blob: bytes) -> list[Any]:
    try:
        part: Any = msgpack.unpackb(blob, raw=False)
        checkpoint: Any = msgpack.unpackb(part[2]["checkpoint"], raw=False)
        return list(checkpoint)
    except (KeyError, ValueError, TypeError, IndexError):  # no checkpoint, or a row that a fault has damaged
        return [[0, 0, [], []], {}, [], []]
