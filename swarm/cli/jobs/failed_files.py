"""Saves what a script or command wrote before it failed, apart from the user's files and from results."""

from __future__ import annotations

import tempfile
from pathlib import Path
from typing import TYPE_CHECKING

from swarm.cli.shared import complain

if TYPE_CHECKING:
    from swarm.client.mesh import Mesh


def save_failed_files(opened: Mesh, identity: str, folder: Path | None) -> None:
    """Save the files of a job's failed tasks in ``swarm-JOB-failed`` below a folder, or the current one."""
    from swarm.client.management.queries import asker, job_details
    from swarm.client.management.result_files import ResultFolder
    from swarm.core.errors import SwarmError
    from swarm.serialization.folders.directories import unpack_directory

    try:
        details = job_details(asker(opened), identity)
        names = {row["task"]: row["name"] for row in details["tasks_detail"] if row["state"] == "failed"}
        target = ResultFolder(Path(folder or "", f"swarm-{details['job']}-failed"), complain)
        with tempfile.TemporaryDirectory(prefix="swarm-") as scratch:
            left = opened.caches.fetch_failed(details["job"], Path(scratch))
            for task in (tasks := sorted(left.keys() & names.keys())):
                with left[task].open("rb") as file:
                    unpack_directory(file, target.folder_of(task, names[task]))
    except (SwarmError, OSError, ValueError) as error:
        complain(f"cannot save the files of the failed tasks: {error}")
        return
    if tasks:
        complain(f"the files that were written before the failure are in {target.root}")
