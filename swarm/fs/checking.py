"""Finding damaged files. Nodes verify their own copies; only a block without an intact one is downloaded."""

from __future__ import annotations

import errno
from collections import Counter
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import NamedTuple

from swarm.core.ids import NodeId, ObjectName
from swarm.fs.checksums import stored_size
from swarm.fs.remote import Located, Remote
from swarm.fs.streams import LANES
from swarm.wire.files import BLOCK_BYTES, BlockRef


@dataclass(frozen=True)
class Check:
    """What :meth:`FileSystem.check` has found.

    Attributes:
        files: how many were checked.
        damaged: paths of those with a part that is damaged on every node that is up.
        lost: paths of those with a block that no node gives.
        nodes: by name of a node, how many damaged copies of blocks were found there.
    """

    files: int
    damaged: tuple[str, ...]
    lost: tuple[str, ...]
    nodes: dict[str, int]


class Block(NamedTuple):
    """A block, the nodes that have it, and by path where each file is in it."""

    ref: BlockRef
    holders: list[NodeId]
    spans: dict[str, range]

    def damaged_files(self, remote: Remote) -> list[str]:
        """Read it, and return the paths of the files that cannot be put together; raises OSError."""
        found = remote.salvage(next(iter(self.spans)), self.ref, self.holders, list(self.spans.values()))
        return [path for path, content in zip(self.spans, found, strict=True) if content is None]


def blocks_of(files: Iterable[Located]) -> list[Block]:
    """Return the blocks of files, a shared one once."""
    blocks: dict[ObjectName, Block] = {}
    for row, holders in files:
        content = row.content
        for index, ref in enumerate(content.blocks):
            size = stored_size(min(BLOCK_BYTES, content.size - index * BLOCK_BYTES))
            block = blocks.setdefault(ref.name, Block(ref, holders[index], {}))
            block.spans[row.path] = range(content.offset, content.offset + size)
    return list(blocks.values())


def without_intact_copy(remote: Remote, files: Iterable[Located]) -> set[str]:
    """Return the paths of the files with a block that each of its holders finds damaged."""

    def paths_in(block: Block) -> list[str]:
        is_damaged = all(remote.verify(block.ref, node) is False for node in block.holders)
        return list(block.spans) if is_damaged else []

    with ThreadPoolExecutor(LANES, "swarm fs") as pool:
        return {path for paths in pool.map(paths_in, blocks_of(files)) for path in paths}


def check(remote: Remote, path: str) -> Check:
    """Have every copy of a file, or of all files below a folder, read back from its disk."""
    files = [one for one in remote.rows(path, deep=True, blocks=True) if not one.row.is_folder()]
    damaged: set[str] = set()
    lost: set[str] = set()

    def failing_nodes(block: Block) -> list[str]:
        verdicts = {node: remote.verify(block.ref, node) for node in block.holders}
        try:
            if not verdicts:
                lost.update(block.spans)
            elif not any(verdicts.values()):
                damaged.update(block.damaged_files(remote))
        except OSError as error:
            if error.errno == errno.ESTALE:  # removed meanwhile
                return []
            lost.update(block.spans)
        return [remote.mesh().node_name(node) for node, is_intact in verdicts.items() if is_intact is False]

    with ThreadPoolExecutor(LANES, "swarm fs") as pool:
        nodes = Counter(name for names in pool.map(failing_nodes, blocks_of(files)) for name in names)
    return Check(len(files), tuple(sorted(damaged)), tuple(sorted(lost)), dict(sorted(nodes.items())))
