"""What the sync and the trio face of a mesh share: adding work."""

from __future__ import annotations

import contextlib
import math
import os
import sys
import threading
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Generic, TypeVar

import trio

from swarm.client.connection.engine import Engine
from swarm.client.connection.session import Session
from swarm.client.connection.transport import Transport
from swarm.client.errors import Diverged
from swarm.client.jobs.builder import JobBuilder
from swarm.client.jobs.future_source import FutureSource
from swarm.client.jobs.futures import BaseFuture
from swarm.client.jobs.graphs import new_job
from swarm.client.jobs.job import ClientJob
from swarm.client.jobs.reruns import caller
from swarm.client.specs.sendable import checked_text, readable
from swarm.client.specs.signatures import open_parameters
from swarm.client.specs.signing import SigningKey
from swarm.client.specs.tasks import Call, Preset, Program, take_options, why_no_more
from swarm.client.submitter import Start, Submitter
from swarm.client.task_output import show_output
from swarm.core.errors import LocalProtocolError, SwarmError, TaskFailed
from swarm.core.ids import GATHERED, Address, JobId
from swarm.exec.runtime.this_task import this_task

if TYPE_CHECKING:
    from swarm.client.processes.spawner import Spawner

F = TypeVar("F", bound=BaseFuture[Any])

KEPT_BYTES_MAX: Final = 256 * 1024 * 1024
KEEP_S: Final = 30.0
IN_FLIGHT_MIN: Final = 32
IN_FLIGHT_PER_SLOT: Final = 4
CLOSED: Final = "this mesh is closed; open another with swarm.connect(), as a forked child has to"


def info_in(answer: Mapping[str, Any]) -> dict[str, Any]:
    """Return the row about a task in the mesh's answer to a question about that task."""
    return dict(answer["tasks_detail"][0])


def info_of_item(future: BaseFuture[Any]) -> dict[str, Any]:
    """Return such a row about an item of a map that is no task."""
    node, duration_s = future.ran or ("", 0.0)
    state = "cancelled" if future.cancelled() else "done" if future.ran else "ready"
    row: dict[str, Any] = {
        "task": None,
        "number": None,
        "name": future.task_name(),
        "state": state,
        "attempts": int(state == "done"),
        "node": node,
        "duration_s": round(duration_s, 6),
        "error": str(future.failure() or "").partition("\n")[0],
        "why": "it runs together with other items of its map",
        "notes": "",
    }
    if isinstance(error := future.failure(), TaskFailed):
        row.update(state="failed", attempts=1, node=error.node, traceback=error.remote_traceback)
    return row


def slots_in(nodes: Iterable[Mapping[str, Any]]) -> int:
    """Return the slots of the living nodes in the mesh's answer to "nodes"."""
    return sum([math.ceil(node["slots"] or 0) for node in nodes if node["state"] == "alive"])


def in_flight_for(slots: int) -> int:
    """Return how many calls `imap` keeps in flight by default on a mesh with so many slots."""
    return max(IN_FLIGHT_MIN, IN_FLIGHT_PER_SLOT * slots)


def session_name(name: str) -> str:
    """Return what people call a session: its own name, else that of the task or program that opens it.

    Raises:
        ConfigError: the name cannot be sent.
    """
    return checked_text(name, "the name") or this_task().name or Path(sys.argv[0]).name or "session"


