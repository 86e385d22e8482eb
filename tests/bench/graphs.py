"""Times whole commands of graphs with real data: swarm beside plain Python, a process pool, Dask and Ray.

    python -m tests.bench.graphs open --systems plain dask python submit --graphs cholesky stencil shuffle
    python -m tests.bench.graphs alone hobby --systems plain submit

`open` is three nodes of one slot, without quotas or a limit on the link. `alone` is `hobby` without boards.
`python` and `submit` are swarm's two ways. Dask runs in the same namespaces and quotas, with its scheduler on
the laptop. Ray runs only in `open`, as three nodes on the laptop's loopback. The systems take turns in
each round, since the machine's speed drifts. Peers are frozen between their turns, and every system has
its packages in place before its first run.

Each run is appended to the file `--out`, and the ratios at the end are those of all runs in it, so a
benchmark can be run in parts. The exit code is 1 if an answer differs from another; no time is judged.
"""

from __future__ import annotations

import argparse
import contextlib
import itertools
import json
import os
import signal
import statistics
import sys
import threading
import time
from collections import Counter, defaultdict
from pathlib import Path

import psutil

from tests.bench import graph_programs
from tests.bench.houses import HOUSES, WORKERS, House
from tests.bench.real_ray import RAY_PYTHON, ray_environment
from tests.netns.groups import Group, parent_group
from tests.netns.household_cache import NEWEST

PEERS = ("dask", "ray")
SWARM = {"python": "python dag.py", "submit": "swarm submit dag.py"}
ONE_THREAD = "OPENBLAS_NUM_THREADS=1 OMP_NUM_THREADS=1"
ROLES = {
    "swarm-exec": "workers",
    "swarm-files": "tracer",
    "dask_scheduler": "head",
    "gcs_server\0": "head",
    "dask_worker": "workers",
    "raylet/raylet\0": "daemon",
    "ray::": "workers",
    "dag.py": "script",
}
"""By a part of a process's name or command line."""
SLOW_BENCHMARK = """import sys
if "swarm.daemon" in sys.orig_argv:
    from swarm.daemon.sensors import core_speeds
    core_speeds.REFERENCE_LOOPS_PER_S /= {}
"""
"""A node's benchmark does not notice a quota. A real board would report its speed, so these are made to."""
RAY_NODES = """import time
from ray.cluster_utils import Cluster
cluster = Cluster()
for _ in range(3):
    cluster.add_node(
        num_cpus=1, object_store_memory=10**9, node_ip_address="127.0.0.1", include_dashboard=False
    )
print(cluster.address, flush=True)
time.sleep(10**5)
"""
WARM_UP = """import numpy, pandas, networkx, swarm
def touch():
    return int(pandas.Series(numpy.ones(3)).sum())
with swarm.connect() as mesh:
    mesh.gather([mesh.options(tags=["node=" + name]).submit(touch) for name in {}])
"""


