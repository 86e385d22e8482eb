"""Where the results of a job belong, so that later commands save them as its submission would have.

The record stays on the submitting computer: its paths mean nothing elsewhere, and a job with ``--id`` must
have the same content whoever submits it.
"""

from __future__ import annotations

import contextlib
import json
from pathlib import Path
from typing import Final, NamedTuple

from swarm.core.errors import StorageError
from swarm.home.directory import Home, read_json_file, write_private

RECORDS_MAX: Final = 2000


class Destination(NamedTuple):
    """That of one job.

    Attributes:
        folder: in which it was submitted; `save` and `output` are relative to it.
        is_saved: whether all files of the ended job have been saved there.
        save, output, is_tree, is_quiet, origins, submitted_at: as for
            `swarm.cli.jobs.saving.delivery.Delivery`.
    """

    folder: str
    origins: tuple[str, ...]
    submitted_at: float
    save: str | None = "."
    output: str | None = None
    is_tree: bool = True
    is_quiet: bool = False
    is_saved: bool = False


def record_destination(job: str, destination: Destination) -> bool:
    """Keep it for a job, given the whole short id; return False if the home cannot be written."""
    path = _path_of(job)
    try:
        for folder in (path.parent.parent, path.parent):
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        write_private(path, json.dumps(destination._asdict()))
    except (OSError, StorageError):
        return False
    with contextlib.suppress(OSError):  # another command removes some too
        for old in sorted(path.parent.iterdir(), key=lambda one: one.stat().st_mtime_ns)[:-RECORDS_MAX]:
            old.unlink()
    return True


def destination_of(job: str) -> Destination | None:
    """Return that of a job, None if it has none here."""
    with contextlib.suppress(TypeError):  # there is none, or it is damaged
        record = read_json_file(_path_of(job)) or {}
        if record.get("folders") and not record.get("save"):  # the output folders of a map of 0.9
            record.update(save=".", is_tree=True)
        return Destination(**{name: record[name] for name in Destination._fields if name in record})
    return None


def forget_destination(job: str) -> None:
    """Delete that of a job, if there is one."""
    with contextlib.suppress(OSError):
        _path_of(job).unlink()


def scope_of(job: bytes, folder: Path) -> str:
    """Return the `Saver.scope` of a job in a folder; a plain retry has that of its first job."""
    return f"{job.hex()} {folder.resolve()}"


def _path_of(job: str) -> Path:
    return Home().destinations / f"{job}.json"
