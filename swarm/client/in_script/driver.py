"""Drives a graph from the script: some tasks run here, and the others in *rounds*, each of which is a job.

The tasks of a round have left the script's state as it was, and the script runs none meanwhile. So the whole
is a serial order. docs/internals/decisions/0049-tasks-are-transactions.md has the reasons.
"""

from __future__ import annotations

import heapq
import time
from collections.abc import Callable, Hashable
from typing import TYPE_CHECKING, Any, Final, Protocol, final

from swarm.client.in_script.harvest import Harvest, failed_need
from swarm.client.in_script.local_tasks import LocalTasks, release
from swarm.client.in_script.rounds import next_round, plan_of_round
from swarm.client.in_script.suspects import UPDATING, Suspects
from swarm.client.in_script.units import Role, Unit, Units
from swarm.client.specs.tasks import Call
from swarm.client.state.job_rules import JobRules
from swarm.client.state.sharing import Sharing
from swarm.client.state.verdicts import SEEDING, Drawn
from swarm.core.errors import SerializationError, TaskError
from swarm.state.generators import digest_of_generator

if TYPE_CHECKING:
    from swarm.client.in_script.graph_watch import GraphWatch
    from swarm.client.jobs.graph_plans import GraphPlan

_QUICK_ROUND_S: Final = 1.5
_FREE_ROUNDS: Final = 2
_BETWEEN_ROUNDS_S: Final = 0.5
"""After those, the functions of quick rounds run in the script for so long, since each round has a cost."""
_STUCK: Final = "the nodes could not finish it"


class Nodes(Protocol):
    """The mesh of a graph."""

    @property
    def mesh(self) -> Any:
        """The script's connection."""

    def submit(self, plan: GraphPlan, keep: list[Unit], rules: JobRules) -> GraphWatch:
        """Start a round; raises as `Mesh.run_graph`."""

    def wait(self, watch: GraphWatch, deadline: float | None) -> None:
        """Wait until a round is due; raises TimeoutError, and why it has ended otherwise."""

    def close(self, watch: GraphWatch, task_count: int, has_failed: bool) -> None:
        """End a job that is harvested, and have it listed with so many tasks."""


