"""A stream of bytes that a submitted script leaves in the mesh for its later attempts and retries.

Each attempt writes a job of its own, which the script's job owns. Its tasks are data: the segments of the
stream, in order. So the stream has the replicas of any job's inputs, and needs no protocol.
"""

from __future__ import annotations

import contextlib
import zlib
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any, Final, final

from swarm.client.connection.script_restart import ask_patiently
from swarm.client.errors import Refused
from swarm.client.jobs.graphs import new_job
from swarm.client.jobs.reruns import JOURNAL_NAME
from swarm.client.management.queries import PAST_ALL_TASKS
from swarm.client.specs.options import make_options
from swarm.client.specs.parts import Data, PendingTask
from swarm.core.ids import JOB_ID_SIZE, parse_short, short
from swarm.wire.facts import digest_of
from swarm.wire.messages import AUXILIARY, ENCODING_RAW, INLINE_SIZE_MAX, KIND_DATA
from swarm.workspace.packs import trailer_of, without_trailer

if TYPE_CHECKING:
    from swarm.client.jobs.job import ClientJob
    from swarm.client.management.session import WorkSession

_INLINE_BYTES_MAX: Final = 4 * 1024 * 1024
"""Small segments stay in the memory of the job's keepers. Beyond this sum they are padded, and go to disk."""
_PLAIN: Final = b"\0"
"""Begins a segment that is not compressed, and has a trailer."""


@final
class Journal:
    """The streams of one script, given the short id of its job. Its methods raise SwarmError."""

    def __init__(self, mesh: WorkSession, script: str) -> None:
        self.mesh, self._script, self._inline_bytes = mesh, script, 0
        self._job: ClientJob | None = None

    def earlier(self) -> list[Iterator[bytes]]:
        """Return the segments of each earlier attempt, the oldest first; they are fetched when read."""
        rows = jobs_of_scripts(self.mesh, retry_chain(self.mesh, self._script))
        journals = [parse_short(row["job"], JOB_ID_SIZE) for row in rows if row["name"] == JOURNAL_NAME]
        return list(map(self._segments, journals))

    def is_restart(self) -> bool:
        """Return whether the script has been started before, in this job or in one that it retries."""
        if _retried_by(self.mesh, self._script):
            return True
        rows = ask_patiently(self.mesh, "job", {"job": self._script})["tasks_detail"]
        return any([row["attempts"] > 1 for row in rows])

    def append(self, segment: bytes, chunks: Sequence[slice] = ()) -> int:
        """Add to this attempt's stream, wait for the replicas, and return how many bytes each takes.

        The `chunks` are those of files. A node that also keeps the script's snapshots fetches them once.
        """
        content = zlib.compress(segment, 1)
        shared_bytes = sum([one.stop - one.start for one in chunks])
        # Compression pays on both links to the replicas, and sharing on one.
        if len(segment) > INLINE_SIZE_MAX and shared_bytes > 2 * max(len(segment) - len(content), 0):
            rows = [
                (digest_of(segment[one]), len(_PLAIN) + one.start, one.stop - one.start) for one in chunks
            ]
            content = _PLAIN + segment + trailer_of(rows)
        self._inline_bytes += len(content) * (len(content) <= INLINE_SIZE_MAX)
        if self._inline_bytes > _INLINE_BYTES_MAX:
            content = content.ljust(INLINE_SIZE_MAX + 1, b"\0")
        if (job := self._job) is None:
            more = {"owner": parse_short(self._script, JOB_ID_SIZE), "parent": self._script, AUXILIARY: True}
            job = self._job = new_job(self.mesh, JOURNAL_NAME, is_session=False, more=more)
            self.mesh.start_job(job)
        payload = Data(content, ENCODING_RAW).payload()
        spec = PendingTask(KIND_DATA, "segment", -1, payload, [], 1, make_options(), True).spec(True)
        uploads = {job.builder.task_count(): (content, ENCODING_RAW)}
        job.builder.add_specs([spec], uploads if len(content) > INLINE_SIZE_MAX else {})
        self.mesh.wait_accepted(job)
        self.mesh.wait_copied(job)
        return len(content)

    def _segments(self, job: bytes) -> Iterator[bytes]:
        for task in range(ask_patiently(self.mesh, "outcomes", {"job": job})["count"]):
            content = bytes(self.mesh.fetch_output(job, task, 0)[0])
            yield without_trailer(content)[1:] if content.startswith(_PLAIN) else zlib.decompress(content)


def _retried_by(mesh: WorkSession, job: str | bytes) -> Any:
    """Return the id of the job that this one retries, or None."""
    return ask_patiently(mesh, "results", {"job": job, "first": PAST_ALL_TASKS}).get("retry_of")


def retry_chain(mesh: WorkSession, script: str) -> list[str]:
    """Return the short ids of a script's job and of those that it retries, the latest first."""
    scripts = [script]
    job: Any = script
    with contextlib.suppress(Refused):  # a retried job has expired
        while job := _retried_by(mesh, job):
            if short(job) in scripts:
                break
            scripts.append(short(job))
    return scripts


def jobs_of_scripts(mesh: WorkSession, scripts: list[str]) -> list[dict[str, Any]]:
    """Return the rows of the jobs that some scripts have submitted, the oldest first."""
    # A new leader answers this only when it knows whose each job is; its list of jobs does not wait.
    ask_patiently(mesh, "submitted", {"parent": scripts[0], "session": -1})
    return [row for row in ask_patiently(mesh, "jobs", {}) if row.get("parent") in scripts]
