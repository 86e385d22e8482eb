"""What graphs cost whose steps write files: CPU and peak memory at two sizes, and disk for replaced files.

    python -m tests.bench.graph_files [SMALL LARGE] [chain] [layers] [fan-in] [disk]

Each step writes a small file, and reads one of a predecessor. `layers` has five of them, all to all. Each
measurement submits a script to a new node with two cores, and then again with ``--reuse``.
"""

from __future__ import annotations

import contextlib
import os
import sys
import time
from pathlib import Path
from typing import NamedTuple

import psutil

from tests.mesh_processes import Host, Node, finished_well

SHAPES = ("chain", "layers", "fan-in")
SCRIPT = """
import sys, networkx, swarm
from pathlib import Path
shape, count = sys.argv[1], int(sys.argv[2])
def step(number, before):
    text = "" if before is None else Path(f"out/{before}").read_text()
    Path(f"out/{number}").write_text(str(len(text)))
def replace(number, before):
    state = Path("state.bin")
    state.write_bytes(bytes([1 if before is None else state.read_bytes()[0] + 1]) * 200_000_000)
width = {"layers": count // 5, "fan-in": count - 1}.get(shape, 1)
graph = networkx.DiGraph()
for number in range(count):
    before = number - width if number >= width else None
    graph.add_node(number, task=swarm.task(replace if shape == "disk" else step, number, before))
    if before is not None and shape == "layers":
        graph.add_edge(f"gate {number // width}", number, order_only=True)
    elif before is not None:
        graph.add_edges_from([(other, number) for other in range(before, number)], order_only=True)
    if shape == "layers":
        graph.add_node(f"gate {number // width + 1}", task=int)
        graph.add_edge(number, f"gate {number // width + 1}", order_only=True)
with swarm.connect() as mesh:
    mesh.run_graph(graph).results()
"""


class Cost(NamedTuple):
    """Of one submission: CPU seconds of all processes, and the peaks of the largest one and of the disk."""

    cpu_s: float
    memory_bytes: int
    disk_bytes: int


def disk_bytes(folder: Path) -> int:
    """Return what the files below a folder take, each once."""
    sizes = {}
    for top, _, names in os.walk(folder):
        for name in names:
            with contextlib.suppress(OSError):
                status = Path(top, name).lstat()
                sizes[status.st_ino] = status.st_blocks * 512
    return sum(sizes.values())


def submit(host: Host, node: Node, words: str) -> Cost:
    """Run the script, and sample the command and the node with its descendants."""
    spent: dict[int, float] = {}
    memory = disk = 0

    def look(*tops: int) -> None:
        nonlocal memory
        for top in tops:
            with contextlib.suppress(psutil.Error):
                for one in [psutil.Process(top), *psutil.Process(top).children(recursive=True)]:
                    spent[one.pid] = sum(one.cpu_times()[:2])
                    memory = max(memory, one.memory_info().rss)

    look(node.pid)
    before_s = sum(spent.values())
    line = f"cd project; exec {host.python} -m swarm submit --home {node.home.root} {words}"
    process = host.spawn("sh", "-c", line)
    while process.poll() is None:
        look(node.pid, process.pid)
        disk = max(disk, disk_bytes(node.home.root) if "disk" in words else 0)
        time.sleep(0.02 if "disk" in words else 0.1)
    finished_well(process)
    return Cost(sum(spent.values()) - before_s, memory, disk)


def measure(shape: str, count: int) -> list[Cost]:
    """Return the costs of a first run and, unless the disk is measured, of its reuse."""
    with contextlib.closing(Host()) as host:
        node = host.node("one", "--cores=2", "--listen", "127.0.0.1", "--no-multicast")
        node.join("--new")
        (host.folder / "project/out").mkdir(parents=True)
        (host.folder / "project/dag.py").write_text(SCRIPT)
        options = [""] if shape == "disk" else ["", "--reuse"]
        return [submit(host, node, f"{option} dag.py -- {shape} {count}") for option in options]


if __name__ == "__main__":
    sizes = [int(word) for word in sys.argv[1:] if word.isdigit()] or [150, 1500]
    for chosen in [word for word in sys.argv[1:] if not word.isdigit()] or [*SHAPES, "disk"]:
        if chosen == "disk":
            print(f"200 MB through six steps: {measure(chosen, 6)[0].disk_bytes / 1e6:.0f} MB on the node")
            continue
        for run, small, large in zip(
            ("first", "reuse"), *[measure(chosen, size) for size in sizes], strict=True
        ):
            cpu = f"{small.cpu_s:.1f} and {large.cpu_s:.1f} s ({large.cpu_s / small.cpu_s:.1f})"
            memory = f"{small.memory_bytes >> 20} and {large.memory_bytes >> 20} MiB"
            print(f"{chosen}, {run}: CPU {cpu}, memory {memory}", flush=True)
