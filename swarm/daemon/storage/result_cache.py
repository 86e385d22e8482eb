"""Lets a new job reuse the large results that are on this node, and expires the cache of results.

Results are found by their digests, among the cache's entries (`swarm.exec.ipc.result_cache`) and the objects
of other jobs. To *adopt* one is to check its content, and to give it the name of an output of the new job.
"""

from __future__ import annotations

import contextlib
import re
import time
from pathlib import Path
from typing import TYPE_CHECKING, Final, final

import trio

from swarm.core.ids import JOB_ID_SIZE, ObjectName, object_path, parse_object_path, parse_short
from swarm.daemon.storage.kept_objects import AGE_MAX_S
from swarm.exec.ipc.result_cache import CACHE_FOLDER, cache_entries
from swarm.net.object_files import digest_file
from swarm.trees.hard_links import link_or_copy

if TYPE_CHECKING:
    from swarm.daemon.assembly import Assembly

EXPIRY_PERIOD_S: Final = 10.0
_WANTED: Final = re.compile(r"([a-z2-7]{16}\.\d{1,9}\.\d{1,9})-(\d{1,2})-([0-9a-f]{32})")


@final
class ResultCache:
    """See the module's text."""

    def __init__(self, parts: Assembly) -> None:
        self._parts = parts
        self._store = parts.home.store

    async def answer(self, subject: str) -> list[str]:
        """Answer ``GET /cache/held`` with the digests here, and ``/cache/adopt/…`` with the names adopted.

        The latter lists ``JOB.TASK.OUTPUT-ENCODING-DIGEST`` for each object, with commas between them.
        """
        if self._parts.owner.why_no_transfers():  # other nodes could not get them
            return []
        entries = await trio.to_thread.run_sync(cache_entries, self._store)
        sources = {entry.path.suffix[1:]: entry.path for entry in entries}
        for name, digest, _, _ in self._parts.node.exec.inventory()[1]:
            if (found := self._parts.node.exec.find_object(name)) and found.data is None:
                sources.setdefault(digest.hex(), self._store / object_path(name))
        if subject == "held":
            return list(sources)
        adopted = []
        for path, encoding, wanted in _WANTED.findall(subject):
            with contextlib.suppress(OSError, ValueError, KeyError):  # it has just been evicted
                if await self._adopt(sources[wanted], parse_object_path(path), wanted, int(encoding)):
                    sources[wanted] = self._store / path
                    adopted.append(path)
        return adopted

    async def _adopt(self, source: Path, name: ObjectName, wanted: str, encoding: int) -> bool:
        """Return whether a file has the wanted digest and is now an object of the store; raises OSError."""
        size = (await trio.to_thread.run_sync(source.lstat)).st_size
        if source.parent.name != CACHE_FOLDER and not await self._parts.room.make_room(size):
            return False
        if not await trio.to_thread.run_sync(
            _place_if_intact, source, self._store / object_path(name), wanted
        ):
            return False
        self._parts.driver.on_object_adopted(name, bytes.fromhex(wanted), size, encoding)
        return True

    async def run(self) -> None:
        """Delete the entries of jobs that have expired or were removed, until cancelled."""
        while True:
            await trio.sleep(EXPIRY_PERIOD_S)
            if (self._store / CACHE_FOLDER).exists():
                for entry in await trio.to_thread.run_sync(cache_entries, self._store):
                    with contextlib.suppress(OSError, ValueError):
                        if self._has_expired(parse_short(entry.path.stem, JOB_ID_SIZE), entry.changed_at):
                            await trio.to_thread.run_sync(entry.path.unlink)

    def _has_expired(self, job: bytes, changed_at: float) -> bool:
        records = self._parts.node.records
        if job in records.archived.jobs:
            return False
        # This node may have been off for as long as the job's tombstone lasted.
        return bool(records.verdict(job)) or time.time() - changed_at > AGE_MAX_S


def _place_if_intact(source: Path, target: Path, wanted: str) -> bool:
    """Move or link a file to `target` if it has the wanted digest; return whether it has. Raises OSError."""
    if target.exists():
        return False
    is_intact = False
    try:
        if source.parent.name == CACHE_FOLDER:
            source.rename(target)  # it returns to the cache when the new job releases it
        else:
            link_or_copy(source, target)
        is_intact = digest_file(target, bytes.fromhex(wanted)).hex() == wanted
    finally:
        if not is_intact:
            target.unlink(missing_ok=True)
    return is_intact
