"""Submitting a topology and steering it, from any client."""

from __future__ import annotations

import contextlib
import math
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Final

import swarm
from swarm.compat.storm.master import Master
from swarm.compat.storm.project import Project
from swarm.compat.storm.topology import MESSAGE_TIMEOUT, NAMESPACE, TASK_MASK, Topology, TopologyError
from swarm.errors import ActorDied, ConfigError, NameTaken, TaskFailed, UnknownActor
from swarm.processes import LIVING_STATES

POLL_S: Final = 0.3
"""Longer than the time between a worker's reports."""


class Running:
    """A topology in the mesh. Its methods raise `TopologyError` once it has ended.

    Args:
        mesh: in which it runs.
        name: its name.
        show: takes each line of its log while a method waits.

    Raises:
        TopologyError: none has that name.
    """

    def __init__(self, mesh: swarm.Mesh, name: str, show: Callable[[str], object] | None = None) -> None:
        self._mesh, self.name, self._show, self._position = mesh, name, show, (0, 0)
        self._give_up_at = math.inf
        try:
            self._master = mesh.get_actor(name, NAMESPACE)
            self._timeout_s = float(mesh.process(self._master).info()["meta"]["timeout_s"])
        except UnknownActor:
            known = ", ".join(names(mesh)) or "none"
            raise TopologyError(f"no topology is called {name!r}; running: {known}") from None

    def status(self, wait_s: float = math.inf) -> dict[str, Any]:
        """Return its `name`, `state`, number of `workers`, and the figures of its `components`.

        If its master does not answer in time, the state is "unreachable", without workers or components.
        """
        status = {"name": self.name, "state": "unreachable", "workers": 0, "components": []}
        with self._at_most(wait_s):
            status = self._call("status")
        return {key: status[key] for key in ("name", "state", "workers", "components")}

    def show_log(self) -> None:
        """Hand on the lines that are new."""
        if self._show is not None:
            self._position, lines = self._call("log", self._position)
            for line in lines:
                self._show(line)

    def follow(self, seconds: float = math.inf) -> None:
        """Hand on the log for a time, or until somebody kills the topology."""
        deadline = time.monotonic() + seconds
        with contextlib.suppress(TopologyError):
            while time.monotonic() < deadline:
                self.show_log()
                time.sleep(POLL_S)

    def wait_settled(self) -> None:
        """Wait until all tasks run and know of the last change; kill it if one cannot start at all."""
        while True:
            status = self._call("status")
            self.show_log()
            if status["failure"] and status["has_started"]:
                cure = "the spouts wait until it starts; kill the topology, or rebalance it again"
                raise TopologyError(f"topology {self.name!r} is stalled: {status['failure']}; {cure}")
            if status["failure"]:
                self._mesh.kill(self._master)
                raise TopologyError(f"topology {self.name!r} cannot start: {status['failure']}")
            if status["is_settled"]:
                return
            time.sleep(POLL_S / 3)

    def set_active(self, is_active: bool) -> None:
        """Let the spouts emit, or stop them; tuples under way are still processed."""
        self._call("set_active", is_active)
        self.wait_settled()

    def rebalance(self, workers: int | None, parallelism: dict[str, int], wait_s: float | None) -> None:
        """Drain it as :meth:`kill` does, and spread its tasks over the nodes anew.

        Raises:
            ConfigError: it has no such component, or there would be too many tasks.
        """
        status = self._call("status")
        counts = {row["name"]: row["tasks"] for row in status["components"]}
        for name in parallelism.keys() - counts.keys():
            raise ConfigError(f"{self.name!r} has no component {name!r}; it has {', '.join(counts)}")
        _check_size(sum((counts | parallelism).values()))
        try:
            self._drain(wait_s)
            self._call("rebalance", workers, parallelism)
        finally:
            self._call("set_active", status["is_active"])
        self.wait_settled()

    def kill(self, wait_s: float | None = None) -> None:
        """Stop the spouts, wait until no tuple is left (by default for the message timeout), and end it."""
        try:
            if wait_s != 0:
                with (
                    contextlib.suppress(TopologyError),
                    self._at_most(self._timeout_s if wait_s is None else wait_s),
                ):
                    self._drain(wait_s)
        finally:
            with contextlib.suppress(UnknownActor):
                process = self._mesh.process(self._master)
                process.kill()
                process.wait()

    def _drain(self, wait_s: float | None) -> None:
        deadline = time.monotonic() + (self._timeout_s if wait_s is None else wait_s)
        self._call("set_active", False)
        last = None
        while time.monotonic() < deadline:
            status = self._call("status")
            self.show_log()
            # Workers report at different times, so one look could miss a tuple between two of them.
            if status == last and status["is_settled"] and not status["is_busy"]:
                return
            last = status
            time.sleep(POLL_S)

    @contextlib.contextmanager
    def _at_most(self, seconds: float) -> Iterator[None]:
        """Leave the block when a call is still unanswered after this time: the master may be paused."""
        self._give_up_at = time.monotonic() + seconds
        try:
            with contextlib.suppress(TimeoutError):
                yield
        finally:
            self._give_up_at = math.inf

    def _call(self, method: str, *args: object) -> Any:
        left_s = max(0.0, self._give_up_at - time.monotonic())
        try:
            return getattr(self._master, method)(*args).result(left_s if left_s < math.inf else None)
        except ActorDied as error:
            raise TopologyError(f"topology {self.name!r} has ended: {error}") from None


def names(mesh: swarm.Mesh) -> list[str]:
    """Return the names of the topologies that run."""
    rows = [row for row in mesh.processes() if row["state"] in LIVING_STATES]
    return sorted(row["name"] for row in rows if row["namespace"] == NAMESPACE and row["name"])


def submit(
    mesh: swarm.Mesh,
    project: Project,
    topology: Topology,
    is_detached: bool = False,
    is_active: bool = True,
    is_forced: bool = False,
) -> None:
    """Send a topology with its project's code, without waiting for its tasks.

    With `is_forced`, one of that name is killed, but only once the new one's requirements are installed.

    Raises:
        TopologyError: one of that name runs, or the nodes cannot set up its environment.
        ConfigError: it has too many tasks, or its requirements are malformed.
    """
    _check_size(sum(component.parallelism for component in topology.components.values()))
    with tempfile.TemporaryDirectory() as folder:
        environment = project.environment(Path(folder))
        if environment["requirements"]:
            try:  # the master restarts without limit, so it would try to install them for ever
                mesh.options(cpus=0, environment=environment).submit(int).result()
            except TaskFailed as error:
                raise TopologyError(f"topology {topology.name!r} cannot start: {error}") from None
        if is_forced:
            with contextlib.suppress(TopologyError):
                Running(mesh, topology.name).kill()
        submitter = mesh.options(
            name=topology.name,
            namespace=NAMESPACE,
            detached=is_detached,
            max_restarts=-1,
            call_retries=-1,
            meta={"timeout_s": topology.conf[MESSAGE_TIMEOUT]},
            environment=environment,
        )
        try:
            master = submitter.actor(Master, topology, is_active)
            try:
                master.status().result()
            except KeyboardInterrupt:  # a detached one would stay
                mesh.kill(master)
                raise
        except NameTaken:
            raise TopologyError(
                f"a topology {topology.name!r} is running; replace it with --force, or choose another --name"
            ) from None
        except ActorDied as error:
            raise TopologyError(f"topology {topology.name!r} cannot start: {error}") from None


def _check_size(task_count: int) -> None:
    if task_count > TASK_MASK:
        raise ConfigError(f"{task_count} tasks are too many for a topology; the limit is {TASK_MASK}")
