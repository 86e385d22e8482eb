"""What the user has to send, so that one option serves all files of a kind and not only the first."""

from __future__ import annotations

import functools
import os
import posixpath
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from swarm.trees.ignore_files import is_cache
from swarm.trees.layout import is_within, steps_to
from swarm.trees.privacy import is_home
from swarm.workspace import manifest
from swarm.workspace.manifest import IGNORED, OUTSIDE, UNASKED, WITHHELD, Entry

_SYSTEM: Final = (
    *("/bin", "/boot", "/dev", "/etc", "/lib", "/lib64", "/opt", "/proc", "/run", "/sbin", "/sys", "/usr"),
    *("/var", "/nix", "/snap", "/Applications", "/Library", "/System"),
)
_DRIVES: Final = "/run/media"


def entry_to_send(entries: Mapping[str, Entry], name: str, floor: str = "") -> str:
    """Return the folder below `floor` that has the files which stay here like `name`, or else that name."""
    if name not in entries:  # it is in a folder that is too large to list
        return next((step for step in reversed(steps_to(name)) if step in entries), name)
    state, best, count = entries[name].state, name, 1
    for folder in reversed(steps_to(posixpath.dirname(name))):
        if is_within(floor, folder) or posixpath.basename(folder) == "..":
            break
        states = [one.state for key, one in entries.items() if one.size and key.startswith(f"{folder}/")]
        # In the project, the option would send hidden and private files too.
        if state != UNASKED and WITHHELD.keys() & {*states} - {state}:
            break
        is_uniform = {*states} <= {state}
        if (is_uniform and state in (IGNORED, OUTSIDE, UNASKED)) or (
            states.count(state) > count and (is_uniform or state not in (manifest.HIDDEN, manifest.PRIVATE))
        ):
            best, count = folder, states.count(state)
    return best


def path_to_send(path: Path, project: Path, is_wide: bool) -> Path:
    """Return the folder to add for a path outside a project, or that path if no folder around it may be.

    With `is_wide` it is the outermost one, since other tasks are likely to use its other subfolders.
    """
    best = path
    for folder in path.parents if is_users(path, project, True) else ():
        is_enough = best.is_dir() and (not is_wide or os.path.ismount(best) or len(folder.parts) <= 2)
        if is_enough or project.is_relative_to(folder) or not is_users(folder, project, True):
            break
        if best.is_dir() and is_too_large(folder):
            break
        best = folder
    return best


def is_users(path: Path, project: Path, may_be_temporary: bool = False) -> bool:
    """Return whether a path may be the user's data: it is not hidden, installed, temporary, or their home."""
    import tempfile  # nodes import this module

    around = (project, Path(os.path.expanduser("~")))
    steps = [one for one in (path, *path.parents) if not any([own.is_relative_to(one) for own in around])]
    if is_home(path) or any([one.name.startswith(".") or is_cache(one) for one in steps]):
        return False
    real = Path(os.path.realpath(path))
    temporary = ("/tmp", "/var/tmp", tempfile.gettempdir())  # noqa: S108 - only compared
    if may_be_temporary and any([Path(os.path.realpath(one)) in real.parents for one in temporary]):
        return True
    for given in () if real.is_relative_to(_DRIVES) else (*_SYSTEM, sys.base_prefix, *temporary):
        if real.is_relative_to(folder := Path(os.path.realpath(given))):
            # A project or a home may itself lie there, with its data beside it.
            branch = Path(*real.parts[: len(folder.parts) + 1])
            is_near = project == folder or any([one.resolve().is_relative_to(branch) for one in around])
            if real == folder or not is_near:
                return False
    return True


@functools.lru_cache(64)
def is_too_large(folder: Path) -> bool:
    """Return whether a folder has more entries than a workspace can list."""
    count = 0
    for _, folders, files in os.walk(folder):
        if (count := count + len(folders) + len(files)) > manifest.ENTRIES_MAX:
            return True
    return False
