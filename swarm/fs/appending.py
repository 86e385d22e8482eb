"""Appending to files, which never change: a longer copy replaces the version that it was made from."""

from __future__ import annotations

import contextlib
import errno
import random
import shutil
import tempfile
import time
from typing import Final

from swarm.fs.paths import error_about
from swarm.fs.remote import Remote
from swarm.fs.streams import COPIES, Output, Reader, Writer

ATTEMPTS_MAX: Final = 50
_MEMORY_BYTES: Final = 1024 * 1024


class Appender(Output):
    """Collects bytes, and at :meth:`close` adds them in one piece to what the file holds then."""

    mode = "ab"

    def __init__(self, remote: Remote, path: str, copies: int | None, size: int) -> None:
        super().__init__(path, size)
        self._remote, self._copies = remote, copies
        self._added = tempfile.SpooledTemporaryFile(_MEMORY_BYTES)  # noqa: SIM115 - closed by _end

    def _write(self, data: memoryview) -> None:
        self._added.write(data)

    def _commit(self) -> None:
        for attempt in range(1, ATTEMPTS_MAX + 1):
            began = time.monotonic()
            try:
                return self._replace()
            except OSError as error:
                if error.errno not in (errno.ESTALE, errno.EEXIST):
                    raise
            time.sleep(random.SystemRandom().uniform(0, attempt * min(time.monotonic() - began, 0.5)))
        why = "nothing was appended, because others keep changing the file; give each writer its own"
        raise error_about(self.name, errno.EBUSY, why)

    def _replace(self) -> None:
        old = None
        with contextlib.suppress(FileNotFoundError):
            old = self._remote.stat(self.name, blocks=True)
        copies = self._copies or (old.row.content.copies if old else 0) or COPIES
        with Writer(self._remote, self.name, copies, old is not None, old.row.id if old else b"") as writer:
            if old is not None:
                shutil.copyfileobj(Reader(self._remote, old), writer, _MEMORY_BYTES)
            self._added.seek(0)
            shutil.copyfileobj(self._added, writer)

    def _end(self) -> None:
        super()._end()
        self._added.close()
