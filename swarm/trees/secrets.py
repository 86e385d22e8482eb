"""The one filter for files: which may be private, so that they leave the computer only if they are asked for.

Every way of sending asks `PrivateFiles`. `swarm.workspace.capture` applies the quick rules while it lists
a folder.
"""

from __future__ import annotations

import contextlib
import functools
import os
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Final, final

from swarm.formats.secrets import has_password, named_like_secrets
from swarm.trees.descriptors import read_bytes
from swarm.trees.ignore_files import IGNORE_FILE, IgnoreRules, files_to_send
from swarm.trees.layout import steps_to
from swarm.trees.privacy import OTHERS_READ, has_public_entry, is_key
from swarm.trees.walk import listed

HIDDEN: Final = "hidden"
IGNORED: Final = "ignored"
LINK_OUT: Final = "a link out of the folder"
PRIVATE: Final = "private"
MAY_BE_SECRET: Final = "may hold a secret"  # noqa: S105 - a reason
"""Judged by a name or a text, which may mislead. So a task that opens such a file gets it."""
CURE: Final = f"to send it, add the line !{{}} to {IGNORE_FILE}"
"""For the ways of sending that have no ``--with``."""
_KEY_BYTES_MAX: Final = 1024 * 1024
_SETTINGS: Final = (".json", ".toml", ".yaml", ".yml", ".ini", ".cfg", ".conf", ".properties", ".txt")
_SETTINGS_BYTES_MAX: Final = 16 * 1024
_CODE: Final = (".py", ".pyi", ".so", ".pyd", ".dylib", ".dll")
_NAMES_MAX: Final = 40


@final
class PrivateFiles:
    """Judges the paths below a folder. The folder itself may be hidden or private: it was asked for.

    Args:
        root: the folder.
        with_ignored: whether what git ignores counts as private.
    """

    def __init__(self, root: Path, with_ignored: bool = True) -> None:
        self._root = root
        self._with_ignored = with_ignored
        self._rules = IgnoreRules.of_project(root)
        self._has_public_entry = functools.cache(has_public_entry)

    def reason(self, name: str) -> str:
        """Return why a file or folder may be private, or "". The folders around it are not judged.

        Raises:
            OSError: it does not exist.
        """
        path = self._root / name
        if "/." in f"/{name}" and self._rules.is_hidden(path) and (path.is_dir() or path.stat().st_size):
            return HIDDEN
        if self._with_ignored and self._rules.is_ignored(path, path.is_dir()):
            return IGNORED
        if path.is_symlink():
            real, root = path.resolve(), self._root.resolve()
            if root not in real.parents or path.parent.resolve().is_relative_to(real):
                return LINK_OUT
            return max(map(self.reason, steps_to(real.relative_to(root).as_posix())))
        status = path.stat()
        if not status.st_mode & OTHERS_READ and self._has_public_entry(path.parent):
            return PRIVATE
        if not path.is_file() or not status.st_size:
            return ""
        if status.st_size <= _KEY_BYTES_MAX and is_key(str(path)):
            return PRIVATE
        return MAY_BE_SECRET if may_be_secret(name, str(path), status.st_size) else ""

    def among(self, names: Iterable[str]) -> dict[str, str]:
        """Return those of some files that may be private, each with the topmost path that makes it so.

        A line ``!PATH`` in the folder's ``.swarmignore`` asks for a path.
        """
        asked = self._rules.asked_paths()
        reason = functools.cache(self.reason)
        found = {}
        for name in names:
            with contextlib.suppress(OSError):  # a running program has just removed it
                path = self._root / name
                if path.is_file() and path.stat().st_size and path.name != ".DS_Store":
                    top = next(filter(reason, [step for step in steps_to(name) if step not in asked]), "")
                    found[name] = "" if name in asked else top
        return {name: top for name, top in found.items() if top}


def may_be_secret(name: str, path: str, size: int) -> bool:
    """Return whether a file is named like credentials, or has settings with a password."""
    return bool(named_like_secrets([name])) or (is_settings(name, size) and holds_password(path))


def is_settings(name: str, size: int) -> bool:
    """Return whether a file is of a kind that `holds_password` understands."""
    return 0 < size <= _SETTINGS_BYTES_MAX and name.lower().endswith(_SETTINGS)


def holds_password(path: str) -> bool:
    """Return whether a settings file has a password; False if it cannot be read."""
    with contextlib.suppress(OSError):
        # Without its zero bytes, UTF-16 reads as ASCII.
        return has_password(read_bytes(Path(path)).replace(b"\0", b"").decode("latin-1"))
    return False


def secrets_among(folder: Path, names: Iterable[str]) -> dict[str, str]:
    """Return `PrivateFiles.among` for a folder that the user has named, so that git's rules do not count."""
    return PrivateFiles(Path(os.path.realpath(folder)), with_ignored=False).among(names)


def package_files(
    root: Path,
    say: Callable[[str], object],
    excludes: Sequence[str] = (),
    ignore_files: Sequence[str] = (),
    is_named: bool = False,
) -> list[Path]:
    """Return the files of a package that may leave this computer; raises as :func:`files_to_send`.

    Its code goes, even if it is built and ignored, unless it is also named like a secret.

    Args:
        root: the package's folder.
        say: takes the lines that name what stays here.
        excludes, ignore_files: as for `IgnoreRules`.
        is_named: whether the user has named the folder. Otherwise the work just imports it.
    """
    paths = files_to_send(root, excludes, ignore_files, say if is_named else len)
    found = {path.relative_to(root).as_posix(): path for path in paths}
    judge = PrivateFiles(root, with_ignored=not is_named)
    kept = judge.among(found)
    for name in [name for name in kept if name.endswith(_CODE) and "/." not in f"/{name}"]:
        if not named_like_secrets([name]) or judge.reason(kept[name]) == MAY_BE_SECRET:
            del kept[name]
    if kept:
        cure = CURE.format(min(kept.values()))
        say(f"not sending {_shown(kept.values())} of {root} (hidden, ignored or private); {cure} there")
    return [path for name, path in found.items() if name not in kept]


def leads_out(link: Path, folder: Path) -> bool:
    """Return whether the target of a link is not below a folder."""
    return not Path(os.path.realpath(link)).is_relative_to(os.path.realpath(folder))


def secrets_line(names: Iterable[str]) -> str:
    """Return the line that names the files which are sent only when a task opens them."""
    return f"sending {_shown(names)} (hidden or private) only if a task opens it"


def _shown(names: Iterable[str]) -> str:
    return listed(sorted({*names}, key=lambda name: ("/." not in f"/{name}", name)), _NAMES_MAX)
