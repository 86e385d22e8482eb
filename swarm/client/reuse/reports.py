"""What the user is told about a plan."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from swarm.client.reuse.planner import Plan
    from swarm.wire.job_part import TaskSpec


def print_plan(plan: Plan, specs: list[TaskSpec]) -> None:
    """Print the tasks that would run, by their reasons."""
    lines: dict[str, list[str]] = {}
    for task in sorted(plan.open):
        why = plan.reasons.get(task)
        because = f"because {why or 'they are new, or have not succeeded'}"
        heading = "These run if their inputs change:" if why is None else f"These run, {because}:"
        lines.setdefault(heading, [heading]).append(f"  {specs[task].name}")
    for group in lines.values():
        print(*group, sep="\n")  # noqa: T201 - the answer of a dry run


def reuse_line(reused: int, total: int, reasons: list[str], undecided: int = 0) -> str:
    """Return the report about some tasks.

    Args:
        reused, total: how many there are.
        reasons: one for each that had succeeded and runs again.
        undecided: how many are reused if the tasks before them give equal results.
    """
    line, counts = f"reused {reused:,} of {total:,} task{'' if total == 1 else 's'}", Counter(reasons)
    unfinished = ("they had not succeeded, or are new", total - reused - undecided - len(reasons))
    for why, count in [*counts.most_common(1), unfinished]:
        if count:
            line += f"; {count:,} not, because {why}"
    rest = sum(sorted(counts.values())[:-1])
    if rest:
        line += f"; {rest:,} not for other reasons"
    if undecided:
        line += f"; {undecided:,} more if their inputs come out the same"
    return line
