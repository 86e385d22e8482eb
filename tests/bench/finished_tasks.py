"""A leader's peak memory in a large graph: ``python -m tests.bench.finished_tasks [TASKS [SHAPE]]``.

Three real nodes run a bag of tasks that all have different names and kept results, or a net whose tasks need
two of the layer before. The figure is the highest peak resident size among the daemons.
"""

import sys
import time
from pathlib import Path

import networkx

import swarm
from tests.bench.large_graph import net

SHAPES = ("bag", "net")


def bag(count):
    graph = networkx.DiGraph()
    graph.add_nodes_from((index, {"task": swarm.task(abs, index)}) for index in range(count))
    return graph


def peak_bytes(pid):
    (line,) = [one for one in Path(f"/proc/{pid}/status").read_text().splitlines() if one[:6] == "VmHWM:"]
    return int(line.split()[1]) * 1024


def cpu_s(pid):
    return sum(map(int, Path(f"/proc/{pid}/stat").read_text().split()[13:15])) / 100


def run(count, shape):
    """Return the peak of the largest daemon in bytes."""
    graph = bag(count) if shape == "bag" else net(count)
    with swarm.local(nodes=3, cores=1) as mesh:
        pids = [node["pid"] for node in mesh.nodes_started.ready]
        mesh.submit(abs, 0).result()
        idle, began = max(map(peak_bytes, pids)), time.monotonic()
        results = mesh.run_graph(graph).results()
        assert shape != "bag" or results == {index: index for index in range(count)}
        peaks = sorted(map(peak_bytes, pids))
        print(f"{shape} of {count:,}: {time.monotonic() - began:.0f} s, CPU {sorted(map(cpu_s, pids))} s")
        print(f"peaks {[peak >> 20 for peak in peaks]} MiB, idle {idle >> 20} MiB")
    return peaks[-1]


if __name__ == "__main__":
    for name in sys.argv[2:] or SHAPES:
        run(int(sys.argv[1]) if len(sys.argv) > 1 else 1_000_000, name)
