"""The connection of a driver, task or actor to the mesh, and the job that it submits to.

The driver has one job. Each run of a task that submits tasks has one too, owned by the driver's: it outlives
the function, which may return references, and ends with the driver at the latest. An actor's job ends with
the actor. Executors keep their connection from task to task, and load the client only when they need it.
"""

from __future__ import annotations

import atexit
import concurrent.futures
import contextlib
import os
import sys
import threading
import uuid
import weakref
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple, final

import swarm
from swarm import adapter
from swarm.adapter.exits import only_print_unread_errors
from swarm.compat.ray.alias import Installer, is_installed
from swarm.compat.ray.exceptions import unsupported
from swarm.compat.ray.runtime_env import environment_of, expand_variables, merged
from swarm.errors import ConnectFailed, LocalProtocolError, SwarmError

if TYPE_CHECKING:
    from swarm.adapter import OpenJob

CUDA_VARIABLE: Final = "CUDA_VISIBLE_DEVICES"
_WITHOUT_EFFECT: Final = (
    "object_store_",
    "include_dashboard",
    "dashboard_",
    "configure_logging",
    "logging_",
    "_",
)
"""Beginnings of the keywords of `init` that configure Ray's own processes."""
_INSTALLER: Final = Installer()


class Context(NamedTuple):
    """What a task or actor inherits from the code that starts it.

    Attributes:
        installer: makes `install` hold where this is unpickled; None if it does not hold here.
        driver: the id of the driver's job.
        owner: the id of the job with which everything ends that is started from here.
        namespace: of named actors.
        runtime_env: as Ray has it.
        shows_output: whether what children print is passed on.
        group: the placement group, whether children run in it too, and the key and the bundles of the claim
            to it; None for none.
        resources: what was asked for, by Ray's names.
        actor: the name and the methods of the actor that this is, None for none.
        folder: the driver's current directory if the mesh is its temporary node, else "".
    """

    installer: Installer | None
    driver: str
    owner: str
    namespace: str
    runtime_env: dict[str, Any]
    shows_output: bool
    group: tuple[Any, ...] | None = None
    resources: dict[str, float] | None = None
    actor: tuple[str | None, dict[str, list[Any]]] | None = None
    folder: str = ""


@final
class Scope:
    """The driver, one run of a task, or an actor.

    Attributes:
        context: what it has inherited.
        kind: "driver", "task" or "actor".
        is_needed: whether its job has to stay open after the function has returned.
        queued: submissions of its tasks that wait here for room in a bundle.
        holds_cpus: whether it is a task that counts against the CPUs of a bundle.
    """

    def __init__(self, context: Context, kind: str) -> None:
        self.context = context
        self.kind: Final = kind
        self.is_needed = False
        self.queued: Final[set[concurrent.futures.Future[Any]]] = set()
        self.holds_cpus = kind == "task" and len(context.group or ()) > 2  # 0.2.0 makes no claims
        self._job: OpenJob | None = None
        self._futures: weakref.WeakSet[swarm.Future[Any]] = weakref.WeakSet()

    def job(self) -> OpenJob:
        """Return the job to submit to."""
        with _lock:
            if self._job is None:
                name = swarm.this_task().name or Path(sys.argv[0]).name or "ray"
                self._job = mesh().open_job(
                    name, in_order=True, owner=self.context.owner * (self.kind == "task")
                )
                if self.kind != "task":
                    _ = self._job.put(None)  # it owns others, so the leader has to know it
            return self._job

    def child_context(self, runtime_env: dict[str, Any] | None, **own: Any) -> Context:
        """Return the context of a task or actor that is started from here."""
        return self.context._replace(
            installer=_INSTALLER if is_installed() else None,
            owner=self.owner(),
            runtime_env=merged(self.context.runtime_env, runtime_env),
            actor=None,
            **own,
        )

    def owner(self) -> str:
        """Return the id of the job with which everything ends that is started from here."""
        return self.context.owner if self.kind == "task" else self.job().id

    def environment(self, runtime_env: dict[str, Any] | None) -> dict[str, Any]:
        """Return swarm's environment for a child; the driver's paths mean nothing on a node."""
        if self.kind == "driver" or not self.context.runtime_env:
            return environment_of(merged(self.context.runtime_env, runtime_env))
        return {**environment_of(runtime_env), "inherit": True}

    def note(self, future: swarm.Future[Any]) -> None:
        """Take that a reference to a future of the job was made."""
        if self.kind == "task":
            self._futures.add(future)

    def finish(self) -> None:
        """End a task's run. References that are alive may be in its result, so they keep the job open."""
        if self.queued:  # nobody else would submit them
            release_cpus()
            concurrent.futures.wait(self.queued.copy())
        if self._job is None:
            return
        with contextlib.suppress(SwarmError):  # the job was cancelled, or the mesh is gone
            if self.is_needed or not all(map(adapter.is_self_contained, list(self._futures))):
                self._job.flush()
            else:
                job, self._job = self._job, None
                job.close()

    def cancel(self) -> None:
        """Cancel what is left of the job."""
        if self._job is not None:
            self._job.close(cancel=True)


class RayContext:
    """What :func:`init` returns; as a context manager it calls :func:`shutdown` at the end."""

    dashboard_url = None

    def __init__(self, address: str) -> None:
        self.address_info = {"address": address}

    def __getitem__(self, key: str) -> str:
        return self.address_info[key]

    def __enter__(self) -> RayContext:
        return self

    def __exit__(self, *_error: object) -> None:
        shutdown()

    def disconnect(self) -> None:
        """Do what :func:`shutdown` does."""
        shutdown()


@final
class _State:
    scope: Scope | None = None
    mesh: swarm.Mesh | None = None
    owns_mesh = False


