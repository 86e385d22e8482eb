"""A mesh that a program is connected to.

The session runs in a trio loop (`SessionLoop`); methods that only add work never wait for it.
"""

from __future__ import annotations

import concurrent.futures
import contextlib
import functools
import math
import operator
import os
import sys
import threading
from collections.abc import (
    Awaitable,
    Callable,
    Collection,
    Generator,
    Hashable,
    Iterable,
    Iterator,
    Mapping,
)
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple, Self, TypeVar, cast, overload

import trio

from swarm.client.callback_thread import CallbackThread
from swarm.client.connection.engine import Engine
from swarm.client.connection.idempotency import name_work
from swarm.client.connection.locate import find_reach
from swarm.client.connection.session import Session
from swarm.client.connection.session_loop import SessionLoop
from swarm.client.connection.transport import NetTransport
from swarm.client.console.task_output import is_shown
from swarm.client.executor import Executor
from swarm.client.graph_job import GraphJob
from swarm.client.graph_requests import Calls, GraphRequest, read_request
from swarm.client.in_script.graph_watch import GraphWatch
from swarm.client.in_script.mesh_rounds import MeshRounds
from swarm.client.inference.following import Following
from swarm.client.inference.settings import Settings
from swarm.client.jobs import futures
from swarm.client.jobs.building.builder import JobBuilder
from swarm.client.jobs.building.nested_tasks import asks_for_reuse
from swarm.client.jobs.collector import without_collector
from swarm.client.jobs.future_source import FutureSource
from swarm.client.jobs.futures import Future
from swarm.client.jobs.graph_plans import GraphPlan
from swarm.client.jobs.graphs import add_graph, new_job
from swarm.client.jobs.job import ClientJob
from swarm.client.jobs.maps.window import Window, in_flight_for
from swarm.client.jobs.open_job import OpenJob
from swarm.client.jobs.reruns import caller, script_folder, script_job
from swarm.client.jobs.shared_futures import Loans, share
from swarm.client.jobs.shown_output import show_output
from swarm.client.management.futures import cancel_task, task_row
from swarm.client.processes.desk import Desk
from swarm.client.processes.handles import ActorHandle
from swarm.client.processes.mailbox import Site, open_sites, process_box
from swarm.client.processes.process import Process, ask
from swarm.client.processes.spawner import Spawner
from swarm.client.progress import Progress
from swarm.client.reuse.forcing import forced_nodes
from swarm.client.session_folder import INHERIT, SessionFolder, WorkspaceOption
from swarm.client.session_jobs import CLOSED, SessionJobs
from swarm.client.specs.pickling.snapshots import running_in
from swarm.client.specs.sendable import checked_text, readable
from swarm.client.specs.sent_code import modules_of
from swarm.client.specs.shared_future import SharedFuture
from swarm.client.specs.signatures import open_parameters
from swarm.client.specs.signing import SigningKey, chosen_key
from swarm.client.specs.tasks import Call, Preset, Program, take_options, why_no_more
from swarm.client.state.job_rules import JobRules
from swarm.client.submitter import Start, Submitter
from swarm.client.waiting import futures_in, wait_for_some
from swarm.core.errors import (
    ConfigError,
    ConnectionLost,
    GraphError,
    LocalProtocolError,
    SerializationError,
    SwarmError,
)
from swarm.core.ids import GATHERED, JOB_ID_SIZE, Address, JobId, parse_short, short
from swarm.exec.ipc.environment import described
from swarm.exec.ipc.variables import IN_PROCESS_VARIABLE, RECORDS_VARIABLE
from swarm.exec.runtime.current import current
from swarm.exec.runtime.progress_reporting import step_aside
from swarm.exec.runtime.this_task import is_in_task, this_task
from swarm.home.gaps import warn_of_gaps
from swarm.serialization.sent_modules import SentModules
from swarm.serialization.serialize import leave_out_folder
from swarm.wire.job_part import ALONE
from swarm.wire.messages import AUXILIARY

if TYPE_CHECKING:
    from swarm.client.management.handle import JobHandle
    from swarm.client.management.info import JobInfo
    from swarm.client.management.node_caches import NodeCaches
    from swarm.client.reuse.graph_reuse import GraphReuse
    from swarm.client.specs.own_folder import OwnFolder
    from swarm.client.specs.parts import Data
    from swarm.client.specs.workspaces import SessionFiles

T = TypeVar("T")

_making_files = threading.Lock()
_opening = threading.Lock()
open_meshes: Final[list[Mesh]] = []
"""The meshes that are open in this process, the newest last."""


class _Submission(NamedTuple):
    """The arguments of `Mesh.run_graph` that concern the mesh."""

    priority: int
    id: str | None
    reuse: bool
    dry_run: bool
    detach: bool
    is_of_calls: bool

    def is_judged(self) -> bool:
        """Return that of its `Sharing`."""
        return not (self.detach or self.id is not None or self.is_of_calls)


