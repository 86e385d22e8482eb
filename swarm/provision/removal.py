"""Removing what the install line has put into a user's home."""

from __future__ import annotations

import contextlib
import shlex
import shutil
import sys
from pathlib import Path
from typing import Final

from swarm.provision.installer import LAUNCHER
from swarm.provision.wheel_choice import this_platform

COMMAND_MARK: Final = "# Written by swarm's installer."


def command_path() -> Path:
    """Return where the install line puts the command `swarm`."""
    is_phone = this_platform().system == "android"
    return Path(sys.base_prefix, "bin/swarm") if is_phone else Path.home() / ".local/bin/swarm"


def command_of(prefix: Path) -> Path | None:
    """Return the command that the installer wrote for a prefix, None if it is missing or another's."""
    with contextlib.suppress(OSError):
        text = command_path().read_text(encoding="utf-8", errors="replace")
        if COMMAND_MARK in text and f"exec {shlex.quote(str(prefix / LAUNCHER))} " in text:
            return command_path()
    return None


def remove_program(prefix: Path) -> list[Path]:
    """Delete an installation and its command, and return their paths. Import nothing after this.

    Raises:
        OSError: something cannot be deleted.
    """
    commands = list(filter(None, [command_of(prefix)]))
    for folder in (prefix / "releases", prefix / "pythons"):
        if folder.exists():
            shutil.rmtree(folder)
    for file in (*commands, prefix / "current", prefix / LAUNCHER):
        file.unlink(missing_ok=True)
    with contextlib.suppress(OSError):  # whatever else is there is not the installer's
        prefix.rmdir()
    return [prefix, *commands]
