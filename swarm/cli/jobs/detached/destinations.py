"""Where the results of a job belong, so that `attach` and `retry` save them as its submission would have.

The record stays on the submitting computer: its paths mean nothing elsewhere, and a job with ``--id`` must
have the same content whoever submits it.
"""

from __future__ import annotations

import contextlib
import json
from pathlib import Path
from typing import TYPE_CHECKING, Final

from swarm.cli.shared import complain, is_given
from swarm.core.errors import StorageError
from swarm.core.ids import short
from swarm.home.directory import Home, read_json_file, write_private

if TYPE_CHECKING:
    from swarm.cli.jobs.delivery import Delivery

RECORDS_MAX: Final = 2000


def remember_destination(job: bytes, delivery: Delivery) -> bool:
    """Record where a job's results go; return False if they have no place, or it cannot be recorded."""
    if not delivery.has_destination():
        forget_destination(job)  # of an earlier submission with the same --id
        return False
    record = {
        "folder": Path.cwd(),
        "save": delivery.save,
        "output": delivery.output,
        "is_tree": delivery.is_tree,
        "is_quiet": delivery.is_quiet,
        "folders": list(delivery.folders),
        "outputs": None if delivery.outputs is None else list(delivery.outputs),
        "origins": delivery.origins,
        "submitted_at": delivery.submitted_at,
    }
    path = _path_of(job)
    try:
        for folder in (path.parent.parent, path.parent):
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        write_private(path, json.dumps(record, default=str))
    except (OSError, StorageError):
        return False
    with contextlib.suppress(OSError):  # another command removes some too
        for old in sorted(path.parent.iterdir(), key=lambda one: one.stat().st_mtime_ns)[:-RECORDS_MAX]:
            old.unlink()
    return True


def restore_destination(job: bytes, delivery: Delivery) -> None:
    """Give a delivery the recorded destination, unless options name one or this is another folder."""
    record = None if delivery.has_destination() else read_json_file(_path_of(job))
    if record is None:
        return
    if not _is_current(record["folder"]):
        complain(f"job {short(job)} was submitted in {record['folder']}; only there do its files go in place")
        return
    delivery.save, delivery.output = [record[key] and Path(record[key]) for key in ("save", "output")]
    delivery.is_tree, delivery.is_quiet = record["is_tree"], record["is_quiet"]
    delivery.folders, delivery.origins = set(record["folders"]), tuple(record["origins"])
    delivery.outputs = None if record["outputs"] is None else set(record["outputs"])
    if not is_given("submitted_at"):
        delivery.submitted_at = record["submitted_at"]


def forget_destination(job: bytes) -> None:
    """Delete the record of a job, if there is one."""
    with contextlib.suppress(OSError):
        _path_of(job).unlink()


def _path_of(job: bytes) -> Path:
    return Home().destinations / f"{short(job)}.json"


def _is_current(folder: str) -> bool:
    try:
        return Path().samefile(folder)
    except OSError:
        return False
