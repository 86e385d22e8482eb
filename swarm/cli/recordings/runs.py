"""Completes the record of a run with what would have cost the program time: speeds and package sizes."""

from __future__ import annotations

import contextlib
import json
import os
import time
from pathlib import Path
from typing import Any, Final

from swarm.cli.shared import ask
from swarm.core.errors import ConfigError, SwarmError
from swarm.daemon.sensors.core_speeds import measure_core
from swarm.packages.installed import installed_in, providers_of
from swarm.pools.recording.recorder import VERSION
from swarm.pools.recording.store import record_paths, runs_folder

_BUSY_SHARE: Final = 0.8


def run_record(name: str) -> dict[str, Any] | None:
    """Return the latest run of a script, or of any for "". None if the name may be that of a job.

    Raises:
        ConfigError: there is no such run, or its record is damaged.
    """
    folder, paths = Path(runs_folder(os.environ)).absolute(), []
    with contextlib.suppress(OSError):
        paths = record_paths(str(folder))
    present = next(filter(os.path.exists, (folder, *folder.parents)))
    if not name and not (present.is_dir() and os.access(present, os.W_OK)):  # a record would be an old one
        raise ConfigError(f"runs cannot be recorded in {folder}; set SWARM_HOME to a writable folder")
    for path in paths:
        try:
            record = json.loads(Path(path).read_bytes())
            if record["version"] == VERSION and (not name or Path(name).name == record["name"]):
                return _completed(record)
        except (OSError, ValueError, LookupError, TypeError, AttributeError):
            if not name:
                raise ConfigError(f"{path} is damaged; run the program under `swarm python` again") from None
    if name.isalnum():
        return None
    which = f"of {name!r} with a pool" if name else "with a pool"
    raise ConfigError(
        f"no run {which} is recorded; run `swarm python SCRIPT` first, or name one of `swarm jobs`"
    )


def _completed(record: dict[str, Any]) -> dict[str, Any]:
    speed, notes, told = round(max([measure_core() for _ in range(20)]), 2) or 0.01, [], {}
    if unmeasured := [one for one in record["nodes"] if not one["speed"]]:
        with contextlib.suppress(SwarmError):
            rows = ask("nodes", {}, None, os.environ.get("SWARM_MESH", ""))
            told = {row["name"]: row["speed"] for row in rows}
    for node in unmeasured:
        node.update(speed=(told.get(node["name"]) or speed) / speed, is_estimate=True)
    if record["unfinished"]:
        notes.append(f"{record['unfinished']:,} calls failed or did not finish, and are left out.")
    if (share := record["program"]["core_share"]) < _BUSY_SHARE:
        notes.append(
            f"Each local worker got only {share:.0%} of a core, and the prediction assumes the same."
        )
    if not Path("/proc/self/io").exists():
        notes.append("This system does not count the bytes of files that local calls read and write.")
    if names := ", ".join(record.get("opaque_types", [])):
        notes.append(f"Data inside objects of these types could not be counted here: {names}.")
    if names := ", ".join(map(repr, record.get("unnamed_reads", []))):
        notes.append(
            f"It is unknown which files {names} reads, so they count for each call even if calls share them. "
            "A run with a node measures that."
        )
    return {
        "name": record["name"] + time.strftime(" (%Y-%m-%d %H:%M)", time.localtime(record["ended_at"])),
        "seconds": float(record["seconds"]),
        "speed": speed,
        "hosts": [{"name": "this computer", "cores": record["cores"], "speed": 1.0}, *record["nodes"]],
        "program": record["program"] | {"package_bytes": _package_bytes(record["modules"], record["path"])},
        "notes": notes,
    }


def _package_bytes(modules: list[str], search_path: list[str]) -> int:
    installed = installed_in(search_path)
    # Private modules are parts of other packages, or hooks that Python loads at its start.
    names = {name for one in modules if not one.startswith("_") for name in providers_of(one, installed)}
    paths = [Path(path) for name in names for path in installed[name].files().values()]
    return sum([path.stat().st_size for path in paths if path.is_file()])
