"""The client's side of content: it reads files when nodes ask for them, and keeps those that may change."""

from __future__ import annotations

import contextlib
import os
import threading
from pathlib import Path
from typing import Final, final

from swarm.trees.descriptors import contains, reading
from swarm.trees.spools import spool_folder
from swarm.wire.facts import digest_of
from swarm.workspace.manifest import Entry
from swarm.workspace.packs import recipe_of

RECIPES: Final = "recipes"
"""Asks with name, size, time and stamp of files. Each is answered by its recipe, or by why there is none."""
CHUNKS: Final = "chunks"
"""Asks with digests, the node's name, where it will log the answer, and whether a peer will do.
The answer is the records of those chunks that are still there, or the arguments of `ask_peer`."""
WRITES: Final = "writes"
"""Brings a piece of the packed directory with what a function wrote."""
EXISTING: Final = "existing"
"""Asks with a folder's inode and some names in it. The answer has a byte for each: 1 if it exists now."""
MISSED: Final = "missed"
"""Asks with a folder's inode and a note of `swarm.exec.ipc.missed_files`. The answer is why the task must
fail for what it has missed, or nothing."""
CONFIRM: Final = "confirm"
"""Asks with a folder's inode and some `Finding`s. The answer has a byte for each: its verdict."""
LIBRARY_MEMBERS: Final = "library members"
LIBRARY_PIECE: Final = "library piece"
"""Ask with the arguments of those methods of `swarm.workspace.folders.library_files.LibraryFiles`."""
VERSION: Final = "version"
"""Asks with the job, number and folder inode of a call with inputs, and the digest of the node's manifest.
The answer is a manifest with what earlier calls wrote, that digest, or nothing if the call's own will do."""


@final
class ContentSource:
    """The chunks of the files that have been read; safe in any thread.

    Attributes:
        folder: a private temporary one that goes with this object.
        recipes: by the name, size, time and stamp of a file.
    """

    def __init__(self) -> None:
        # No workspace lists this name, so the spool is not copied into itself if TMPDIR is in one.
        self.folder: Final = spool_folder(self, ".swarm-files-")
        self.recipes: Final[dict[tuple[object, ...], bytes]] = {}
        self._spool = str(self.folder / "kept")
        self._places: dict[bytes, list[tuple[str, int, int]]] = {}
        self._lock = threading.Lock()

    def keep(self, name: str, path: str, entry: Entry) -> Entry:
        """Copy a file as it is now, and return its entry with that size and recipe; raises OSError."""

        def take(digest: bytes, chunk: bytes) -> None:
            if digest not in self._places or self._places[digest][0][0] != self._spool:
                self._places[digest] = [(self._spool, spool.tell(), len(chunk))]
                spool.write(chunk)

        with self._lock, open(self._spool, "ab") as spool, reading(path) as file:
            recipe = recipe_of(file, take)
            entry = entry._replace(size=file.tell(), data=recipe)
            self.recipes[name, *entry[1:4]] = recipe
        return entry

    def has_text(self, text: str) -> bool:
        """Return whether a file that was kept contains a text."""
        with contextlib.suppress(OSError), self._lock:
            return contains(Path(self._spool), os.fsencode(text))
        return False

    def recipe(self, name: str, path: str, size: int, mtime_ns: int, stamp: int) -> bytes:
        """Return the recipe of one version of a file, b"" if that is gone."""
        key, offset = (name, size, mtime_ns, stamp), 0

        def take(digest: bytes, chunk: bytes) -> None:
            nonlocal offset
            self._places.setdefault(digest, []).append((path, offset, len(chunk)))
            offset += len(chunk)

        if key not in self.recipes:
            with contextlib.suppress(OSError), reading(path) as file:
                recipe, status = recipe_of(file, take), os.fstat(file.fileno())
                if (offset, status.st_size, status.st_mtime_ns) == (size, size, mtime_ns):
                    self.recipes[key] = recipe
        return self.recipes.get(key, b"")

    def chunk(self, digest: bytes) -> bytes:
        """Return a chunk of a recipe, b"" if every file that had it has changed."""
        with self._lock:
            for path, offset, size in self._places.get(digest, ()):
                with contextlib.suppress(OSError), reading(path) as file:
                    file.seek(offset)
                    if digest_of(chunk := file.read(size)) == digest:
                        return chunk
        return b""
