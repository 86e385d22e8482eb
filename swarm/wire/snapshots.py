"""A snapshot of a script's files and standard output, as far as nodes and leaders read it.

Its bytes are in *segments*: objects of the job that are named by their digests, and that later snapshots
share. Its *head* lists them: `MAGIC`, then
``[segments, index, files_bytes, stdout_bytes, doubt, is_joined]``. Segments
have the layout of outputs, so a small one is in the head itself.
`swarm.serialization.folders.snapshots` reads the rest.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.errors import DecodeError
from swarm.core.ids import BORROWED_STEP, JobId, ObjectName
from swarm.wire.codec import pack, unpack_body_untrusted
from swarm.wire.facts import Output, outputs_untrusted
from swarm.wire.orders import InputRef

MAGIC: Final = b"\xffsnapshot1"
PAYLOAD_KEY: Final = "snapshot"
"""True in the payload of a script or command whose one output is to be a head."""
_FIRST_TASK: Final = 2 * BORROWED_STEP


def segment_name(job: JobId, digest: bytes) -> ObjectName:
    """Return the name of a segment: 58 bits of its digest, as a task that no job has and an output."""
    task, output = int.from_bytes(digest[:4], "big"), int.from_bytes(digest[4:8], "big")
    return (job, _FIRST_TASK + task % BORROWED_STEP, output % BORROWED_STEP)


def is_segment(task: object) -> bool:
    """Return whether the task in an object's name stands for a segment."""
    return isinstance(task, int) and _FIRST_TASK <= task < _FIRST_TASK + BORROWED_STEP


def pack_head(
    segments: list[Output],
    index: list[list[int]],
    files_bytes: int,
    stdout_bytes: int,
    doubt: str = "",
    is_joined: bool = False,
) -> bytes:
    """Return the bytes of a `Head`."""
    rows = [one.to_wire() for one in segments]
    return MAGIC + pack([rows, index, files_bytes, stdout_bytes, doubt, is_joined])


@final
class Head:
    """Reads the head of a snapshot; raises DecodeError.

    Attributes:
        data: its bytes.
        segments, stored: all its segments, and those that are objects.
        index: the extents of the index, each [number of a segment, offset, length].
        files_bytes: about the size of its files as a tar archive; 0 if the task has changed nothing.
        stdout_bytes: the size of its standard output.
        doubt: why that may be wrong, "" for no reason.
        is_joined: whether that is from several attempts. Its note then has their ``edits``.
    """

    def __init__(self, data: bytes) -> None:
        if not data.startswith(MAGIC):
            raise DecodeError("this is no snapshot of a task's files")
        body = unpack_body_untrusted(data[len(MAGIC) :])
        self.data: Final = data
        self.segments: Final = outputs_untrusted(body.take_list())
        self.stored: Final = [one for one in self.segments if one.data is None]
        self.index: Final = body.take_list()
        self.files_bytes: Final = body.take_int()
        self.stdout_bytes: Final = body.take_int()
        self.doubt: Final = body.take_text()
        self.is_joined: Final = body.has_more() and body.take_bool()

    def refs(self) -> list[InputRef]:
        """Return the stored segments, without holders."""
        found: list[InputRef] = []
        for one in self.stored:
            _, task, output = segment_name(b"", one.digest)
            found.append(InputRef(task, output, one.digest, one.size, one.encoding, None, []))
        return found
