"""Draw docs/figures/graphs.svg from graphs.jsonl beside it, which `tests.bench.graphs --out` writes."""

from __future__ import annotations

import json
import statistics
from collections import defaultdict
from pathlib import Path

import matplotlib as mpl
from matplotlib.figure import Figure

DATA = Path(__file__).resolve().parents[1] / "docs/figures/graphs.jsonl"
HOUSES = {"open": "Three equal nodes, unlimited links", "hobby": "Hobby: a laptop and three slow boards"}
GRAPHS = ["cholesky", "stencil", "shuffle"]
SYSTEMS = {
    "plain": ("plain Python", "#bbbbbb"),
    "dask": ("Dask", "#e8a33d"),
    "ray": ("Ray", "#7fbf8e"),
    "submit": ("swarm submit", "#1f66b0"),
}


def draw(lines: list[str]) -> Figure:
    """Return the plot of some runs, with a panel for each house."""
    seconds = defaultdict(list)
    for run in map(json.loads, lines):
        seconds[run["house"], run["graph"], run["system"]].append(run["seconds"])
    figure = Figure((9, 3.2), layout="constrained")
    for axes, (house, title) in zip(figure.subplots(1, 2), HOUSES.items(), strict=True):
        systems = [system for system in SYSTEMS if (house, GRAPHS[0], system) in seconds]
        for number, system in enumerate(systems):
            label, colour = SYSTEMS[system]
            places = [row + 0.21 * (number - (len(systems) - 1) / 2) for row in range(len(GRAPHS))]
            medians = [statistics.median(seconds[house, graph, system]) for graph in GRAPHS]
            bars = axes.barh(places, medians, 0.2, color=colour, label=label)
            axes.bar_label(bars, fmt="%.1f", padding=3, fontsize=8)
        axes.set_title(title, loc="left", fontsize=10, fontweight="bold")
        axes.set_yticks(range(len(GRAPHS)), [graph.title() for graph in GRAPHS])
        axes.invert_yaxis()
        axes.margins(x=0.12)
        axes.tick_params(left=False)
        axes.spines[["top", "right"]].set_visible(False)
    figure.suptitle("Seconds for graphs of arrays and tables; shorter is better")
    figure.legend(
        *figure.axes[0].get_legend_handles_labels(), loc="outside lower center", ncols=4, frameon=False
    )
    return figure


if __name__ == "__main__":
    mpl.rcParams.update({"font.size": 9, "svg.hashsalt": "graphs"})
    target = DATA.with_suffix(".svg")
    draw(DATA.read_text().splitlines()).savefig(target, metadata={"Date": None})
    target.write_text(target.read_text("utf-8").replace(" \n", "\n"), "utf-8")
