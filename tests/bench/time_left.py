"""The error of the time left that users see, over the example graphs on real nodes.

    python -m tests.bench.time_left [GRAPH.json ...]

Each graph runs as sleeping tasks without hints, on three local nodes of four cores. It is scaled to at least
`RUN_S` and to `SIZE_BYTES` of results. The estimate is read at a quarter, half and three quarters of the run.
A "-" stands for none, and a ">" marks one that is shown as "at least". The last column has the estimate that
comes closest to three times the real time left plus 10 s, as a share of that limit.
"""

import gzip
import json
import math
import statistics
import sys
import time
from pathlib import Path
from typing import NamedTuple

import swarm

EXAMPLES = Path(__file__).resolve().parents[2] / "examples" / "graphs"
NODES = 3
CORES = 4
RUN_S = 20.0
SIZE_BYTES = 10_000_000
STEP_S = 0.25
SHARES = (0.25, 0.5, 0.75)


class Sample(NamedTuple):
    real_s: float
    shown_s: float | None
    is_lower_bound: bool

    @property
    def error(self):
        return math.inf if self.shown_s is None else self.shown_s / self.real_s - 1

    def text(self):
        return "-" if self.shown_s is None else f"{'>' if self.is_lower_bound else ''}{self.error:+.0%}"


def scaled(path):
    graph = json.loads(gzip.decompress(path.read_bytes()) if path.suffix == ".gz" else path.read_bytes())
    tasks = graph["tasks"]
    ends = []
    for task in tasks:
        ends.append(task["duration_s"] + max([ends[producer] for producer, _ in task["inputs"]], default=0))
    work_s = sum(task["duration_s"] * task["cpus"] for task in tasks)
    bound_s = max(*ends, work_s / (NODES * CORES))
    size = sum(output["size_bytes"] for task in tasks for output in task["outputs"]) or 1
    for task in tasks:
        task["duration_s"] *= RUN_S / bound_s
        task.pop("expected_duration_s", None)
        task["outputs"] = [{"size_bytes": out["size_bytes"] * SIZE_BYTES // size} for out in task["outputs"]]
    return graph


def samples_of(mesh, graph):
    run = mesh.run_graph(graph, name=graph["name"])
    seen = []
    while run.state in ("waiting", "running"):
        time.sleep(STEP_S)
        for row in mesh.jobs():
            if row["job"] == run.id and row["state"] == "running":
                seen.append((time.monotonic(), row.get("left_s"), row.get("is_lower_bound", False)))
    ended = time.monotonic()
    run.results()
    return [Sample(ended - at, shown_s, is_lower_bound) for at, shown_s, is_lower_bound in seen]


def main():
    paths = list(map(Path, sys.argv[1:])) or sorted(EXAMPLES.glob("*.json*"))
    columns = [[] for _ in SHARES]
    with swarm.local(NODES, cores=CORES, workspace=False) as mesh:
        for path in paths:
            samples = samples_of(mesh, scaled(path))
            chosen = [samples[int(share * len(samples))] for share in SHARES]
            worst = max((sample.shown_s or 0) / (3 * sample.real_s + 10) for sample in samples)
            cells = [f"{sample.text():>7}" for sample in chosen]
            print(f"{path.name:34}", *cells, f"{worst:7.2f}", flush=True)
            for column, sample in zip(columns, chosen, strict=True):
                column.append(abs(sample.error))
    print(
        f"{'median error; none counts as worst':34}", *[f"{statistics.median(row):7.0%}" for row in columns]
    )


if __name__ == "__main__":
    main()
