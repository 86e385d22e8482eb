"""The energy of a run, from when hosts were up and how long their cores were busy."""

from __future__ import annotations

from collections.abc import Sequence

from sims.recording.rows import NEVER, TaskRun, Uptime
from sims.scenario.model import Scenario
from sims.staging.jobs import planned_jobs


def energies_wh(
    scenario: Scenario, uptimes: Sequence[Uptime], tasks: Sequence[TaskRun], end_s: float
) -> list[float | None]:
    """Return the watt-hours of each host until `end_s`, None for one without watts; [] if none has any."""
    groups = [group for group in scenario.groups() for _ in group.host_names()]
    if not any(group.watts()[1] for group in groups):
        return []
    on_s, busy_s = [0.0] * len(groups), [0.0] * len(groups)
    for uptime in uptimes:
        on_s[uptime.host] += (end_s if uptime.end_s == NEVER else uptime.end_s) - uptime.begin_s
    plans = planned_jobs(scenario)
    for run in tasks:
        busy_s[run.host] += (run.end_s - run.begin_s) * plans[run.job].base.cpus[run.task]
    return [
        group.energy_wh(on_s[host], busy_s[host]) if group.watts()[1] else None
        for host, group in enumerate(groups)
    ]
