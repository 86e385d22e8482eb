"""The downloads and settings of libraries that follow work, and the client's side of sending them.

They travel in *units*, such as one model, each when a task first uses something in it. Names are below the
home folder. This is the one list of what may leave it; users extend it in `USERS_LIST`.
"""

from __future__ import annotations

import contextlib
import os
import stat
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple, final

from swarm.formats.text import read_text
from swarm.trees.descriptors import reading
from swarm.trees.layout import is_within
from swarm.trees.secrets import leads_out, secrets_among
from swarm.trees.walk import walk
from swarm.wire.codec import pack, unpack_untrusted
from swarm.workspace.folders.identity import is_same
from swarm.workspace.folders.library_caches import (
    FONT_CACHES,
    FONT_FOLDERS,
    FONTS,
    is_disposable,
    path_in_home,
)
from swarm.workspace.paths import LASTING_VARIABLE
from swarm.workspace.source import LIBRARY_MEMBERS, LIBRARY_PIECE

PLACES: Final = (
    *(".cache/huggingface/hub/*", ".cache/torch/hub/checkpoints/*", ".cache/torch/sentence_transformers/*"),
    *(".cache/whisper/*", ".cache/clip/*", ".keras/models/*", ".keras/datasets/*", ".EasyOCR/model/*"),
    *(".u2net/*", "nltk_data/*/*", "scikit_learn_data/*", ".cache/scipy-data/*", ".cache/seaborn/*"),
    *(".config/matplotlib", ".config/fontconfig", ".keras/keras.json", ".astropy/config"),
)
"""Each is a unit, where ``*`` stands for any name. All fonts together are one more."""
USERS_LIST: Final = ".config/swarm/library-files"
IN_SNAPSHOT: Final = ".swarm-libraries"
"""In a lasting folder, it stands for the home of the user who has added a schedule."""
PIECE_BYTES: Final = 2 * 1024 * 1024


class Member(NamedTuple):
    """A file, folder or link of a unit."""

    name: str
    mode: int
    size: int
    mtime_ns: int
    target: str


def users_places() -> tuple[str, ...]:
    """Return the further places that the user has listed; raises ConfigError."""
    file = _path_of(USERS_LIST)
    lines = read_text(file).splitlines() if os.path.isfile(file) else []
    names = [line.strip().removeprefix("~/").rstrip("/") for line in lines]
    return tuple([name for name in names if name and name[0] != "#"])


def unit_of(name: str, places: Sequence[str]) -> str:
    """Return the unit that has a name, "" for none."""
    if any([is_within(name, folder) for folder in (*FONT_FOLDERS, *FONT_CACHES)]):
        return FONTS
    parts = name.split("/")
    for place in places:
        steps = place.split("/")
        if len(parts) >= len(steps) and _agree(parts, steps) and not is_disposable(name):
            return "/".join(parts[: len(steps)])
    return ""


def is_followed(path: str) -> bool:
    """On the client: return whether a path lies in a unit."""
    name = os.path.expanduser(path).removeprefix(os.path.expanduser("~/"))
    return bool(unit_of(name, (*PLACES, *users_places())))


def is_above_units(name: str, places: Sequence[str]) -> bool:
    """Return whether a name is that of a folder around some units."""
    parts = name.split("/")
    return any([len(parts) <= place.count("/") and _agree(parts, place.split("/")) for place in places])


def _agree(parts: list[str], steps: list[str]) -> bool:
    return all([step in (part, "*") and part != ".." for part, step in zip(parts, steps, strict=False)])


@final
class LibraryFiles:
    """Answers the nodes of one session; safe in any thread."""

    def __init__(self) -> None:
        self._offered: dict[str, tuple[Path, Member]] = {}

    def handlers(self) -> dict[str, Callable[[bytes], bytes]]:
        """Return those for the session's desk."""
        return {
            LIBRARY_MEMBERS: lambda question: pack(list(map(list, self.members(*_fields_of(question))))),
            LIBRARY_PIECE: lambda question: self.piece(*_fields_of(question)),
        }

    def members(self, name: str, home_identity: str) -> list[Member]:
        """Return those of a unit, or a folder above units alone; none if the node is to use its own."""
        places = (*PLACES, *users_places())
        if LASTING_VARIABLE not in os.environ and is_same(os.path.expanduser("~"), home_identity or "none"):
            return []
        if is_above_units(name, places) and _path_of(name).is_dir():
            return [Member(name, stat.S_IFDIR, 0, 0, "")]
        if unit_of(name, places) != name:
            return []
        with contextlib.suppress(OSError):
            if name != FONTS:
                return self._offer(name, _path_of(name))
            # Linux looks for the fonts of a Mac in vain.
            found = [
                self._offer(top.replace("Library/Fonts", ".fonts/Mac"), _path_of(top)) for top in FONT_FOLDERS
            ]
            members = [member for some in found for member in some]
            return members if any([member.size for member in members]) else []
        return []

    def path_of(self, member: Member) -> Path:
        """Return where a file is that :meth:`members` has returned."""
        return self._offered[member.name][0]

    def piece(self, name: str, offset: int) -> bytes:
        """Return some content of a member, b"" if it has changed; raises OSError and KeyError."""
        path, member = self._offered[name]
        with reading(path) as file:
            file.seek(offset)
            data = file.read(PIECE_BYTES)
            status = os.fstat(file.fileno())
        return data if (status.st_size, status.st_mtime_ns) == (member.size, member.mtime_ns) else b""

    def _offer(self, name: str, top: Path) -> list[Member]:
        """Return the members at a path; raises OSError if one has to stay, as a part would mislead."""
        if not top.exists():
            return []
        entries = [entry for entry in (walk(top) if top.is_dir() else ()) if not _is_clutter(entry.name)]
        files = [entry.name for entry in entries if entry.is_file]
        links = [entry.path for entry in entries if entry.is_link]
        is_private = secrets_among(top, files) if top.is_dir() else secrets_among(top.parent, [top.name])
        if is_private or any([link.readlink().is_absolute() or leads_out(link, top) for link in links]):
            raise PermissionError(name)
        members = [self._member(name, top, top.stat())]
        return members + [self._member(f"{name}/{entry.name}", entry.path, entry.status) for entry in entries]

    def _member(self, name: str, path: Path, status: os.stat_result) -> Member:
        is_file = stat.S_ISREG(status.st_mode)
        target = os.readlink(path) if stat.S_ISLNK(status.st_mode) else ""
        member = Member(name, status.st_mode, 0, 0, target)
        if is_file:
            member = member._replace(size=status.st_size, mtime_ns=status.st_mtime_ns)
            self._offered[name] = (path, member)
        return member


def _fields_of(question: bytes) -> Any:
    return unpack_untrusted(question)


def _is_clutter(name: str) -> bool:
    """Return whether a file manager or fontconfig has left a name in a folder."""
    return os.path.basename(name) in (".DS_Store", ".uuid")


def _path_of(name: str) -> Path:
    if lasting := os.environ.get(LASTING_VARIABLE):
        return Path(lasting, IN_SNAPSHOT, name)
    return Path(path_in_home(name))
