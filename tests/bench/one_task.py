"""Times a graph of one task under `swarm submit` and under `python`, and the CPU seconds of their processes.

    python -m tests.bench.one_task [--other PYTHON] [--imports numpy]

Each installation has one node. All ways take turns; the medians leave out the first two rounds.
"""

from __future__ import annotations

import argparse
import contextlib
import resource
import statistics
import subprocess
import sys
import time
from collections import defaultdict

import psutil

from tests.mesh_processes import Host, clean_environment

SCRIPT = """import {}
def one():
    return 1
graph = networkx.DiGraph()
graph.add_node("one", task=one)
with swarm.connect() as mesh:
    print("answer", mesh.run_graph(graph).result())
"""
WAYS = {"python": ["dag.py"], "submit": ["-m", "swarm", "submit", "dag.py"]}
FIRST_ROUNDS = 2


def cpu_so_far(node):
    """Return the CPU seconds of the commands, of a daemon, and of all that it has started."""
    daemon = psutil.Process(node.pid)
    times = daemon.cpu_times()
    below = times.children_user + times.children_system
    for process in daemon.children(recursive=True):
        with contextlib.suppress(psutil.Error):
            below += sum(process.cpu_times()[:4])
    ended = resource.getrusage(resource.RUSAGE_CHILDREN)
    return {
        "command": ended.ru_utime + ended.ru_stime,
        "daemon": times.user + times.system,
        "executors": below,
    }


def run(host, way):
    """Run the script once, and return its seconds and CPU seconds by their titles."""
    (node,) = host.nodes
    before = cpu_so_far(node)
    began = time.monotonic()
    done = subprocess.run(
        [host.python, *WAYS[way]],
        cwd=host.folder / "project",
        env=clean_environment(SWARM_HOME=str(node.home.root), PYTHONWARNINGS=""),
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )
    seconds = time.monotonic() - began
    assert done.stdout == "answer 1\n", done.stderr
    time.sleep(0.2)  # the node removes the job's files
    used = {name: now - before[name] for name, now in cpu_so_far(node).items()}
    return {"seconds": seconds, "CPU": sum(used.values()), **used}


def shown(figures):
    return ", ".join(f"{name} {value:.2f}" for name, value in figures.items())


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--other", help="the Python of another installation")
    parser.add_argument("--imports", nargs="+", default=[], help="further modules that the script imports")
    parser.add_argument("--rounds", type=int, default=5)
    args = parser.parse_args()
    runs = defaultdict(list)
    with contextlib.ExitStack() as stack:
        hosts = {}
        for name, python in {"other": args.other, "this": sys.executable}.items():
            if python:
                host = hosts[name] = stack.enter_context(contextlib.closing(Host(python=python)))
                host.node("one", "--cores=2", "--listen", "127.0.0.1", "--no-multicast").join("--new")
                (host.folder / "project").mkdir()
                imports = ", ".join(["networkx", "swarm", *args.imports])
                (host.folder / "project/dag.py").write_text(SCRIPT.format(imports))
        for number in range(FIRST_ROUNDS + args.rounds):
            for name, host in hosts.items():
                for way in WAYS:
                    figures = run(host, way)
                    if number < FIRST_ROUNDS:
                        print(f"round {number + 1}, {name} {way}: {shown(figures)}", flush=True)
                    else:
                        runs[name, way].append(figures)
    medians = {}
    for key, rows in runs.items():
        medians[key] = {title: statistics.median(row[title] for row in rows) for title in rows[0]}
        print(f"= {' '.join(key)}: {shown(medians[key])}")
    for name in hosts:
        submit, python = medians[name, "submit"], medians[name, "python"]
        ratios = {title: submit[title] / python[title] for title in ("seconds", "CPU")}
        print(f"= {name}, submit over python: {shown(ratios)}")


if __name__ == "__main__":
    main()
