"""Which files look private, so that they leave the computer only when the user names them."""

from __future__ import annotations

import contextlib
import os
import re
import stat
import unicodedata
from pathlib import Path
from typing import Final

from swarm.trees.descriptors import reading

OTHERS_READ: Final = stat.S_IRGRP | stat.S_IROTH
_KEY: Final = re.compile(
    rb"PRIVATE KEY(?: BLOCK)?-----(?:\s|\\[rn])+(?:[\w+/]{16}|[\w-]+: )|^PuTTY-User-Key|AGE-SECRET-KEY-1\w{9}"
)
_KEY_STORES: Final = (".p12", ".pfx", ".jks", ".keystore", ".kdbx")
_KEY_BYTES_MAX: Final = 16 * 1024


def is_key(path: str) -> bool:
    """Return whether a file holds a private key."""
    with contextlib.suppress(OSError), reading(path) as file:
        start = file.read(_KEY_BYTES_MAX)
        return path.endswith(_KEY_STORES) or bool((b"KEY" in start or b"Key" in start) and _KEY.search(start))
    return False


def leads_to_private(link: Path) -> bool:
    """Return whether a link to a file leads to a key, to something hidden, or to what others may not read."""
    real, around = Path(os.path.realpath(link)), Path(os.path.realpath(link.parent))
    steps = [step for step in (real, *real.parents) if not around.is_relative_to(step)]
    is_closed = not real.stat().st_mode & OTHERS_READ and any(map(has_public_entry, (around, real.parent)))
    return is_closed or any([step.name.startswith(".") for step in steps]) or is_key(str(real))


def composed(name: str) -> str:
    """Return a name as it is typed; a Mac may list its accents apart."""
    return unicodedata.normalize("NFC", name)


def is_home(folder: Path) -> bool:
    """Return whether a folder is the user's home, or above it. Such a one is never a project."""
    return Path(os.path.expanduser("~")).resolve().is_relative_to(folder.resolve())  # noqa: PTH111 - it never raises


def has_public_entry(folder: Path) -> bool:
    """Return whether others may read anything visible in a folder; then what they may not is private."""
    with contextlib.suppress(OSError), os.scandir(folder) as entries:
        return any(
            one.name[0] != "." and one.stat(follow_symlinks=False).st_mode & OTHERS_READ for one in entries
        )
    return True
