"""Draw the README's plot, docs/figures/gain.svg, from gain.json, which `tests.bench.gain --json` writes."""

from __future__ import annotations

import json
import statistics
import sys
from pathlib import Path
from typing import Any

import matplotlib as mpl
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.patches import Patch

DATA = Path(__file__).resolve().parents[1] / "docs/figures/gain.json"
HOUSES = {
    "drawer": "Drawer: two very slow boards",
    "hobby": "Hobby: three slow boards",
    "family": "Family: old laptop, one fast PC",
    "rack": "Rack: six equal boards",
}
COLOURS = {"first": "#9ec5e8", "second": "#1f66b0"}


def gain_of(figures: dict[str, float]) -> float:
    """Return how many times as fast as plain Python a run was."""
    return 1 / figures["over python"]


def label_of(row: dict[str, Any]) -> str:
    """Return the name of a program with its time on the laptop alone."""
    alone_s, count = statistics.median([one["python"] for one in row["pairs"]]), len(row["pairs"])
    label = f"{row['title']}, {alone_s:.{int(alone_s < 10)}f} s"
    return label + f"\n(median of {count})" * (count > 1)


def draw_house(axes: Axes, rows: dict[str, Any]) -> None:
    """Draw the runs of one house by program."""
    for place, row in enumerate(rows.values()):
        for number, (run, figures) in enumerate(row["medians"].items()):
            middle = place + 0.42 * (number - (len(row["medians"]) - 1) / 2)
            bars = axes.barh(middle, gain_of(figures), 0.4, color=COLOURS[run])
            axes.bar_label(bars, fmt="%.1f", padding=7, fontsize=8)
    axes.set_yticks(range(len(rows)), list(map(label_of, rows.values())))
    axes.set_ylim(len(rows) - 0.4, -0.6)
    axes.axvline(1, color="black", linewidth=0.8)
    axes.tick_params(left=False, labelbottom=True)
    axes.spines[["top", "right", "left"]].set_visible(False)


def draw(results: dict[str, Any]) -> Figure:
    """Return the plot, with a panel for each house."""
    houses = [{name: row for name, row in results.items() if name.split()[0] == house} for house in HOUSES]
    figure = Figure((9, 4.4), layout="constrained")
    figure.subplots(2, 2, sharex=True)
    for axes, title, rows in zip(figure.axes, HOUSES.values(), houses, strict=True):
        axes.margins(x=0.15)
        axes.set_title(title, loc="left", fontsize=10, fontweight="bold")
        draw_house(axes, rows)
    figure.suptitle("Times as fast as the laptop alone, with swarm python in imitated houses")
    figure.axes[0].legend(
        handles=[Patch(color=colour, label=f"{run} run") for run, colour in COLOURS.items()], frameon=False
    )
    figure.supxlabel(
        "Single runs unless marked. Seconds are those of plain python.",
        fontsize=9,
    )
    return figure


if __name__ == "__main__":
    mpl.rcParams.update({"font.size": 9, "svg.hashsalt": "gain"})
    target = Path(sys.argv[1]) if sys.argv[1:] else DATA.with_suffix(".svg")
    draw(json.loads(DATA.read_text())["results"]).savefig(target, metadata={"Date": None})
    if target.suffix == ".svg":
        target.write_text(target.read_text("utf-8").replace(" \n", "\n"), "utf-8")
