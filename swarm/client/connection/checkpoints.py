"""The client's side of checkpoints: ask the leader for one, bring its large results, submit it as a part.

`swarm.scheduler.jobs.checkpoints` says what a checkpoint holds, and why the client has to be its writer.
Until it is submitted it can be given up at no cost, so every failure here only means a later try.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any, Final, final

import trio

from swarm.client.connection.large_results import LargeResults
from swarm.client.connection.session import Session
from swarm.client.errors import CODE_NO_MESH, Refused
from swarm.client.jobs.job import ClientJob
from swarm.client.specs.parts import Upload
from swarm.core.errors import SwarmError
from swarm.core.ids import JobId
from swarm.formats.keyed_digests import has_digest
from swarm.wire.checkpoint import Checkpoint, checkpoint_untrusted

WEIGHT_MIN: Final = 128 * 1024
"""A session that has submitted less, some sixty tasks, asks for no checkpoint."""
LOOK_S: Final = 0.05
AGAIN_S: Final = 10.0
"""Pause after a failure, and between questions while tasks are unfinished and nothing else happens."""
PAUSE_FACTOR: Final = 5.0
PAUSE_MAX_S: Final = 1.0
"""A slow leader is left alone for so many times as long as its answer took, but not longer than this."""
FETCH_S: Final = 600.0
"""A large result that has to be computed again may take any time; the next proposal will do without it."""


@final
class Checkpoints:
    """Makes the checkpoints of a client's sessions, one at a time (thread of the session).

    Args:
        session: takes the parts.
        results: fetches large results.
        ask: asks the mesh a question (`Engine.call`).
        put: puts bytes into the store of the attached node.
        wait: returns when the attached node has said something, or after a second.
    """

    def __init__(
        self,
        session: Session,
        results: LargeResults,
        ask: Callable[[str, dict[str, object]], Awaitable[Any]],
        put: Callable[[JobId, Upload], Awaitable[None]],
        wait: Callable[[], Awaitable[None]],
    ) -> None:
        self._session = session
        self._results = results
        self._ask = ask
        self._put = put
        self._wait = wait
        self._asked: dict[JobId, tuple[object, float]] = {}  # how things stood then, and when to ask again

    async def make_due(self, jobs: list[ClientJob]) -> bool:
        """Ask for a checkpoint of each session that has moved on; return whether any was submitted."""
        parts = [job.checkpoint_part for job in jobs]
        due = [
            job for job in jobs if job.builder.retention.is_checkpointed and job.builder.weight >= WEIGHT_MIN
        ]
        self._asked = {job.job: self._asked.get(job.job, (None, 0.0)) for job in due}
        for job in due:
            now = trio.current_time()
            _, done, failed, _ = job.counts
            is_waiting = job.checkpoint_part >= 0 and done + failed < job.builder.run_count
            state = (done + failed, job.builder.retention.released_count, now // AGAIN_S if is_waiting else 0)
            before, again_at = self._asked[job.job]
            if state != before and now >= again_at and _is_open(job):
                try:
                    pause_s = await self._make(job)
                    self._asked[job.job] = (state, trio.current_time() + pause_s)
                except (SwarmError, trio.TooSlowError):
                    self._asked[job.job] = (None, trio.current_time() + AGAIN_S)
        return parts != [job.checkpoint_part for job in jobs]

    async def _make(self, job: ClientJob) -> float:
        """Ask for a checkpoint and submit it, if there is one; return the seconds until the next question."""
        asked_at = trio.current_time()
        try:
            answer = await self._ask("checkpoint", {"session": job.job, "after": job.checkpoint_part})
        except Refused as refusal:
            if refusal.code == CODE_NO_MESH:
                return LOOK_S
            raise
        least_s = min(PAUSE_FACTOR * (trio.current_time() - asked_at), PAUSE_MAX_S)
        fields = answer if isinstance(answer, dict) else {}
        packed, pause_s = fields.get("checkpoint"), fields.get("pause_s")
        if isinstance(packed, bytes):
            await self._submit(job, packed, checkpoint_untrusted(packed))
        return max(pause_s, least_s) if isinstance(pause_s, float) else AGAIN_S

    async def _submit(self, job: ClientJob, packed: bytes, checkpoint: Checkpoint) -> None:
        uploads: list[Upload] = []
        for task, output, stored in checkpoint.brought():
            with trio.fail_after(FETCH_S):
                data, encoding = await self._results.fetch(job.job, task, output)
            if not has_digest(data, stored.digest):
                return  # it was lost, and has come out otherwise the second time
            uploads.append(Upload(task, data, encoding, stored.digest, output))
            await self._put(job.job, uploads[-1])  # now: a node without room must not fail the job
        while _is_open(job) and self._session.is_unacknowledged_before(job.job, checkpoint.scope.parts):
            await self._wait()  # nodes refuse a part that comes behind its checkpoint
        if _is_open(job):
            self._session.submit(job.job, job.take_checkpoint(packed, checkpoint, uploads), is_uploaded=True)
            self._session.trim(job.job, checkpoint.scope)


def _is_open(job: ClientJob) -> bool:
    return not (job.is_complete or job.is_finished())
