"""What programs leave in swarm's home, such as the records of the latest runs in the folder ``runs``."""

from __future__ import annotations

import os

TYPE_CHECKING = False  # imports delay the start of `swarm python`
if TYPE_CHECKING:
    from collections.abc import Mapping
    from typing import Any

RECORDS_MAX = 10


def home_folder(environ: Mapping[str, str]) -> str:
    """Return the default home without loading `swarm.home`; OSError if the system does not know the user."""
    user = environ.get("HOME", "~") if os.name == "posix" else "~"
    state = environ.get("XDG_STATE_HOME") or os.path.join(user, ".local", "state")
    if (home := os.path.expanduser(environ.get("SWARM_HOME") or os.path.join(state, "swarm")))[0] == "~":
        raise FileNotFoundError(home)
    return home


def runs_folder(environ: Mapping[str, str]) -> str:
    """Return the folder of the records, or one that cannot exist."""
    try:
        return os.path.join(home_folder(environ), "runs")
    except OSError:
        return os.path.join(os.devnull, "runs")


def record_paths(folder: str) -> list[str]:
    """Return the records, the latest first; raises OSError. They are numbered, since clocks may jump."""
    names = [one for one in os.listdir(folder) if one.endswith(".json") and one[:-5].isdecimal()]
    return [os.path.join(folder, one) for one in sorted(names, key=lambda one: -int(one[:-5]))]


def save_record(folder: str, record: dict[str, Any]) -> None:
    """Add a record, and remove the oldest; raises OSError."""
    import json

    earlier = record_paths(folder) if os.path.isdir(folder) else []
    number = int(os.path.basename(earlier[0])[:-5]) + 1 if earlier else 1
    data = json.dumps(record, separators=(",", ":")).encode()
    _save(os.path.join(folder, f"{number}.json"), data, earlier[RECORDS_MAX - 1 :])


def save_cached(path: str, data: bytes, count_max: int) -> None:
    """Write a file to a folder of the home that keeps only the latest; raises OSError."""
    folder = os.path.dirname(path)
    others = [one.path for one in os.scandir(folder) if one.path != path] if os.path.isdir(folder) else []
    _save(path, data, sorted(others, key=os.path.getmtime, reverse=True)[count_max - 1 :])


def _save(path: str, data: bytes, outdated: list[str]) -> None:
    import contextlib

    folder = os.path.dirname(path)
    for one in (os.path.dirname(folder), folder):
        os.makedirs(one, 0o700, exist_ok=True)
    temporary = os.path.join(folder, f"{os.urandom(8).hex()}.part")
    try:
        with open(temporary, "wb") as file:
            file.write(data)
        os.replace(temporary, path)
    finally:
        for one in (temporary, *outdated):
            with contextlib.suppress(OSError):
                os.unlink(one)
