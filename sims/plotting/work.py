"""Plots of the work: which attempt ran where and when, and how long jobs took."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from statistics import fmean
from typing import Any, Final

from sims.plotting.canvas import LABELS_MAX, colour_of, label_of, say_empty, set_title
from sims.plotting.plottable import Plottable
from sims.recording.rows import NEVER

NAMED_MAX: Final = 400
"""With more attempts their names are left out."""
RUNS_MAX: Final = 8
"""Of so many runs the attempts are drawn, one below the other."""
HEIGHT_INCHES: Final = 2.5
"""Of each of them at least."""

ABSENT_COLOUR: Final = "#d9d9d9"

_FILLS: Final = {"done": "", "failed": "xx", "killed": "//"}


def draw_gantt(figure: Any, outcomes: Sequence[Plottable]) -> None:
    """Draw the attempts of each run as bars: a row for each executor, a colour for each kind of task."""
    shown = outcomes[:RUNS_MAX]
    figure.set_figheight(max(figure.get_figheight(), HEIGHT_INCHES * len(shown)))
    every = figure.subplots(len(shown), 1, sharex=True, squeeze=False)[:, 0]
    kinds: dict[str, int] = {}
    for axes, outcome in zip(every, shown, strict=True):
        _draw_attempts(axes, outcome, kinds)
        axes.set_ylabel("host (a row for\neach executor)")
        axes.grid(axis="x", alpha=0.3)
        if len(shown) > 1:
            axes.set_title(label_of(outcome, outcomes), loc="left", fontsize=8)
    every[-1].set_xlabel("virtual time (s)")
    left_out = f"; the first {len(shown)} of {len(outcomes)} runs" if len(shown) < len(outcomes) else ""
    set_title(every[0], f"Attempts (numbers: tasks; hatched: lost or failed{left_out})", outcomes)
    every[0].set_xlim(0, max([outcome.seconds for outcome in shown]) or 1)
    _add_legend(figure, kinds, any([axes.collections for axes in every]))


def _draw_attempts(axes: Any, outcome: Plottable, kinds: dict[str, int]) -> None:
    """Draw the attempts of a run; kinds of tasks that are new are added to `kinds` with their colours."""
    used = {(run.host, run.lane) for run in outcome.tasks} | {(host, 0) for host in range(len(outcome.hosts))}
    rows = {place: row for row, place in enumerate(sorted(used))}
    lanes = Counter([host for host, _ in rows])
    for host, spans_s in _absences_s(outcome).items():
        axes.broken_barh(
            spans_s, (rows[host, 0] - 0.5, lanes[host]), color=ABSENT_COLOUR, linewidth=0, zorder=0
        )
    for run in outcome.tasks:
        number = kinds.setdefault(run.name, len(kinds))
        row = rows[(run.host, run.lane)]
        axes.barh(
            row,
            run.end_s - run.begin_s,
            left=run.begin_s,
            height=0.8,
            color=colour_of(number),
            hatch=_FILLS[run.how],
            edgecolor="white" if not _FILLS[run.how] else "black",
            linewidth=0.4,
        )
        if len(outcome.tasks) <= NAMED_MAX and run.end_s - run.begin_s > outcome.seconds / 70:
            centre_s = (run.begin_s + run.end_s) / 2
            axes.text(centre_s, row, str(run.task), ha="center", va="center", fontsize=5, clip_on=True)
    if not outcome.tasks:
        say_empty(axes, "no task ran")
    _name_rows(axes, outcome, rows)


def draw_makespans(figure: Any, outcomes: Sequence[Plottable]) -> None:
    """Draw the makespans of the jobs of each run: a bar for the mean, a point for each job."""
    axes = figure.add_subplot()
    is_empty = True
    for number, outcome in enumerate(outcomes):
        makespans_s = [job.makespan_s() for job in outcome.jobs if job.makespan_s() != NEVER]
        if undone := len(outcome.jobs) - len(makespans_s):
            text = f"{undone} of {len(outcome.jobs)} jobs\nunfinished or failed"
            axes.text(number, 0.02, text, ha="center", fontsize=8, transform=axes.get_xaxis_transform())
        elif makespans_s:
            axes.bar(number, fmean(makespans_s), color=colour_of(number), alpha=0.6, width=0.6)
        if makespans_s:
            is_empty = False
            axes.plot([number] * len(makespans_s), makespans_s, ".", color="#000000", markersize=4)
    if is_empty:
        say_empty(axes, "no job was done")
    labels = [label_of(outcome, outcomes) for outcome in outcomes]
    axes.set_xticks(range(len(labels)), labels, rotation=20 if len(labels) > 4 else 0, fontsize=8)
    axes.set_xlim(-0.5, len(labels) - 0.5)
    axes.set_ylabel("makespan (s)")
    axes.set_xlabel("run")
    axes.set_ylim(bottom=0)
    axes.grid(axis="y", alpha=0.3)
    set_title(axes, "Makespans (points: jobs)", outcomes)


def _absences_s(outcome: Plottable) -> dict[int, list[tuple[float, float]]]:
    """Return (begin, length) of the times in which a host's node did not run, by host."""
    starts_s = [group.start_s for group in outcome.scenario.groups() for _ in group.host_names()]
    down_since_s = {host: 0.0 for host, start_s in enumerate(starts_s) if outcome.uptimes or start_s < 0}
    found: dict[int, list[tuple[float, float]]] = {}
    ends = [(host, outcome.seconds, NEVER) for host in down_since_s]
    for host, begin_s, end_s in [*outcome.uptimes, *ends]:
        if NEVER != down_since_s[host] < begin_s:
            found.setdefault(host, []).append((down_since_s[host], begin_s - down_since_s[host]))
        down_since_s[host] = end_s
    return found


def _name_rows(axes: Any, outcome: Plottable, rows: dict[tuple[int, int], int]) -> None:
    """Write the name of each host beside the first of its rows, the first host at the top."""
    firsts: dict[int, int] = {}
    for (host, _), row in rows.items():
        firsts.setdefault(host, row)
    step = max(1, len(firsts) // 40)
    shown = list(firsts.items())[::step]
    axes.set_yticks([row for _, row in shown], [outcome.hosts[host] for host, _ in shown], fontsize=7)
    axes.set_ylim(len(rows) - 0.5, -0.5)


def _add_legend(figure: Any, kinds: dict[str, int], has_absences: bool) -> None:
    from matplotlib.patches import Patch

    named = kinds if 1 < len(kinds) <= LABELS_MAX else {}
    patches = [Patch(color=colour_of(number), label=name) for name, number in named.items()]
    patches.append(Patch(facecolor="white", edgecolor="#999999", label="idle"))
    if has_absences:
        patches.append(Patch(color=ABSENT_COLOUR, label="host absent"))
    figure.legend(handles=patches, fontsize=7, loc="outside right center")
