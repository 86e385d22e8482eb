"""The files of a service or schedule: they arrive as its `working_dir` and go into the lasting folder."""

from __future__ import annotations

import contextlib
import functools
import hashlib
import json
import os
import stat
from collections.abc import Callable
from pathlib import Path
from typing import Final

from swarm.core.ids import short
from swarm.deploy.receiving import digest_of_file
from swarm.exec.runtime.this_task import this_task
from swarm.fleet import stopping
from swarm.home.directory import read_json_file
from swarm.home.own_node import ask_mesh
from swarm.trees.changes import Snapshot
from swarm.trees.writer import TreeWriter
from swarm.wire.processes import FIND, LIVING

OWNER_VARIABLE: Final = "SWARM_SNAPSHOT_OWNER"
PROJECT_VARIABLE: Final = "SWARM_SNAPSHOT_FOLDER"
"""Which service or schedule the files belong to, and the user's folder that they came from."""
MANIFEST: Final = ".swarm-manifest"
"""Comes with the files if some were not sent, and describes those (`swarm.fleet.unsent_files`)."""
_LISTS: Final = ".swarm-snapshots"
"""Has a file for each owner, with its project, the names of its files and its pid."""
_RECORD: Final = ".swarm-sent"
"""Has the digest of each file as it was last sent, so that one which was changed on the node is kept."""
DIGEST_LENGTH: Final = 16


def sent_digests(folder: Path) -> dict[str, str]:
    """Return the :func:`digest_at` of each file as it was last sent into a lasting folder."""
    return read_json_file(folder / _RECORD) or {}


def digest_at(path: Path) -> str:
    """Return a short digest of a file, "" if it is none; raises OSError."""
    return digest_of_file(path, path.stat().st_size)[:DIGEST_LENGTH] if path.is_file() else ""


def install(source: Path, folder: Path, say: Callable[[str], object]) -> list[str]:
    """On a node: copy new versions of files, and remove those that the owner's snapshot no longer has.

    Returns:
        The files that were not replaced, because the node has changed them or another project uses them.

    Raises:
        OSError: the folder cannot be written.
    """
    import fcntl  # the client may be on Windows

    with (folder / _RECORD).open("a+") as record:
        fcntl.flock(record, fcntl.LOCK_EX)
        record.seek(0)
        sent: dict[str, str] = {}
        with contextlib.suppress(ValueError):  # it is new
            sent = json.load(record)

        entries, kept = Snapshot(source).entries, list[str]()
        entries.pop(MANIFEST, None)
        dropped, taken = _claim(folder, list(entries))

        def guard(path: Path) -> str:
            name = path.relative_to(folder).as_posix()
            if name in taken:
                return f"belongs to a command from {taken[name]}, and is kept while that runs"
            return "" if digest_at(path) == sent.get(name) else "was written on this node and is kept"

        writer, before = TreeWriter(folder, guard, say), dict(sent)
        for name in sorted(dropped, reverse=True):
            with contextlib.suppress(OSError):  # a folder with other files stays
                if (path := writer.place(name)).is_dir():
                    path.rmdir()
                elif not guard(path):
                    path.unlink()
                    del sent[name]
        for name, entry in entries.items():
            if entry.is_folder:
                writer.folder(name)
            elif sent.get(name) != (digest := digest_at(entry.path)) or not (folder / name).exists():
                with entry.path.open("rb") as file:
                    pieces = iter(functools.partial(file.read, 1 << 20), b"")
                    saved = writer.write(name, entry.status.st_mode, pieces, "submitter")
                os.utime(saved, ns=(entry.status.st_mtime_ns, entry.status.st_mtime_ns))
                kept += [name] * (saved != folder / name)
                if name not in taken:
                    sent[name] = digest
            if stat.S_ISREG(entry.status.st_mode) and entry.status.st_mode & stat.S_IXUSR:
                with contextlib.suppress(OSError):  # FAT has no modes
                    (folder / name).chmod((folder / name).stat().st_mode | stat.S_IXUSR)
        if sent != before:
            record.truncate(0)
            json.dump(sent, record)
    return kept


def _claim(folder: Path, names: list[str]) -> tuple[set[str], dict[str, str]]:
    """Record this owner's files; return its former ones, and the projects that use others now."""
    if OWNER_VARIABLE not in os.environ:  # started by an earlier release
        return set(), {}
    project = os.environ[PROJECT_VARIABLE]
    own = (
        folder / _LISTS / hashlib.blake2b(os.fsencode(os.environ[OWNER_VARIABLE]), digest_size=8).hexdigest()
    )
    own.parent.mkdir(exist_ok=True)
    former, taken = set[str](), dict[str, str]()
    for path in own.parent.iterdir():
        with path.open() as file, contextlib.suppress(ValueError):  # cut short by a power cut
            other, files, pid = json.load(file)
            former.update(files if path == own else ())
            if other != project and path != own and _runs_here(pid):
                taken |= dict.fromkeys(files, other)
    own.write_text(json.dumps([project, names, this_task().job]))
    return former - {*names, *taken}, taken


def _runs_here(pid: str) -> bool:
    """Return whether a process lives, and not on another node. No lock can tell: it may hibernate."""
    while (row := ask_mesh(FIND, {"pid": pid})) is None:
        stopping.sleep(1.0)
    return row["state"] in LIVING and (not row.get("node") or short(row["node_id"]) == this_task().node_id)
