"""The few lines that a terminal shows of a run."""

from __future__ import annotations

from typing import Final

from sims.recording.metrics import PROTOCOL, value_text
from sims.runs.outcome import Outcome

OF_JOBS: Final = ("makespan_s", "runs_lost")
OF_MEMBERS: Final = ("converged_s", "detection_all_mean_s", "false_suspicions")
OF_ALL: Final = ("false_deaths", "leader_changes", "leaderless_s", "bytes_per_node_s")
OF_IDEAL_JOBS: Final = ("bound_s", "moved_bytes")


def overview_lines(outcome: Outcome) -> list[str]:
    """Return a title and the main metrics, rounded and with units. What did not happen is left out."""
    summary = outcome.summary
    title = (
        f"{summary['name']}: {summary['nodes']} nodes, seed {summary['seed']}, {summary['model']} model, "
        f"{value_text('seconds', outcome.seconds)} simulated in {value_text('wall_s', outcome.wall_s)}"
    )
    values: dict[str, str] = {}
    if outcome.jobs:
        values["jobs_done"] = f"{summary['jobs_done']} of {summary['jobs']}"
    names = [
        *(OF_JOBS if outcome.jobs else OF_MEMBERS),
        *(OF_ALL if outcome.samples else OF_IDEAL_JOBS),
        "energy_wh",
        *[name for name in summary if name.startswith(PROTOCOL) and name.endswith("_mean")],
        *outcome.metrics,
    ]
    values.update({name: value_text(name, summary[name]) for name in names if summary.get(name) is not None})
    if summary.get("energy_is_estimate") and "energy_wh" in values:
        values["energy_wh"] += " (estimated)"
    width = max(map(len, values))
    lines = [f"  {name.ljust(width)}  {value}" for name, value in values.items()]
    return [title, *lines, "--all prints every metric, and `swarm sim keys metrics` defines them."]
