"""Ending a job of this session; runs in the session's event loop."""

from __future__ import annotations

import contextlib
import os
from typing import TYPE_CHECKING, Final

import trio

from swarm.client.errors import Refused
from swarm.client.jobs.reruns import is_left_to_next_attempt
from swarm.core.errors import SwarmError, TaskCancelled
from swarm.exec.runtime.progress_reporting import step_aside

if TYPE_CHECKING:
    from swarm.client.connection.engine import Engine
    from swarm.client.jobs.job import ClientJob

CANCEL_TIMEOUT_S: Final = 5.0
GIVE_UP_STEP_S: Final = 1.0
"""Between two checks whether only cancelled tasks keep a job from ending."""
KEPT_BYTES_MAX: Final = 256 * 1024 * 1024
KEEP_S: Final = 30.0


def goes_on(job: ClientJob) -> bool:
    """Return whether a job does without this client once the mesh has its tasks."""
    return job.meta.get("session") is False or "owner" in job.meta


async def cancel_job(engine: Engine, job: ClientJob) -> None:
    """Cancel a job. If the mesh does not answer, it cancels the job when the session does not come back."""
    job.unretrieved.dismiss_all()
    job.end(TaskCancelled("its job was cancelled by the program, or by an error in it"))
    if job.builder.parts_taken and not is_left_to_next_attempt(job):
        await _ask_to_cancel(engine, job)


async def _ask_to_cancel(engine: Engine, job: ClientJob) -> None:
    """Have a job cancelled; one of another attempt of the script is only abandoned, as that may be alive."""
    with trio.move_on_after(CANCEL_TIMEOUT_S), contextlib.suppress(SwarmError):
        await engine.call("cancel", {"job": job.job, "abandon": job.builder.is_found()})


def leave_when_served(engine: Engine, job: ClientJob) -> None:
    """Abandon the rest of an earlier attempt's session as soon as all results that are wanted are here."""

    def look(_: ClientJob) -> None:
        if job.is_finished() or _awaits_found(job) or any([one.unfetched() for one in job.table.held()]):
            return
        job.end(TaskCancelled("the script has gone on with another job"))
        with contextlib.suppress(SwarmError):
            engine.session.call("cancel", {"job": job.job, "abandon": True}, lambda _answer: None)
        engine.wake()

    job.on_change.append(look)
    look(job)


def _awaits_found(job: ClientJob) -> bool:
    """Return whether a task that a script has found in an earlier attempt's session has yet to end."""
    runs = job.builder.recording.found_runs
    while runs and (job.table.has_outcome(runs[-1]) or job.table.is_given_up(runs[-1])):
        runs.pop()
    return bool(runs)


async def close_found(engine: Engine, job: ClientJob) -> None:
    """Wait for the tasks that a script has found in an earlier attempt's session, and abandon the others.

    Closing that job would cut off the attempt that made it, if that is alive.
    """
    while _awaits_found(job) and not (job.is_finished() or is_left_to_next_attempt(job)):
        with trio.move_on_after(GIVE_UP_STEP_S):  # another thread may cancel futures
            await engine.wait_until(lambda: job.is_finished() or not _awaits_found(job))
    if job.error is not None:
        raise job.error
    if not is_left_to_next_attempt(job):
        await _ask_to_cancel(engine, job)


async def close_job(engine: Engine, job: ClientJob) -> None:
    """Send the rest of a job and wait for its end, or only until the mesh has it if it `goes_on`.

    Raises:
        Refused: the mesh did not take it.
        ConnectionLost: no node of the mesh answers any more.
    """
    if is_left_to_next_attempt(job):
        await cancel_job(engine, job)
        return
    while job.has_items_left():
        step_aside()
        await trio.sleep(0.01)
    # A job that has ended computes nothing again, and only the leader has these results until they are here.
    while engine.session.awaits_lent_calls(job.job) and not job.is_finished():
        step_aside()
        if await _give_up(engine, job):
            return
        with trio.move_on_after(GIVE_UP_STEP_S):
            await engine.wait_lent_calls(job)
        if job.error is not None:
            raise job.error
    job.is_complete = True
    while job.builder.pending.tasks and not job.is_finished():
        engine.wake()
        await trio.sleep(0.005)
    if not job.builder.parts_taken or job.is_finished():
        return
    await engine.call("close", {"job": job.job, "parts": job.builder.parts_taken})
    if goes_on(job):
        await engine.wait_accepted(job)
    else:
        step_aside()
        while not job.is_finished() and not await _give_up(engine, job):
            with trio.move_on_after(GIVE_UP_STEP_S):
                await engine.wait_finished(job)
    if job.error is not None:
        raise job.error


async def _give_up(engine: Engine, job: ClientJob) -> bool:
    """Cancel a job of which nothing is left but cancelled tasks; return whether it is one."""
    with contextlib.suppress(Refused):  # a new leader may not know the job yet
        if job.may_be_given_up() and job.is_given_up(await engine.call("job", {"job": job.job})):
            await engine.call("cancel", {"job": job.job})
            return True
    return False


async def keep_results(job: ClientJob) -> None:
    """Fetch the large results that are held and were not read, so that they outlive the session.

    The smallest come first, for `KEEP_S` and up to `KEPT_BYTES_MAX` or an eighth of the memory: a program
    may hold the futures of intermediate values that this host has no room for.
    """
    unread = [(output, future) for future in job.table.held() if (output := future.unfetched())]
    unread.sort(key=lambda pair: (pair[0].size.bit_length(), pair[1].task))
    room = KEPT_BYTES_MAX
    if hasattr(os, "sysconf"):  # not on Windows
        room = min(room, os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") // 8)
    with trio.move_on_after(KEEP_S):
        for output, future in unread:
            room -= output.size
            if room >= 0 and future.unfetched() is output:
                with contextlib.suppress(SwarmError):  # whoever reads it later is told
                    future.supply(output, await job.fetch(future.task, future.output))
