"""One task on each of several nodes, started at most once: the fan-out of `swarm run`, `cp` and upgrades.

The leader fails a pinned task whose node is lost (`swarm.scheduler.leader.pinned_tasks`). The node list is
polled as well, for nodes that are paused.
"""

from __future__ import annotations

import contextlib
import dataclasses
import math
import time
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final, TypeAlias, TypeVar, final

from swarm.client.command_output import CommandOutput
from swarm.client.jobs.futures import Future
from swarm.client.jobs.job import ClientJob
from swarm.client.jobs.task_errors import node_lost_error
from swarm.client.node_rows import GONE, why_not_callable, why_unavailable
from swarm.client.specs.options import changed, with_tag
from swarm.client.specs.tasks import Call, Program, call_of, program
from swarm.core.errors import ConnectionLost, SwarmError, TaskFailed
from swarm.core.ids import NODE_ID_SIZE, parse_short
from swarm.wire.job_part import TaskOptions

if TYPE_CHECKING:
    from swarm.client.management.session import WorkSession

Row: TypeAlias = Mapping[str, Any]
Work = TypeVar("Work", Call, Program)

STEP_S: Final = 0.05
POLL_S: Final = 1.0
ASK_TIMEOUT_S: Final = 3.0
LEADER_S: Final = 10.0
"""How long a leader that fails the tasks of a lost node is given to do so."""
OVERDUE_S: Final = 30.0
"""So long after its time limit a call is given up: its node enforces the limit, but may be out of reach."""
END_S: Final = 10.0
"""How long the end of a job is awaited when all its calls have ended."""


def pinned(options: TaskOptions, node: Row) -> TaskOptions:
    """Return options for a task that starts at most once on a node, and needs no free slot there."""
    pin = parse_short(node["id"], NODE_ID_SIZE) + bytes.fromhex(node.get("instance") or "")
    # The tag and the bound on crashes are for leaders that do not know pins.
    return changed(with_tag(options, f"id={node['id']}"), cpus=0.0, crashes_max=1, pin=pin)


def on_node(node: Row, task: Work) -> Work:
    """Return a call or a program with its options :func:`pinned` to a node."""
    return dataclasses.replace(task, options=pinned(task.options, node))


def call_on(node: Row, name: str, function: Callable[..., Any], *args: Any) -> Call:
    """Return a call that is :func:`pinned` to a node (a row of :meth:`swarm.Mesh.nodes`)."""
    return on_node(node, call_of(function, args, {}, {"name": name}))


def command_on(node: Row, words: Sequence[str], **options: Any) -> Program:
    """Return a command that is :func:`pinned` to a node, for :meth:`NodeCalls.run_commands`."""
    return dataclasses.replace(on_node(node, program(words, stream=True, **options)), has_size=True)


def current_rows(mesh: WorkSession, nodes: Sequence[Row]) -> list[Row]:
    """Return the present rows of some nodes under their given names; an old row may name an ended process."""
    rows = {row["id"]: row for row in mesh.nodes()}
    return [{**rows.get(node["id"], {**node, "state": "left"}), "name": node["name"]} for node in nodes]


