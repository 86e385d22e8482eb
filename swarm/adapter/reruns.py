"""For programs that run as submitted scripts, which start again when their node is lost."""

from __future__ import annotations

import contextlib
import hashlib
import os
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Final

from swarm.core.errors import SwarmError
from swarm.exec.ipc.script_checkpoints import BEGIN, END, LINE_VARIABLE, checkpoint_files
from swarm.exec.ipc.variables import CHECKPOINT_VARIABLE
from swarm.trees.changes import version_of
from swarm.trees.descriptors import reading

if TYPE_CHECKING:
    from swarm.client.mesh import Mesh

__all__ = ["between_checkpoints", "cancel_earlier_runs", "checkpoint_digest", "report_calls"]

_ANSWER_S: Final = 2.0

_committing: Final = threading.Lock()
_last_digest: Final[list[tuple[object, bytes]]] = [(None, b"")]


def cancel_earlier_runs() -> None:
    """Do nothing: the leader stops what the earlier attempts of a script have left."""


def report_calls(mesh: Mesh, done: int, total: int | None, times: bytes = b"") -> None:
    """In a submitted script, report the calls of all its pools, as `OpenJob.report_items` does for a job.

    `times` is kept with the job for `swarm sim predict`. It waits up to 2 s, and never raises.
    """
    from swarm.client.jobs.reruns import script_job

    if script := script_job():
        with contextlib.suppress(SwarmError, TimeoutError):
            mesh.call("items", {"script": script, "done": done, "total": total, "times": times}, _ANSWER_S)


@contextlib.contextmanager
def between_checkpoints() -> Iterator[None]:
    """Give a block in which to save the files of calls; it does nothing without ``--checkpoint``.

    They become part of no checkpoint that the script has written before, since it would make these calls
    again when it resumes from there. Blocks cannot be nested.
    """
    from swarm.client.jobs.reruns import script_job

    line = -1
    with contextlib.suppress(KeyError, OSError):  # the script may have closed it
        descriptor, inode = map(int, os.environ[LINE_VARIABLE].split(":"))
        line = descriptor if script_job() and os.fstat(descriptor).st_ino == inode else -1
    if line < 0:
        yield
        return
    with _committing:
        os.write(line, BEGIN)
        try:
            os.read(line, 1)
            yield
        finally:
            os.write(line, END)


def checkpoint_digest() -> bytes:
    """Return a digest of what is at the path of ``--checkpoint`` now, b"" without that option."""
    if LINE_VARIABLE not in os.environ:
        return b""
    top = Path(os.environ[CHECKPOINT_VARIABLE])
    version = {path: (version_of(one), one.st_ctime_ns) for path, one in checkpoint_files(top).items()}
    if _last_digest[0][0] != version:
        digest = hashlib.blake2b(digest_size=16)
        for path in version:
            with contextlib.suppress(OSError), reading(path) as file:
                digest.update(
                    bytes(path.relative_to(top.parent)) + hashlib.file_digest(file, "blake2b").digest()
                )
        _last_digest[0] = (version, digest.digest())
    return _last_digest[0][1]
