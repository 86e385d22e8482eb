"""Files in the mesh: the layout of their names and blocks (docs/internals/files.md).

A *row* is the state of one file or folder: ``[id, version, token, path, size, mtime, copies, digest, offset,
shares, blocks, serial, removal]``, each block as ``[job, task, output, digest, size]``; 0.3.0 ignores and
omits the last two. Rows are stored in *name records*: job records whose ids begin with `NAMES_PREFIX`. Blocks
are objects whose job ids begin with `BLOCKS_PREFIX`.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.errors import DecodeError
from swarm.core.ids import BORROWED_STEP, DIGEST_SIZE, JobId, ObjectName
from swarm.wire.codec import Body, body_of, list_of, pack, unpack_untrusted
from swarm.wire.job_part import JobPart, TaskOptions, TaskSpec
from swarm.wire.messages import KIND_FOREIGN

FILES_OP: Final = "files"
"""The question of clients; its argument "do" names the operation."""
NAMES_PREFIX: Final = b"\xffname"
BLOCKS_PREFIX: Final = b"\xffblocks\xff\xff"
BLOCK_BYTES: Final = 8 * 1024 * 1024
"""Of a file's content in each block but its last."""
BLOCKS_MAX: Final = 16384
"""Of one file, which makes 128 GiB."""
FOLDER: Final = -1
"""The size in the row of a folder."""
PAGE_SERIALS: Final = 1024
"""Bits in one page of the bitmap of forgotten removals."""
_REPLACED: Final = b"~replaced"


def is_name_record(job: JobId) -> bool:
    """Return whether a job id is that of a name record."""
    return job.startswith(NAMES_PREFIX)


def is_block(job: JobId) -> bool:
    """Return whether the objects of a job id are blocks of files."""
    return job.startswith(BLOCKS_PREFIX)


def is_normal(path: str) -> bool:
    """Return whether a path is absolute and has no empty name, "." or ".."."""
    names = path.split("/")
    is_plain = not any([name in ("", ".", "..") for name in names[1:]])
    return path == "/" or (len(names) > 1 and not names[0] and is_plain and "\0" not in path)


def parent_of(path: str) -> str:
    """Return the folder of a path; that of "/" is "/"."""
    return path.rpartition("/")[0] or "/"


@final
class BlockRef:
    """A block: the name of its object, and that object's digest and size in bytes."""

    def __init__(self, name: ObjectName, digest: bytes, size: int) -> None:
        self.name: Final = name
        self.digest: Final = digest
        self.size: Final = size

    def to_wire(self) -> list[object]:
        """Return the layout described at the top of this module."""
        return [self.name[0], self.name[1], self.name[2], self.digest, self.size]


def blocks_untrusted(items: list[object]) -> list[BlockRef]:
    """Return the blocks in a list; raises DecodeError."""
    blocks: list[BlockRef] = []
    for item in items:
        body = body_of(item)
        name = body.take_key()
        if not is_block(name[0]) or name[2] >= BORROWED_STEP:
            raise DecodeError("this object is no block of a file")
        blocks.append(BlockRef(name, body.take_id(DIGEST_SIZE), body.take_int()))
    return blocks


@final
class Content:
    """What a file holds. It never changes.

    Attributes:
        size: bytes, or `FOLDER`.
        mtime: when it was written, in seconds since 1970 by its writer's clock.
        copies: how many nodes are to have each block.
        digest: equal for equal bytes.
        offset, shares: small files share a block: where this one begins in it, and how many they are.
    """

    def __init__(
        self,
        size: int,
        mtime: float,
        copies: int = 0,
        digest: bytes = b"",
        offset: int = 0,
        shares: int = 1,
        blocks: list[BlockRef] | None = None,
    ) -> None:
        self.size: Final = size
        self.mtime: Final = mtime
        self.copies: Final = copies
        self.digest: Final = digest
        self.offset: Final = offset
        self.shares: Final = shares
        self.blocks: Final[list[BlockRef]] = blocks or []


