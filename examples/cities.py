"""A pipeline whose width comes from its data: fit a trend for each city in a table, and report them.

    swarm submit examples/cities.py

Then add rows for a new city to temperatures.csv. Only that city is fitted:

    swarm submit --reuse examples/cities.py
"""

import csv
import statistics
import sys
from pathlib import Path

import networkx

import swarm

TABLE = Path("temperatures.csv")
Readings = list[tuple[int, float]]


def cities() -> dict[str, Readings]:
    """Return the years and temperatures of each city."""
    found: dict[str, Readings] = {}
    with TABLE.open(newline="", encoding="utf-8-sig") as file:
        for row in csv.DictReader(file):
            found.setdefault(row["city"], []).append((int(row["year"]), float(row["degrees"])))
    return dict(sorted(found.items()))


def fit(readings: Readings) -> float:
    """Return by how many degrees a city gets warmer in a year."""
    print("fitting", len(readings), "readings", file=sys.stderr)
    years, degrees = zip(*readings, strict=True)
    return statistics.linear_regression(years, degrees).slope


def describe(slope: float) -> str:
    """Return a trend in words."""
    return f"{10 * slope:+.2f} degrees in ten years"


def report(trends: dict[str, str]) -> str:
    """Return a line for each city."""
    return "\n".join([f"{city}: {trend}" for city, trend in trends.items()])


if not TABLE.exists():  # made-up readings
    rows = [
        f"{city},{year},{start + (year - 2000) * len(city) / 200:.2f}"
        for city, start in [("Cairo", 22), ("Oslo", 6), ("Valparaiso", 14)]
        for year in range(2000, 2025)
    ]
    TABLE.write_text("\n".join(["city,year,degrees", *rows, ""]))

graph = networkx.DiGraph()
for function in (cities, fit, describe, report):
    graph.add_node(function.__name__, task=function)
graph.add_edge("cities", "fit", each=True)
graph.add_edge("fit", "describe", each=True)
graph.add_edge("describe", "report")

with swarm.connect() as mesh:
    print(mesh.run_graph(graph).result())
