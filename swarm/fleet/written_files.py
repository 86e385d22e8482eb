"""On a node: the files that commands have written into a lasting folder, for `swarm results NAME`."""

from __future__ import annotations

import contextlib
import hashlib
import os
import time
from pathlib import Path
from typing import Final

from swarm.deploy.receiving import FILE, Entry, error_text
from swarm.deploy.sources import PIECE_BYTES, Listed, entry_of
from swarm.exec.ipc.variables import FOLDERS_VARIABLE
from swarm.fleet.sent_files import DIGEST_LENGTH, sent_digests
from swarm.trees.walk import walk

BUSY_S: Final = 60.0
"""A file that has changed within this time may change again before the client asks for its content."""


def list_written(name: str) -> tuple[Listed | None, str]:
    """Return the files of the lasting folder `name` that are not as they were sent, or an error; a task."""
    folder, room = Path(os.environ[FOLDERS_VARIABLE], name), PIECE_BYTES
    listed: Listed = []
    sent = sent_digests(folder)
    found = walk(
        folder,
        skip=lambda one: one.name.startswith(".swarm-") or one.path.name == "__pycache__",
        is_strict=False,
    )
    try:
        for one in sorted(found, key=lambda one: -one.status.st_mtime_ns):
            if one.is_folder and not one.is_readable and one.path.exists():
                return None, f"cannot read {str(one.path)!r}"
            if not (one.is_file or one.is_link):
                continue
            with contextlib.suppress(FileNotFoundError):  # the command goes on meanwhile
                entry = entry_of(one.path, one.name, one.status)
                if sent.get(one.name) == entry.content[:DIGEST_LENGTH]:
                    continue
                if one.is_file and entry.size <= room and time.time() - one.status.st_mtime < BUSY_S:
                    data = one.path.read_bytes()
                    room -= len(data)
                    digest = hashlib.sha256(data).hexdigest()
                    listed.append((data, Entry(one.name, FILE, entry.mode, len(data), digest)))
                else:
                    listed.append((str(one.path), entry))
    except OSError as error:
        return None, error_text(error)
    return listed, ""
