"""Objects in the own store that outlive a restart.

*Brought* ones are a client's, and no task can make them again. The client brought them to this node, or this
node keeps the record of a job that refers to them. *Results* were made by tasks, here or on a node from which
they were copied; when their job has ended, nobody makes them again either
(`swarm.daemon.storage.result_keeper`).

What is known of each stands in a row of the journal, in a table of the daemon's own, written with the next
batch; so a brought one is durable before the job that refers to it is acknowledged. The row of a result says
when its file was modified: a task that runs again may leave other bytes under the same name.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final, TypeAlias, final

from swarm.core.effects import Erase, Persist
from swarm.core.errors import DecodeError
from swarm.core.ids import JobId, ObjectName, object_path, parse_object_path, short
from swarm.daemon.storage.block_files import blocks_in
from swarm.daemon.storage.journal import Row, Write
from swarm.daemon.storage.trash import Trash
from swarm.exec.ipc.cached_files import cache_if_pack
from swarm.exec.ipc.result_cache import CACHE_FOLDER
from swarm.exec.ipc.wheels import WHEEL_FILES
from swarm.net.transfer.partial_downloads import is_stale
from swarm.wire.codec import pack, unpack_body_untrusted
from swarm.wire.files import is_block

STORE_TABLE: Final = "store"
AGE_MAX_S: Final = 7 * 86400.0
"""What is older, where the record of its job is not, has expired or its job never came. Clocks jump, by years
where a board has none of its own: so it is noted when that is found, and dropped when that is as long ago."""
_KEY_END: Final = b"/"
_BROUGHT: Final = 0

KeptObject: TypeAlias = tuple[ObjectName, bytes, int, int]
"""(name, digest, size in bytes, encoding)."""


@final
class KeptObjects:
    """Notes about the objects in a directory.

    Args:
        store: the directory.
        persist: writes a row with the next batch.

    Attributes:
        orphans: blocks of files that :meth:`restore` found without a fitting note. They may be last copies.
        drafts: files that a session's client can send again. They are not synced unless the leader asks.
    """

    def __init__(self, store: Path, persist: Callable[[Write], None]) -> None:
        self._store = store
        self._persist = persist
        self._trash = Trash()
        self.orphans: list[ObjectName] = []
        self.drafts: Final[set[str]] = set()
        self._noted: dict[str, int] = {}  # -> when a result was modified, in ns; 0 for what was brought

    def note(self, name: ObjectName, digest: bytes, size: int, encoding: int) -> None:
        """Remember an object that a client has put here."""
        self._note(name, [digest, size, encoding], _BROUGHT, False)
        cache_if_pack(self._store / object_path(name), digest)

    def note_result(
        self, name: ObjectName, digest: bytes, size: int, encoding: int, modified_ns: int
    ) -> None:
        """Remember an object that a task has made, and whose file is on disk; the row is so soon, too."""
        self._note(name, [digest, size, encoding, modified_ns], modified_ns, True)

    def is_noted(self, path: str, modified_ns: int) -> bool:
        """Return whether the file of this name is noted as it is."""
        return self._noted.get(path, -1) in (_BROUGHT, modified_ns)

    def _note(self, name: ObjectName, fields: list[object], modified_ns: int, durable: bool) -> None:
        path = object_path(name)
        self._noted[path] = modified_ns
        self._persist(Persist(STORE_TABLE, path.encode() + _KEY_END, pack(fields), durable))

    def drop(self, name: ObjectName, cached_digest: bytes = b"") -> None:
        """Delete an object, noted or not, there or not. Given its digest, move it to the cache instead."""
        path = object_path(name)
        self.drafts.discard(path)
        is_synced = self._noted.pop(path, None) is not None
        if cached_digest:
            entry = self._store / CACHE_FOLDER / f"{short(name[0])}.{cached_digest.hex()}"
            with contextlib.suppress(OSError):
                entry.parent.mkdir(exist_ok=True)
                (self._store / path).rename(entry)
        with contextlib.suppress(OSError):
            (self._trash.put if is_synced else self._trash.recycle)(self._store / path)
        if is_synced:
            self._persist(Erase(STORE_TABLE, path.encode() + _KEY_END))

    def restore(self, rows: list[Row], is_recorded: Callable[[JobId], bool]) -> list[KeptObject]:
        """Return the noted objects that are still there, and delete other files of the store but blocks.

        What was being received goes on from there, if that is soon (`swarm.net.transfer.partial_downloads`).
        Results that nobody noted are made again when someone needs them.

        Args:
            rows: of the journal; those of other tables are left out.
            is_recorded: returns whether the record of a job is here.
        """
        found: list[KeptObject] = []
        for table, key, value in rows:
            if table == STORE_TABLE:
                kept = self._restored(key, value, is_recorded)
                if kept is not None:
                    found.append(kept)
        self.orphans = [name for name in blocks_in(self._store) if object_path(name) not in self._noted]
        spared = {object_path(name) for name in self.orphans}
        for file in sorted(self._store.iterdir()):
            if (
                file.name not in self._noted
                and file.name not in spared
                and not file.name.startswith(WHEEL_FILES)
                and is_stale(file)
            ):
                with contextlib.suppress(OSError):
                    file.unlink()
        return found

    def _restored(self, key: bytes, value: bytes, is_recorded: Callable[[JobId], bool]) -> KeptObject | None:
        try:
            path = key.removesuffix(_KEY_END).decode("ascii")
            name = parse_object_path(path)
            body = unpack_body_untrusted(value)
            digest, size, encoding = body.take_bytes(), body.take_int(), body.take_int()
            modified_ns = body.take_int() if body.has_more() else _BROUGHT
            status = (self._store / path).lstat()
            is_file = is_block(name[0])  # never written twice, and kept until the file is removed
            is_same = is_file or modified_ns in (_BROUGHT, status.st_mtime_ns)
            found_old_s = body.take_int() if body.has_more() else 0
            now_s = int(time.time())
            is_old = now_s - status.st_mtime_ns / 1e9 > AGE_MAX_S and not (is_file or is_recorded(name[0]))
            is_expired = is_old and found_old_s > 0 and now_s - found_old_s > AGE_MAX_S
            if status.st_size == size and is_same and not is_expired:
                if is_old and not 0 < found_old_s <= now_s:
                    fields = [digest, size, encoding, modified_ns, now_s]
                    self._persist(Persist(STORE_TABLE, key, pack(fields), False))
                self._noted[path] = modified_ns
                return (name, digest, size, encoding)
        except (DecodeError, ValueError, OSError):
            pass
        self._persist(Erase(STORE_TABLE, key))
        return None
