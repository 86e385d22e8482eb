"""Saves what a script or command wrote before it failed or was stopped, apart from the user's files."""

from __future__ import annotations

import tempfile
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from swarm.cli.jobs.following.terminal import write_stream
from swarm.cli.shared import complain

if TYPE_CHECKING:
    from swarm.client.mesh import Mesh


def save_failed_files(opened: Mesh, identity: str, folder: Path | None) -> None:
    """Do :func:`fetch_failed_files` for a command that fails anyway, and only report errors."""
    from swarm.core.errors import SwarmError

    try:
        fetch_failed_files(opened, identity, folder)
    except (SwarmError, OSError) as error:
        complain(f"cannot save the files of the unfinished tasks: {error}")


def fetch_failed_files(
    opened: Mesh, identity: str, folder: Path | None, task: str | None = None, is_quiet: bool = False
) -> Path | None:
    """Save the files of a job's failed and stopped tasks, or of one, and return where; None without any.

    They go to ``swarm-JOB-failed`` below a folder, or below the current one.

    Raises:
        SwarmError: they cannot be fetched or saved.
    """
    from swarm.client.management.queries import asker, job_details, job_row
    from swarm.client.management.result_files import ResultFolder
    from swarm.client.management.results import CREATED, Result
    from swarm.wire.messages import ENCODING_DIRECTORY
    from swarm.wire.snapshots import MAGIC

    row = job_row(asker(opened), identity)
    job = row["job"]
    say = (lambda _line: None) if is_quiet else complain
    opened.caches.wait_stopped(job, row["state"] != "running" and not row["tasks"]["running"], say)
    if not is_quiet and (row["tasks"]["total"] == 1 or "script" in row):
        _show_last_output(opened, job)
    left = opened.caches.failed(job)
    rows = job_details(asker(opened), job, task)["tasks_detail"] if left else []
    rows = [one for one in rows if one["task"] in left and one["state"] not in ("done", "running")]
    target = ResultFolder(Path(folder or "", f"swarm-{job}-failed"), say)
    for one in list(rows):
        with (
            tempfile.TemporaryDirectory(prefix="swarm-") as scratch,
            opened.caches.fetch(left[one["task"]], Path(scratch)).open("rb") as file,
        ):
            pieces: Callable[[], Iterator[bytes]] = partial(iter, partial(file.read, 1 << 20), b"")
            if file.peek(len(MAGIC)).startswith(MAGIC):
                snapshot = opened.caches.open_snapshot(file.read(), left[one["task"]].node)
                if not snapshot.head.files_bytes:
                    rows.remove(one)
                    continue
                pieces = snapshot.as_tar
            index = one["task"]
            files = Result(b"", index, 0, index, one["name"], CREATED, "", 1, ENCODING_DIRECTORY, None)
            target.save([replace(files, pieces=pieces)])
    if rows:
        end = "failure" if row["state"] == "failed" else "stop"
        say(f"the files that were written before the {end} are in {target.root}")
    return target.root if rows else None


def _show_last_output(opened: Mesh, job: str) -> None:
    for one in opened.caches.printed(job).values():
        printed = opened.caches.read(one)
        complain(f"while it was being stopped, job {job} printed:")
        write_stream(2, printed.removesuffix(b"\n") + b"\n")
