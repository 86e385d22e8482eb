"""Following a job to its end at the command line."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from functools import partial
from queue import Empty, SimpleQueue
from typing import TYPE_CHECKING, Final, final

from swarm.cli.jobs.following.map_output import MapOutput
from swarm.cli.shared import complain
from swarm.client.management.queries import ASK_TIMEOUT_S
from swarm.core.errors import TransportError
from swarm.core.ids import JOB_ID_SIZE, parse_short, short

if TYPE_CHECKING:
    from swarm.cli.jobs.following.stdout import ScriptOutput
    from swarm.cli.jobs.following.terminal import OutputTaker
    from swarm.client.jobs.job import ClientJob
    from swarm.client.mesh import Mesh

STEP_S: Final = 0.25
PAUSE_MIN_S: Final = 0.25
PAUSE_FACTOR: Final = 10
"""A look takes longer the larger the job is; pausing this many times as long keeps the leader mostly free."""
OUTPUT_KEYS: Final = ("task", "attempt", "stream", "offset", "data", "node")


@final
class Follower:
    """Hands the output of a job to the thread that waits for it; made before the job is started or watched.

    Args:
        job: which.
        on_output: takes what its tasks print.
        on_step: called after each change of the job, and several times a second.
        stdout: takes standard output in place of `on_output`.

    Attributes:
        map_output: stands before `on_output` if the job is a map.
    """

    def __init__(
        self,
        job: ClientJob,
        on_output: OutputTaker,
        on_step: Callable[[ClientJob], None] | None = None,
        stdout: ScriptOutput | None = None,
    ) -> None:
        self._job = job
        self.map_output: Final = MapOutput(job, on_output)
        self._on_output: OutputTaker = (
            self.map_output.take if job.is_map() or job.builder.files.as_step is not None else on_output
        )
        self._on_step = on_step
        job.wants_progress = on_step is not None
        self._stdout = stdout
        self._events: SimpleQueue[Callable[[], None] | None] = SimpleQueue()
        job.on_output.append(lambda *row: self._events.put(partial(self._take, *row)))
        if stdout is not None:
            job.on_stdout = lambda *row: self._events.put(partial(stdout.take, *row))
        job.on_change.append(lambda _job: self._events.put(None))

    def _take(self, task: int, attempt: int, stream: int, data: bytes) -> None:
        if self._stdout is not None and self._stdout.take_notice(data):
            return
        self._on_output(task, attempt, stream, data)

    def drain(self, timeout_s: float = 0.0) -> None:
        """Hand on the output that has arrived, after waiting this long for any news."""
        with contextlib.suppress(Empty):
            while True:
                event = self._events.get(timeout=timeout_s)
                if event is not None:
                    event()
                if self._events.empty():
                    break

    def wait(self) -> None:
        """Wait until the job has ended.

        Raises:
            KeyboardInterrupt: also when nobody reads the output any more (``| head``).
            SwarmError: the mesh did not take the job, or no node answers any more.
        """
        with self.following():
            is_finished = False
            while not is_finished:
                is_finished = self._job.is_finished()
                self.drain(0.0 if is_finished else STEP_S)
                if self._on_step is not None:
                    self._on_step(self._job)
                if self._stdout is not None and not self._job.is_finished():
                    self._stdout.catch_up()
            self.map_output.finish()
            if self._job.error is not None:
                raise self._job.error

    @contextlib.contextmanager
    def following(self) -> Iterator[None]:
        """Return a block in which the job is waited for; it raises as :meth:`wait`."""
        try:
            yield
        except BrokenPipeError:
            raise KeyboardInterrupt from None
        except TransportError:
            if self._job.counts[0]:
                name = short(self._job.job)
                complain(f"job {name} may still be running; `swarm attach {name}` follows it again")
            raise


def follow_jobs(
    opened: Mesh,
    takers: dict[str, OutputTaker],
    on_step: Callable[[ClientJob], None] | None = None,
    stdout: ScriptOutput | None = None,
    is_map: bool = False,
) -> list[ClientJob]:
    """Follow jobs that other commands submitted, from their first output, and return them as they ended.

    Args:
        opened: the mesh.
        takers: the whole id of each job, with what takes its output.
        on_step, stdout: see :class:`Follower`.
        is_map: show only once what several runs of a task have printed.

    Raises:
        SwarmError: nobody answers any more.
    """
    from swarm.client.jobs.job import ClientJob

    jobs = [
        ClientJob(parse_short(identity, JOB_ID_SIZE), {"in_order": is_map}, opened) for identity in takers
    ]

    def step(job: ClientJob) -> None:
        for other in followers:
            other.drain()
        if on_step is not None:
            on_step(job)

    def read_log(identity: str, job: ClientJob) -> None:
        printed = opened.call("logs", {"job": identity}, ASK_TIMEOUT_S)
        job.on_output_rows([[row.get(key) for key in OUTPUT_KEYS] for row in printed])

    followers = [Follower(job, taker, step, stdout) for job, taker in zip(jobs, takers.values(), strict=True)]
    for identity, job in zip(takers, jobs, strict=True):
        read_log(identity, job)  # a leader streams only what it has heard itself, which may be the later part
        opened.follow_job(job)
    for identity, job, follower in zip(takers, jobs, followers, strict=True):
        follower.wait()
        # The end of the job may be told before the last output: what was not handed on yet comes now.
        read_log(identity, job)
        follower.wait()
    return jobs
