"""Stages the archive with what a call wrote while its pieces arrive, so the archive itself needs no space."""

from __future__ import annotations

import io
import threading
from collections.abc import Iterable
from pathlib import Path
from typing import IO, Final, cast, final

from swarm.results.staging import Staged, StagingArea
from swarm.serialization.folders.directories import stage_directory


@final
class IncomingWrites:
    """The files of one attempt; safe in any thread.

    Attributes:
        staged: what has arrived.
        is_complete: whether that is everything.
        error: why they cannot be staged; nothing of them is left then.
    """

    def __init__(self, root: Path, apart: Iterable[Path] = ()) -> None:
        self.staged: Final = Staged(StagingArea(root, apart))
        self.is_complete = False
        self.error: Exception | None = None
        self._piece, self._received, self._first_hash = io.BytesIO(), 0, 0
        self._is_unpacking = self._is_reading = self._has_ended = False
        self._changed = threading.Condition()

    def is_restarted_by(self, first_piece: bytes) -> bool:
        """Return whether a first piece begins another archive, and is no repeated request."""
        return self._received > 0 and (len(first_piece), hash(first_piece)) != (
            self._received,
            self._first_hash,
        )

    def feed(self, offset: int, size: int, piece: bytes) -> None:
        """Stage the piece at an offset of an archive of `size` bytes, unless it has come before."""
        with self._changed:
            if offset == self._received and not self._has_ended:
                self._first_hash = 0 if offset else hash(piece)
                self._piece, self._received = io.BytesIO(piece), offset + len(piece)
                self._has_ended, self._is_reading = self._received >= size, True
                if not offset and self._has_ended:
                    self._unpack()
                elif not offset:  # tarfile can only pull
                    threading.Thread(target=self._unpack, name="swarm staging", daemon=True).start()
                    self._is_unpacking = True
                self._changed.notify_all()
            self._changed.wait_for(lambda: not (self._is_unpacking and self._is_reading))

    def whole(self) -> Staged:
        """Return the files, or raise why not all of them are staged."""
        if not self.is_complete:
            raise self.error or ValueError("only a part of them has arrived")
        return self.staged

    def discard(self) -> None:
        """Remove what was not committed, and take no more."""
        with self._changed:
            self._has_ended = True
            self._changed.notify_all()
            self._changed.wait_for(lambda: not self._is_unpacking)
            self.staged.area.discard()

    def read(self, size: int) -> bytes:
        """For tarfile: return up to `size` bytes, after waiting for the next piece if need be."""
        while not (data := self._piece.read(size)) and not self._has_ended:
            self._is_reading = False
            self._changed.notify_all()
            self._changed.wait()
        return data

    def _unpack(self) -> None:
        with self._changed:
            try:
                stage_directory(cast(IO[bytes], self), self.staged)
                self.is_complete = True
            except Exception as error:
                self.error = error.with_traceback(None)
                self.staged.area.discard()
            self._is_unpacking, self._has_ended, self._piece = False, True, io.BytesIO()
            self._changed.notify_all()