class MeshBase(ABC, Generic[F]):
    """A mesh that a program is connected to.

    Attributes:
        engine: keeps the session connected.
        name: what the mesh is called.
        environment: of tasks that name none; see `TaskOptions`.
        shows_output: whether what tasks print appears on standard error; see `swarm.client.task_output`.
        signing_key: signs what is submitted, None for unsigned work.
    """

    def __init__(self, transport: Transport, addresses: list[Address], name: str, job_name: str) -> None:
        self.name: Final = name
        self.environment = b""
        self.shows_output = False
        self.signing_key: SigningKey | None = None
        self.engine: Final = Engine(Session(), transport, addresses, name)
        self._job_name = readable(job_name)
        self._session_job: ClientJob | None = None
        self._once: dict[JobId, Any] = {}  # what is dropped tells the mesh that its results may go
        self._lock = threading.Lock()
        self._naming = threading.Lock()  # one thread at a time asks whether a job of some name is there
        self._is_closing = False
        self._plain: Final[Submitter[F]] = Submitter(self, {})

    def use_environment(self, environment: Mapping[str, Any] | None) -> None:
        """Run what is submitted from now on in an environment, unless it names one.

        A script inside the mesh goes on with the one that it was submitted with.

        Args:
            environment: see `swarm.client.specs.environments`; its folders are read now.

        Raises:
            ConfigError: names the faulty value.
        """
        if environment or "SWARM_ENVIRONMENT" in os.environ:
            from swarm.client.specs import environments

            environments.forget_environments()
            self.environment = environments.packed_environment(environment)
            self.environment = self.environment or environments.inherited_environment()

    def submit(self, function: Callable[..., Any] | Call | Program, /, *args: Any, **kwargs: Any) -> F:
        """Submit a call and return the future of its result.

        The keywords `cpus`, `memory`, `disk`, `resources`, `retries`, `timeout_s`, `tags`, `python`,
        `environment`, `name` and `outputs` are options (see :func:`swarm.task`); others go to the function.
        So does one of these that the function declares by name, unless a positional argument has filled it;
        :meth:`options` keeps the two apart.
        Futures and tasks anywhere inside the arguments are dependencies: the function gets their results.

        Args:
            function: a callable; or a task or program, then without further arguments.
            args: its positional arguments.
            kwargs: its named arguments and options.

        Returns:
            A future; with ``outputs=N``, ``future[i]`` is the future of the i-th value returned, and with
            ``outputs=["left", "right"]`` ``future["left"]`` that of the value with this name.

        Raises:
            TypeError: an argument is missing or too many; nothing was submitted.
            SerializationError: the function or an argument cannot travel; nothing was submitted.
            ConfigError: a faulty option, or a name that is no UTF-8 text.
            LocalProtocolError: the mesh is closed.
        """
        if isinstance(function, (Call, Program)):
            if args or kwargs:
                raise LocalProtocolError(why_no_more(function, kwargs))
            return self.submit_task(function)
        chosen = kwargs and take_options(function, len(args), kwargs)
        return (Submitter(self, chosen) if chosen else self._plain).call(function, args, kwargs)

    def options(self, **options: Any) -> Submitter[F]:
        """Return an object whose `submit`, `map` and `imap` use these options and pass on all their keywords.

        ::

            mesh.options(retries=2, name="export").submit(export, rows, name="march")

        Args:
            options: see :func:`swarm.task`.

        Raises:
            ConfigError: an unknown option, or a faulty value.
        """
        return Submitter(self, options)

    def submit_task(self, task: Call | Program) -> F:
        """Submit what :func:`swarm.task` or :func:`swarm.program` made; as :meth:`submit`."""
        return self.add_work(JobBuilder.add_task, task)

    def map(self, function: Callable[..., Any], /, *iterables: Iterable[Any], **options: Any) -> list[F]:
        """Submit one call for each item and return the futures in order.

        Work starts while a generator is still producing items. For endless input see :meth:`imap`.
        Behind the first 1,000 items, short calls travel in ranges; each keeps its own future.

        Args:
            function: called with one item of each iterable; stops at the shortest.
            iterables: the arguments.
            options: as for :meth:`submit`; they hold for every call. A keyword that the function declares
                goes to it.

        Raises:
            TypeError: the function takes another number of arguments.
            SerializationError: the function or an item cannot travel; items before it were submitted.
        """
        submitter, kwargs = self._for_each(function, len(iterables), options)
        return submitter.map(function, *iterables, **kwargs)

    def _for_each(
        self, function: Callable[..., Any], given: int, keywords: dict[str, Any]
    ) -> tuple[Submitter[F], dict[str, Any]]:
        """Split the keywords of a map: what the function does not declare has to be an option."""
        called = function.function if isinstance(function, Preset) else function
        declared = open_parameters(called, given) if keywords else set()
        kwargs = {key: keywords.pop(key) for key in list(keywords) if key in declared}
        return Submitter(self, keywords), kwargs

    def map_with(
        self, function: Callable[..., Any], iterables: tuple[Iterable[Any], ...], options: Mapping[str, Any]
    ) -> list[F]:
        """Do what :meth:`map` does, with a mapping of nothing but options."""
        return Submitter(self, options).map(function, *iterables)

    def put(self, value: object) -> F:
        """Bring a value into the mesh once, for many tasks to use, and return its future.

        Raises:
            SerializationError: it cannot travel.
        """
        return self.add_work(JobBuilder.add_value, value)

    @property
    def spawner(self) -> Spawner:
        """Starts processes and actors; only the sync face has one."""
        raise LocalProtocolError(
            "start processes and actors with swarm.connect(); their futures can be awaited"
        )

    def wake(self) -> None:
        """Have what was added sent soon; the jobs call this themselves."""
        self.engine.wake()

    @abstractmethod
    def make_future(self, job: ClientJob, task: int, output: int) -> BaseFuture[Any]:
        """Return a future of this face."""

    @abstractmethod
    def in_session(self, function: Callable[[], object]) -> None:
        """Have a function called where the session lives."""

    @abstractmethod
    def results_of(
        self, start: Start[Any], iterables: tuple[Any, ...], ordered: bool, in_flight: int | None
    ) -> Any:
        """Return the iterator of `imap` of this face."""

    def call_back(self, function: Callable[[], object], is_later: bool = False) -> None:
        """Call a function of the user's; a face with a thread for the session calls it in another one."""
        function()

    def is_running(self, job: FutureSource, task: int) -> bool:
        """Ask the mesh whether a node has a task (sync face)."""
        raise LocalProtocolError("await mesh.info(future) to learn how a task of a trio mesh stands")

    def want_output(self, job: ClientJob) -> None:
        """Have what a job's tasks say sent here from now on."""
        self.engine.want_output(job)

    def node_name(self, node: bytes) -> str:
        """Return the name of a node of the mesh."""
        return self.engine.session.name_of(node)

    @abstractmethod
    def fetch_blocking(self, job: FutureSource, task: int, output: int, timeout: float | None) -> bytes:
        """Return the bytes of a large result (sync face)."""

    async def fetch(self, job: FutureSource, task: int, output: int) -> bytes:
        """Return the bytes of a large result."""
        output += GATHERED if job.is_sliced(task) else 0
        nearby = job.siblings_of(task) if isinstance(job, ClientJob) else []
        data, _ = await self.engine.results.fetch(job.job, task, output, nearby)
        return data

    async def keep_results(self, job: ClientJob) -> None:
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
                        future.supply(output, await self.fetch(job, future.task, future.output))

    def add_work(self, add: Callable[..., Any], *arguments: Any) -> F:
        """Add something to the session's job, or to the next one where a script does not repeat itself.

        `add` is called with the job's builder and the arguments, and returns the future.
        """
        while True:
            job = self._interactive_job()
            try:
                future: F = add(job.builder, *arguments)
            except Diverged:
                with self._lock:
                    if self._session_job is job:
                        self._session_job = self._next_session_job(job)
            else:
                return future

    def _interactive_job(self) -> ClientJob:
        job = self._session_job
        if job is not None and not self._is_closing:
            return job
        with self._lock:
            if self._is_closing:
                raise LocalProtocolError(CLOSED)
            job = self._session_job
            if job is None:
                job = self._session_job = self._next_session_job(None)
        return job

    def _next_session_job(self, before: ClientJob | None) -> ClientJob:
        """Start a job of the session.

        Args:
            before: the one in which a script found no more of what it submits; None for the first job.
        """
        assert before is None, "only scripts inside the mesh have several jobs in a session"
        job = new_job(self, self._job_name, is_session=True, more=caller())
        self._start_job(job)
        return job

    def allow_groups(self, job: ClientJob) -> None:
        """Let a job use groups and slices unasked, while the whole mesh knows them."""
        job.builder.mesh_level = lambda: self.engine.session.mesh_level

    def _start_job(self, job: ClientJob, with_output: bool = False) -> None:
        """Let the engine follow a new job; with output when somebody else shows it, or this mesh does."""
        self.allow_groups(job)
        if self.shows_output and not with_output:
            show_output(job)
        self._add_job(job, with_output or self.shows_output)

    @abstractmethod
    def _add_job(self, job: ClientJob, with_output: bool) -> None:
        """Give a new job to the engine."""
