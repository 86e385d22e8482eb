"""What an adapter for another system needs beyond the API for users.

An adapter imports this package and the other public ones (`swarm`, `swarm.errors`, `swarm.processes`), and
nothing below them. Adapters also run inside tasks, so the client is loaded only when a function needs it.
"""

from __future__ import annotations

import contextlib
import importlib
import os
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any, Final

from swarm.client.errors import original_errors
from swarm.core.errors import ConnectFailed, SwarmError, TaskFailed
from swarm.core.ids import JOB_ID_SIZE, parse_short
from swarm.exec.runtime import progress_reporting
from swarm.serialization.serialize import function_name
from swarm.wire.messages import ENCODING_RAW

if TYPE_CHECKING:
    from swarm.client.executor import Executor
    from swarm.client.jobs.futures import Future
    from swarm.client.jobs.open_job import OpenJob
    from swarm.client.jobs.settable_future import SettableFuture
    from swarm.client.jobs.task_errors import blank_error
    from swarm.client.mesh import Mesh, current_mesh, default_mesh
    from swarm.client.specs.options import size_bytes
    from swarm.client.specs.scripts import script_payload
    from swarm.client.specs.shared_future import SharedFuture
    from swarm.client.specs.signatures import check_call
    from swarm.client.tasks import task_of
    from swarm.exec.runtime.external_process import ExternalProcess
    from swarm.home.rain_registry import find_node

_HOMES: Final = {
    "Executor": "swarm.client.executor",
    "ExternalProcess": "swarm.exec.runtime.external_process",
    "OpenJob": "swarm.client.jobs.open_job",
    "SettableFuture": "swarm.client.jobs.settable_future",
    "SharedFuture": "swarm.client.specs.shared_future",
    "blank_error": "swarm.client.jobs.task_errors",
    "check_call": "swarm.client.specs.signatures",
    "current_mesh": "swarm.client.mesh",
    "default_mesh": "swarm.client.mesh",
    "find_node": "swarm.home.rain_registry",
    "script_payload": "swarm.client.specs.scripts",
    "size_bytes": "swarm.client.specs.options",
    "task_of": "swarm.client.tasks",
}

__all__ = [  # noqa: RUF022 - by subject, as the manual shows them
    # Finding a mesh
    "current_mesh",
    "default_mesh",
    "mesh_or_local",
    "is_mesh_known",
    "find_node",
    "make_private",
    "wait_for_output",
    # Submitting
    "OpenJob",
    "Executor",
    "task_of",
    "task_group",
    "keep_held_results",
    "check_call",
    "function_name",
    "size_bytes",
    "script_payload",
    # Futures and errors
    "SettableFuture",
    "SharedFuture",
    "is_self_contained",
    "on_first_item",
    "fetch_result",
    "original_errors",
    "blank_error",
    # Inside a task
    "release_slot",
    "emit_item",
    "ExternalProcess",
]


def __getattr__(name: str) -> Any:
    if name not in _HOMES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    value = globals()[name] = getattr(importlib.import_module(_HOMES[name]), name)
    return value


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})


@contextlib.contextmanager
def mesh_or_local(cores: float | None = None) -> Iterator[Mesh]:
    """Give what :func:`default_mesh` gives, or else a node on this host that ends with the block.

    A connection that this opens shows what tasks print, as a process pool does, unless ``SWARM_OUTPUT=0``.

    Args:
        cores: of that node, by default those of this host.
    """
    from swarm.client.console.task_output import OUTPUT_VARIABLE
    from swarm.client.local import local
    from swarm.client.mesh import default_mesh

    with contextlib.ExitStack() as stack:
        try:
            mesh = stack.enter_context(default_mesh())
        except ConnectFailed:
            mesh = make_private(stack.enter_context(local(nodes=1, cores=cores, workspace="inherit")))
        if mesh.is_private:
            mesh.shows_output = os.environ.get(OUTPUT_VARIABLE) != "0"
        yield mesh


def is_mesh_known() -> bool:
    """Return whether this host has an invitation or a login for a mesh, reachable or not."""
    from swarm.client.connection.locate import find_reach

    try:
        return bool(find_reach())
    except ConnectFailed:
        return False


def make_private(mesh: Mesh) -> Mesh:
    """Return an open mesh, which :func:`current_mesh` and :func:`swarm.submit` no longer find."""
    mesh.is_private = True
    return mesh


def wait_for_output(mesh: Mesh) -> None:
    """Wait until what actors printed before their last answers is shown, as before ending their owner."""
    mesh.spawner.wait_for_output()


@contextlib.contextmanager
def task_group(mesh: Mesh, job: OpenJob) -> Iterator[list[int]]:
    """Give a list for the numbers (`future.task`) of tasks that end together, in a job that may go on.

    After an exception in the block they are cancelled, and a `TaskFailed` gives way to their first failure.
    """
    from swarm.client.jobs.task_errors import fresh

    source, numbers = job._job, list[int]()  # noqa: SLF001 - this module is the way to it
    source.failures.clear()  # it holds only so many
    try:
        yield numbers
    except BaseException as error:
        own = set(numbers)
        failures = [failure for task, failure in source.failures.copy().items() if task in own]
        with contextlib.suppress(SwarmError, TimeoutError):  # the job or the session has ended
            job.flush()
            mesh.call("cancel", {"job": source.job, "task": numbers, "parts": source.builder.parts_taken})
        if not failures or not isinstance(error, TaskFailed):
            raise
    else:
        return
    raise fresh(failures[0])


def keep_held_results(mesh: Mesh, job: OpenJob) -> None:
    """Fetch a job's large results whose futures are held, within the bounds of :meth:`swarm.Mesh.close`."""
    from swarm.client.jobs.closing import keep_results

    mesh.run_trio(lambda: keep_results(job._job))  # noqa: SLF001 - as above


def is_self_contained(future: Future[Any]) -> bool:
    """Return whether a future is done and so small that, once shared, it does not need its job any more."""
    from swarm.client.jobs.shared_futures import travels_whole

    return travels_whole(future)


def on_first_item(future: Future[Any], callback: Callable[[], object]) -> None:
    """Call back once, where done callbacks run, when the first item of a running task's stream arrives."""
    waiting, source = [callback], future.job

    def on_item(_item: object) -> None:
        if waiting:
            source.call_back(waiting.pop())

    unsubscribe = future.subscribe(on_item)
    future.add_waker(lambda _future: unsubscribe())


def fetch_result(mesh: Mesh, job_id: str, task: int, output: int = 0) -> tuple[bytes, int]:
    """Return the bytes and the encoding of a result of any job, as :meth:`swarm.Future.fetched` does.

    Raises:
        Refused: the mesh does not have it.
    """
    return mesh.fetch_output(parse_short(job_id, JOB_ID_SIZE), task, output)


def release_slot() -> None:
    """Give the cores of the running task to other tasks for the rest of its run; call it before waiting.

    Waiting for one of swarm's futures does so by itself. Outside a task nothing happens.
    """
    progress_reporting.step_aside()


def emit_item(number: int, data: bytes) -> None:
    """Send bytes as an item, counted from 0, to readers of :meth:`swarm.Future.heard_items` of the task."""
    progress_reporting.tell_item(number, ENCODING_RAW, data)