@final
class Driver:
    """That of one graph.

    Args:
        make_units: returns new ones.
        nodes: None if all tasks run in this process.
        salt: as in `GraphRules`.
        stops_at_failure: whether the first failure ends the graph.

    Attributes:
        errors: those of the tasks that have failed by themselves, in their order.
    """

    def __init__(
        self,
        sharing: Sharing,
        make_units: Callable[[], Units],
        nodes: Nodes | None,
        salt: bytes,
        stops_at_failure: bool,
    ) -> None:
        self.errors: Final[list[TaskError]] = []
        self.suspects: Final = Suspects(sharing)
        self.units: Units
        self._local: LocalTasks
        self._sharing: Final = sharing
        self._make_units: Final = make_units
        self._nodes: Final = nodes
        self._salt: Final = salt
        self._stops_at_failure: Final = stops_at_failure
        self._round: GraphWatch | None = None
        self._last: GraphWatch | None = None  # it is harvested, and lists the tasks that run here after it
        self._uncounted = 0
        self._round_count = 0
        self._began_s = 0.0
        self._quick: Final = set[str]()
        self._streamed: Final[dict[int, Any]] = {}
        self._waiting: list[Unit] = []  # they are ready, and left to the nodes

    def begin(self, first: GraphWatch | None) -> None:
        """Take the ended job of the whole graph, if it had one; raises as `Harvest.take`."""
        if first is None:
            self.units = self._make_units()
        else:
            self._harvest(first, is_whole=True)
        self._local = LocalTasks(self.units, self._sharing, self._salt)

    def run(self, deadline: float | None = None) -> None:
        """Go on until the graph has ended.

        Raises:
            TimeoutError: a round has not ended by then; another call goes on.
            SwarmError: the graph is faulty, or the mesh cannot go on with it.
        """
        while True:
            if self._round is not None and self._nodes is not None:
                self._nodes.wait(self._round, deadline)
                self._harvest(self._round, is_whole=False)
            self._run_ready()
            if self._is_stopped() or not self._waiting:
                break
            self._start_round()
        self._close_last()
        for generator in (self._streamed | self._local.streamed).values():
            Drawn(None, generator, digest_of_generator(generator), None).apply()

    def _is_stopped(self) -> bool:
        return self._stops_at_failure and bool(self.errors)

    def _run_ready(self) -> None:
        """Run all that can and has to run here."""
        ready = self.units.ready
        for unit in self._waiting:
            heapq.heappush(ready, unit)
        self._waiting = []
        until_s = time.monotonic() + _BETWEEN_ROUNDS_S * (self._round_count > _FREE_ROUNDS)
        while ready and not self._is_stopped():
            unit = heapq.heappop(ready)
            if unit.has_ended():
                continue
            if error := failed_need(unit, lambda need: need.error):
                self.units.end(unit, None, error)
            elif (
                self._nodes is None
                or unit.role is not Role.TASK
                or self._stays(unit)
                or (time.monotonic() < until_s and self._is_quick(unit))
            ):
                self._run_here(unit)
            else:
                self._waiting.append(unit)

    def _stays(self, unit: Unit) -> bool:
        return bool(self.suspects.reason_for(unit)) or self._local.inputs.is_tied(unit)

    def _is_quick(self, unit: Unit) -> bool:
        if not isinstance(unit.work, Call) or self.suspects.kind_of(unit) not in self._quick:
            return False
        options = unit.work.options
        return not (options.tags or options.resources or options.environment or options.validation)

    def _run_here(self, unit: Unit) -> None:
        is_task = unit.role is Role.TASK and self._nodes is not None
        is_compared = is_task and self.suspects.is_compared(unit)
        changed = self._local.run(unit, is_compared, is_task and self.suspects.reason_for(unit) == SEEDING)
        self.errors.extend(filter(None, [unit.error]))
        if is_task:
            self._uncounted += 1
            self.suspects.note_run(unit, changed if is_compared else None)

    def _start_round(self) -> None:
        assert self._nodes is not None, "else no unit waits"
        inputs = self._local.inputs
        chosen = next_round(self.units, inputs, lambda unit: not self._stays(unit), self.suspects.is_drawer)
        if not any([unit.role is Role.TASK for unit in chosen]):  # they have become suspects meanwhile
            return
        rules = JobRules(self._sharing, True, self._salt, is_round=True)
        try:
            watch = self._nodes.submit(*plan_of_round(chosen, self.units, inputs, rules), rules)
        except SerializationError as error:
            if not isinstance(unit := getattr(error, "node", None), Unit):
                raise
            self.suspects.bind(self.suspects.kind_of(unit), str(error))
            return
        self._close_last()
        self._round, self._began_s = watch, time.monotonic()

    def _harvest(self, watch: GraphWatch, is_whole: bool) -> None:
        assert self._nodes is not None, "it was a job"
        harvest = Harvest(self._nodes.mesh, watch, is_whole)
        self.units = harvest.take(self._make_units if is_whole else lambda: self.units)
        self._round, self._last = None, watch
        self._round_count += 1
        counted = [unit for unit in harvest.counted if unit.role is Role.TASK]
        self._uncounted += len([unit for unit in counted if unit.error is None])
        for unit, error in harvest.counted.items():
            if error is not None and failed_need(unit, lambda need: need.error) is None:
                self.errors.append(error)
            for source in unit.sources.values():
                release(source)
        if not is_whole and time.monotonic() - self._began_s < _QUICK_ROUND_S:
            self._quick.update(map(self.suspects.kind_of, counted))
        has_learned = self._learn(harvest, watch, counted, lambda unit: unit.node.key if is_whole else unit)
        if not (counted or has_learned):
            for unit in sorted([unit for unit in harvest.tasks if unit.role is Role.TASK])[:1]:
                self.suspects.bind_one(unit, _STUCK)

    def _learn(
        self, harvest: Harvest, watch: GraphWatch, counted: list[Unit], key_of: Callable[[Unit], Hashable]
    ) -> bool:
        """Take why tasks have not counted; return whether the next round will differ for that."""
        suspects, verdict = self.suspects, harvest.verdict
        returned: dict[Unit, str] = {}
        has_learned = bool(harvest.updaters)
        for unit, task in harvest.tasks.items():
            failure = watch.failures[task].failure if task in watch.failures else None
            if unit.role is not Role.TASK:
                continue
            if failure is not None and failure.is_for_script():
                returned[unit] = failure.message
            elif reason := verdict.in_script.get(key_of(unit)):
                suspects.bind(suspects.kind_of(unit), reason)
                has_learned = True
            if key_of(unit) in verdict.drawers:
                suspects.note_drawer(suspects.kind_of(unit))
        for unit in harvest.updaters:
            suspects.bind_one(unit, UPDATING)
        suspects.note_returns(returned, counted)
        keys = {key_of(unit): unit for unit in counted}
        for drawn in [drawn for drawn in verdict.draws if drawn.key in keys]:
            if drawn.end is None:
                self._streamed[id(drawn.generator)] = drawn.generator
            else:
                self._sharing.drawers[id(drawn.generator)] = keys[drawn.key].node.key
                drawn.apply()
        return has_learned or any([unit.returns for unit in returned])

    def _close_last(self) -> None:
        if self._last is not None and self._nodes is not None:
            self._nodes.close(self._last, self._uncounted, bool(self.errors))
            self._last, self._uncounted = None, 0
