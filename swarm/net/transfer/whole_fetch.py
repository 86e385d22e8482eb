"""The state of an object that comes whole, from one source after the other."""

from __future__ import annotations

from hashlib import blake2b
from pathlib import Path
from typing import BinaryIO, final

from swarm.core.ids import DIGEST_SIZE, NodeId


@final
class WholeFetch:
    """One object on its way, from source to source."""

    __slots__ = (
        "digest",
        "draft",
        "failed",
        "file_name",
        "givers",
        "hash",
        "is_mixed",
        "is_resuming",
        "reasons",
        "size",
    )

    def __init__(self, file_name: str, digest: bytes, size: int, draft: Path) -> None:
        self.file_name = file_name
        self.digest = digest
        self.size = size
        self.draft = draft
        self.failed: list[NodeId] = []
        self.reasons: list[str] = []
        self.givers = 0  # sources of what is in the draft
        self.is_mixed = False  # bytes of several sources made a wrong object
        self.is_resuming = True
        self.hash = blake2b(digest_size=DIGEST_SIZE)

    def append(self, file: BinaryIO, data: bytes) -> None:
        """Write and digest what arrived next."""
        self.hash.update(data)
        file.write(data)

    def blame(self, node: NodeId, reason: str) -> None:
        """Note that a source failed, and why."""
        self.reasons.append(reason)
        if node not in self.failed:
            self.failed.append(node)