@final
class Row:
    """One version of a file or folder.

    Attributes:
        id: random; it stays through renames, and writing to the same path makes another.
        version, token: count its changes, and name the request that made the last one.
        path: "" once it is removed.
        serial: given by the leader that first saw the file; 0 for none.
        removal: of a removed file, how many removals the mesh has had with it; 0 if that is unknown.
    """

    def __init__(
        self,
        identity: bytes,
        version: int,
        token: bytes,
        path: str,
        content: Content,
        serial: int = 0,
        removal: int = 0,
    ) -> None:
        self.id: Final = identity
        self.version: Final = version
        self.token: Final = token
        self.path: Final = path
        self.content: Final = content
        self.serial: Final = serial
        self.removal: Final = removal

    def is_folder(self) -> bool:
        """Return whether it is no file."""
        return self.content.size == FOLDER

    def moved(self, path: str, token: bytes) -> Row:
        """Return the next version, at another path or removed."""
        return Row(self.id, self.version + 1, token, path, self.content, self.serial)

    def replaced(self) -> Row:
        """Return the removal by which another file takes its path. It ranks below any rename of this row."""
        return Row(self.id, self.version, self.token + _REPLACED, "", self.content, self.serial)

    def is_replaced(self) -> bool:
        """Return whether it is such a removal."""
        return not self.path and self.token.endswith(_REPLACED)

    def is_final(self) -> bool:
        """Return whether it is any other removal."""
        return not self.path and not self.is_replaced()

    def replaces(self, other: Row) -> bool:
        """Return whether it counts instead of another row of the same id."""
        if self.is_final() != other.is_final():
            return self.is_final()
        return (self.version, self.token, self.path) > (other.version, other.token, other.path)

    def to_wire(self, with_blocks: bool = True) -> list[object]:
        """Return the layout described at the top of this module."""
        one = self.content
        blocks = [block.to_wire() for block in one.blocks] if with_blocks else []
        head: list[object] = [self.id, self.version, self.token, self.path, one.size, one.mtime]
        return [*head, one.copies, one.digest, one.offset, one.shares, blocks, self.serial, self.removal]


ROOT: Final = Row(b"", 0, b"", "/", Content(FOLDER, 0.0))


def row_untrusted(item: object) -> Row:
    """Return the row that `Row.to_wire` wrote; raises DecodeError."""
    body = body_of(item)
    identity, version, token, path = body.take_bytes(), body.take_int(), body.take_bytes(), body.take_text()
    size = body.take_any()
    if not isinstance(size, int) or size < FOLDER or path == "/" or (path and not is_normal(path)):
        raise DecodeError(f"{path[:100]!r} is no path of a file, or its size is none")
    mtime, copies, digest = body.take_number(), body.take_index(), body.take_bytes()
    offset, shares, blocks = body.take_int(), body.take_index(), blocks_untrusted(body.take_list())
    if len(blocks) > BLOCKS_MAX:
        raise DecodeError(f"a file has at most {BLOCKS_MAX} blocks")
    content = Content(size, mtime, copies, digest, offset, shares, blocks)
    serial, removal = (body.take_int(), body.take_int()) if body.has_more() else (0, 0)
    return Row(identity, version, token, path, content, serial, removal)


def names_part(number: int, rows: list[Row], forgotten: dict[int, int]) -> JobPart:
    """Return a part of a name record, with rows and pages of the bitmap of forgotten removals.

    No node can run its task. Its bytes are the same in every release, since a part is immutable.
    """
    task = TaskSpec(KIND_FOREIGN, "files", -1, b"", [], 1, TaskOptions(level=3), True)
    meta: dict[str, object] = {"name": "swarm fs (do not cancel)"}
    meta["files"] = pack([row.to_wire() for row in rows])
    if forgotten:
        pages = [[page, bits.to_bytes(PAGE_SERIALS // 8, "big")] for page, bits in forgotten.items()]
        meta["forgotten"] = pack(pages)
    return JobPart(number, meta, [task])


def forgotten_untrusted(part: JobPart) -> dict[int, int]:
    """Return the pages of the bitmap in a part of a name record; raises DecodeError."""
    packed = Body([part.meta.get("forgotten", pack([]))]).take_bytes()
    bitmap: dict[int, int] = {}
    for item in list_of(unpack_untrusted(packed)):
        body = body_of(item)
        page = body.take_int()
        bitmap[page] = int.from_bytes(body.take_id(PAGE_SERIALS // 8), "big")
    return bitmap


def rows_untrusted(part: JobPart) -> list[Row]:
    """Return the rows in a part of a name record; raises DecodeError."""
    packed = Body([part.meta.get("files")]).take_bytes()
    return [row_untrusted(item) for item in list_of(unpack_untrusted(packed))]
