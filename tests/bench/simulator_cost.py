"""The simulator's figures beside another installation: ``python -m tests.bench.simulator_cost PYTHON``.

Both run the other installation's scenario files in turn, each measurement in a process of its own. The
figures are medians of the rounds, and the last column is this installation's over the other's.
"""

import argparse
import json
import os
import statistics
import subprocess
import sys
from pathlib import Path

PROFILED = ("churn", "lan-200", "campus")
POLICIES = ["mesh", "swarm", "heft", "ws"]
GRAPHS = Path(__file__).resolve().parents[2] / "examples/graphs"


def timed(function, *arguments, **options):
    """Return the CPU seconds of a call, those of its child processes included, and its result."""
    began_s = sum(os.times()[:4])
    result = function(*arguments, **options)
    return sum(os.times()[:4]) - began_s, result


def scenario(folder, name, settings):
    from sims import read_scenario, with_settings

    return with_settings(read_scenario(folder / f"{name}.toml"), settings)


def events(folder):
    from sims import run

    runs = {name: timed(run, scenario(folder, name, {})) for name in PROFILED}
    return {
        f"{name}: µs for each event": 1e6 * cpu_s / outcome.events for name, (cpu_s, outcome) in runs.items()
    }


def heft(folder):
    from sims import run

    def cpu_s(policy):
        settings = {"policy.placement": policy, "policy.model": "mesh"}
        return timed(run, scenario(folder, "map-reduce-pis", settings))[0]

    cpu_s("swarm")  # the first run imports modules
    return {"map-reduce-pis: heft over swarm": cpu_s("heft") / cpu_s("swarm")}


def comparison(folder):
    from sims.runs.comparing import compare, variants_of

    variants = variants_of([scenario(folder, "map-reduce-pis", {})], {"policy.placement": POLICIES})
    return {"compare, 4 policies and 5 seeds: s": timed(compare, variants, range(1, 6), processes=1)[0]}


def churn(folder, seeds=range(101, 111)):
    from sims import run

    rows = [run(scenario(folder, "churn", {"time.seed": seed, "time.end": "jobs"})).summary for seed in seeds]
    done = [row for row in rows if row["jobs_done"]]
    return {
        "churn: runs for each task": statistics.mean(row["runs"] / row["tasks"] for row in rows),
        "churn: makespan over its bound": statistics.mean(row["makespan_s"] / row["bound_s"] for row in done),
        "churn: jobs done": len(done),
    }


def steady(_):
    """The graphs of the placement benchmark on a whole mesh that loses no node."""
    from sims.lab.scheduling.mesh import form_mesh, run_again
    from sims.lab.scheduling.problem import MIB, Problem, named_workers
    from sims.workload.graph_file import read_graph

    makespans_s, moved_bytes = [], 0.0
    for path in sorted(GRAPHS.glob("*-*.json*")):
        problem = Problem(
            graph=read_graph(path), workers=named_workers("home8", 60), bandwidth_bytes_s=60 * MIB
        )
        cluster = form_mesh(problem)
        makespans_s.append(run_again(cluster, problem, "first", has_hints=True).makespan_s)
        moved_bytes += cluster.network.flows.moved_bytes(cluster.engine.now)
    return {
        "steady: makespan, s": statistics.geometric_mean(makespans_s),
        "steady: GB moved": moved_bytes / 1e9,
    }


TIMINGS = {"events": events, "heft": heft, "compare": comparison}
PARTS = {**TIMINGS, "churn": churn, "steady": steady}


def output_of(python, *arguments):
    return subprocess.run([python, "-P", *arguments], stdout=subprocess.PIPE, text=True, check=True).stdout


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("python", help="of the other installation")
    parser.add_argument("--only", nargs="+", choices=list(PARTS), default=list(PARTS))
    parser.add_argument("--rounds", type=int, default=3, help="of each timing")
    given = parser.parse_args()
    os.environ.pop("PYTHONPATH", None)
    folder = output_of(given.python, "-c", "import sims; print(sims.__path__[0])").strip() + "/scenarios"
    print(f"{'':40}{'other':>10}{'this':>10}{'ratio':>8}")
    for part in given.only:
        others, ours = [], []
        for _ in range(given.rounds if part in TIMINGS else 1):
            others.append(json.loads(output_of(given.python, __file__, "--measure", part, folder)))
            ours.append(json.loads(output_of(sys.executable, __file__, "--measure", part, folder)))
        for name in ours[0]:
            other, this = [statistics.median(row[name] for row in rows) for rows in (others, ours)]
            print(f"{name:40}{other:10.2f}{this:10.2f}{this / other:8.3f}", flush=True)


if __name__ == "__main__":
    if sys.argv[1:2] == ["--measure"]:
        print(json.dumps(PARTS[sys.argv[2]](Path(sys.argv[3]))))
    else:
        main()
