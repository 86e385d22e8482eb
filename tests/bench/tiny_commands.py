"""The time, CPU time and peak memory of `swarm map` with tiny commands, beside another installation.

With --fan-out, this installation runs the commands as a workflow of one step. With --stop-after, each job is
cancelled once so many of its tasks are done.

python -m tests.bench.tiny_commands --release ../0.10.0/.venv/bin/python --count 1000 20000
python -m tests.bench.tiny_commands --release PYTHON --fan-out --count 200000 --stop-after 3000 --work numbers
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import re
import signal
import statistics
import subprocess
import sys
import time
from collections import Counter
from pathlib import Path
from typing import NamedTuple

from tests.mesh_processes import Host, clean_environment, descendants

WORKS = {
    "numbers": ["echo", "{}"],
    "reads": ["wc", "-c", "{}"],
    "writes": ["cp", "{}", "{.}.out"],
}


class Cost(NamedTuple):
    """Of one job. The tables have an entry for each kind of process."""

    wall_s: float
    cpu_s: Counter[str]
    peak_mb: Counter[str]

    def figures(self):
        return {
            "time": self.wall_s,
            "CPU": self.cpu_s.total(),
            "memory": self.peak_mb.total(),
            "client's memory": self.peak_mb["client"],
            "node's memory": self.peak_mb["node"],
        }

    def __str__(self):
        cpu = ", ".join([f"{name} {seconds:.2f}" for name, seconds in sorted(self.cpu_s.items())])
        peaks = ", ".join([f"{name} {size:.0f}" for name, size in sorted(self.peak_mb.items())])
        return f"{self.wall_s:.2f} s; CPU {self.cpu_s.total():.2f} s: {cpu}; MB: {peaks}"


def processes_of(node):
    """Yield the kind, the fields of `stat` and the peak in MB of each process of a node."""
    for pid in [node, *descendants(node)]:
        with contextlib.suppress(OSError, TypeError):  # it has just ended
            name, _, rest = Path(f"/proc/{pid}/stat").read_text().partition("(")[2].rpartition(")")
            peak_kb = re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[1]
            yield "node" if pid == node else re.sub(r"-\d+$", "", name), rest.split(), int(peak_kb) / 1e3


def usage_of(node):
    """Return the CPU seconds and the peaks of a node's processes; ended ones count as commands."""
    seconds, peaks = Counter(), Counter()
    for name, fields, peak_mb in processes_of(node):
        user, system, ended_user, ended_system = map(int, fields[11:15])
        seconds[name] += (user + system) / os.sysconf("SC_CLK_TCK")
        seconds["commands"] += (ended_user + ended_system) / os.sysconf("SC_CLK_TCK")
        peaks[name] += peak_mb
    return seconds, peaks


def make_project(folder, work, count, is_fan_out):
    """Write the inputs, and return the arguments of `swarm`."""
    (folder / "in").mkdir(parents=True)
    has_files = work != "numbers"
    files = [f"in/{number}.txt" for number in range(count)] if has_files else []
    for name in files:
        (folder / name).write_text(name)
    if is_fan_out:
        items = {"for_files": "in/*.txt"} if has_files else {"for_each": list(range(1, count + 1))}
        step = {"id": "step", "command": WORKS[work], **items}
        (folder / "flow.json").write_text(json.dumps({"tasks": [step]}))
        return ["submit", "flow.json"]
    (folder / "items").write_text("\n".join(files))
    items = ["--files", "--lines=items"] if has_files else [f"--range=1-{count}"]
    return ["map", *items, "--", *WORKS[work]]


def done_count(node):
    """Return how many tasks of the running job are done."""
    return sum([job["tasks"]["done"] for job in node.ask("jobs") if job["state"] == "running"])


def run(node, command, folder, stop_after):
    """Return the cost of one command, until its end or until so many tasks are done."""
    before = usage_of(node.pid)[0]
    began = time.monotonic()
    with (folder.parent / "errors").open("w+") as errors:
        client = subprocess.Popen(
            command,
            cwd=folder,
            env=clean_environment(SWARM_HOME=str(node.home.root)),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=errors,
        )
        if stop_after:
            while done_count(node) < stop_after and time.monotonic() < began + 280:
                time.sleep(1)
            print(f"  stopped after {done_count(node):,} tasks", flush=True)
            client.send_signal(signal.SIGKILL)
        _, status, own = os.wait4(client.pid, 0)
        client.returncode = os.waitstatus_to_exitcode(status)
        errors.seek(0)
        assert client.returncode == (-signal.SIGKILL if stop_after else 0), errors.read()
    wall_s = time.monotonic() - began
    time.sleep(0 if stop_after else 1)  # the node is still writing the job's record
    seconds, peaks = usage_of(node.pid)
    cpu_s = seconds - before + Counter(client=own.ru_utime + own.ru_stime)
    return Cost(wall_s, cpu_s, peaks + Counter(client=own.ru_maxrss / 1e3))


def measure(python, work, count, given, is_own):
    """Return the cost of one job, on a node that has run a small one."""
    with contextlib.closing(Host(python=python)) as host:
        node = host.node("node", "--no-multicast", "--listen", "127.0.0.1", "--cores", "2")
        node.join("--new")
        for size, stop_after in ((10, 0), (count, given.stop_after)):
            folder = host.folder / f"project-{size}"
            verb, *words = make_project(folder, work, size, is_own and given.fan_out)
            command = [python, "-m", "swarm", verb, *(given.option if is_own else ()), *words]
            cost = run(node, command, folder, stop_after)
        return cost


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--release", required=True, help="a Python whose installed swarm is the baseline")
    parser.add_argument("--count", nargs="+", type=int, default=[1000])
    parser.add_argument("--work", nargs="+", choices=WORKS, default=list(WORKS))
    parser.add_argument("--pairs", type=int, default=3)
    parser.add_argument("--option", action="append", default=[], help="for this installation's map")
    parser.add_argument("--fan-out", action="store_true", help="this installation runs a workflow")
    parser.add_argument("--stop-after", type=int, default=0, metavar="TASKS")
    given = parser.parse_args()
    for count in given.count:
        for work in given.work:
            ratios = {}
            for _ in range(given.pairs):
                ours = measure(sys.executable, work, count, given, is_own=True)
                print(f"  this {ours}", flush=True)
                theirs = measure(given.release, work, count, given, is_own=False)
                print(f"  release {theirs}", flush=True)
                for name, figure in ours.figures().items():
                    ratios.setdefault(name, []).append(figure / theirs.figures()[name])
            medians = ", ".join([f"{name} {statistics.median(some):.2f}" for name, some in ratios.items()])
            print(f"{count:,} {work}, ratios: {medians}", flush=True)


if __name__ == "__main__":
    main()
