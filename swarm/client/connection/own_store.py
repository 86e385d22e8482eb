"""The store of a node on the client's own host: files go in and out by the file system, and not by TLS.

The client does the copying, so a node never opens a path that a client names. Whatever fails here, as with
another user's node, a container or an older release, travels over the network instead.
"""

from __future__ import annotations

import contextlib
import os
import shutil
from pathlib import Path
from typing import Final, final

import trio

from swarm.client.connection.uploads import Batch, object_of
from swarm.client.specs.source_files import SourceFile
from swarm.core.errors import SwarmError
from swarm.core.ids import Address, ObjectName, object_path
from swarm.exec.ipc.store_quota import HALF, bound_of
from swarm.formats.keyed_digests import has_digest
from swarm.net.object_files import open_in_store, placed_path
from swarm.net.transfer.batches import STORE_PATH, Announced
from swarm.net.transfer.hard_links import is_object
from swarm.net.transfer.object_client import ObjectClient
from swarm.trees.hard_links import try_link

_ANSWER_BYTES_MAX: Final = 64 * 1024


@final
class OwnStore:
    """That of the attached node at an address of this host."""

    def __init__(self, objects: ObjectClient, address: Address) -> None:
        self._objects, self.address = objects, address
        self._folder: Path | None = None
        self._asking: Final = trio.Lock()
        self._is_asked = False

    async def _find(self) -> Path | None:
        async with self._asking:
            if not self._is_asked:
                with contextlib.suppress(SwarmError):
                    told = await self._objects.get_json(b"", [self.address], STORE_PATH, _ANSWER_BYTES_MAX)
                    self._folder = _if_own(Path(str(told)))
                self._is_asked = True
        return self._folder

    async def put(self, batch: Batch, is_draft: bool = False) -> bool:
        """Copy files into it, and have the node sync them unless they are drafts; False if that fails."""
        if any([upload.file is None for _, upload in batch]) or (folder := await self._find()) is None:
            return False
        objects = [
            Announced((job, one.task, one.output), one.size, one.encoding, one.digest) for job, one in batch
        ]
        paths = [placed_path(folder / object_path(one.name), os.getpid()) for one in objects]
        if sum([one.size for one in objects]) > bound_of(folder, HALF, 0):  # the node checks its quota later
            return False
        try:
            await trio.to_thread.run_sync(_copy, batch, paths)
            return await self._objects.put_placed(self.address, objects, is_draft)
        except (SwarmError, OSError):
            return False
        finally:
            for path in paths:
                with contextlib.suppress(OSError):
                    path.unlink()

    async def get(self, name: ObjectName, digest: bytes, size: int) -> bytes | None:
        """Return an object, None unless it is there with this digest."""

        def read(path: Path) -> bytes | None:
            with contextlib.suppress(OSError), open_in_store(path) as file:
                return data if has_digest(data := file.read(size), digest) else None
            return None

        folder = await self._find()
        return None if folder is None else await trio.to_thread.run_sync(read, folder / object_path(name))

    async def download(self, name: ObjectName, digest: bytes, size: int, path: Path) -> bool:
        """Make a new file of an object; return False unless it is there with this digest."""

        def copy(source: Path) -> bool:
            with contextlib.suppress(OSError):
                if not try_link(source, path):
                    shutil.copyfile(source, path)
                if is_object(path, digest, size):
                    return True
            path.unlink(missing_ok=True)
            return False

        folder = await self._find()
        return folder is not None and await trio.to_thread.run_sync(copy, folder / object_path(name))


def _if_own(folder: Path) -> Path | None:
    with contextlib.suppress(OSError, ValueError, AttributeError):  # Windows has no user ids
        return folder if folder.stat().st_uid == os.geteuid() else None
    return None


def _copy(batch: Batch, paths: list[Path]) -> None:
    for (job, upload), path in zip(batch, paths, strict=True):
        if isinstance(upload.file, SourceFile):
            shutil.copyfile(upload.file.path, path)
            upload.file.check(by_digest=bool(upload.node))
        else:
            path.write_bytes(object_of(job, upload).data)
