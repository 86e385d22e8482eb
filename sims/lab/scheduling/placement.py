"""swarm's placement beside `heft1p` and the best machine: `python -m sims.lab.scheduling.placement FOLDER`.

The yardsticks' makespans are read from the folder's references.csv where that has them, and computed
otherwise. With `--hints none` the graphs run twice on a whole simulated mesh that is told nothing.
"""

from __future__ import annotations

import argparse
import csv
import sys
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from statistics import geometric_mean
from typing import Final

from sims.lab.scheduling.ideal import IdealRun
from sims.lab.scheduling.mesh import form_mesh, run_again
from sims.lab.scheduling.policies import make_policy
from sims.lab.scheduling.problem import IMODES, MIB, Problem, named_workers
from sims.mesh.settings import NodeSettings
from sims.workload.graph_file import read_graph
from swarm.core.errors import ConfigError, SwarmError

SETTINGS: Final = ("16x4@128", "16x4@32", "home8@60", "lab24@60")


def single_s(problem: Problem) -> float:
    """Return the makespan of the best of the workers alone, under HEFT."""
    widest = max(problem.graph.cpus)
    kinds = {(worker.cpus, worker.speed): worker for worker in problem.workers if worker.cpus >= widest}
    best = [
        worker
        for kind, worker in kinds.items()
        if not any(other != kind and other[0] >= kind[0] and other[1] >= kind[1] for other in kinds)
    ]
    alone = [replace(problem, workers=[worker], imode="exact") for worker in best]
    return min([IdealRun(one, make_policy("heft")).run().makespan_s for one in alone])


def _references_s(folder: Path) -> dict[tuple[str, str, str], float]:
    """Return the stored makespans of `heft1p` by graph, setting and imode."""
    path = folder / "references.csv"
    if not path.exists():
        return {}
    with path.open(encoding="utf-8", newline="") as file:
        return {
            (row["graph"], f"{row['cluster']}@{row['bandwidth_mib_s']}", row["imode"]): float(
                row["mean_makespan_s"]
            )
            for row in csv.DictReader(file)
            if (row["scheduler"], row["netmodel"], row["msd_s"]) == ("heft1p", "maxmin", "0")
        }


def _ratios(problem: Problem, has_hints: bool, heft1p_s: float | None) -> tuple[float, float]:
    if not has_hints:
        cluster, alone_s = form_mesh(problem, settings=NodeSettings()), single_s(problem)
        first, again = [run_again(cluster, problem, seed).makespan_s / alone_s for seed in ("first", "again")]
        return first, again
    ours_s = IdealRun(problem, make_policy("swarm")).run().makespan_s
    heft1p_s = heft1p_s or IdealRun(problem, make_policy("heft1p")).run().makespan_s
    return ours_s / heft1p_s, ours_s / single_s(problem)


def _compare(paths: list[Path], setting: str, hints: str) -> None:
    cluster, _, rate = setting.partition("@")
    if not rate.isdecimal() or not int(rate):
        raise ConfigError(f"the setting {setting!r} is not CLUSTER@MIB_S; write for example home8@60")
    workers, stored = named_workers(cluster, int(rate)), _references_s(paths[0].parent)
    heads = ("first/single", "again/single") if hints == "none" else ("ours/heft1p", "ours/single")
    print(f"{f'{setting}, hints {hints}':32}{heads[0]:>14}{heads[1]:>14}")
    rows: list[tuple[float, float]] = []
    for path in paths:
        graph, imode = read_graph(path), "exact" if hints == "none" else hints
        problem = Problem(graph=graph, workers=workers, bandwidth_bytes_s=int(rate) * MIB, imode=imode)
        rows.append(_ratios(problem, hints != "none", stored.get((graph.name, setting, hints))))
        print(f"  {graph.name:30}{rows[-1][0]:14.3f}{rows[-1][1]:14.3f}", flush=True)
    for name, total in (("geometric mean", geometric_mean), ("worst", max)):
        print(f"  {name:30}{total([row[0] for row in rows]):14.3f}{total([row[1] for row in rows]):14.3f}")


def main(arguments: Sequence[str] | None = None) -> int:
    """Print a table for each setting; return the exit status."""
    parser = argparse.ArgumentParser(prog="python -m sims.lab.scheduling.placement", description=__doc__)
    parser.add_argument("folder", type=Path, help="of task graphs, named FAMILY-NAME.json or .json.gz")
    parser.add_argument(
        "--hints", choices=(*IMODES, "none"), default="exact", help="what schedulers are told"
    )
    parser.add_argument("--setting", action="append", help=f"CLUSTER@MIB_S (default: {', '.join(SETTINGS)})")
    parser.add_argument("--graph", action="append", help="only graphs with this in their names")
    given = parser.parse_args(arguments)
    paths = [
        path
        for path in sorted(given.folder.glob("*-*.json*"))
        if any(word in path.name for word in given.graph or [""])
    ]
    try:
        if not paths:
            raise ConfigError(f"{given.folder} has no such task graphs; try examples/graphs")
        for setting in given.setting or (["home8@60"] if given.hints == "none" else SETTINGS):
            _compare(paths, setting, given.hints)
    except SwarmError as error:
        print(error, file=sys.stderr)
        return 2
    return 0


if __name__ == "__main__":
    sys.exit(main())
