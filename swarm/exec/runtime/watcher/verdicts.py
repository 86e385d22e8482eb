"""Asks the client about each finding once for a job. A node's executors share the answers in a file."""

from __future__ import annotations

import contextlib
import fcntl
import os
from pathlib import Path
from typing import final

from swarm.core.ids import DIGEST_SIZE
from swarm.exec.ipc.cached_files import mark_used
from swarm.exec.runtime.watcher.transfers import Transfers
from swarm.wire.codec import pack
from swarm.wire.facts import digest_of
from swarm.workspace.errors import ClientGone, ClientRefused
from swarm.workspace.findings import Finding
from swarm.workspace.source import CONFIRM


@final
class Verdicts:
    """Those of one job. Each row of the file is the digest of a finding and a byte for its verdict.

    Args:
        store: of the node.
        inode: of the job's folder on the client.
    """

    def __init__(self, transfers: Transfers, store: Path, job: str, inode: str) -> None:
        self._transfers = transfers
        self._store = store
        self._job = job
        self._inode = inode
        self._known: dict[bytes, int] = {}
        self._read_bytes = 0
        self._can_ask = True

    def of(self, findings: list[Finding]) -> dict[Finding, int]:
        """Return those that are known or can be had. A client that has been away is not asked again."""
        keys = {finding: digest_of(ascii(finding).encode()) for finding in findings}
        if self._can_ask and not all([key in self._known for key in keys.values()]):
            self._can_ask = False
            with contextlib.suppress(ClientGone, ClientRefused, OSError):
                self._learn(keys)
                self._can_ask = True
        return {finding: self._known[key] for finding, key in keys.items() if key in self._known}

    def _learn(self, keys: dict[Finding, bytes]) -> None:
        path = mark_used(self._store, self._job, "verdicts")
        with os.fdopen(os.open(path, os.O_RDWR | os.O_APPEND | os.O_NOFOLLOW), "r+b") as file:
            fcntl.flock(file, fcntl.LOCK_EX)  # executors that start together have the same questions
            file.seek(self._read_bytes)
            while row := file.read(DIGEST_SIZE + 1):
                self._known[row[:-1]] = row[-1]
            self._read_bytes = file.tell()
            if new := [finding for finding, key in keys.items() if key not in self._known]:
                rows = [[finding.base, os.fsencode(finding.name), *finding[2:]] for finding in new]
                question = pack([self._inode, rows])
                answer = self._transfers.ask_client(CONFIRM, question, "a look at its files", may_wait=False)
                for finding, verdict in zip(new, answer, strict=True):
                    self._known[keys[finding]] = verdict
                    file.write(keys[finding] + bytes([verdict]))
