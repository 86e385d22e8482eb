"""Verifying the blocks of files in the own store: slowly in the background, and on demand.

The scrubber deletes nothing. It tells the node which digest each copy really has, and the leader decides what
becomes of one that differs (`swarm.scheduler.leader.files.blocks`).
"""

from __future__ import annotations

import contextlib
import os
import random
from collections.abc import Callable
from pathlib import Path
from typing import Final, Protocol, final

import trio

from swarm.core.ids import ObjectName, object_path, parse_object_path
from swarm.daemon.storage.block_files import Stored, blocks_in, inspect
from swarm.daemon.storage.disk_faults import DiskFaults
from swarm.daemon.storage.kept_objects import KeptObjects
from swarm.daemon.storage.result_keeper import Answers
from swarm.home.logs import Log
from swarm.wire.facts import Output
from swarm.wire.files import is_block
from swarm.wire.messages import ENCODING_RAW

SCRUB_BYTES_S: Final = 100_000
"""About 8 GB a day."""
PAUSE_MIN_S: Final = 0.5
REST_FIRST_S: Final = 60.0
REST_MAX_S: Final = 86400.0
"""Before a pass over all blocks: doubles from the first to this."""


class Findings(Answers, Protocol):
    """The inputs of `swarm.daemon.driver.Driver` that take what is found."""

    def on_object_damaged(self, name: ObjectName, digest: bytes, size: int) -> None: ...

    def on_object_put(self, name: ObjectName, digest: bytes, size: int, encoding: int) -> None: ...


@final
class Scrubber:
    """See the module's text.

    Args:
        store: directory of the objects.
        kept: has the notes about them.
        find: returns what the node knows of an object that is here.
        driver: is told what is found.
        faults: counts damage.
        log: gets it too.
    """

    def __init__(
        self,
        store: Path,
        kept: KeptObjects,
        find: Callable[[ObjectName], Output | None],
        driver: Findings,
        faults: DiskFaults,
        log: Log,
    ) -> None:
        self._store, self._kept, self._find = store, kept, find
        self._driver, self._faults, self._log = driver, faults, log
        self._reading = trio.CapacityLimiter(1)
        self._asked: dict[ObjectName, bytes] = {}
        self._is_asked = trio.Event()

    async def run(self) -> None:
        """Adopt the blocks that the journal has forgotten, then scrub until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._confirm)
            self._faults.tell()
            while self._kept.orphans:
                await self.adopt(self._kept.orphans.pop())
            rest_s = REST_FIRST_S
            while True:
                await trio.sleep(rest_s)
                await self._scrub()
                self._faults.tell()
                rest_s = min(2 * rest_s, REST_MAX_S)

    async def _scrub(self) -> None:
        names = await trio.to_thread.run_sync(blocks_in, self._store, abandon_on_cancel=True)
        random.SystemRandom().shuffle(names)  # a node that is switched off every night never ends a pass
        for name in names:
            found = await self.verify(name)
            await trio.sleep(max(PAUSE_MIN_S, found.size / SCRUB_BYTES_S if found else 0))

    def confirm_soon(self, name: ObjectName, digest: bytes) -> None:
        """Perform a `swarm.core.effects.KeepObject` with `must_verify`."""
        self._asked[name] = digest
        self._is_asked.set()

    async def _confirm(self) -> None:
        while True:
            await self._is_asked.wait()
            asked, self._asked, self._is_asked = self._asked, {}, trio.Event()
            for name, digest in asked.items():
                if (found := await self.verify(name)) and found.digest == digest:
                    self._note(name, found)
                    self._driver.on_object_kept(name, digest)

    async def answer(self, path: str) -> object:
        """Answer ``GET /verify/<block>`` with its digest, hexadecimal; "" if it is not here."""
        with contextlib.suppress(ValueError):
            name = parse_object_path(path)
            if is_block(name[0]) and (found := await self.verify(name)):
                return found.digest.hex()
        return ""

    async def verify(self, name: ObjectName) -> Stored | None:
        """Read an object from the disk, and tell the node if it has changed; None if it is not here."""
        known = self._find(name)
        found = None if known is None else await self._inspect(name, known.digest)
        if known is None or self._find(name) != known:
            return found
        if found is None and not os.path.lexists(self._store / object_path(name)):  # noqa: ASYNC240
            self._driver.on_object_missing(name, [])
        elif found is not None and found.digest != known.digest:
            self._log.event("object_damaged", {"object": object_path(name)})
            self._faults.add()
            self._kept.note_result(name, found.digest, found.size, known.encoding, found.modified_ns)
            self._driver.on_object_damaged(name, found.digest, found.size)
        return found

    async def adopt(self, name: ObjectName) -> None:
        """Tell the node of a block as it is on the disk."""
        if found := await self._inspect(name):
            self._kept.note_result(name, found.digest, found.size, ENCODING_RAW, found.modified_ns)
            self._driver.on_object_put(name, found.digest, found.size, ENCODING_RAW)

    def _note(self, name: ObjectName, found: Stored) -> None:
        if not self._kept.is_noted(object_path(name), found.modified_ns):  # it has replaced a damaged copy
            self._kept.note_result(name, found.digest, found.size, ENCODING_RAW, found.modified_ns)

    async def _inspect(self, name: ObjectName, like: bytes = b"") -> Stored | None:
        path = self._store / object_path(name)
        try:
            while True:
                found = await trio.to_thread.run_sync(
                    inspect, path, like, abandon_on_cancel=True, limiter=self._reading
                )
                if path.lstat().st_ino == found.inode:  # else it was replaced meanwhile
                    return found
        except FileNotFoundError:
            return None
        except OSError as error:
            self._log.event("store_not_read", {"object": path.name, "error": str(error)})
            return None
