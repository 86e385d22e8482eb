"""The one rule for a folder that the user sends whole: what in it may be a secret, and has to be named."""

from __future__ import annotations

import functools
import os
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from typing import Final

from swarm.trees.ignore_files import IgnoreRules, files_to_send
from swarm.trees.layout import steps_to
from swarm.trees.privacy import OTHERS_READ, has_public_entry, is_key
from swarm.trees.walk import listed

_KEY_BYTES_MAX: Final = 1024 * 1024
_NAMES_MAX: Final = 40


def secrets_among(folder: Path, names: Iterable[str]) -> dict[str, str]:
    """Return those of some files in a folder that are hidden, private or behind a link that leads out.

    Each has the topmost path that makes it so. The folder itself may be any of that: it was asked for.
    """
    root = Path(os.path.realpath(folder))
    rules, is_open = IgnoreRules.of_project(root), functools.cache(has_public_entry)

    @functools.cache
    def is_secret(name: str) -> bool:
        if (path := root / name).is_symlink():
            return leads_out(path, root) or bool(top_of(path.resolve().relative_to(root).as_posix()))
        if "/." in f"/{name}" and rules.is_hidden(path):
            return True
        status = path.stat()
        is_closed = not status.st_mode & OTHERS_READ and is_open(path.parent)
        return is_closed or (status.st_size <= _KEY_BYTES_MAX and path.is_file() and is_key(str(path)))

    def top_of(name: str) -> str:
        return next(filter(is_secret, steps_to(name)), "")

    found = {}
    for name in names:
        try:
            if (path := root / name).is_file() and path.stat().st_size and path.name != ".DS_Store":
                found[name] = top_of(name)
        except OSError:  # a running program has just removed it
            continue
    return {name: top for name, top in found.items() if top}


def files_naming_secrets(
    root: Path, excludes: Sequence[str], names: Sequence[str], say: Callable[[str], object]
) -> Iterator[Path]:
    """Yield the :func:`files_to_send`, which names links that lead out, and name the other secrets."""
    files = list(files_to_send(root, excludes, names, say))
    plain = [one.relative_to(root).as_posix() for one in files if not leads_out(one, root)]
    if secrets := secrets_among(root, plain):
        say(secrets_line([f"{root.name}/{top}" for top in secrets.values()]))
    yield from files


def leads_out(link: Path, folder: Path) -> bool:
    """Return whether the target of a link is not below a folder."""
    return not Path(os.path.realpath(link)).is_relative_to(os.path.realpath(folder))


def secrets_line(names: Iterable[str], is_ahead: bool = True) -> str:
    """Return the line that names some secrets, which are sent ahead or else when they are opened."""
    shown = listed(sorted({*names}, key=lambda one: ("/." not in f"/{one}", one)), _NAMES_MAX)
    why = "hidden, private or a link out of the folder"
    if is_ahead:
        return f"also sending {shown} ({why}), as the folder goes whole"
    return f"a task that opens {shown} ({why}) gets it, as does a node that cannot trace"
