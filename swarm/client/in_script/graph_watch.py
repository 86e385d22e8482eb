"""Holds back the outcomes of a job as soon as some of its graph may have to go on in the script."""

from __future__ import annotations

import contextlib
import functools
from collections import Counter
from collections.abc import Callable, Hashable
from typing import TYPE_CHECKING, Any, Final, final

from swarm.client.jobs.job import FINAL_STATES, ClientJob, Update
from swarm.client.state.job_rules import JobRules
from swarm.client.state.verdicts import Verdict, judge
from swarm.core.errors import SwarmError
from swarm.wire.facts import Completion, Failure, completion_untrusted, needs_script
from swarm.wire.messages import ERROR_CANCELLED, ERROR_DEPENDENCY, ERROR_DEPENDENCY_CANCELLED, ERROR_FUNCTION

if TYPE_CHECKING:
    import networkx

    from swarm.state.script_state import Report

_RETURNED_MAX: Final = 100
"""After so many tasks have been left to the script, the job is given up: each takes a round trip."""


@final
class GraphWatch:
    """That of one job. Its methods run in the session's thread, until it `is_due`.

    Args:
        graph, node_of: as for `judge`.
        is_driven: whether the script goes on after the job in any case.

    Attributes:
        failures: by task, also those that have reached their futures.
        is_due: whether the job has ended, and the script has to go on with the graph.
        updaters: the places of unordered tasks that have updated one file.
        on_due: is called when it becomes due.
    """

    def __init__(
        self,
        job: ClientJob,
        rules: JobRules,
        graph: networkx.DiGraph[Any],
        node_of: Callable[[Hashable], Hashable] = lambda key: key,
        is_driven: bool = False,
    ) -> None:
        self.job: Final = job
        self.rules: Final = rules
        self.failures: Final[dict[int, Completion]] = {}
        self.is_due = False
        self.updaters = frozenset[int]()
        self.on_due: Callable[[], object] = bool
        self._graph: Final = graph
        self._node_of: Final = node_of
        self._needs_script = is_driven
        self._held: Final[list[Update]] = []
        self._is_released = False
        self._is_doubtful = False
        self._is_stopping = False
        self._is_cut = False
        self._returned_count = 0
        self._report_count = 0
        self._starts: Final = Counter[bytes]()
        self._seeded: Final = set[str]()
        self._drawn: Final = set[str]()

    def holds(self, update: Update) -> bool:
        """Return whether the outcomes in an update have to wait; raises DecodeError."""
        if self._is_released:
            return False
        for row in [row for row in update.completions if type(row) is list and row[5:6] == [None]]:
            completion = completion_untrusted(row)
            if (failure := completion.failure) and not self.job.is_detached and _is_unloadable(failure):
                completion = completion_untrusted([*row[:6], needs_script(failure.message).to_wire()])
                self._is_cut = True  # the leader cancels the other tasks
            if completion.failure is not None and completion.failure.is_for_script():
                self._needs_script = True
                self._returned_count += completion.task not in self.failures
            if not (self._is_cut and completion.failure and completion.failure.kind == ERROR_CANCELLED):
                self.failures[completion.task] = completion
        if len(self.job.builder.guard.reports) != self._report_count:
            self._take_reports()
        if not (self._needs_script or self._is_doubtful):
            return False
        if self.is_due:
            return True
        if update.state not in FINAL_STATES:
            self._held.append(update)
            self._stop_if_futile()
            return True
        is_cancelled = update.state == "cancelled" and not (self._is_cut and self._is_stopping)
        if not is_cancelled and (self._needs_script or self.verdict().invalid):
            self.take_over(frozenset())
            return True
        self._is_released = True
        for held in self._held:
            self.job.on_update(*held)
        return False

    def take_over(self, updaters: frozenset[int]) -> None:
        """Leave the rest of the graph to the script."""
        self.updaters = updaters
        self._held.clear()
        self._is_released = False
        self._needs_script = self.is_due = True
        self.on_due()

    def _take_reports(self) -> None:
        reports = list(self.job.builder.guard.reports.values())
        for report in reports[self._report_count :]:
            self._starts.update(starts := [draw.start for draw in report.draws.values()])
            self._seeded.update(report.seeded)
            self._drawn.update(report.drawn_from)
            self._is_doubtful |= bool(report.changed or report.loaded)
            self._is_doubtful |= any([self._starts[start] > 1 for start in starts])
        self._is_doubtful |= not self._seeded.isdisjoint(self._drawn)
        self._report_count = len(reports)

    def _stop_if_futile(self) -> None:
        """Cancel the job if too many tasks come back, or in the leader's place at a task's own failure."""
        if self._is_stopping or not self._needs_script:
            return
        has_failed = self.job.meta["on_error"] == "fail" and any(map(is_own_failure, self.failures.values()))
        if has_failed or self._returned_count >= _RETURNED_MAX:
            self._is_stopping, self._is_cut = True, not has_failed
            with contextlib.suppress(SwarmError):
                self.job.mesh.engine.session.call("cancel", {"job": self.job.job}, lambda _answer: None)
            self.job.mesh.wake()

    def verdict(self) -> Verdict:
        """Return that on the reports so far."""
        builder = self.job.builder
        reports: list[tuple[Hashable, Report]] = [
            (self._keys[template], report)
            for task, report in builder.guard.reports.copy().items()
            if (template := builder.template_of(task)) in self._keys
        ]
        return judge(reports, self.rules, self._graph, self._node_of) if reports else Verdict()

    @functools.cached_property
    def _keys(self) -> dict[int, Hashable]:
        graph = self.job.builder.graph
        return {graph.tasks_of(key)[0]: key for key in graph.nodes}


def _is_unloadable(failure: Failure) -> bool:
    """Return whether a node has all the packages for a call, and yet cannot load its pickle."""
    is_of_package = failure.is_unmet_need() or failure.type_name in ("ImportError", "ModuleNotFoundError")
    return failure.kind == ERROR_FUNCTION and not is_of_package


def is_own_failure(completion: Completion) -> bool:
    """Return whether a task has failed by itself, and would in the script too."""
    failure = completion.failure
    if failure is None or failure.kind in (ERROR_DEPENDENCY, ERROR_DEPENDENCY_CANCELLED):
        return False
    return not failure.is_for_script()
