"""F1: an acknowledged file is never lost while the disk of one of its copies survives."""

from __future__ import annotations

from typing import Any, Final, cast

import msgpack

from sims.checkers.base import Checker, Truth
from sims.checkers.checkpoints import JOB_SIZE
from sims.checkers.frames import read_intents
from sims.file_client import COPIES, FileClient
from sims.mesh.damage import CHUNK_COUNT
from sims.mesh.host import Host
from swarm.core.ids import ObjectName
from swarm.wire.files import NAMES_PREFIX

WELL_S: Final = 20.0


class FileChecker(Checker):
    """F1 the name and each chunk of an acknowledged file are on some disk until it is removed.

    When they are on none, every disk that had them at the last look must have been destroyed or damaged.
    Where all is well, a block is on as many disks as it has copies when its file is acknowledged.
    """

    def __init__(self, truth: Truth) -> None:
        super().__init__(truth)
        self.clients: Final[list[FileClient]] = []
        self._rows: Final[dict[bytes, list[tuple[bytes, bool]]]] = {}
        self._seen: Final[dict[object, list[bytes]]] = {}
        self._is_well = False

    def names_on(self, host: Host) -> dict[bytes, bool]:
        """Return the ids in the whole name records on a disk, and whether any of those removes them."""
        parts: dict[bytes, list[bytes]] = {}
        disk = host.disk.acknowledged()
        for key, blob in disk.tables.get("parts", {}).items():
            if key.startswith(NAMES_PREFIX) and disk.row("tombs", key[:JOB_SIZE]) is None:
                parts.setdefault(key[:JOB_SIZE], []).append(blob)
        found: dict[bytes, bool] = {}
        for job, blobs in parts.items():
            intents = disk.row("intents", job)
            for blob in blobs if intents is not None and read_intents(intents)[0] == len(blobs) else []:
                if blob not in self._rows:
                    meta = cast("list[Any]", msgpack.unpackb(blob))[2]
                    rows = cast("list[Any]", msgpack.unpackb(meta["files"]))
                    self._rows[blob] = [(row[0], not row[3]) for row in rows]
                for identity, is_removed in self._rows[blob]:
                    found[identity] = is_removed or found.get(identity, False)
        return found

    def holders(self, block: ObjectName) -> list[Host]:
        """Return the hosts that have a block on their disks."""
        return [host for host in self.cluster.hosts if block in host.kept and block in host.store]

    def look(self, now: float) -> None:
        hosts = self.cluster.hosts
        if not self.clients:
            return
        names = [self.names_on(host) for host in hosts]
        self._is_well = all([self.truth.is_well(host.index, WELL_S) for host in hosts])
        for client in self.clients:
            for row in [row for row in client.written.values() if row.id not in client.doomed]:
                having = [host for host in hosts if names[host.index].get(row.id) is False]
                self._judge(row.id, having, 1, f"the name of {row.path}")
                for block in row.content.blocks:
                    self._judge_block(block.name, f"a block of {row.path}")

    def _judge_block(self, name: ObjectName, what: str) -> None:
        holders, flipped = self.holders(name), self.truth.flipped
        self._judge(name, holders, COPIES, what)
        for chunk in range(CHUNK_COUNT if flipped else 0):
            before = self._seen.get((name, chunk), [])
            self._seen[(name, chunk)] = [one for one in before if (one, name, chunk) not in flipped]
            damage = self.cluster.damage
            intact = [one for one in holders if not damage.bad_chunks(one.store[name][0]) >> chunk & 1]
            self._judge((name, chunk), intact, 0, f"a chunk of {what}")

    def _judge(self, key: object, having: list[Host], copies: int, what: str) -> None:
        hosts, before = self.cluster.hosts, self._seen.get(key)
        if before is None and self._is_well and len(having) < min(copies, len(hosts)):
            self.fail("F1", f"{what} is acknowledged with {len(having)} copies on disk")
        is_excused = (
            len(self.truth.forgot) > 0
            if before is None
            else all([one in self.truth.forgot for one in before])
        )
        if not having and not is_excused:
            self.fail("F1", f"{what} was acknowledged and is on no disk")
        self._seen[key] = [host.node_id for host in having]