class Machine:
    """Counts what the processes of one host use."""

    def __init__(self, host):
        self.host = host
        self.group = Group(f"graphs-{host.namespace}", "cpuacct")
        self._usage = parent_group("cpuacct") / f"swarm-graphs-{host.namespace}/cpuacct.usage"
        self._seen = {}
        host.prefix[:0] = self.group.prefix

    def _role(self, pid, name):
        if pid == self.host.nodes[0].pid:
            return "daemon"
        words = name + Path(f"/proc/{pid}/cmdline").read_text()
        return next((role for word, role in ROLES.items() if word in words), "other")

    def look(self):
        """Note the CPU seconds of each process, which may end before the run does."""
        for pid in self.group.pids():
            with contextlib.suppress(OSError):
                name, _, rest = Path(f"/proc/{pid}/stat").read_text().partition("(")[2].rpartition(")")
                fields = rest.split()
                if fields[0] != "Z":
                    seconds = (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")
                    self._seen[pid, fields[19]] = (self._role(pid, name), seconds)

    def counters(self):
        """Return CPU seconds, in all and by role, megabytes, and counts of the node, all since the start."""
        self.look()
        found = Counter(cpu=int(self._usage.read_text()) / 1e9)
        for role, seconds in self._seen.values():
            found[f"cpu {role}"] += seconds
        for pid in self.group.pids():
            with contextlib.suppress(OSError):
                io = dict(line.split(": ") for line in Path(f"/proc/{pid}/io").read_text().splitlines())
                found["card"] += (int(io["write_bytes"]) - int(io["cancelled_write_bytes"])) / 1e6
        node = self.host.nodes[0]
        interfaces = Path(f"/proc/{node.pid}/net/dev").read_text()
        for name, interface in [("link", "eth0:"), ("loopback", "lo:")]:
            found[name] = int(interfaces.split(interface)[1].split()[8]) / 1e6
        told = node.ask("statistics")
        counts = told["node"]["exec"]
        found.update(tasks=counts["done"], executors=counts["spawns"], turns=told["driver"]["turns"])
        found.update(fetches=counts["fetches"], returned=counts["returned"])
        return found


class Race(House):
    """A house in which the graphs run under each system."""

    def __init__(self, name, systems, release=""):
        packages = ["numpy", "pandas", "networkx", *(["distributed"] if "dask" in systems else [])]
        self.machines = []
        # Dask's workers run the laptop's Python, so swarm's do too.
        super().__init__(name, packages, release, boards=NEWEST, workers=1 if name == "open" else WORKERS)
        for board, quota in zip(self, self.layout.boards, strict=True):
            with (board.host.folder / ".host/sitecustomize.py").open("a") as file:
                file.write(SLOW_BENCHMARK.format(quota / self.layout.laptop))
        self.machines = [Machine(host) for host in [self.client, *[board.host for board in self]]]
        self._addresses, self._processes = {}, {}

    def close(self):
        """End everything, and remove the control groups."""
        for machine in self.machines:
            machine.group.close()
        super().close()

    @contextlib.contextmanager
    def systems(self, names):
        """Have some systems ready during the block."""
        started = []
        try:
            with self.full_speed():
                for name in names:
                    self._start(name, started)
            yield
        finally:
            for name in self._processes:
                self._signal(name, signal.SIGKILL)
            for process in started:
                process.communicate()

    @contextlib.contextmanager
    def turn_of(self, name):
        """Let the processes of a peer run during the block."""
        self._signal(name, signal.SIGCONT)
        time.sleep(1 * (name in PEERS))  # for its overdue heartbeats
        yield
        self._signal(name, signal.SIGSTOP)

    def _start(self, name, started):
        if name in SWARM:
            names = [machine.host.nodes[0].name for machine in self.machines]
            self.write("warm/dag.py", WARM_UP.format(names))
            self.sh(f"cd warm; {SWARM[name]}")
        elif name in PEERS:
            before = self._pids()
            try:
                self._addresses[name] = (self._start_dask if name == "dask" else self._start_ray)(started)
            finally:
                self._processes[name] = self._pids() - before
            self._signal(name, signal.SIGSTOP)

    def _pids(self):
        return {pid for machine in self.machines for pid in machine.group.pids()}

    def _signal(self, name, number):
        for pid in list(self._processes.get(name, ())):
            with contextlib.suppress(psutil.Error):
                self._processes[name].update(
                    child.pid for child in psutil.Process(pid).children(recursive=True)
                )
        for pid in self._processes.get(name, ()):
            with contextlib.suppress(OSError):
                os.kill(pid, number)

    def _start_dask(self, started):
        def serve(machine, program, options):
            line = f"venv/bin/python -m distributed.cli.{program} {options} --host={machine.host.address}"
            line += f" --no-dashboard --dashboard-address={machine.host.address}:0"
            started.append(machine.host.spawn("sh", "-c", f"exec env {ONE_THREAD} {line} >>peer.log 2>&1"))

        self.lend_python()
        address = f"tcp://{self.client.address}:8786"
        serve(self.machines[0], "dask_scheduler", "")
        for machine in self.machines:
            memory_mib = 8192 if machine.host is self.client else self.layout.memory_mib
            options = f"--nthreads={self.workers} --no-nanny --memory-limit={memory_mib}MiB"
            serve(machine, "dask_worker", f"{address} {options}")
        self.write(
            "ready.py",
            f"""import distributed
client = distributed.Client({address!r}, timeout=120)
client.wait_for_workers({len(self.machines)})
client.run(exec, "import pandas")""",
        )
        self.sh("python ready.py")
        return address

    def _ray_variables(self):
        (home := self.client.folder / "ray").mkdir(exist_ok=True)
        variables = ray_environment(home) | {"RAY_AUTH_MODE": "token"}  # as its `Cluster` sets it
        variables["RAY_health_check_initial_delay_ms"] = 10**8  # else frozen nodes count as dead
        return " ".join(f"{name}={value}" for name, value in variables.items())

    def _start_ray(self, started):
        assert self.name == "open", "Ray's three nodes share the laptop's namespace"
        self.write("ray_nodes.py", RAY_NODES)
        line = f"exec env {ONE_THREAD} {self._ray_variables()} {RAY_PYTHON} work/ray_nodes.py 2>peer.log"
        started.append(self.client.spawn("sh", "-c", line))
        return started[-1].stdout.readline().strip()

    def race(self, graph, system):
        """Run a graph once, and return its row."""
        kind = "swarm" if system in SWARM else system
        text = graph_programs.script(graph, kind, max(self.workers, 2), self._addresses.get(kind, ""))
        self.write(f"{graph}-{kind}/dag.py", text)
        variables = f"{ONE_THREAD} {self._ray_variables()}" if system == "ray" else ONE_THREAD
        command = f"{RAY_PYTHON} dag.py" if system == "ray" else SWARM.get(system, "python dag.py")
        before = [machine.counters() for machine in self.machines]
        with self._watching():
            run = self.timed(f"cd {graph}-{kind}; {variables} {command} </dev/null")
        assert run.code == 0, run.errors
        time.sleep(2 * (system in SWARM))  # until their spare files are deleted, those count as written
        changes = [machine.counters() for machine in self.machines]
        for change, earlier in zip(changes, before, strict=True):
            change.subtract(earlier)
        total = Counter()
        for change in changes:
            total.update(change)
        return {
            "house": self.name,
            "graph": graph,
            "system": system,
            "answer": run.output.split()[-1],
            "seconds": round(run.seconds, 2),
            "cpu": [round(change["cpu"], 2) for change in changes],
            "roles": {key[4:]: round(total[key], 2) for key in total if key[3:] and key.startswith("cpu")},
            "link_mb": round(total["loopback" if system == "ray" else "link"], 1),
            "cards_mb": round(total["card"] - changes[0]["card"], 1),
            "tasks": [change["tasks"] for change in changes],
            **{name: total[name] for name in ("executors", "turns", "fetches", "returned")},
        }

    @contextlib.contextmanager
    def _watching(self):
        def watch():
            while not is_over.wait(0.3):
                for machine in self.machines:
                    machine.look()

        is_over = threading.Event()
        watcher = threading.Thread(target=watch)
        watcher.start()
        try:
            yield
        finally:
            is_over.set()
            watcher.join()


def ratios(house, graph, system, seconds):
    """Return how the median of one of swarm's ways compares with the others in `seconds`, by their titles."""
    medians = {key: statistics.median(runs) for key, runs in seconds.items()}
    own = medians[house, graph, system]
    found = {}
    for peer in ("plain", "pool", *PEERS):
        if (house, graph, peer) in medians:
            found[f"over {peer}"] = own / medians[house, graph, peer]
    if system == "submit" and (house, graph, "python") in medians:
        found["seconds beyond python"] = own - medians[house, graph, "python"]
    if house == "hobby" and ("alone", graph, system) in medians:
        found["over alone"] = own / medians["alone", graph, system]
        found["first run over alone"] = seconds[house, graph, system][0] / medians["alone", graph, system]
    layout = HOUSES[house]
    if graph in ("sweep", "tiles") and "over plain" in found and house != "open":
        found["share of the limit"] = (
            layout.laptop / (layout.laptop + sum(layout.boards)) / found["over plain"]
        )
    if graph == "stencil10" and (house, "stencil", system) in medians:
        found["each task over stencil"] = own / 10 / medians[house, "stencil", system]
    return found


def report(rows):
    """Print the medians and ratios; return whether all runs of each graph gave one answer."""
    groups, answers = defaultdict(list), defaultdict(set)
    for row in rows:
        groups[row["house"], row["graph"], row["system"]].append(row)
        answers[row["graph"]].add(row["answer"])
    seconds = {key: [row["seconds"] for row in runs] for key, runs in groups.items()}
    for key, runs in sorted(groups.items()):
        figures = {name: statistics.median(row[name] for row in runs) for name in ("link_mb", "cards_mb")}
        figures["CPU seconds"] = statistics.median(sum(row["cpu"]) for row in runs)
        figures |= ratios(*key, seconds) if key[2] in SWARM else {}
        words = ", ".join(f"{name} {value:.2f}" for name, value in figures.items())
        print(f"= {' '.join(key)}: {statistics.median(seconds[key]):.2f} s of {len(runs)} runs, {words}")
    wrong = {graph: given for graph, given in answers.items() if len(given) > 1}
    if wrong:
        print(f"the answers differ: {wrong}")
    return not wrong


def main():
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    add = parser.add_argument
    add("houses", nargs="*", help=f"of {', '.join(HOUSES)}; none only prints the ratios")
    add("--systems", nargs="+", choices=["plain", "pool", *PEERS, *SWARM], default=["plain", "dask", *SWARM])
    add("--graphs", nargs="+", choices=graph_programs.GRAPHS, default=["cholesky", "stencil", "shuffle"])
    add("--rounds", type=int, default=3)
    add("--release", default="", metavar="PYTHON", help="measure the swarm that this Python has")
    add(
        "--out",
        type=Path,
        default=Path(".build/graphs.jsonl"),
        help="the runs so far; delete it to start over",
    )
    given = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    given.out.parent.mkdir(parents=True, exist_ok=True)
    with given.out.open("a") as out:
        for name in given.houses:
            with Race(name, given.systems, given.release) as house:
                house.start()
                with house.systems(given.systems):
                    for graph, _, system in itertools.product(
                        given.graphs, range(given.rounds), given.systems
                    ):
                        with house.turn_of(system):
                            line = json.dumps(house.race(graph, system))
                        print(line, file=out, flush=True)
                        print(line.replace('"', ""), flush=True)
    return not report([json.loads(line) for line in given.out.read_text().splitlines()])


if __name__ == "__main__":
    sys.exit(main())
