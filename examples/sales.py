"""A pipeline of pandas functions that pass files: clean each month's sales, sum them up, and report.

    swarm submit examples/sales.py

Then change `TOP`, a function, or a file in sales/raw, and run only what the edit affects:

    swarm submit --reuse examples/sales.py
"""

import random
from pathlib import Path

import networkx
import pandas

import swarm

FOLDER = Path("sales")
MONTHS = ["2026-01", "2026-02", "2026-03", "2026-04"]
TOP = 3


def write_sample(path: Path) -> None:
    """Write a month of made-up orders, some of them without a price."""
    generator = random.Random(path.name)
    rows = ["product,count,price"]
    for _ in range(2000):
        product = generator.choice(["Tea", "tea ", "Coffee", "Cocoa", "Milk", "Juice"])
        rows.append(f"{product},{generator.randint(1, 9)},{generator.choice([2, 3, 5, ''])}")
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("\n".join(rows) + "\n")


def clean(month: str) -> None:
    """Drop incomplete orders, and spell each product in one way."""
    orders = pandas.read_csv(FOLDER / "raw" / f"{month}.csv").dropna()
    orders["product"] = orders["product"].str.strip().str.lower()
    orders.to_csv(FOLDER / f"clean-{month}.csv", index=False)
    print("cleaned", month)


def add_up(month: str) -> None:
    """Write the revenue of each product."""
    orders = pandas.read_csv(FOLDER / f"clean-{month}.csv")
    revenue = (orders["count"] * orders["price"]).groupby(orders["product"]).sum()
    revenue.rename("revenue").to_csv(FOLDER / f"revenue-{month}.csv")
    print("added up", month)


def report() -> str:
    """Write and return the table of the best products."""
    months = pandas.concat([pandas.read_csv(FOLDER / f"revenue-{month}.csv") for month in MONTHS])
    table = months.groupby("product")["revenue"].sum().nlargest(TOP).to_csv()
    (FOLDER / "report.csv").write_text(table)
    print("reported")
    return table


graph = networkx.DiGraph()
graph.add_node("report", task=report)
for month in MONTHS:
    if not (raw := FOLDER / "raw" / f"{month}.csv").exists():
        write_sample(raw)
    graph.add_node(f"clean {month}", task=swarm.task(clean, month))
    graph.add_node(f"add up {month}", task=swarm.task(add_up, month))
    networkx.add_path(graph, [f"clean {month}", f"add up {month}", "report"], order_only=True)

with swarm.connect() as mesh:
    print(mesh.run_graph(graph).result(), end="")
