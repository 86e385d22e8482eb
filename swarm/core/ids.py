"""Identities: how nodes, jobs, tasks, attempts, objects and ballots are named.

All are plain immutable values (bytes, ints, tuples), so that they sort, hash and travel alike on
every Python and in compiled code.
"""

from __future__ import annotations

import base64
import binascii
from typing import Final, TypeAlias

NodeId: TypeAlias = bytes
"""First 16 bytes of the BLAKE2b of a node's public key. Never an address."""

JobId: TypeAlias = bytes
"""10 bytes chosen by the client, so that a submission repeated after a lost answer is the same job."""

Address: TypeAlias = tuple[str, int]
"""Host (IPv4, or IPv6 with its scope: ``fe80::1%eth0``) and port."""

Ballot: TypeAlias = tuple[int, bytes]
"""A leadership: (counter, node id), ordered as a pair. Two leaders can never share one."""

AttemptKey: TypeAlias = tuple[bytes, int, int]
"""(job id, task index, attempt number >= 1): one run of a task."""

ObjectName: TypeAlias = tuple[bytes, int, int]
"""(job id, task index, output index): an immutable object, the output of a task."""

NODE_ID_SIZE: Final = 16
JOB_ID_SIZE: Final = 10
DIGEST_SIZE: Final = 16
INDEX_MAX: Final = 2**31
"""Numbers of parts, tasks, outputs and attempts are smaller."""
BORROWED_STEP: Final = 2**29
"""Numbers of outputs from here on are borrowed; see `borrowed_output`."""
GATHERED: Final = 3 * BORROWED_STEP
"""Added to the number of a slice where that stands for an output; like borrowed ones, these are transient."""
DIGEST_ATTRIBUTE: Final = "user.swarm.digest"
"""Extended attribute in which the writer of an object's file leaves its digest, where there are any."""
KEYED_HEAD_SIZE: Final = 64
KEYED_HEAD_START: Final = b"\x80\x05C\x3bswarm digest 1"
"""Of the head in `swarm.formats.keyed_digests`, which reads as the start of a pickle and does nothing."""
OBJECT_MODE: Final = 0o444
"""Of the files of objects, which never change: programs get links to them."""
NO_NODE: Final = b""
_SHORT_JOBS_MAX: Final = 64
_short_jobs: Final[dict[bytes, str]] = {}  # base32 is slow, and each object is named many times
_BASE32: Final = "abcdefghijklmnopqrstuvwxyz234567"
NO_BALLOT: Final[Ballot] = (0, b"")
EVERYWHERE: Final[Address] = ("*", 0)
"""Destination of a packet that goes out by every means of discovery."""
_HOST_SIZE_MAX: Final = 64


def short(identity: bytes) -> str:
    """Return the short form of a node or job id that people see: lower-case base32, no padding."""
    return base64.b32encode(identity).decode("ascii").rstrip("=").lower()


def name_of(node: NodeId, names: dict[NodeId, str]) -> str:
    """Return what people call a node: its name if that is known, else its short id."""
    return names.get(node) or short(node)


def ids_beginning(text: str, size_bytes: int) -> tuple[bytes, bytes]:
    """Return the first and the last id of this size whose :func:`short` form begins with `text`.

    The first is behind the last when there is none. To compare them takes no time, unlike short forms.
    """
    bits = 8 * size_bytes
    value = 0
    for letter in text.lower():
        digit = _BASE32.find(letter)
        bits -= 5
        if digit < 0 or bits < 0:
            return b"\xff", b""
        value = value * 32 + digit
    first = value << bits
    last = first + (1 << bits) - 1
    return first.to_bytes(size_bytes, "big"), last.to_bytes(size_bytes, "big")


def parse_short(text: str, size_bytes: int) -> bytes:
    """Return the id whose :func:`short` form is `text`.

    Args:
        text: base32, either case.
        size_bytes: the size that the id must have.

    Raises:
        ValueError: `text` is not base32 or names an id of another size.
    """
    padded = text.strip().upper() + "=" * (-len(text.strip()) % 8)
    try:
        identity = base64.b32decode(padded)
    except (binascii.Error, ValueError) as error:
        raise ValueError(f"{text!r} is not an id: {error}") from None
    if len(identity) != size_bytes:
        raise ValueError(f"{text!r} names {len(identity)} bytes, an id of this kind has {size_bytes}")
    return identity


def object_path(name: ObjectName) -> str:
    """Return the form of an object's name used in URLs and file names: ``<job>.<task>.<output>``."""
    job = _short_jobs.get(name[0])
    if job is None:
        if len(_short_jobs) >= _SHORT_JOBS_MAX:
            _short_jobs.clear()
        job = short(name[0])
        _short_jobs[name[0]] = job
    return f"{job}.{name[1]}.{name[2]}"


def borrowed_output(output: int, copy: int) -> int:
    """Return the number under which a node has an output of another node's run, to compare it.

    Args:
        output: its own number.
        copy: 0 or 1, for the two results that are compared.
    """
    return output + BORROWED_STEP * (copy + 1)


def original_name(name: ObjectName) -> ObjectName:
    """Return the name that an object has on its holder, be it borrowed or not."""
    return name if name[2] < BORROWED_STEP else (name[0], name[1], name[2] % BORROWED_STEP)


def parse_object_path(text: str) -> ObjectName:
    """Return the object name whose :func:`object_path` is `text`.

    An object has one name, either case: ``007`` is no number here, for files would lie under other names than
    those by which they are looked for. Nor is one that no message could carry.

    Raises:
        ValueError: `text` is not of that form.
    """
    parts = text.split(".")
    if len(parts) != 3 or not _is_index(parts[1]) or not _is_index(parts[2]):
        raise ValueError(f"{text!r} is not an object name (job.task.output)")
    name = (parse_short(parts[0], JOB_ID_SIZE), int(parts[1]), int(parts[2]))
    if object_path(name) != text.lower():
        raise ValueError(f"{text!r} is another spelling of the object name {object_path(name)}")
    return name


def _is_index(text: str) -> bool:
    return text.isdecimal() and len(text) < 20 and int(text) < INDEX_MAX


def is_address(host: str, port: int) -> bool:
    """Return whether packets could be sent there: a printable host without spaces and a port."""
    return 0 < len(host) <= _HOST_SIZE_MAX and host.isprintable() and " " not in host and 0 < port < 65536
