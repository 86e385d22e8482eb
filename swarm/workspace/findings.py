"""What a confined task has found outside its workspace, in terms that the client can check."""

from __future__ import annotations

import contextlib
import os
import shutil
import tempfile
from typing import Final, NamedTuple

from swarm.trees.descriptors import reading
from swarm.trees.originals import digest_and_size

_SETTINGS_BYTES_MAX: Final = 1024 * 1024
ABSENT, FOLDER = b"", b"folder"


class Finding(NamedTuple):
    """What a task has found outside its workspace.

    Attributes:
        base: what `name` is relative to: "root", "home", "temporary", or "program" for the search path.
        state: as :func:`state_at` returns it.
    """

    base: str
    name: str
    state: bytes

    def difference(self, root: str) -> str:
        """On the client: return the path at which the task would have found something else, or ""."""
        if self.base == "program":
            return shutil.which(self.name) or ""
        bases = {"root": root, "home": os.path.expanduser("~"), "temporary": tempfile.gettempdir()}
        path = os.path.normpath(os.path.join(bases[self.base], self.name))
        states = {self.state, state_at(path)}
        is_incidental = root.startswith(path + os.sep)  # resolving a path tests the folders above it
        return "" if len(states) == 1 or (is_incidental and states == {ABSENT, FOLDER}) else path


def state_at(path: str) -> bytes:
    """Return `ABSENT`, `FOLDER`, or the digest of a small file. Anything else equals nothing."""
    if not os.path.exists(path):
        return ABSENT
    with contextlib.suppress(OSError):
        if os.path.isfile(path) and os.path.getsize(path) <= _SETTINGS_BYTES_MAX:
            with reading(path) as file:
                return digest_and_size(file)[0]
    return FOLDER if os.path.isdir(path) else os.urandom(8)
