"""Lets new work start from a whole folder, and not from half a save."""

from __future__ import annotations

import os
from collections.abc import Callable
from pathlib import Path

from swarm.core.errors import StorageError
from swarm.home.directory import known_home


def complete_saves(root: Path, say: Callable[[str], object]) -> None:
    """Complete any interrupted save in a folder, or in one above or below it; raises StorageError."""
    home = known_home()
    try:
        if home is not None and any(home.saving.glob("*.json")):
            from swarm.results.journal import Journal  # it loads SQLite

            Journal(home.saving, home.saved, os.path.realpath(root), say).complete_earlier()
    except OSError as error:
        from swarm.results.staging import why_not_saved

        raise StorageError(f"to complete an interrupted save, this computer {why_not_saved(error)}") from None
