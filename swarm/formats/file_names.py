"""Names and modes of files that pass between nodes and a disk with other rules, as on Windows or macOS."""

from __future__ import annotations

import errno
import os
import posixpath
import re
import stat
import zlib
from collections.abc import Callable
from pathlib import Path
from typing import Final, final

IS_WINDOWS = os.name == "nt"

_NOT_ON_WINDOWS: Final = r'(?i)[\x00-\x1f\\<>:"|?*]|[. ]\Z|^(?=(con|prn|aux|nul|com\d|lpt\d) *(\.|\Z))'
"""Windows refuses these characters, drops a last dot or space, and takes these names for devices."""


def allowed_name(name: str) -> str:
    """Return the name of a file with underscores for what this system does not allow."""
    return re.sub(_NOT_ON_WINDOWS, "_", name) if IS_WINDOWS else name


def mode_for_nodes(path: Path, mode: int) -> int:
    """Return the permission bits of a local file, whose ``st_mode`` is `mode`.

    Windows has none, so there a script with ``#!`` and a Linux program count as executable.

    Raises:
        OSError: the file cannot be read.
    """
    if not IS_WINDOWS:
        return stat.S_IMODE(mode)
    if not stat.S_ISREG(mode):
        return 0o755
    with path.open("rb") as file:
        return 0o755 if file.read(4).startswith((b"#!", b"\x7fELF")) else 0o644


@final
class LocalNames:
    """Chooses the local paths of one transfer, so that no file replaces one of another name.

    A name that the disk does not allow, or cannot tell from another in its folder, gets a suffix:
    ``img.jpg`` beside ``IMG.jpg`` becomes ``img~1a2b3c.jpg``. The suffix depends only on the name, so
    repeating a transfer makes no further files.

    Args:
        say: takes a line for each changed name. Without it, such names are refused.
    """

    def __init__(self, say: Callable[[str], object] | None = None) -> None:
        self._say = say
        # Folders are keyed by text, because paths of Windows are equal in any case.
        self._chosen: dict[tuple[str, str], str] = {}
        self._taken: dict[tuple[str, str], list[str]] = {}
        self._listings: dict[str, dict[str, list[str]]] = {}

    def place(self, folder: Path, path: str) -> Path:
        """Return where a relative path with slashes belongs below a folder. Nothing is created there.

        Raises:
            OSError: EINVAL if a name would have to change and there is no `say`.
        """
        for name in posixpath.normpath(path).split("/"):
            if name not in ("", "."):
                folder /= self.name_in(folder, name)
        return folder

    def name_in(self, folder: Path, name: str) -> str:
        """Do as :meth:`place` for a single name, and return only that."""
        return self._chosen.get((str(folder), name)) or self._choose(folder, name)

    def _choose(self, folder: Path, name: str) -> str:
        chosen, reason = name, ""
        while obstacle := self._obstacle(folder, chosen):
            reason = reason or obstacle
            stem, ending = posixpath.splitext(allowed_name(chosen))
            chosen = f"{stem[:200]}~{zlib.crc32(chosen.encode(errors='replace')) >> 8:06x}{ending}"
        if reason:
            if self._say is None:
                raise OSError(errno.EINVAL, f"cannot save {name!r}: {reason}; rename it", str(folder))
            self._say(f"{name!r} is saved as {chosen!r}: {reason}")
        self._chosen[str(folder), name] = chosen
        self._taken.setdefault((str(folder), _folded(chosen)), []).append(chosen)
        return chosen

    def _obstacle(self, folder: Path, name: str) -> str:
        """Return why a name cannot be used, or ""."""
        if allowed_name(name) != name:
            return "Windows does not allow that name"
        taken = self._taken.get((str(folder), _folded(name)), [])
        others = [other for other in taken if _are_one_name(folder, name, other)]
        others = others or self._other_spellings(folder, name)
        return f"this disk does not distinguish it from {others[0]!r}" if others else ""

    def _other_spellings(self, folder: Path, name: str) -> list[str]:
        """Return the name of the existing file that a name leads to, if it is in other case."""
        swapped = os.fsdecode(os.fsencode(name).swapcase())  # spares a case-sensitive disk the listing
        if name.lower() == name.upper() or not all(os.path.lexists(folder / one) for one in (name, swapped)):
            return []
        if str(folder) not in self._listings:
            listing = self._listings[str(folder)] = {}
            for entry in folder.iterdir():
                listing.setdefault(_folded(entry.name), []).append(_composed(entry.name))
        found = self._listings[str(folder)].get(_folded(name), [])
        return [] if _composed(name) in found else found


def _composed(name: str) -> str:
    """Return a name with its accents in one form; macOS treats all forms alike, and may list another."""
    if name.isascii():
        return name
    import unicodedata

    return unicodedata.normalize("NFC", name)


def _folded(name: str) -> str:
    return _composed(name).upper().casefold()


def _are_one_name(folder: Path, name: str, other: str) -> bool:
    """Try two names on a folder's disk: the system does not decide it, as a memory card on Linux shows."""
    import tempfile

    near = next(one for one in (folder, *folder.absolute().parents) if one.is_dir())
    with tempfile.TemporaryDirectory(prefix=".swarm-", dir=near) as scratch:
        Path(scratch, other).touch()
        return os.path.lexists(Path(scratch, name))
