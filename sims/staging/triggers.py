"""Faults that follow events, such as the progress of a job, instead of the clock."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, final

from sims.recording.leaders import LeaderRecorder
from sims.scenario.faults import JOB_ENDED, JOB_PROGRESS, JOB_SUBMITTED, Fault
from sims.scenario.model import Scenario
from sims.staging.agenda import Agenda
from sims.staging.jobs import POLL_S, Jobs


@final
class Triggers:
    """Watches for the events that faults wait for, and schedules those faults.

    Args:
        scenario: whose faults.
        agenda: where the polls are noted.
        jobs, leaders: know how often an event has happened.
        schedule: lets the fault with a number begin at a time (`Actor.schedule`).

    Attributes:
        begins_s: the number of each fault with `when` -> the times for which it was scheduled.
    """

    def __init__(
        self,
        scenario: Scenario,
        agenda: Agenda,
        jobs: Jobs,
        leaders: LeaderRecorder,
        schedule: Callable[[int, float], None],
    ) -> None:
        self._faults: Final = {number: fault for number, fault in enumerate(scenario.faults) if fault.when}
        self._agenda: Final = agenda
        self._jobs: Final = jobs
        self._leaders: Final = leaders
        self._schedule: Final = schedule
        self.begins_s: Final[dict[int, list[float]]] = {number: [] for number in self._faults}

    def plan(self) -> None:
        """Start watching, if any fault waits for an event."""
        if self._faults:
            self._agenda.note(0.0, self._poll)

    def _poll(self, now: float) -> None:
        is_waiting = False
        for number, fault in self._faults.items():
            begins_s = self.begins_s[number]
            for _ in range(len(begins_s), min(fault.count, self._occurrences(fault))):
                begins_s.append(max(fault.at_s, now + fault.after_s))
                self._schedule(number, begins_s[-1])
            is_waiting = is_waiting or len(begins_s) < fault.count
        if is_waiting:
            self._agenda.note(now + POLL_S, self._poll)

    def _occurrences(self, fault: Fault) -> int:
        """Return how often the event of a fault has happened so far."""
        if fault.when == JOB_SUBMITTED:
            return self._jobs.count_reached(0.0)
        if fault.when == JOB_PROGRESS:
            return self._jobs.count_reached(fault.progress)
        if fault.when == JOB_ENDED:
            return self._jobs.count_ended()
        return len(self._leaders.reigns())
