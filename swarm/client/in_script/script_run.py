"""Lets the script go on with a graph, and gives the outcome to the job and the futures of its user."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Hashable, Iterator, Mapping
from typing import TYPE_CHECKING, Any, Final, final

from swarm.client.in_script.driver import Driver, Nodes
from swarm.client.in_script.units import Unit, Units
from swarm.client.jobs.graphs import works_of_nodes
from swarm.client.jobs.task_errors import fresh
from swarm.client.specs.signatures import check_call
from swarm.client.specs.tasks import Call, Preset
from swarm.core.errors import GraphError, TaskCancelled
from swarm.serialization.serialize import load_value
from swarm.state.variables import Variable, VariableWatch
from swarm.wire.facts import Output
from swarm.wire.messages import ENCODING_PICKLE

if TYPE_CHECKING:
    from swarm.client.in_script.graph_watch import GraphWatch
    from swarm.client.jobs.futures import Future
    from swarm.client.jobs.job import ClientJob
    from swarm.client.state.sharing import Sharing


@final
class ScriptRun:
    """That of one graph.

    Args:
        job: the one that the user holds. It has ended in the mesh, or was never submitted.
        kept: the nodes whose results the user gets.
        defaults: the options of nodes that do not say theirs.
        nodes, salt: as for `Driver`.

    Raises:
        GraphError, ConfigError: the graph is faulty.
    """

    def __init__(
        self,
        job: ClientJob,
        sharing: Sharing,
        kept: set[Hashable],
        defaults: Mapping[str, Any],
        nodes: Nodes | None,
        salt: bytes,
    ) -> None:
        self._job: Final = job
        self._sharing: Final = sharing
        tasks = sharing.plan.tasks
        self.works, standing = works_of_nodes(sharing.plan, defaults)
        for task, work in zip(tasks, self.works, strict=True):
            if isinstance(work, Call):
                _check_arguments(task.key, work)
        stops = job.meta["on_error"] == "fail"
        self.driver: Final = Driver(
            sharing, lambda: Units(tasks, self.works, standing, kept), nodes, salt, stops
        )
        self._has_begun = False

    def begin(self, first: GraphWatch | None) -> None:
        """Do `Driver.begin`, once."""
        if not self._has_begun:
            self.driver.begin(first)
            self._has_begun = True

    def pending_nodes(self) -> set[Hashable]:
        """Return those of which a task may still run."""
        units = self.driver.units
        unended = {unit.node.key for unit in units.in_order() if not unit.has_ended()}
        return unended | {
            task.key for split in units.columns if not split.has_ended() for task in units.columns[split]
        }

    @contextlib.contextmanager
    def as_submitted(
        self, folder: str, moved: dict[VariableWatch, tuple[list[Variable], list[Variable]]]
    ) -> Iterator[None]:
        """Give the variables their values at the submission inside the block, and enter its folder.

        Args:
            moved: for each watch, the variables that the script has rebound since, and has changed in place.

        Raises:
            GraphError: a task that is left reaches one of the latter.
        """
        rebound: dict[tuple[int, str], tuple[Variable, object]] = {}
        for node in self.pending_nodes() if moved else ():
            for watch in filter(moved.__contains__, self._sharing.watches_of(node)):
                rebound |= {(id(one.holder), one.name): (one, one.now()) for one in moved[watch][0]}
                for variable in moved[watch][1]:
                    self.driver.suspects.remember_all()
                    raise GraphError(
                        f"the script has changed {variable.label!r} since run_graph, but task {node!r} "
                        "needs it as it was; read the graph's results before you change it"
                    )
        for variable, _ in rebound.values():
            variable.assign(variable.value)
        try:
            with contextlib.chdir(folder) if folder != os.getcwd() else contextlib.nullcontext():  # noqa: PTH109
                yield
        finally:
            for variable, value in rebound.values():
                if variable.now() is not value:
                    variable.assign(value)

    def settle(self, futures: Mapping[Hashable, Future[Any]]) -> None:
        """End the user's job as the graph has ended; in the session's thread, if there is one."""
        job, errors = self._job, self.driver.errors
        job.failures = dict(enumerate(errors, -len(errors) - 1))
        for node, future in futures.items():
            unit = self.driver.units.whole[node]
            if unit.error is not None:
                job.table.replace(future.index, [unit.error])
            elif unit.values is not None:
                job.table.replace(future.index, list(map(_output_of, unit.values)))
                for value in [value for value in unit.values[:1] if value.stored is None]:
                    future.take_object(value.live)
        job.state = "failed" if errors else "done"
        job.reason = str(errors[0]).partition("\n")[0] if errors else ""
        cancelled = TaskCancelled(f"the job is {job.state}: {job.reason}")
        cancelled.__cause__ = errors[0] if errors else None
        job.end(cancelled)
        job.notify()

    def value_of(self, node: Hashable) -> tuple[tuple[str, ...], list[Any]] | None:
        """Return the names and values of a node's outputs, None if they are gone; raises its error."""
        unit: Unit | None = self.driver.units.whole.get(node) if self._has_begun else None
        if unit is not None and unit.error is not None:
            raise fresh(unit.error)
        if unit is None or not unit.values or unit.work is None:
            return None
        values = [value.live if value.stored is None else load_value(*value.stored) for value in unit.values]
        return unit.work.output_names(), values


def _check_arguments(node: Hashable, call: Call) -> None:
    try:
        check_call(
            call.function.function if isinstance(call.function, Preset) else call.function,
            call.args,
            call.kwargs,
        )
    except TypeError as error:
        raise GraphError(f"task {node!r}: {error}") from None


def _output_of(value: Any) -> Output:
    data, encoding = value.stored or (b"N.", ENCODING_PICKLE)
    return Output(b"", len(data), encoding, data)
