"""Following a job to its end at the command line, and what its tasks print."""

from __future__ import annotations

import os
import signal
import sys
import threading
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeAlias

import click

from swarm.cli.jobs.result_files import is_nothing, load_result, save_results, text_of
from swarm.cli.shared import print_json, to_json

if TYPE_CHECKING:
    from swarm.client.jobs.job import ClientJob
    from swarm.client.mesh import Mesh

OutputTaker: TypeAlias = Callable[[int, int, int, bytes], None]
"""Takes task, attempt, stream and bytes, in the thread of a session."""

ASK_TIMEOUT_S = 30.0
OUTPUT_KEYS = ("task", "attempt", "stream", "offset", "data", "node")


def follow_job(opened: Mesh, identity: str, on_output: OutputTaker) -> ClientJob:
    """Follow a job that somebody else submitted, to its end, and return it as it ended.

    Args:
        opened: the mesh.
        identity: of the job, or the beginning of it.
        on_output: takes task, attempt, stream and bytes of what tasks print; of `swarm.wire.live.NO_TASK`
            when the mesh does not keep all of that.

    Raises:
        SwarmError: there is no such job, or nobody to ask.
    """
    from swarm.client.jobs.job import ClientJob
    from swarm.core.ids import JOB_ID_SIZE, parse_short

    known = opened.call("job", {"job": identity}, ASK_TIMEOUT_S)
    job = ClientJob(parse_short(str(known["job"]), JOB_ID_SIZE), {}, opened)
    job.on_output.append(on_output)
    opened.follow_job(job)
    opened.follow(job)
    # The end of the job may be told before the last output: what was not handed on yet comes now.
    printed = opened.call("logs", {"job": identity}, ASK_TIMEOUT_S)
    job.on_output_rows([[row.get(key) for key in OUTPUT_KEYS] for row in printed])
    return job


def while_read(show: OutputTaker) -> OutputTaker:
    """Return `show`, after which an output that nobody reads any more (``| head``) is the same as Ctrl-C."""
    is_over = threading.Event()

    def take(task: int, attempt: int, stream: int, data: bytes) -> None:
        if is_over.is_set():
            return
        try:
            show(task, attempt, stream, data)
        except BrokenPipeError:
            is_over.set()
            os.kill(os.getpid(), signal.SIGINT)

    return take


def output_writer(as_json: bool) -> OutputTaker:
    """Return what writes output of tasks: to our own stream of the same kind, or to stderr beside JSON."""

    def write(_task: int, _attempt: int, stream: int, data: bytes) -> None:
        write_stream(2 if as_json else stream, data)

    return while_read(write)


def show_left(job: ClientJob, task_count: int, as_json: bool) -> None:
    """Name a job that was submitted and is left to the mesh."""
    from swarm.core.ids import short

    if as_json:
        tasks = {"total": task_count, "done": 0, "failed": 0}
        print_json({"job": short(job.job), "state": job.state, "tasks": tasks, "attempts": 0, "wall_s": 0.0})
    else:
        click.echo(short(job.job))


def end_of(job: ClientJob) -> dict[str, object]:
    """Return how a job ended, for JSON."""
    from swarm.core.ids import short

    total, done, failed, _ = job.counts
    return {
        "job": short(job.job),
        "state": job.state,
        "tasks": {"total": total, "done": done, "failed": failed},
        "attempts": job.attempts,
    }


def say_why_not_done(job: ClientJob) -> None:
    """Tell people why a job is not done."""
    from swarm.core.ids import short

    why = job.reason or "no reason known"
    click.echo(f"swarm: job {short(job.job)} is {job.state}: {why}", err=True)


def exit_code(job: ClientJob) -> int:
    """Return 0 when a job is done and none of its tasks failed, otherwise 1."""
    return 0 if job.state == "done" and not job.counts[2] else 1


def show_end(job: ClientJob, rows: list[dict[str, Any]], output: Path | None, as_json: bool) -> int:
    """Say how a job ended, show its results or save them; return the exit code."""
    if output is not None:
        save_results(rows, output)
    if job.state != "done":
        say_why_not_done(job)
    if as_json:
        results = {str(row["name"]): load_result(row) for row in rows}
        print_json({**end_of(job), "results": to_json(results)})
    elif output is None:
        for row in rows:
            value = load_result(row)
            if not is_nothing(value):
                click.echo(f"{row['name']}: {text_of(value)}")
    return exit_code(job)


def write_stream(stream: int, data: bytes) -> None:
    """Write output of a task to our own stream of the same kind."""
    target = sys.stderr if stream == 2 else sys.stdout
    target.flush()
    target.buffer.write(data)
    target.buffer.flush()
