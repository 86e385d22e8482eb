"""The plot of a sweep or comparison: a measure over a setting, with confidence intervals."""

from __future__ import annotations

import math
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

from sims.lab.measures import Result, measure, missed_deaths
from sims.lab.statistics import CONFIDENCE, mean_interval
from sims.plotting.canvas import colour_of, new_figure, save_figure, show_dollars
from swarm.core.errors import ConfigError

MARKERS: Final = "osD^vPX"
LOG_SPAN: Final = 8
"""A setting whose values span this factor in unequal steps gets a logarithmic axis."""
DODGE_POINTS: Final = 4
"""Curves are shifted sideways by this, so that their intervals do not hide each other."""


def draw_sweep(
    rows: Sequence[Result],
    settings: Sequence[str],
    metric: str,
    over: str = "",
    path: str | Path | None = None,
) -> Any:
    """Draw the mean of a measure over one setting, with a curve for each combination of the others.

    Args:
        rows: of a sweep or comparison.
        settings: the keys that were swept.
        metric: a number of the summary. Where a run lacks it, a cross above the plot replaces the mean.
            A ring marks a mean that leaves out missed deaths.
        over: one of `settings`; the last numeric one when left out.
        path: of a picture to write.

    Returns:
        matplotlib's figure.

    Raises:
        ConfigError: the metric or the setting is not known, or matplotlib is not installed.
    """
    keys = {key: True for row in rows for key in row}
    numbers = [key for key in keys if all([row.get(key) is None or _is_number(row[key]) for row in rows])]
    if metric not in numbers:
        raise ConfigError(f"there is no metric {metric!r}; there are {', '.join(numbers)}")
    varying = [key for key in settings if len({str(row[key]) for row in rows}) > 1] or ["name"]
    if over and over not in varying:
        raise ConfigError(f"{over!r} was not swept; choose one of {', '.join(varying)}")
    over = over or max(reversed(varying), key=lambda key: (key in numbers, key != "policy.placement"))
    others = [key for key in varying if key != over]
    figure = new_figure()
    axes = figure.add_subplot()
    places = _set_axis(axes, [row[over] for row in rows])
    curves: dict[str, dict[float, list[Result]]] = {}
    for row, place in zip(rows, places, strict=True):
        curve = curves.setdefault(", ".join([str(row[key]) for key in others]), {})
        curve.setdefault(place, []).append(row)
    for number, (label, curve) in enumerate(curves.items()):
        _draw_curve(axes, label, curve, metric, number, len(curves), over in numbers)
    axes.set(xlabel=over, ylabel=metric)
    if all((measure(row, metric) or 0) >= 0 for row in rows):
        axes.set_ylim(bottom=0)
    axes.grid(alpha=0.3)
    seeds = len({row.get("seed") for row in rows})
    title = f"Mean of {seeds} seeds with {CONFIDENCE * 100:g} % intervals" if seeds > 1 else "One seed"
    if any([measure(row, metric) is None for row in rows]):
        title += " (×: incomplete runs, no mean)"
    if missed_deaths(rows, metric):
        title += "\n○: leaves out deaths that not all nodes saw"
    axes.set_title(f"{title}\n{', '.join(dict.fromkeys([str(row['name']) for row in rows]))}", fontsize=10)
    if others:
        figure.legend(loc="outside right center", title=",\n".join(others), fontsize=8, title_fontsize=8)
    show_dollars(figure)
    if path is not None:
        save_figure(figure, Path(path))
    return figure


def _is_number(value: object) -> bool:
    return isinstance(value, (int, float)) and not isinstance(value, bool)


def _set_axis(axes: Any, values: list[Any]) -> list[float]:
    """Put a tick at each value of the setting; return where the values lie."""
    if not all([_is_number(value) for value in values]):
        names = list(dict.fromkeys([str(value) for value in values]))
        slant = {"rotation": 20, "ha": "right"} if len("".join(names)) > 60 else {}
        axes.set_xticks(range(len(names)), names, **slant)
        axes.set_xlim(-0.5, len(names) - 0.5)
        return [names.index(str(value)) for value in values]
    ticks = sorted(set(values))
    if 0 < ticks[0] * LOG_SPAN <= ticks[-1] and ticks[-1] - ticks[-2] > 2 * (ticks[1] - ticks[0]):
        axes.set_xscale("log")
        axes.minorticks_off()
    axes.set_xticks(ticks, [f"{tick:g}" for tick in ticks])
    axes.update_datalim([(tick, 0) for tick in ticks])
    return values


def _draw_curve(
    axes: Any,
    label: str,
    curve: dict[float, list[Result]],
    metric: str,
    number: int,
    count: int,
    is_joined: bool,
) -> None:
    from matplotlib.transforms import ScaledTranslation

    shift = ScaledTranslation((number - (count - 1) / 2) * DODGE_POINTS / 72, 0, axes.figure.dpi_scale_trans)
    places, colour = sorted(curve), colour_of(number)
    means, halves = [math.nan] * len(places), [0.0] * len(places)
    for index, place in enumerate(places):
        values = [value for row in curve[place] if (value := measure(row, metric)) is not None]
        if len(values) < len(curve[place]):
            (cross,) = axes.plot(
                place, 1, "x", color=colour, clip_on=False, transform=axes.get_xaxis_transform()
            )
            cross.set_transform(axes.get_xaxis_transform() + shift)
            continue
        interval = mean_interval(values)
        if missed_deaths(curve[place], metric):
            (ring,) = axes.plot(place, interval.value, "o", color=colour, markersize=11, fillstyle="none")
            ring.set_transform(axes.transData + shift)
        means[index], halves[index] = (
            interval.value,
            interval.high - interval.value if interval.runs > 1 else 0,
        )
    style = MARKERS[number % len(MARKERS)] + ("-" if is_joined else "")
    bars = axes.errorbar(places, means, halves, fmt=style, color=colour, capsize=2, markersize=4, label=label)
    for artist in bars.get_children():  # afterwards, so that the limits of the axes follow the data
        artist.set_transform(axes.transData + shift)