@final
class NodeCalls:
    """One awaited future of a pinned task for each of several nodes.

    Args:
        mesh: an open mesh.
        timeout_s: the time limit of the tasks, 0 for none.

    Attributes:
        open: the futures that are still awaited, by the id of their node.
        has_cancelled: whether some call was given up, so that its job may not end by itself.
    """

    def __init__(self, mesh: WorkSession, timeout_s: float = 0.0) -> None:
        self.open: Final[dict[str, Future[Any]]] = {}
        self._mesh = mesh
        self._poll_at = time.monotonic() + POLL_S
        self._give_up_at = time.monotonic() + timeout_s + OVERDUE_S if timeout_s else math.inf
        self._gone_since: dict[str, float] = {}
        self.has_cancelled = False

    def submit_each(self, nodes: Sequence[Row], submit: Callable[[Row], Future[Any]]) -> dict[str, str]:
        """Submit a task for each node that would run it; return why not, for the others.

        Args:
            nodes: rows of :meth:`swarm.Mesh.nodes`.
            submit: takes the present row of a node, and returns the future of a task that is pinned to it.
        """
        refusals = {}
        for node in current_rows(self._mesh, nodes):
            if reason := why_not_callable(self._mesh, node):
                refusals[node["id"]] = reason
            else:
                self.open[node["id"]] = submit(node)
        return refusals

    def take_errors(self) -> dict[str, SwarmError | None]:
        """Return how the calls have ended since the last time, by node: None for a success.

        Raises:
            ConnectionLost: no node of the mesh answers any more.
        """
        reasons = self.unavailable([node for node, future in self.open.items() if not future.done()])
        if any([reason != GONE for reason in reasons.values()]):  # a paused node may finish what it began
            running = self.running()
            reasons = {node: why for node, why in reasons.items() if why == GONE or node not in running}
        if time.monotonic() >= self._give_up_at:
            reasons = dict.fromkeys(self.open, "no answer came within the time limit") | reasons
        ended = {node: future.failure() for node, future in self.open.items() if future.done()}
        for node, error in ended.items():
            if isinstance(error, ConnectionLost):
                raise error
            future = self.open.pop(node)
            if error is not None:
                future.dismiss()  # the caller gets it
        given_up = [node for node in reasons if node in self.open]
        self.cancel(given_up)
        return ended | {node: node_lost_error(reasons[node]) for node in given_up}

    def take_ended(self) -> dict[str, tuple[Any, str]]:
        """Wait a moment; return (value, "") or (None, why not) by node, for those that have ended since.

        The functions return such a pair. They do not raise what the user can cure.

        Raises:
            ConnectionLost: no node of the mesh answers any more.
        """
        if len(self.open) != 1 or not next(iter(self.open.values())).done():
            time.sleep(STEP_S)
        futures = dict(self.open)
        return {node: _outcome_of(futures[node], error) for node, error in self.take_errors().items()}

    def unavailable(self, nodes: list[str]) -> dict[str, str]:
        """Return why, for those of some nodes that are not worth waiting for; it polls once in `POLL_S`."""
        if time.monotonic() < self._poll_at:
            return {}
        try:
            rows = {row["id"]: row for row in self._mesh.call("nodes", timeout=ASK_TIMEOUT_S)}
        except TimeoutError:
            return {}
        finally:
            now = time.monotonic()
            self._poll_at = now + POLL_S
        reasons = {node: reason for node in nodes if (reason := why_unavailable(rows.get(node)))}
        self._gone_since = {one: self._gone_since.get(one, now) for one in reasons if reasons[one] == GONE}
        return {
            one: why for one, why in reasons.items() if self._gone_since.get(one, -math.inf) + LEADER_S <= now
        }

    def running(self) -> list[str]:
        """Return the nodes that have their tasks, as the leader says; none when it does not answer."""
        for future in list(self.open.values())[:1]:
            with contextlib.suppress(SwarmError, TimeoutError):  # a new leader may not know the job yet
                rows = self._mesh.call("job", {"job": future.job.job}, ASK_TIMEOUT_S)["tasks_detail"]
                tasks = {row["task"] for row in rows if row["state"] == "running"}
                return [node for node, one in self.open.items() if one.task in tasks]
        return []

    def cancel(self, nodes: list[str]) -> None:
        """Stop waiting for some nodes, and cancel their tasks, which would else start when they return."""
        futures = [self.open.pop(node) for node in nodes]
        self.has_cancelled = self.has_cancelled or bool(futures)
        detached = [one for one in futures if isinstance(one.job, ClientJob) and not one.job.meta["session"]]
        # Cancelling a future ends only the task of a session.
        with contextlib.suppress(SwarmError, TimeoutError):
            for future in detached:
                self._mesh.call("cancel", {"job": future.job.job, "task": future.task}, ASK_TIMEOUT_S)
        for future in futures:
            future.dismiss()  # its failure may cross the cancellation
            future.cancel()

    def run_job(
        self, job: ClientJob, on_step: Callable[[dict[str, SwarmError | None]], object]
    ) -> dict[str, SwarmError | None]:
        """Start a job that has all the open tasks, with its output; return as :meth:`take_errors`, for all.

        Args:
            job: not a session, so that it goes on without this client.
            on_step: waits a moment, and is given the calls that have ended since its last call.

        Raises:
            SwarmError: the mesh did not take the job, or no node answers any more.
        """
        errors: dict[str, SwarmError | None] = {}
        job.is_complete = True
        self._mesh.start_job(job, with_output=True)
        give_up_at = math.inf
        while self.open or not (job.is_finished() or time.monotonic() >= give_up_at):
            ended = self.take_errors()
            if job.error is not None:
                raise job.error
            errors.update(ended)
            on_step(ended)
            if not self.open:  # the last output comes before the end of the job
                give_up_at = min(
                    give_up_at, time.monotonic() + (ASK_TIMEOUT_S if self.has_cancelled else END_S)
                )
        if self.has_cancelled and not job.is_finished():
            with contextlib.suppress(SwarmError, TimeoutError):
                self._mesh.call("cancel", {"job": job.job}, ASK_TIMEOUT_S)
        return errors

    def run_commands(
        self, job: ClientJob, on_step: Callable[[dict[str, SwarmError | None]], object]
    ) -> dict[str, SwarmError | None]:
        """Do :meth:`run_job` for tasks of :func:`command_on`; one whose output is incomplete fails.

        `on_step` is called once more at the end, with those failures.
        """
        futures = dict(self.open)
        output = CommandOutput(self._mesh, job)
        errors = self.run_job(job, on_step)
        incomplete: dict[str, SwarmError | None] = {}
        for node, error in errors.items():
            if error is None and (reason := output.why_incomplete(futures[node])):
                incomplete[node] = TaskFailed(f"the command succeeded, but {reason}")
        on_step(incomplete)
        return errors | incomplete


def call_on_each(
    mesh: WorkSession, nodes: Sequence[Row], name: str, function: Callable[..., Any], *args: Any
) -> dict[str, tuple[Any, str]]:
    """Call a function on each node, as a job of that name; return (value, error text) by the node's id."""
    calls = NodeCalls(mesh)
    with mesh.open_job(name, workspace=False) as job:
        refusals = calls.submit_each(nodes, lambda node: job.submit(call_on(node, name, function, *args)))
        outcomes: dict[str, tuple[Any, str]] = {node: (None, reason) for node, reason in refusals.items()}
        while calls.open:
            outcomes.update(calls.take_ended())
        job.close(cancel=calls.has_cancelled)
    return outcomes


def _outcome_of(future: Future[Any], error: SwarmError | None) -> tuple[Any, str]:
    if error is None:
        try:
            value, text = future.result()
        except ConnectionLost:
            raise
        except SwarmError as failure:  # a large result has to be fetched
            error = failure
        else:
            return value, text
    return None, str(error).partition("\n")[0]
