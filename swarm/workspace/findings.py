"""What work has found or left outside its workspace, in terms that the client can confirm."""

from __future__ import annotations

import contextlib
import functools
import os
import shutil
import stat
import tempfile
from pathlib import Path
from typing import Final, NamedTuple

from swarm.trees.descriptors import reading
from swarm.trees.originals import digest_and_size
from swarm.wire.facts import digest_of
from swarm.workspace.folders.identity import is_same
from swarm.workspace.folders.library_caches import FONTS, STATE_FOLDERS, fonts_in, is_of_library, path_in_home
from swarm.workspace.folders.logins import is_unused
from swarm.workspace.tracing.builds import absent_here

SMALL_BYTES_MAX: Final = 1024 * 1024
"""A larger file is hashed only if it is a library's, or the client has one of its size."""
ABSENT, FOLDER = b"", b"folder"
CHANGING: Final = b"changing"
"""The state of a path that work is about to change. It equals no other."""
REPOSITORY: Final = ".git"
FONTS_CURE: Final = "install the same fonts for the user of each node"
MOVED: Final = "moved"
"""The purpose of a path to which work has moved a file of the workspace."""
MOVED_CURE: Final = "move it within your folder, or let this computer run tasks"
CONFIRMED, DIFFERENT, SAME_SIZE, TOLERATED = range(4)
"""The client's verdicts. After `SAME_SIZE` only a digest can tell. `TOLERATED` is an accepted difference."""

_SIZE, _NAMES = b"size ", b"names "


class Finding(NamedTuple):
    """One path. It has no content, and a verdict has none either.

    Attributes:
        base: what `name` is relative to: "root", "home", "temporary", or "program" for the search path.
        state: as :func:`state_at` returns it; after the work, if it `is_change`.
        disk: the `identity_of` the folder that has it, by which the client knows its own; "" if unknown.
        purpose: `MOVED`, or see `swarm.workspace.folders.logins`.
    """

    base: str
    name: str
    state: bytes
    is_change: bool = False
    disk: str = ""
    purpose: str = ""

    @property
    def is_hidden(self) -> bool:
        """Whether it is among the settings and caches in the home folder."""
        return self.base == "home" and self.name.startswith(".")

    @property
    def is_download(self) -> bool:
        """Whether it is in a folder that a library fills."""
        return self.base == "home" and is_of_library(self.name)

    @property
    def is_state(self) -> bool:
        """Whether it may be what some library keeps for itself, rather than a download."""
        return self.base == "home" and self.name.startswith(STATE_FOLDERS) and not self.is_download

    @property
    def is_fonts(self) -> bool:
        """Whether it stands for all fonts that a user has installed."""
        return self.base == "home" and self.name == FONTS

    @property
    def is_moved(self) -> bool:
        """Whether it has a file of the workspace, which a local run would have left on the client."""
        return self.purpose == MOVED

    @property
    def shown(self) -> str:
        """Its path as the user would type it."""
        return f"~/{self.name}" if self.base == "home" else self.name

    @property
    def has_only_size(self) -> bool:
        """Whether it is of a file that was not hashed."""
        return self.state.startswith(_SIZE)

    def path_here(self, root: str) -> str:
        """On the client: return the path that a local run would have used."""
        if self.base == "home":
            return path_in_home(self.name)
        bases = {"root": root, "temporary": tempfile.gettempdir(), "program": root}
        return os.path.normpath(os.path.join(bases[self.base], self.name))

    def difference(self, root: str) -> str:
        """On the client: return the path at which a local run would find or leave something else, or ""."""
        if self.base == "program":
            return shutil.which(self.name) or ""
        path = self.path_here(root)
        own = self._state_here(path)
        if own == ABSENT and (self.is_download or self.is_fonts) and not self.is_change:
            return ""
        states = {self.state, own}
        is_incidental = root.startswith(path + os.sep)  # resolving a path tests the folders above it
        is_equal = len(states) == 1 and not self.has_only_size
        return "" if is_equal or (is_incidental and states == {ABSENT, FOLDER}) else path

    def verdict(self, project: Path) -> int:
        """On the client: judge it for a command, which unlike a pool may use what only nodes have."""
        from swarm.workspace.folders.advice import is_users  # nodes do not need it

        if self.base == "program":
            return CONFIRMED if absent_here([self.name], project) else DIFFERENT
        path = self.path_here(str(project))
        if self.is_moved:
            return CONFIRMED if self.is_on_own_disk(path) else DIFFERENT
        is_wanted = self.is_hidden or os.path.basename(path) == REPOSITORY or is_users(Path(path), project)
        if not is_wanted or self.is_on_own_disk(path):
            return CONFIRMED
        if self.is_state and not os.path.lexists(path):  # a local run would make its own
            return CONFIRMED
        is_possible = self.is_hidden or os.access(os.path.dirname(path), os.W_OK)
        own = self._state_here(path)
        may_stand_in = self.base != "home" or self.is_download or self.is_fonts
        if not (is_possible if self.is_change else own or not may_stand_in):
            return CONFIRMED
        return DIFFERENT if own != self.state else SAME_SIZE if self.has_only_size else CONFIRMED

    def is_on_own_disk(self, path: str) -> bool:
        """On the client: return whether the node has used the very folder that has a path here."""
        return is_same(os.path.dirname(path), self.disk or "none")

    def _state_here(self, path: str) -> bytes:
        if self.is_fonts:
            return fonts_in(os.path.expanduser("~"))
        if self.purpose and os.path.isfile(path) and is_unused(path, self.purpose):
            return ABSENT
        is_hashed = self.state not in (ABSENT, FOLDER) and not self.has_only_size
        return state_at(path, self.state.startswith(_NAMES), is_hashed)


def state_at(path: str, is_listed: bool = False, is_hashed: bool = False) -> bytes:
    """Return `ABSENT`, `FOLDER` or its names, or a file's size or digest. Anything else equals nothing."""
    try:
        status = os.stat(path)
    except (OSError, ValueError):
        return ABSENT
    with contextlib.suppress(OSError):
        if stat.S_ISDIR(status.st_mode):
            return _NAMES + digest_of(ascii(sorted(os.listdir(path))).encode()) if is_listed else FOLDER
        if stat.S_ISREG(status.st_mode):
            version = (status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns)
            return _digest_at(path, version) if is_hashed else b"%b%d" % (_SIZE, status.st_size)
    return os.urandom(8)


@functools.lru_cache(4096)
def _digest_at(path: str, _version: tuple[int, ...]) -> bytes:
    with reading(path) as file:
        return digest_and_size(file)[0]
