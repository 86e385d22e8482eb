"""The button Retry, which runs `swarm retry`."""

from __future__ import annotations

import contextlib
import os
import re
import subprocess
import sys
import threading
import time
from pathlib import Path
from typing import Final, NamedTuple

from swarm.cli.dashboard.feed import Feed
from swarm.client.errors import Refused
from swarm.client.management.destinations import destination_of
from swarm.client.management.queries import job_row, whole_job
from swarm.client.monitor import Row
from swarm.core.errors import SwarmError

LOOK_S: Final = 0.1
_JOB: Final = re.compile(r"^swarm: job ([a-z2-7]{16})\b", re.MULTILINE)


class MeshOptions(NamedTuple):
    """The dashboard's ``--home`` and ``--mesh``."""

    home: Path | None = None
    mesh: str = ""


def retry(feed: Feed, options: MeshOptions, folder: Path, identity: str, is_update: bool) -> Row:
    """Retry a job, and return the new ``job`` and the command's ``notice`` once the mesh has it; blocks.

    For a job that was submitted on this computer the command stays attached, also after the dashboard has
    ended: it serves the project's files, and saves the results there.

    Raises:
        SwarmError: the command has refused.
    """
    earlier = whole_job(feed.call, identity)["job"]
    destination = destination_of(earlier)
    words = [sys.executable, "-P", "-m", "swarm", "retry", earlier]
    if is_update:
        words.append("--update")
    if destination is None:
        words.append("--detach")
    if options.home:
        words.append(f"--home={options.home.absolute()}")
    path = folder / f"retry-{os.urandom(8).hex()}.txt"
    with path.open("wb") as errors:
        process = subprocess.Popen(
            words,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=errors,
            env={**os.environ, "SWARM_MESH": options.mesh},  # other users can read a command line
            start_new_session=True,
        )
    threading.Thread(target=process.wait, daemon=True).start()
    while True:
        has_ended = process.returncode is not None
        text = path.read_text(encoding="utf-8", errors="replace")
        lines = [line.removeprefix("swarm: ") for line in text.splitlines()]
        for job in {*_JOB.findall(text)} - {earlier}:
            with contextlib.suppress(Refused):  # it is named before it is sent
                job_row(feed.call, job)
                notes = [line for line in lines if line.startswith(("warning: ", f"job {job} runs "))]
                if destination is None:
                    notes.append(f"`swarm results {job[:8]} --save DIR` saves its results and files")
                else:
                    notes.append(f"the job's files will be saved in {destination.folder}")
                return {"job": job, "notice": "; ".join(notes)}
        if has_ended:
            raise SwarmError(lines[-1] if lines else "`swarm retry` has started no job")
        time.sleep(LOOK_S)
