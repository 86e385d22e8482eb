"""The records of the latest runs, in the folder ``runs`` of swarm's home."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Mapping
from typing import Any, Final

RECORDS_MAX: Final = 10


def runs_folder(environ: Mapping[str, str]) -> str:
    """Return the folder in the default home. Importing `swarm.home` would delay the program's exit."""
    user = environ.get("HOME", "~") if os.name == "posix" else "~"
    state = environ.get("XDG_STATE_HOME") or os.path.join(user, ".local", "state")
    return os.path.join(os.path.expanduser(environ.get("SWARM_HOME") or os.path.join(state, "swarm")), "runs")


def record_paths(folder: str) -> list[str]:
    """Return the records, the latest first; raises OSError. They are numbered, since clocks may jump."""
    names = [one for one in os.listdir(folder) if one.endswith(".json") and one[:-5].isdecimal()]
    return [os.path.join(folder, one) for one in sorted(names, key=lambda one: -int(one[:-5]))]


def save_record(folder: str, record: dict[str, Any]) -> None:
    """Add a record, and remove the oldest; raises OSError."""
    import json

    for one in (os.path.dirname(folder), folder):
        os.makedirs(one, 0o700, exist_ok=True)
    earlier, temporary = record_paths(folder), os.path.join(folder, f"{os.getpid()}.part")
    number = int(os.path.basename(earlier[0])[:-5]) + 1 if earlier else 1
    try:
        with open(temporary, "w", encoding="utf-8") as file:
            file.write(json.dumps(record, separators=(",", ":")))
        os.replace(temporary, os.path.join(folder, f"{number}.json"))
    finally:
        for path in (temporary, *earlier[RECORDS_MAX - 1 :]):
            with contextlib.suppress(OSError):
                os.unlink(path)