_lock: Final = threading.RLock()
_state: Final = _State()


def scope() -> Scope:
    """Return the present scope, after :func:`init` if nobody has called that."""
    found = _state.scope
    if found is None:
        init(ignore_reinit_error=True)
        return scope()
    return found


def mesh() -> swarm.Mesh:
    """Return the mesh, connecting if need be."""
    shows_output = scope().context.shows_output
    with _lock:
        if _state.mesh is None:
            # Later tasks here may be of other programs.
            _state.mesh = adapter.make_private(swarm.connect(workspace="inherit"))
        if scope().kind != "driver":
            _state.mesh.shows_output = shows_output
        return _state.mesh


def say(text: str) -> None:
    """Write to standard error, if there is one."""
    with contextlib.suppress(AttributeError, OSError, ValueError):
        sys.stderr.write(text)


def release_cpus() -> None:
    """Let others have the CPUs of this task, on its node and in its bundle; call it before waiting."""
    adapter.release_slot()
    own = _state.scope
    if own is not None and own.holds_cpus and own.context.group:
        own.holds_cpus = False
        own.context.group[0].claim_of(own.context).tell("release_cpus")


def living_processes() -> list[dict[str, Any]]:
    """Return the rows of the mesh's processes and actors that have not ended."""
    from swarm.processes import LIVING_STATES  # executors do without the client if they can

    return [row for row in mesh().processes() if row["state"] in LIVING_STATES]


def enter(context: Context, kind: str) -> Scope:
    """Begin a task or an actor in this process."""
    if context.folder and kind != "driver" and not context.runtime_env.get("working_dir"):
        with contextlib.suppress(OSError):  # the program has removed it
            os.chdir(context.folder)
    if kind != "driver":
        expand_variables(context.runtime_env)
    _state.scope = Scope(context, kind)
    return _state.scope


def is_initialized() -> bool:
    """Return whether :func:`init` was called and :func:`shutdown` was not; True in tasks and actors."""
    return _state.scope is not None


def init(
    address: str | None = None,
    *,
    num_cpus: float | None = None,
    num_gpus: int | None = None,
    resources: dict[str, float] | None = None,
    labels: dict[str, str] | None = None,
    namespace: str | None = None,
    runtime_env: dict[str, Any] | None = None,
    ignore_reinit_error: bool = False,
    log_to_driver: bool | None = None,
    **others: Any,
) -> RayContext:
    """Connect to the running mesh, or start one on this machine if there is none.

    Args:
        address: "auto" insists on a running mesh, "local" on a new one; else ``host:port`` of a node.
        num_cpus, num_gpus, resources, labels: of the new mesh's one node; a running mesh ignores them.
        namespace: of named actors; by default one that no other program has.
        runtime_env: of all tasks and actors.
        ignore_reinit_error: do nothing if this has been called before.
        log_to_driver: False hides what tasks print.
        others: settings of Ray's dashboard, logging and object store, which have no effect.

    Raises:
        RuntimeError: it has been called before.
        ConnectionError: an address was given, and no mesh answers.
        UnsupportedError: names the argument.
    """
    for key, value in others.items():
        if value and not key.startswith(_WITHOUT_EFFECT):
            raise unsupported(f"ray.init({key}=...)")
    environment = environment_of(runtime_env)
    with _lock:
        if _state.scope is None:
            units = {**(resources or {}), "gpu": num_gpus or 0}
            node = {
                "cores": num_cpus,
                "tags": [f"{key}={value}" for key, value in (labels or {}).items()],
                "resources": {name: int(-(-count // 1)) for name, count in units.items() if count},
            }
            shows_output = log_to_driver is not False
            only_print_unread_errors()  # as Ray does
            _state.mesh, _state.owns_mesh, folder = _open(address, node, environment, shows_output)
            context = Context(
                None, "", "", namespace or str(uuid.uuid4()), dict(runtime_env or {}), shows_output
            )
            driver = enter(context, "driver")
            driver.context = context._replace(driver=driver.job().id, folder=folder)
            atexit.register(shutdown)
        elif not ignore_reinit_error:
            raise RuntimeError(
                "Maybe you called ray.init twice by accident? Call ray.shutdown() first, "
                "or pass ignore_reinit_error=True."
            )
        return RayContext(address or "auto")


def shutdown(*_args: object, **_kwargs: object) -> None:
    """Cancel the tasks, end the actors that are not detached, and stop a mesh that `init` started."""
    with _lock:
        driver, opened = _state.scope, _state.mesh
        if driver is None or driver.kind != "driver" or opened is None:
            return
        _state.scope = _state.mesh = None
    atexit.unregister(shutdown)
    adapter.wait_for_output(opened)
    driver.cancel()
    if _state.owns_mesh:
        opened.close(cancel=True)


def _open(
    address: str | None, node: dict[str, Any], environment: dict[str, Any], output: bool
) -> tuple[swarm.Mesh, bool, str]:
    """Return the mesh for a driver, whether it was opened for it, and `Context.folder`."""
    if address and "://" in address:
        raise unsupported(f"the Ray Client address {address!r}", "run `swarm login` and call ray.init()")
    if address in (None, "auto"):
        with contextlib.suppress(LocalProtocolError):
            return adapter.current_mesh(), False, ""
    try:
        if address != "local":
            target = "" if address in (None, "auto") else str(address)
            return (
                swarm.connect(target, environment=environment, output=output, workspace="inherit"),
                True,
                "",
            )
    except ConnectFailed as error:
        if address is not None:
            raise ConnectionError(str(error)) from None
        if adapter.is_mesh_known():
            say(f"swarm: running on this machine only, because {error}\n")
    embedded = swarm.local(1, **node, environment=environment, output=output, workspace="inherit")
    return embedded, True, str(Path.cwd())
