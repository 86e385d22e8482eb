"""The CPU time of `swarm map` with tiny commands and no options, beside another installation.

python -m tests.bench.tiny_commands --release ../0.10.0/.venv/bin/python --count 1000 20000
"""

from __future__ import annotations

import argparse
import os
import statistics
import sys
import time
from collections import Counter
from pathlib import Path

from tests.mesh_processes import Host, descendants, finished_well

WORKS = {
    "numbers": ["--range", "1-{count}", "--", "echo"],
    "reads": ["{files}", "--", "wc", "-c"],
    "writes": ["{files}", "--", "cp", "{}", "{.}.out"],
}


def cpu_by_name(node: int) -> Counter[str]:
    """Return the CPU seconds of a node's processes by their names, and those of the commands that ended."""
    seconds = Counter[str]()
    for pid in [node, *descendants(node)]:
        name, _, rest = Path(f"/proc/{pid}/stat").read_text().partition("(")[2].rpartition(")")
        user, system, ended_user, ended_system = map(int, rest.split()[11:15])
        seconds[name] += (user + system) / os.sysconf("SC_CLK_TCK")
        seconds["commands"] += (ended_user + ended_system) / os.sysconf("SC_CLK_TCK")
    return seconds


def measure(python: str, work: str, count: int, options: list[str]) -> Counter[str]:
    """Return the CPU seconds of each kind of process for one map, on a node that has run a small one."""
    host = Host(python=python)
    try:
        node = host.node("node", "--no-multicast", "--listen", "127.0.0.1", "--cores", "2")
        node.join("--new")
        for size in (10, count):
            folder = host.folder / f"project-{size}"
            (folder / "in").mkdir(parents=True)
            files = [f"in/{number}.txt" for number in range(size)] if "{files}" in WORKS[work] else []
            for name in files:
                (folder / name).write_text(name)
            words = [word.replace("{count}", str(size)) for word in WORKS[work] if word != "{files}"]
            command = [python, "-m", "swarm", "map", "--home", str(node.home.root), *options, *files, *words]
            before, times = cpu_by_name(node.pid), os.times()
            finished_well(host.spawn("env", "-C", str(folder), *command))
        client_s = sum(os.times()[2:4]) - sum(times[2:4])
        time.sleep(1)  # the node is still writing the job's record
        return cpu_by_name(node.pid) - before + Counter(client=client_s)
    finally:
        host.close()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--release", required=True, help="a Python whose installed swarm is the baseline")
    parser.add_argument("--count", nargs="+", type=int, default=[1000])
    parser.add_argument("--work", nargs="+", choices=WORKS, default=list(WORKS))
    parser.add_argument("--pairs", type=int, default=3)
    parser.add_argument("--option", action="append", default=[], help="for this installation's map")
    given = parser.parse_args()
    for count in given.count:
        for work in given.work:
            ratios = []
            for _ in range(given.pairs):
                ours = measure(sys.executable, work, count, given.option)
                theirs = measure(given.release, work, count, [])
                for label, run in (("this", ours), ("release", theirs)):
                    parts = ", ".join([f"{name} {seconds:.2f}" for name, seconds in sorted(run.items())])
                    print(f"  {label} {run.total():.2f} s: {parts}", flush=True)
                ratios.append(ours.total() / theirs.total())
            print(f"{count:,} {work}: ratio {statistics.median(ratios):.2f}", flush=True)


if __name__ == "__main__":
    main()
