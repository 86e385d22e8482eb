"""Scripts that run inside the mesh find, when they run again, what they submitted before.

A script whose node dies runs again elsewhere from its first line (`swarm.scheduler.jobs.reruns` has the
mesh's side). Each of its sessions then goes through the jobs that its earlier lives left, the oldest first: a
task that equals the next one of such a job is that one, and is not submitted again. At the first difference,
or behind the last task that is known, the session goes on with the next such job, in the end with a new one.

Futures of an earlier job may be arguments of tasks in a later one: their results are brought along as data.
"""

from __future__ import annotations

import itertools
import os
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple, final

from swarm.core.errors import DecodeError
from swarm.core.ids import DIGEST_SIZE, JobId
from swarm.exec.ipc import own_files
from swarm.exec.ipc.node_requests import SCRATCH_VARIABLE, is_stop_announced
from swarm.exec.ipc.variables import ATTEMPT_VARIABLE, NODE_ID_VARIABLE
from swarm.exec.runtime.this_task import this_task

if TYPE_CHECKING:
    from swarm.client.jobs.job import ClientJob

PARENT_VARIABLE: Final = "SWARM_SCRIPT_PARENT"
"""The process that started the script; set for scripts that run inside the mesh."""
JOB_VARIABLE: Final = "SWARM_JOB"
JOURNAL_NAME: Final = "finished calls"
"""Of the jobs of `swarm.client.management.journal`."""

_sessions = itertools.count()
graph_numbers = itertools.count()
"""Which graph of this process comes next."""


class Found(NamedTuple):
    """A job that an earlier life of the script left.

    Attributes:
        job: its id.
        parts: how many it has.
        digests: the keys of its tasks, in order.
    """

    job: JobId
    parts: int
    digests: list[bytes]


@final
class Rerun:
    """One session of a script that may have run before.

    Attributes:
        parent: short id of the script's job.
        number: of this session among those of the script.
        life: how many jobs of it are known.
        older: jobs of earlier lives that were gone through.
    """

    def __init__(self, parent: str) -> None:
        self.parent: Final = parent
        self.number: Final = next(_sessions)
        self.life = 0
        self.older: list[ClientJob] = []
        self._left: list[Found] = []

    def question(self) -> dict[str, object]:
        """Return the arguments of the question "submitted"."""
        return {"parent": self.parent, "session": self.number, "keys": True}

    def take_answer(self, answer: object) -> None:
        """Take what earlier lives left.

        Raises:
            DecodeError: the layout is wrong.
        """
        if not isinstance(answer, list):
            raise DecodeError("what was submitted before is an array")
        self._left = [found_untrusted(row) for row in answer]
        self.life = len(self._left)

    def take_found(self) -> Found | None:
        """Return the next job that an earlier life left, None when there is no other."""
        return self._left.pop(0) if self._left else None

    def meta(self) -> dict[str, object]:
        """Return what the first part of a new job says about its script."""
        return {"parent": self.parent, "session_number": self.number, "life": self.life}


def script_job() -> str:
    """Return the short id of the job whose script this very process is, "" for any other process."""
    if os.environ.get(PARENT_VARIABLE) == str(os.getppid()):
        return os.environ.get(JOB_VARIABLE, "")
    return ""


def is_left_to_next_attempt(job: ClientJob) -> bool:
    """Return whether this is a script that is being stopped, and its next attempt would take over a job.

    It may only be suspended, or run twice after a split. So it cancels nothing there; the leader decides.
    """
    home = os.environ.get(SCRATCH_VARIABLE, "")
    return bool(home) and ("life" in job.meta or not job.meta) and is_stop_announced(Path(home))


def caller() -> dict[str, object]:
    """Return what a session's job says of the function that opened it, {} outside of the mesh.

    The mesh cancels the job when that run of the function is over.
    """
    task = this_task()
    return {"parent": task.job, "caller": [task.number, task.attempt]} if task.job else {}


def script_folder() -> str:
    """Return the folder that names of files leave out: the workspace, else that of this process's script."""
    file = getattr(sys.modules["__main__"], "__file__", None)
    folder = Path(file).absolute().parent if isinstance(file, str) else Path.cwd()
    root = os.environ.get(own_files.FOLDER_VARIABLE)
    return root if root and folder.is_relative_to(root) else str(folder)


def script_attempt() -> dict[str, object]:
    """Return what a job says of the attempt of the script that submits it, {} outside of scripts."""
    number = os.environ.get(ATTEMPT_VARIABLE, "")
    return {"attempt": [int(number), os.environ.get(NODE_ID_VARIABLE, "")]} if number.isdecimal() else {}


def found_untrusted(row: Any) -> Found:
    """Return a row of the answer to "submitted"; raises DecodeError."""
    if not isinstance(row, dict):
        raise DecodeError("a job submitted before is a map")
    job, parts, digests = row.get("job"), row.get("parts"), row.get("digests")
    if not (isinstance(job, bytes) and isinstance(parts, int) and isinstance(digests, bytes)):
        raise DecodeError("a job submitted before has an id, parts and digests")
    return Found(job, parts, [digests[at : at + DIGEST_SIZE] for at in range(0, len(digests), DIGEST_SIZE)])
