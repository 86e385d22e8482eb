"""Deleting the scratch folders of tasks, whatever these have made of them."""

from __future__ import annotations

import os
import shutil
import time
from contextlib import suppress
from pathlib import Path


def remove_folder(folder: Path) -> None:
    """Delete a scratch folder, also when the task made parts of it unwritable or still writes into it."""
    with suppress(OSError):
        folder.rmdir()  # most are empty
        return
    for _ in range(2):
        with suppress(RecursionError):  # there are more folders in folders than Python counts
            shutil.rmtree(folder, ignore_errors=True)
        if not folder.exists():
            return
        _flatten(folder)
        time.sleep(0.01)  # who was writing into it has been killed, and is about to be gone


def remove_path(path: Path) -> None:
    """Delete a folder in that way, or a file or link if it is there."""
    if path.is_dir() and not path.is_symlink():
        remove_folder(path)
    else:
        path.unlink(missing_ok=True)


def _flatten(folder: Path) -> None:
    """Make everything below a folder removable, and move folders up into it: paths have a greatest length."""
    waiting = [folder]
    count = 0
    while waiting:
        place = waiting.pop()
        with suppress(OSError):
            place.chmod(0o700)
            for path in list(place.iterdir()):  # what is moved up shall not be met again
                if path.is_dir() and not path.is_symlink():
                    count += 1
                    moved = folder / f".{count}.{os.getpid()}"
                    path.chmod(0o700)
                    waiting.append(path.rename(moved))
