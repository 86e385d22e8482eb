"""What `swarm.connect` gives in place of a mesh, so that graphs run in the script's own process."""

from __future__ import annotations

import functools
from collections.abc import Callable, Hashable, Iterable
from typing import Any, Final, NoReturn, Self, final

from swarm.client import program_end
from swarm.client.graph_job import GraphJob
from swarm.client.graph_requests import GraphRequest, read_request
from swarm.client.jobs import futures
from swarm.client.jobs.futures import Future
from swarm.client.jobs.graphs import new_job
from swarm.client.jobs.settable_future import SettableFuture
from swarm.client.jobs.task_errors import fresh
from swarm.client.project.options import project_options
from swarm.client.script_jobs import fill_job
from swarm.client.specs.tasks import Call, Program, call_of, take_options
from swarm.core.errors import ConfigError

_IGNORED: Final = ("reuse", "rerun", "id", "detach", "priority", "in_process")
"""The keywords of `Mesh.run_graph` that mean nothing here."""


def run_in_process(owner: Any, request: GraphRequest) -> GraphJob:
    """Run a graph to its end, and return it; raises as `Mesh.run_graph`."""
    job = new_job(owner, request.name, is_session=False, on_error=request.on_error)
    job.builder.graph.aliases = request.aliases
    graph = GraphJob(owner, job, fill_job(job, request.run, request.keep))
    request.run.go_on(None)
    return graph


@final
class ProcessMesh:
    """Has the methods of a `swarm.Mesh` that graphs need. Each runs its tasks before it returns."""

    name: Final = "this process"
    environment: Final = b""
    digest_key: Final = b""
    shows_output: Final = False
    signing_key: Final = None
    engine: Final = None
    gather: Final = staticmethod(futures.gather)

    def __init__(self) -> None:
        self._defaults: Final = project_options([], []).task_defaults
        self._failed: Final[list[GraphJob]] = []

    def run_graph(
        self,
        graph: object,
        *,
        name: str = "",
        keep: Iterable[Hashable] = (),
        targets: Iterable[Hashable] | None = None,
        on_error: str = "",
        **defaults: Any,
    ) -> GraphJob:
        """Do :meth:`swarm.Mesh.run_graph` with ``in_process=True``."""
        if defaults.pop("dry_run", False):
            raise ConfigError("a dry run asks a mesh what it could reuse; leave out dry_run or in_process")
        options = {**self._defaults, **{key: value for key, value in defaults.items() if key not in _IGNORED}}
        ended = run_in_process(self, read_request(graph, name, keep, targets, on_error, options, True))
        if ended.state != "done":
            self._failed.append(ended)
            program_end.unfinished[self] = self.close
        return ended

    def submit(self, function: Any, /, *args: Any, **kwargs: Any) -> Future[Any]:
        """Make a call as a graph of one task, and return its future."""
        if not isinstance(function, Call | Program):
            options = take_options(function, len(args), kwargs)
            function = call_of(function, args, kwargs, options)
        return next(iter(self.run_graph(function).futures.values()))

    def map(
        self, function: Callable[..., Any], /, *iterables: Iterable[Any], **options: Any
    ) -> list[Future[Any]]:
        """Do :meth:`submit` for each item."""
        return [self.submit(function, *row, **options) for row in zip(*iterables, strict=False)]

    def put(self, value: object) -> Future[Any]:
        """Return a future with a copy of a value."""
        future = SettableFuture[object]()
        future.set_result(value)
        return future

    def close(self, cancel: bool = False) -> None:
        """Raise the first failure that nothing has retrieved, unless told to `cancel`."""
        program_end.unfinished.pop(self, None)
        failures = [graph.unread_failure() for graph in self._failed]
        self._failed.clear()
        for failure in filter(None, () if cancel else failures):
            raise fresh(failure)

    def wake(self) -> None:
        """Do nothing: there is no session."""

    def call_back(self, function: Callable[[], object], is_later: bool = False) -> None:
        """Call a function of the user's."""
        function()

    def __getattr__(self, name: str) -> Any:
        if name in (
            "actor",
            "spawn",
            "imap",
            "options",
            "nodes",
            "slots",
            "jobs",
            "open_job",
            "get_executor",
        ):
            return functools.partial(_refuse, name)
        raise AttributeError(f"with in_process=True there is no mesh, and so no {name!r}")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        self.close(cancel=error is not None)


def _refuse(name: str, *_args: object, **_kwargs: object) -> NoReturn:
    raise ConfigError(f"{name}() needs a mesh; leave out in_process=True, or use swarm.local()")
