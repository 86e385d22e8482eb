"""From the work of `swarm submit` or `swarm map` to a job that is sent, followed and reported."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Hashable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final, TypeAlias, final

from swarm.cli.jobs.delivery import Delivery
from swarm.cli.jobs.ending import show_detached, show_end
from swarm.cli.jobs.follow import Follower
from swarm.cli.jobs.terminal import Terminal
from swarm.cli.shared import complain, connect
from swarm.cli.submit.dry_run import dry_run
from swarm.cli.text import printable

if TYPE_CHECKING:
    from swarm.client.jobs.futures import Future
    from swarm.client.jobs.job import ClientJob
    from swarm.client.mesh import Mesh

Kept: TypeAlias = "dict[Hashable, Future[Any]]"
"""The futures of the tasks whose results are wanted, by name."""

CANCEL_TIMEOUT_S: Final = 5.0


@dataclass(frozen=True)
class Work:
    """What is submitted, checked before any node is asked.

    Attributes:
        name: of the job unless it is given one; "" where `fill` names it.
        fill: adds all tasks to a job.
        on_error: as for `swarm.client.jobs.graphs.new_job`.
        is_script: its one task is a script, whose output is always shown.
        is_map: the standard output of its tasks is printed in their order while it runs.
        hint: a likely cure, said if tasks fail.
    """

    name: str
    fill: Callable[[ClientJob], Kept]
    on_error: str = ""
    is_script: bool = False
    is_map: bool = False
    hint: str = ""


def launch(work: Work, given: dict[str, Any]) -> int:
    """Submit work with the options of `swarm.cli.submit.options`, and return the exit code."""
    from swarm.client.connection.idempotency import name_work
    from swarm.client.jobs.graphs import new_job

    as_json = given["as_json"]
    if given["dry_run"]:
        return dry_run(work.fill, given["home"], given["mesh"], as_json)
    started = time.monotonic()
    with connect(given["home"], given["mesh"], "swarm submit") as opened:
        job = new_job(
            opened,
            given["name"] or work.name,
            is_session=False,
            on_error=work.on_error,
            priority=given["priority"],
            more={"in_order": True} if work.is_map else None,
        )
        if given["keep"] is not None:
            job.meta["keep_s"] = given["keep"]
        if not given["word"]:  # else its id follows from its content, on any mesh
            opened.allow_groups(job)
        with opened.engine.bunch():  # else each task wakes the session's thread
            kept = work.fill(job)
        job.is_complete = True
        if given["word"]:
            name_work(job, given["word"])
        if not given["is_attached"]:
            opened.start_job(job)
            opened.wait_accepted(job)
            show_detached(job, as_json)
            if given["save"] or given["output"]:
                complain("nothing is saved with --detach; give the directory to one of those commands")
            return 0
        names = {one.task: (str(key), job.builder.output_names(one.task)) for key, one in kept.items()}
        is_quiet = given["output"] is not None and len(kept) > 1 and not work.is_map
        delivery = Delivery(given["save"], given["output"], as_json, is_quiet, names)
        delivery.prepare()
        shows_output = given["shows_output"] or work.is_script
        _run(opened, job, kept if work.is_map and not as_json else {}, delivery, shows_output)
        more: dict[str, object] = {"wall_s": round(time.monotonic() - started, 3)}
        if work.is_script:
            more["results"] = {}
        return show_end(opened, job, delivery, more, shows_output=shows_output, hint=work.hint)


def _run(opened: Mesh, job: ClientJob, ordered: Kept, delivery: Delivery, shows_output: bool) -> None:
    """Start a job and wait for its end; an interrupt cancels it."""
    from swarm.core.errors import SwarmError
    from swarm.core.ids import short

    labelled = (2,) if job.builder.run_count > 1 else ()
    terminal = Terminal(lambda task: printable(job.task_name(task)), labelled, delivery.as_json)
    in_order = _InOrder(ordered, terminal, delivery.printed)
    follower = Follower(job, in_order.take if ordered else terminal.take, in_order.step)
    opened.start_job(job, with_output=shows_output)
    try:
        try:
            follower.wait()
        finally:
            terminal.finish()
    except KeyboardInterrupt:
        with contextlib.suppress(SwarmError, TimeoutError):
            opened.call("cancel", {"job": job.job}, CANCEL_TIMEOUT_S)
            name = short(job.job)
            complain(f"job {name} is cancelled; `swarm retry {name}` runs the rest")
        raise


@final
class _InOrder:
    """Prints the standard output of tasks in their order, each as soon as those before it have ended."""

    def __init__(self, kept: Kept, terminal: Terminal, printed: set[int]) -> None:
        self._waiting = list(reversed(kept.values()))
        self._terminal = terminal
        self._printed = printed
        self._of_failed: dict[int, tuple[int, bytes]] = {}

    def take(self, task: int, attempt: int, stream: int, data: bytes) -> None:
        """Take output that is no result: standard error, and the standard output of a failed attempt."""
        if stream != 1:
            self._terminal.take(task, attempt, stream, data)
            return
        before, earlier = self._of_failed.get(task, (attempt, b""))
        self._of_failed[task] = (attempt, earlier + data if before == attempt else data)

    def step(self, job: ClientJob) -> None:
        """Print what is due, and the progress bar."""
        while self._waiting and self._waiting[-1].done():
            future = self._waiting.pop()
            _, data = self._of_failed.pop(future.task, (0, b""))
            if future.failure() is None:
                data = future.fetched()[0]
                self._printed.add(future.task)
            self._terminal.write(1, data)
        self._terminal.show_progress(job)