class Mesh:
    """A connected mesh; made by :func:`connect` and :func:`swarm.local`.

    As a context manager it is closed at the end: after a normal end it waits for everything that was
    submitted, after an exception it cancels what is left. The end of the program does the same.

    Attributes:
        engine: keeps the session connected.
        name: what the mesh is called.
        environment: of tasks that name none; see `TaskOptions`.
        following: adds the packages and modules that tasks import to their environments.
        desk: answers what tasks ask of this program.
        has_folder: whether tasks see the program's folder, and their files return to it.
        has_explicit_workspace: whether the program has asked for that, so that it holds for Dask and joblib.
        is_embedded: whether all its nodes run on this host for this program, as after `swarm.local`.
        shows_output: whether what tasks print appears on stderr; see `swarm.client.console.task_output`.
        signing_key: signs what is submitted, None for unsigned work.
        digest_key: under which nodes digest the large values of its functions.
        task_defaults: the options that the project gives to tasks which do not say theirs.
    """

    def __init__(self, transport: NetTransport, addresses: list[Address], name: str, job_name: str) -> None:
        self.name: Final = name
        self.environment = b""
        self.shows_output = self.is_private = self.is_embedded = self.has_folder = False
        self.has_explicit_workspace = False
        self.signing_key: SigningKey | None = None
        self.digest_key = transport.reach.credentials.digest_key
        self.engine: Final = Engine(Session(), transport, addresses, name)
        session = self.engine.session
        self.shell_settings: Settings | None = Settings(lambda: session.is_mesh_utc, self.engine.local_nodes)
        self.following: Final = Following(
            self.engine.session,
            lambda: (
                transport.reach.credentials,
                self.engine.addresses(),
                self.signing_key.id if self.signing_key else "",
            ),
            lambda: self.desk.handlers,
        )
        self.on_close: list[Callable[[bool], object]] = []
        self._once: dict[JobId, GraphJob] = {}
        self._naming = threading.Lock()  # one thread at a time asks whether a job of some name is there
        self.task_defaults: Mapping[str, Any] = {}
        self._plain = Submitter(self, {})
        self._loans = Loans(self, self.engine)
        self._site = Site(lambda: (transport.reach, self.engine.addresses()))
        self.desk: Final = Desk(self._site)
        self._transport = transport
        self._files: SessionFiles | None = None
        self._own_folder: OwnFolder | None = None
        self._folder = SessionFolder(INHERIT)
        self._spawner = Spawner(self, self._site)
        self._callbacks = CallbackThread()
        self._loop = SessionLoop(self.engine)
        self._jobs: Final = SessionJobs(
            self, self.engine, self._loop, readable(job_name), lambda: self.is_private
        )

    def open(self) -> Self:
        """Connect.

        Raises:
            ConnectFailed: no node can be reached.
        """
        self._jobs.script = script_job()
        if self._jobs.script:  # before anything is pickled: a map pickles its function before it has a job
            leave_out_folder(script_folder())
        current.own_work.has_connected = True
        self._loop.start()
        open_meshes.append(self)
        if not self.is_private:
            open_sites.append(self._site)
        return self

    async def serve(self, task_status: trio.TaskStatus[None]) -> None:
        """Connect, and run the session in the caller's event loop until cancelled; for `swarm.aio`."""
        self.is_private = current.own_work.has_connected = True
        open_meshes.append(self)
        try:
            await self._loop.run(task_status=task_status)
        finally:
            open_meshes.remove(self)

    def use_environment(self, environment: Mapping[str, Any] | None) -> None:
        """Run what is submitted from now on in an environment, unless it names one.

        A script inside the mesh goes on with the one that it was submitted with, and so do its tasks.

        Args:
            environment: see `swarm.client.specs.environments`; its folders are read now.

        Raises:
            ConfigError: names the faulty value.
        """
        self._folder.use(environment)
        self.environment = self._folder.environment
        self.has_folder = self._folder.has_folder
        self.has_explicit_workspace = self.has_folder and not self._folder.is_implicit
        self._own_folder = self._folder.own

    def use_workspace(self, workspace: WorkspaceOption, environment: Mapping[str, Any] | None) -> None:
        """Take those two arguments of :func:`connect`, before anything is submitted."""
        self._folder = SessionFolder(workspace, environment)
        self._jobs.prepare = self._folder.take_files_of
        self._jobs.check = self._folder.refuse_missed_changes
        self.task_defaults = self._folder.project.task_defaults
        self._plain = Submitter(self, {})
        self.use_environment(environment)

    def environment_for(self, workspace: object) -> dict[str, Any] | None:
        """Return the environment of calls with their own option `workspace`, None if it is the mesh's."""
        return self._folder.for_calls(workspace)

    def process_environment(self, is_lasting: bool) -> bytes:
        """Return that of a process which is started now; one that `is_lasting` outlives this program."""
        self._follow_folder()
        return self._folder.for_process(is_lasting)

    def folder_as_now(self) -> contextlib.AbstractContextManager[None]:
        """Return a block whose tasks see the folder as it is now."""
        self._follow_folder()
        return self._folder.as_now()

    def _follow_folder(self) -> None:
        """Give the work that is submitted next the current folder, which the program may have changed."""
        if self._folder.follows and (environment := self._folder.current()) is not self.environment:
            self.environment = self._folder.environment = environment
            self._jobs.current().builder.setup.use_environment(environment)

    def _folder_layers(self, environment: bytes) -> list[Data]:
        """Return what this script or task has written, for a task that is submitted now."""
        return self._own_folder.layers_for(environment) if self._own_folder else []

    def submit(
        self, function: Callable[..., Any] | Call | Program, /, *args: Any, **kwargs: Any
    ) -> Future[Any]:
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

    def options(self, **options: Any) -> Submitter:
        """Return an object whose `submit`, `map` and `imap` use these options and pass on all their keywords.

        ::

            mesh.options(retries=2, name="export").submit(export, rows, name="march")

        Args:
            options: see :func:`swarm.task`.

        Raises:
            ConfigError: an unknown option, or a faulty value.
        """
        return Submitter(self, options)

    def submit_task(self, task: Call | Program) -> Future[Any]:
        """Submit what :func:`swarm.task` or :func:`swarm.program` made; as :meth:`submit`."""
        if self.task_defaults or asks_for_reuse(task):
            return self._plain.submit_built(task, (), {})
        return self.add_work(JobBuilder.add_task, task)

    def submit_reusing(self, tasks: list[Call | Program]) -> list[Future[Any]]:
        """Submit some tasks as a graph, which may take earlier results, and return their futures."""
        if not tasks:
            return []
        is_asked = tasks[0].options.reuse_s > 0  # else only some tasks in their arguments ask
        run = self.run_graph(Calls(tasks), on_error="continue", reuse=is_asked)
        self._jobs.of_calls.add(run.job)
        return [run.futures[run.job.builder.graph.aliases[task][0]] for task in tasks]

    def map(
        self, function: Callable[..., Any], /, *iterables: Iterable[Any], **options: Any
    ) -> list[Future[Any]]:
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
        submitter, kwargs = self.for_each(function, len(iterables), options)
        return submitter.map(function, *iterables, **kwargs)

    def for_each(
        self, function: Callable[..., Any], given: int, keywords: dict[str, Any]
    ) -> tuple[Submitter, dict[str, Any]]:
        """Split the keywords of a map: what the function does not declare has to be an option."""
        called = function.function if isinstance(function, Preset) else function
        declared = open_parameters(called, given) if keywords else set()
        kwargs = {key: keywords.pop(key) for key in list(keywords) if key in declared}
        return Submitter(self, keywords), kwargs

    def put(self, value: object) -> Future[Any]:
        """Bring a value into the mesh once, for many tasks to use, and return its future.

        Raises:
            SerializationError: it cannot travel.
        """
        return self.add_work(JobBuilder.add_value, value)

    def run_graph(
        self,
        graph: object,
        *,
        name: str = "",
        keep: Iterable[Hashable] = (),
        targets: Iterable[Hashable] | None = None,
        on_error: str = "",
        priority: int = 0,
        id: str | None = None,  # noqa: A002 - what the command line calls it
        reuse: bool | str | None = None,
        rerun: Iterable[Hashable] = (),
        dry_run: bool = False,
        detach: bool = False,
        in_process: bool = False,
        **defaults: Any,
    ) -> GraphJob:
        """Submit a graph as a job of its own and return it. Closing the mesh waits for it.

        Args:
            graph: a networkx.DiGraph whose nodes have the attribute "task", a workflow as a mapping, or
                the path of a JSON or TOML file; see `swarm.client.jobs.graphs`. Or a task, or a list of
                tasks, with others in their arguments: then a task, or its function's name, stands for a node.
            name: of the job, for people; by default that of the graph or its file.
            keep: nodes whose results are wanted besides those of the sinks.
            targets: run only these nodes, those in `keep`, and their ancestors. They stand for the sinks.
            on_error: "fail" ends the job at the first failed task, "continue" only what needs it. The
                default is "fail", but "continue" with `allow_failure`.
            priority: higher goes first.
            id: any word. The same work under the same word is one job, however often and through whichever
                node it is submitted, also with ``swarm submit --id``, and after it has ended or was
                cancelled; other work under that word, or other nodes in `keep`, are another job. None for a
                new job each time.
            reuse: take the results of unchanged tasks from this user's earlier graphs in this folder. A
                duration is also the default of the task option. By default as ``[tool.swarm]`` says.
            rerun: nodes that run in any case, or patterns with ``*`` and ``?``. It implies `reuse`.
            dry_run: print what would run with `reuse`, and why. The job is not submitted, and has no results.
            detach: it goes on without this program, and closing waits only until the mesh has it. Like one
                with an `id`, it cannot fetch files later. `swarm results` saves its files.
            in_process: run all tasks in this process, one after another, before this returns.
            defaults: options (cpus, memory, retries, …) of nodes that do not say theirs.

        Raises:
            GraphError: a cycle, an unknown dependency or too many tasks; the nodes are named and nothing
                is submitted.
            ConfigError: a faulty option, or an id that is no word.
            SerializationError: something in it cannot travel, and it is detached or has an id.
        """
        if reuse is None:
            reuse = id is None and self._folder.project.reuse
        options = {**self.task_defaults, **defaults, **({"reuse": reuse} if isinstance(reuse, str) else {})}
        how = _Submission(priority, id, bool(reuse), dry_run, detach, isinstance(graph, Calls))
        try:
            request = read_request(
                graph, name, keep, targets, on_error, options, in_process or how.is_judged(), rerun
            )
            if in_process and not dry_run:
                from swarm.client.process_mesh import run_in_process  # few programs ask for it

                return self._jobs.take_graph(run_in_process(self, request), False, [])
            request.run.nodes = MeshRounds(
                self, request.run, functools.partial(self._start_round, request, how)
            )
            may_stay = how.is_judged() and not dry_run
            if not (may_stay and request.run.is_known_to_need_script()):
                with contextlib.suppress(*[SerializationError] * may_stay):
                    return self._submit_graph(request, how)
            return self._begin_in_script(request, how)
        except GraphError as error:  # the fault is in the graph, so swarm's own frames would only bury it
            error.__traceback__ = None
            raise

    def _submit_graph(self, request: GraphRequest, how: _Submission) -> GraphJob:
        """Submit a whole graph as one job."""
        run, plan = request.run, request.run.sharing.submitted_plan
        rules = run.rules(is_checked=not how.is_of_calls)
        job, kept, reusing = self._built_graph(request, how, plan, rules)
        job.watch = watch = GraphWatch(job, rules, plan.graph)
        run.open(job, kept, watch)
        if not self._loop.has_thread:
            run.go_on_unasked()
        origins = cast("list[str]", job.meta.get("origins", []))  # a job with an id does not keep them
        if how.id is not None:
            name_work(job, how.id, request.keep)
            with self._naming:
                if job.job not in self._once:
                    self.start_job(job)
                    self._once[job.job] = GraphJob(self, job, kept)
            return self._jobs.take_graph(self._once[job.job], how.detach, origins)
        if reusing is not None:
            reusing.prepare([future.index for future in kept.values() if not future.done()])
        if how.dry_run:
            job.fail(GraphError("a dry run has no results; leave out dry_run=True"))
            return GraphJob(self, job, kept)
        self._jobs.start_graph(job)
        return self._jobs.take_graph(GraphJob(self, job, kept), how.detach, origins)

    def _begin_in_script(self, request: GraphRequest, how: _Submission) -> GraphJob:
        """Run a graph of which some tasks are known to need this process."""
        from swarm.client.script_jobs import fill_job  # most graphs never need it

        job = new_job(self, request.name, is_session=False, on_error=request.on_error, priority=how.priority)
        job.builder.graph.aliases = request.aliases
        graph = GraphJob(self, job, fill_job(job, request.run, request.keep))
        self._jobs.take_graph(graph, False, [])
        if self._loop.has_thread:
            request.run.go_on(None)
        else:
            request.run.go_on_unasked()
        return graph

    def _start_round(
        self, request: GraphRequest, how: _Submission, plan: GraphPlan, keep: list[Any], rules: JobRules
    ) -> GraphWatch:
        """Submit some units of a graph as a job."""
        names = {task.key: task.name() for task in request.run.sharing.plan.tasks}
        forced = set(forced_nodes(request.forced, names)) if request.forced else set()
        units: list[Any] = list(plan.graph)
        part = request._replace(
            on_error=str(request.run.job.meta["on_error"]),
            keep=keep,
            forced=[unit for unit in units if unit.node.key in forced],
            defaults={},
            aliases={},
        )
        how = how._replace(id=None, detach=False, reuse=how.reuse or bool(request.forced))
        job, kept, reusing = self._built_graph(part, how, plan, rules)
        job.watch = watch = GraphWatch(
            job, rules, plan.graph, operator.attrgetter("node.key"), is_driven=True
        )
        if reusing is not None:
            reusing.prepare([future.index for future in kept.values()])
        self._jobs.start_graph(job)
        return watch

    def _built_graph(
        self, request: GraphRequest, how: _Submission, plan: GraphPlan, rules: JobRules
    ) -> tuple[ClientJob, dict[Hashable, Future[Any]], GraphReuse | None]:
        """Return a job with the tasks of a plan, the futures that it keeps, and what it can reuse."""
        self._follow_folder()
        is_alone = how.detach or how.id is not None
        if is_alone:
            self._prepare_to_leave(how.detach)
        more = {ALONE: True} if is_alone else caller()
        job = new_job(
            self, request.name, is_session=False, on_error=request.on_error, priority=how.priority, more=more
        )
        job.is_detached = is_alone
        job.is_graph = True
        job.is_of_calls = how.is_of_calls
        job.builder.graph.aliases = request.aliases
        job.builder.setup.is_named = how.id is not None
        if variables := self._new_variables():
            from swarm.client.specs.environments import with_variables  # few programs set one

            setup = job.builder.setup
            setup.use_environment(with_variables(setup.environment, variables, job))
        self.following.may_leave = True
        reusing = self._begin_graph(job, how.reuse, request.forced, how.dry_run)
        with without_collector(), reusing.pickling if reusing else _pickling_of(job):
            kept = self._add_graph(job, plan, request.keep, request.defaults, rules)
        job.table.pin([future.index for future in kept.values()])  # the job outlives its handle
        return job, kept, reusing

    def _new_variables(self) -> dict[str, str]:
        """Return the environment variables that a graph gets besides those of `shell_settings`."""
        return {}

    def _add_graph(
        self,
        job: ClientJob,
        plan: GraphPlan,
        keep: list[Hashable],
        defaults: Mapping[str, Any],
        rules: JobRules,
    ) -> dict[Hashable, Future[Any]]:
        if not self.environment:
            return add_graph(job, plan, keep, defaults, None, rules)
        from swarm.client.steps.passing import add_graph_with_files  # it needs a workspace

        if not job.builder.setup.is_named and any(task.fans_out() for task in plan.tasks):
            self.allow_groups(job)  # each task behind a fan-out needs all its items
        return add_graph_with_files(self, job, self._own_folder, plan, keep, defaults, rules)

    def _prepare_to_leave(self, detach: bool) -> None:
        """Let a graph that cannot ask this program for files take them along."""
        from swarm.client.specs.environments import take_files_along  # most commands need none of it

        if detach and self.is_embedded:
            raise ConfigError("the nodes of swarm.local() end with it; for detach=True, use swarm.connect()")
        take_files_along(self.environment)

    def _begin_graph(
        self, job: ClientJob, reuse: bool, forced: list[Hashable], dry_run: bool
    ) -> GraphReuse | None:
        """Prepare the empty job of a graph; return what gives it earlier results, if it may have any."""
        is_asked = reuse or dry_run or bool(forced)
        if job.builder.setup.is_named:  # its id follows from its content, on any mesh
            if is_asked:
                raise ConfigError(
                    "id= returns the earlier job as a whole; leave out id, or reuse, rerun and dry_run"
                )
            return None
        if not self._jobs.script:  # whose graphs are the same in each attempt
            self.allow_groups(job)
        is_recorded = RECORDS_VARIABLE in os.environ if is_in_task() else self.has_folder
        if not (is_asked or self._jobs.script or is_recorded):
            return None
        from swarm.client.reuse.graph_reuse import GraphReuse  # only graphs need it

        return GraphReuse(self, job, self._jobs.script, is_asked, forced, dry_run)

    def open_job(
        self,
        name: str,
        *,
        in_order: bool = False,
        fail_fast: bool = False,
        detached: bool = False,
        owner: str = "",
        auxiliary: bool = False,
        workspace: bool = True,
    ) -> OpenJob:
        """Return a new job for tasks and values that are cancelled and freed together.

        It ends with this mesh at the latest, unless it is detached.

        Args:
            name: of the job, for people.
            in_order: of the tasks that are ready, the one that was submitted first starts first; by default
                the one with the longest path to the end of the job does.
            fail_fast: the first task that fails cancels all others.
            detached: it goes on without this client, as a graph does. Closing it, or the mesh, waits only
                until the mesh has all its tasks; only its own ``close(cancel=True)`` cancels it.
            owner: the id of another job. This one then goes on without this client, and after the function
                that opens it has ended, until the owner ends. It is still cancelled with that function.
            auxiliary: the program can do the work without the mesh. The job then expires 3 s after its
                client has gone, and nothing is printed about its waits or errors.
            workspace: False keeps the workspace that this connection has made from its tasks.

        Raises:
            LocalProtocolError: the mesh is closed.
        """
        more = {**({} if detached else caller()), "in_order": in_order}
        if owner:
            more["owner"] = parse_short(owner, JOB_ID_SIZE)
        elif not detached and (script := script_job()):
            more["parent"] = script
        if auxiliary:
            more[AUXILIARY] = True
        on_error = "fail" if fail_fast else "continue"
        self.following.may_leave |= detached
        self._follow_folder()
        job = new_job(self, name, is_session=not detached, on_error=on_error, more=more)
        if not workspace:
            job.builder.setup.use_environment(self._folder.without_saving())
            job.builder.files.leave_folder()
        elif not (detached or owner or auxiliary):
            self._folder.take_files_of(job)
        return self._jobs.open(job)

    def share(self, future: concurrent.futures.Future[Any]) -> SharedFuture:
        """Return a future in a form that can be pickled, without waiting for it; see :meth:`borrow`.

        Its result is kept until its job ends, unless it is known already and has at most 4 KiB.

        Args:
            future: of a task, of an actor's method, or any other `concurrent.futures.Future`.
        """
        return share(future, self._jobs.current())

    def borrow(self, shared: SharedFuture) -> Future[Any]:
        """Return the future that this or another client has shared.

        Its `result` raises `Refused` if the job that it belongs to has ended without the result, or has
        expired. Its `cancel` leaves the task alone; :meth:`cancel` does not.
        """
        return self._loans.borrow(shared)

    def cancel(self, future: Future[Any]) -> None:
        """Cancel a task together with the tasks that need it; nothing happens if it has ended.

        Raises:
            ConnectionLost: no node of the mesh answers any more.
        """
        cancel_task(self, future)

    @property
    def spawner(self) -> Spawner:
        """Starts processes and actors."""
        if not self._loop.has_thread and self._site not in open_sites and not self._jobs.is_closing:
            open_sites.append(self._site)  # under `swarm.aio`, channels use this mesh from now on
        return self._spawner

    def spawn(self, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Process:
        """Start `function(*args, **kwargs)` as a long-lived process with a pid, and return it.

        It takes 1/16 of a core, starts as soon as a node has room, and is killed when this mesh is closed.
        Choose otherwise with :meth:`options`.

        Raises:
            NoCapacity: no node could ever run it.
            NameTaken: a living process has its name.
            SerializationError: the function or an argument cannot travel.
        """
        return self.spawner.spawn({}, function, args, kwargs)

    def try_spawn(self, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Process:
        """Do what :meth:`spawn` does, but raise `NoCapacity` when no node has room for it now."""
        return self.spawner.spawn({}, function, args, kwargs, must_fit_now=True)

    def actor(self, kind: type, /, *args: Any, **kwargs: Any) -> ActorHandle:
        """Start a process that holds `kind(*args, **kwargs)`, and return a handle to call its methods.

        It reserves no core, does not restart, and ends when this mesh is closed. Choose otherwise with
        :meth:`options`. Raises as :meth:`spawn`; an error of the constructor is raised by the calls.
        """
        return self.spawner.actor({}, kind, args, kwargs)

    def get_actor(self, name: str, namespace: str = "") -> ActorHandle:
        """Return a handle of the living actor with this name; `UnknownActor` when there is none."""
        return self.spawner.get_actor(name, namespace)

    def process(self, which: object, namespace: str = "") -> Process:
        """Return any process or actor of the mesh by its pid, handle or name; else raise `UnknownActor`."""
        return self.spawner.process(which, namespace)

    def processes(self) -> list[dict[str, Any]]:
        """Return one mapping for each process and actor, as `swarm actors --all --json` shows them."""
        return list(ask(self, "processes", {}))

    def kill(self, which: object, restart: bool = False, namespace: str = "") -> None:
        """End an actor or a process, named as for :meth:`process`; its open calls raise `ActorDied`.

        With `restart` it crashes instead, and starts again if `max_restarts` allows that.
        """
        self.spawner.kill(which, namespace, restart)

    def in_callers_folder(self, environment: bytes = b"") -> contextlib.AbstractContextManager[None]:
        """Return a block whose calls run in the present current directory, as those of a process pool do.

        On an embedded mesh without a `working_dir` they run in the very folder. In a workspace, they see the
        files as they are now. `environment` is theirs, if it is not the mesh's.
        """
        self._follow_folder()
        folder = ""
        given = described(environment or (self._folder.bare if self.is_embedded else self.environment))
        if given.workspace:
            from swarm.client.specs.environments import seeing, workspace_of

            workspace = workspace_of(given.packed())
            return running_in("") if workspace is None else seeing(workspace, workspace.refresh())
        if self.is_embedded and not given.working_dir:
            with contextlib.suppress(OSError):  # it was deleted
                folder = os.getcwd()  # noqa: PTH109 - quicker
        return running_in(folder)

    def get_executor(self, max_workers: int | None = None) -> Executor:
        """Return a `concurrent.futures.Executor` that runs calls on this mesh and reserves no keywords.

        Shutting it down leaves the mesh open. Closing the mesh shuts it down first.

        Args:
            max_workers: how many calls may run at once; None for as many as the mesh has slots.

        Raises:
            ValueError: `max_workers` is less than 1.
            LocalProtocolError: the mesh is closed.
        """
        if self._jobs.is_closing:
            raise LocalProtocolError(CLOSED)
        return Executor(self, max_workers)

    def imap(
        self,
        function: Callable[..., Any],
        /,
        *iterables: Iterable[Any],
        ordered: bool = True,
        in_flight: int | None = None,
        **options: Any,
    ) -> Generator[Any, None, None]:
        """Yield the result of a call for each item, taking only as much input as keeps the mesh busy.

        The input may be endless. What is in flight is cancelled when the iterator is closed or dropped.

        Args:
            function, iterables, options: as for :meth:`map`.
            ordered: yield in the order of the input; else as the tasks end.
            in_flight: how many calls may be submitted and not yet yielded. By default 4 for each slot of the
                mesh, at least 32.

        Raises:
            TaskError: a task has failed; raised in the place of its result, and ends the iteration.
        """
        submitter, kwargs = self.for_each(function, len(iterables), options)
        results = submitter.imap(function, *iterables, ordered=ordered, in_flight=in_flight, **kwargs)
        return cast("Generator[Any, None, None]", results)

    def results_of(
        self, start: Start, iterables: tuple[Any, ...], ordered: bool, in_flight: int | None
    ) -> Generator[Any, None, None]:
        """Return the iterator of :meth:`imap`."""
        rows, changed = zip(*iterables, strict=False), threading.Event()
        window = Window(in_flight or in_flight_for(self.slots()), ordered, changed.set)
        try:
            while not window.is_over():
                if (future := window.take()) is not None:
                    yield future.result()
                if window.has_room():
                    try:
                        window.add(start(next(rows)))
                    except Exception as error:  # the results before it come first
                        window.end = error
                elif future is None:
                    step_aside()
                    changed.wait()
                    changed.clear()
        finally:
            window.cancel()

    def status(self) -> dict[str, Any]:
        """Return what the attached node says about itself and the mesh."""
        return dict(self.call("status"))

    def nodes(self) -> list[dict[str, Any]]:
        """Return one mapping for each member of the mesh. Members with one name are called NAME-ID."""
        return list(self.call("nodes"))

    def slots(self) -> int:
        """Return how many tasks of one core the living nodes can run at once."""
        return sum([math.ceil(node["slots"] or 0) for node in self.nodes() if node["state"] == "alive"])

    def jobs(self) -> list[dict[str, Any]]:
        """Return one mapping for each job that the mesh knows."""
        return list(self.call("jobs"))

    def list_jobs(self) -> list[JobInfo]:
        """Return the jobs that `swarm jobs` lists, oldest first; raises as :meth:`call`."""
        from swarm.client.management.handle import list_jobs

        return list_jobs(self)

    def get_job(self, id: str) -> JobHandle:  # noqa: A002 - as in `run_graph`
        """Return a job that any client has submitted, to read, save, retry or cancel it.

        Args:
            id: as `swarm jobs` shows it, or its beginning.

        Raises:
            Refused: no job has that id, or several begin so.
            ConfigError: it is no text.
        """
        from swarm.client.management.handle import get_job

        async def wait_if_own() -> None:  # this client may have submitted it a moment ago
            for job in [job for job in self.engine.unaccepted_jobs() if short(job.job) == id]:
                await self.engine.wait_accepted(job)

        self.run_trio(wait_if_own)
        return get_job(self, id)

    def info(self, future: Future[Any]) -> dict[str, Any]:
        """Return what the mesh knows about the run of a task.

        Returns:
            ``state``, ``node``, ``attempts``, ``duration_s``, ``error``, in ``why`` the reason why it waits
            or ran where it did, and in ``notes`` the lines that the task noted (:func:`swarm.this_task`).

        Raises:
            Refused: the mesh does not know the job yet, or has forgotten it.
        """
        return task_row(self, future)

    def call(self, op: str, args: Mapping[str, object] | None = None, timeout: float | None = None) -> Any:
        """Return the mesh's answer to a question of the session protocol; warns if it may be incomplete.

        Raises:
            Refused: the mesh says no.
            ConnectionLost: no node of the mesh answers any more.
            TimeoutError: no answer in time.
        """
        gaps: dict[str, object] = {}
        try:
            return self.run_trio(lambda: self.engine.call(op, dict(args or {}), gaps), timeout)
        finally:
            if op != "submitted":  # a script only submits again what it does not find
                warn_of_gaps(gaps)

    def as_completed(self, given: Iterable[Future[T]], timeout: float | None = None) -> Iterator[Future[T]]:
        """Yield futures as they end; see :func:`swarm.client.jobs.futures.as_completed`."""
        everything = list(dict.fromkeys(given))
        progress, completed = Progress(everything), futures.as_completed(everything, timeout)
        del given, everything  # they would hold the results that were yielded
        with progress:
            for future in completed:
                progress.pause(future)
                yield future

    @overload
    def wait(
        self,
        given: Iterable[Future[Any]],
        timeout: float | None = None,
        return_when: str = futures.ALL_COMPLETED,
    ) -> tuple[set[Future[Any]], set[Future[Any]]]: ...

    @overload
    def wait(
        self, given: Iterable[Future[T]], timeout: float | None = None, *, num_returns: int
    ) -> tuple[list[Future[T]], list[Future[T]]]: ...

    def wait(
        self,
        given: Iterable[Future[Any]],
        timeout: float | None = None,
        return_when: str = futures.ALL_COMPLETED,
        *,
        num_returns: int | None = None,
    ) -> tuple[Collection[Future[Any]], Collection[Future[Any]]]:
        """Wait for futures, for at most `timeout` seconds.

        Return lists with `num_returns` (:func:`swarm.client.waiting.wait_for_some`), else the sets (done, not
        done) of :func:`swarm.client.jobs.futures.wait`.
        """
        if num_returns is None:
            everything = list(dict.fromkeys(given))
            with Progress(everything):
                return futures.wait(everything, timeout, return_when)
        return wait_for_some(given, timeout, num_returns)

    @overload
    def get(self, given: Future[T], timeout: float | None = None) -> T: ...

    @overload
    def get(self, given: Iterable[Future[T]], timeout: float | None = None) -> list[T]: ...

    def get(self, given: Future[Any] | Iterable[Future[Any]], timeout: float | None = None) -> Any:
        """Return the value of a future, or the values of several in their order, waiting for them.

        Raises as :meth:`gather`; LocalProtocolError when something given is no future.
        """
        values = self.gather(futures_in(given, "get", concurrent.futures.Future), timeout)
        return values[0] if isinstance(given, concurrent.futures.Future) else values

    def gather(self, given: Iterable[Future[T]], timeout: float | None = None) -> list[T]:
        """Return the results of futures in order; see :func:`swarm.client.jobs.futures.gather`."""
        everything = list(given)
        with Progress(everything):
            return futures.gather(everything, timeout)

    def close(self, cancel: bool = False) -> None:
        """Wait for everything submitted (or cancel it) and end the session; harmless the second time.

        The files of graphs are saved and done callbacks have run when this returns. Results that are held can
        be read afterwards, large ones up to a bound. While another thread closes it, this waits for that one,
        or ends its waiting with `cancel`.

        Raises:
            TaskError: a graph has failed and nothing has retrieved its error, or a task whose future is gone.
            Refused: the mesh did not take a graph.
            ConnectionLost: the mesh went away while it was waited for.
        """
        try:
            if not cancel:
                self._jobs.wait_for_graphs()
            for finish in list(self.on_close):
                finish(cancel)
        except BaseException:  # an interrupt: nothing is waited for any more
            cancel = True
            raise
        finally:
            self._close(cancel)

    def _close(self, cancel: bool) -> None:
        was_closing, closer = self._jobs.begin_closing()
        if was_closing and not cancel and closer != threading.get_ident():
            if not self._callbacks.is_current():  # else the two would wait for each other
                self._loop.join()
            return
        try:
            if not was_closing and self._loop.is_running():
                self._loop.call(lambda: self._jobs.end(cancel))
                self._callbacks.drain()
            if not was_closing and not cancel and self._loop.is_running():
                self._loop.call(self._jobs.secure_results)
                self._spawner.close(cancel=False)
                self._jobs.raise_unread()
        finally:
            self._spawner.close(cancel=True)
            if self in open_meshes:
                open_meshes.remove(self)
            self._loop.stop()
            self._callbacks.drain()

    async def close_in_session(
        self, cancel: bool, in_thread: Callable[[Callable[[], object]], Awaitable[object]]
    ) -> None:
        """Do what :meth:`close` does, in the event loop of :meth:`serve`, which goes on."""
        for finish in list(self.on_close):
            await in_thread(functools.partial(finish, cancel))
        if self._jobs.begin_closing()[0] or not self._loop.is_running():
            return
        is_patient = False
        try:
            await self._jobs.end(cancel)
            if not cancel:
                await self._jobs.secure_results()
                is_patient = True
                self._jobs.raise_unread()
        finally:
            if self._site in open_sites:
                try:
                    await in_thread(functools.partial(self._spawner.close, cancel=not is_patient))
                finally:
                    self._site.close(is_patient=False)

    def _repr_html_(self) -> str:
        from swarm.client.views.displays import mesh_html

        return mesh_html(self.name, None if self._jobs.is_closing else self.call)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        try:
            if isinstance(error, SystemExit) and not error.code:  # exit code 0 says that the files are saved
                self._jobs.wait_for_graphs()
                self._jobs.raise_unread()
        finally:
            with contextlib.suppress(*([] if error is None else [SwarmError])):
                self.close(cancel=error is not None)

    def in_session(self, function: Callable[[], object]) -> None:
        """Have a function called in the session's thread, soon; of one that has ended, never."""
        self._loop.call_soon(function)

    def wake(self) -> None:
        """Have what was added sent soon; the jobs call this themselves."""
        self.engine.wake()

    def want_output(self, job: ClientJob) -> None:
        """Have what a job's tasks say sent here from now on."""
        self.engine.want_output(job)

    def node_name(self, node: bytes) -> str:
        """Return the name of a node of the mesh."""
        return self.engine.session.name_of(node)

    async def fetch(self, job: FutureSource, task: int, output: int) -> bytes:
        """Return the bytes of a large result."""
        output += GATHERED if job.is_sliced(task) else 0
        nearby = job.siblings_of(task) if isinstance(job, ClientJob) else []
        data, _ = await self.engine.results.fetch(job.job, task, output, nearby)
        return data

    def add_work(self, add: Callable[..., Any], *arguments: Any) -> Future[Any]:
        """Call `add` with the builder of the session's job and the arguments, and return its future."""
        self._follow_folder()
        return self._jobs.add_work(add, *arguments)

    def fetch_blocking(self, job: FutureSource, task: int, output: int, timeout: float | None) -> bytes:
        """Return the bytes of a large result."""
        try:
            return self.run_trio(lambda: job.fetch(task, output), timeout)
        except ConnectionLost as error:
            if not self._jobs.is_closing:
                raise
            name = job.task_name(task)
            raise ConnectionLost(
                f"the result of {name!r} stayed in the mesh; read large results before closing it"
            ) from error

    def call_back(self, function: Callable[[], object], is_later: bool = False) -> None:
        """Call a function of the user's, but never in a thread that exists for the session."""
        if is_later or self._loop.is_own_thread():
            self._callbacks.put(function)
        else:
            function()

    def is_running(self, job: FutureSource, task: int) -> bool:
        """Ask the mesh whether a node has a task."""
        try:
            return bool(
                self.call("job", {"job": job.job, "task": task})["tasks_detail"][0]["state"] == "running"
            )
        except SwarmError:  # it has not arrived there, or the session is over
            return False

    def run_trio(self, function: Callable[[], Awaitable[T]], timeout: float | None = None) -> T:
        """Run an async function in the session's thread; see `SessionLoop.call`."""
        return self._loop.call(function, timeout)

    def follow_job(self, job: ClientJob) -> None:
        """Follow a job that somebody else submitted, with its output."""
        self.in_session(lambda: self.engine.follow_job(job))

    def fetch_output(self, job: bytes, task: int, output: int) -> tuple[bytes, int]:
        """Return (bytes, encoding) of a result of any job.

        Raises:
            Refused: the mesh does not have it.
        """
        return self.run_trio(lambda: self.engine.results.fetch(job, task, output))

    def download_output(self, job: bytes, task: int, output: int, path: Path) -> None:
        """Make a new file of a result of any job; raises as :meth:`fetch_output`, and OSError."""
        self.run_trio(lambda: self.engine.results.download(job, task, output, path))

    def wait_accepted(self, job: ClientJob) -> None:
        """Wait until a complete job is on the disks of its keepers; from then on the mesh answers for it.

        Raises:
            Refused: the mesh did not take it.
            ConnectionLost: no node of the mesh answers any more.
        """
        self._loop.call(lambda: self.engine.wait_accepted(job))
        if job.error is not None:
            raise job.error

    def wait_copied(self, job: ClientJob) -> bool:
        """Wait until a second node has the uploads of an accepted job; return False if none takes them."""
        return self._loop.call(lambda: self.engine.wait_copied(job))

    def sent_modules(self, environment: bytes) -> SentModules | None:
        """Return the modules that tasks import from an environment."""
        environment = self.following.with_modules(environment)
        return modules_of(environment) if environment else None

    @property
    def files(self) -> SessionFiles:
        """Serves the workspaces of this session."""
        from swarm.client.specs.workspaces import SessionFiles  # most programs have none

        with _making_files:
            self._files = self._files or SessionFiles(
                self.desk.handlers,
                lambda: self.caches.held(),  # noqa: PLW0108 - the addresses change
                lambda: self.engine.session.peers,
                self.engine.local_nodes,
            )
        return self._files

    @property
    def caches(self) -> NodeCaches:
        """The way to what the nodes cache."""
        from swarm.client.inference.nodes import Nodes
        from swarm.client.management.node_caches import NodeCaches

        nodes = Nodes(self._transport.reach.credentials, self.engine.addresses())
        return NodeCaches(nodes)

    def allow_groups(self, job: ClientJob) -> None:
        """Let a job use groups, slices and packs unasked, which makes its tasks depend on the mesh."""
        job.builder.link.depend_on_mesh(
            level=lambda: self.engine.session.mesh_level, memory_free=lambda: self.engine.session.memory_free
        )

    def start_job(self, job: ClientJob, with_output: bool = False) -> None:
        """Send a job and follow it; with output when somebody else shows it, or this mesh does."""
        if self._jobs.is_closing:
            raise LocalProtocolError(CLOSED)
        self.allow_groups(job)
        if self.shows_output and not with_output:
            show_output(job)
        may_exist = job.is_named and job.builder.describes_client()
        add = self.engine.add_unless_submitted if may_exist else self.engine.add_job
        if not self._loop.call_soon(lambda: add(job, with_output or self.shows_output)):
            raise ConnectionLost("this session is closed; open another with swarm.connect()")


def _pickling_of(job: ClientJob) -> contextlib.AbstractContextManager[None]:
    """Return the block in which a graph without reuse is built. An id must not depend on unused variables."""
    from swarm.client.reuse.graph_pickling import GraphPickling  # it loads cloudpickle

    return contextlib.nullcontext() if job.builder.setup.is_named else GraphPickling().active()


def session_name(name: str) -> str:
    """Return what people call a session: its own name, else that of the task or program that opens it.

    Raises:
        ConfigError: the name cannot be sent.
    """
    return checked_text(name, "the name") or this_task().name or Path(sys.argv[0]).name or "session"


def connect(
    address: str = "",
    *,
    mesh: str = "",
    home: str | Path | None = None,
    name: str = "",
    environment: Mapping[str, Any] | None = None,
    output: bool | None = None,
    workspace: WorkspaceOption = None,
    in_process: bool = False,
) -> Mesh:
    """Connect to a mesh: to the node of this host, else to known addresses, else to whoever answers nearby.

    The table ``[tool.swarm]`` of the project's ``pyproject.toml`` adds paths, variables and task defaults.

    Args:
        address: ``host:port`` of a node to try first.
        mesh: an invitation; by default SWARM_MESH, the mesh that runs this function, the mesh of the node in
            the home directory, or the one that `swarm login` kept.
        home: the home directory, by default SWARM_HOME or the XDG state directory.
        name: of this session among the jobs, for people; by default that of the program, or of the task.
        environment: what its tasks need besides the nodes' Python: a mapping with `requirements`,
            `py_modules`, `working_dir`, `env_vars`; see `swarm.client.specs.environments`.
        output: show on standard error what tasks print, each line behind its task's name. By default
            notebooks do, scripts that `swarm submit` runs, and programs started with ``SWARM_OUTPUT=1``.
        workspace: by default, each task sees the current folder as it is when the task is submitted, and what
            it wrote is there when its result arrives. A list also names hidden, ignored or private paths to
            send. False gives tasks an empty folder with their declared inputs. ``"inherit"`` is for adapters:
            it is False, except that tasks of a submitted script or of a task see the folder of that.
        in_process: connect to nothing, and run graphs in this process, as ``SWARM_IN_PROCESS=1`` does.

    Returns:
        An open mesh; use it as a context manager.

    Raises:
        ConfigError: a faulty invitation, address, name, environment or ``[tool.swarm]``.
        ConnectFailed: no mesh is known, or no node of it can be reached.
    """
    if in_process or os.environ.get(IN_PROCESS_VARIABLE) == "1":
        from swarm.client.process_mesh import ProcessMesh  # few programs ask for it

        return cast("Mesh", ProcessMesh())
    return unopened_mesh(address, mesh, home, name, environment, output, workspace).open()


def unopened_mesh(
    address: str = "",
    mesh: str = "",
    home: str | Path | None = None,
    name: str = "",
    environment: Mapping[str, Any] | None = None,
    output: bool | None = None,
    workspace: WorkspaceOption = INHERIT,
) -> Mesh:
    """Return the mesh of :func:`connect` before it is connected."""
    reach = find_reach(address, mesh, None if home is None else Path(home))
    opened = Mesh(NetTransport(reach), reach.addresses, reach.mesh, session_name(name))
    opened.signing_key = chosen_key(home)
    opened.use_workspace(workspace, environment)
    opened.shows_output = is_shown(output, bool(process_box))
    return opened


def current_mesh() -> Mesh:
    """Return the mesh that was opened last and is still open.

    Raises:
        LocalProtocolError: none is.
    """
    mesh = _innermost()
    if mesh is None:
        raise LocalProtocolError("no mesh is open here; use it inside `with swarm.connect():`")
    return mesh


def own_mesh() -> Mesh:
    """Return the innermost open mesh; where there is none, open one as :func:`connect` does and keep it.

    For processes and actors, which need not close it.

    Raises:
        ConnectFailed: no mesh is open, and none can be reached.
        LocalProtocolError: none is open in a task; later tasks of its executor would find the one kept.
    """
    if is_in_task() and not process_box:
        return current_mesh()
    with _opening:
        return _innermost() or connect(workspace=INHERIT)


@contextlib.contextmanager
def default_mesh() -> Iterator[Mesh]:
    """Give the innermost open mesh, else a connection with ``workspace="inherit"`` that ends with the block.

    That connection is nobody else's innermost mesh: it might be closed while they use it.

    Raises:
        ConnectFailed: no mesh is open, and none can be reached.
    """
    mesh = _innermost()
    if mesh is not None:
        yield mesh
        return
    mesh = unopened_mesh()
    mesh.is_private = True
    with mesh.open():
        yield mesh


def _innermost() -> Mesh | None:
    return next((mesh for mesh in open_meshes[::-1] if not mesh.is_private), None)


def submit(function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Future[Any]:
    """Submit to the mesh that is open; see :meth:`swarm.Mesh.submit`."""
    return current_mesh().submit(function, *args, **kwargs)


def _close_copies() -> None:
    """Close the meshes in a forked child, which has none of the threads that serve them."""
    global _making_files, _opening  # a thread of the parent may have held any of these locks
    futures._lock, _making_files, _opening = threading.Lock(), threading.Lock(), threading.Lock()
    error = ConnectionLost("this future belongs to the process that forked this one; take its result there")
    for mesh in open_meshes:
        mesh._jobs.leave_behind(error)
        mesh.on_close.clear()
        mesh._callbacks = CallbackThread()
        for job in mesh.engine._jobs.values():
            job.table.leave_behind(error)
    open_meshes.clear()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_close_copies)
