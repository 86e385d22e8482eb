"""The time and memory of one shuffle as its pieces get smaller.

    python -m tests.bench.shuffle [--megabytes 128] [--sizes 8 32 128] [--rounds 3]

Two nodes of one core move random bytes from M tasks to M others. They cannot hard-link files, as if they were
two machines. `outputs` is written as for 0.2.0, `slices` uses `group`. Times are medians of rounds in
which the variants take turns; memory is the peak growth of the proportional set size.
"""

import argparse
import contextlib
import json
import os
import statistics
import threading
import time

import swarm
from swarm.shuffle import group
from tests.mesh_processes import (
    Host,
    agreed_leader,
    clean_environment,
    cpu_seconds,
    descendants,
    new_invitation,
    proportional_bytes,
    wait_for,
)


def with_outputs(mesh, size, piece):
    submit = mesh.options(outputs=size).submit
    maps = [submit(lambda _: tuple(os.urandom(piece) for _ in range(size)), at) for at in range(size)]
    return [mesh.submit(lambda blobs: sum(map(len, blobs)), [one[at] for one in maps]) for at in range(size)]


def with_slices(mesh, size, piece):
    submit = mesh.options(slices=size).submit
    parts = group([submit(lambda _: (os.urandom(piece) for _ in range(size)), at) for at in range(size)])
    return [mesh.submit(lambda blobs: sum(map(len, blobs)), parts[at]) for at in range(size)]


STYLES = {"outputs": with_outputs, "slices": with_slices}


@contextlib.contextmanager
def two_nodes():
    """Give a connected mesh, its nodes and the pid of its leader."""
    host, invitation = Host(), new_invitation()
    try:
        (host.folder / "sitecustomize.py").write_text("import os\ndel os.link\n")
        path = os.pathsep.join(filter(None, [str(host.folder), clean_environment().get("PYTHONPATH")]))
        nodes = [host.node(name, "--cores", "1") for name in "ab"]
        for node in nodes:
            seeds = [] if node is nodes[0] else ["--peer", "{}:{}".format(*nodes[0].address)]
            node.begin(invitation, *seeds, environment={"PYTHONPATH": path})
            node.wait_ready()
        leader = wait_for(lambda: agreed_leader(nodes))
        with swarm.connect(home=nodes[0].home.root) as mesh:
            yield mesh, nodes, next(node.pid for node in nodes if node.name == leader)
    finally:
        host.close()


def of_each(measure, nodes):
    """Return a figure of the client and of every process of the nodes, by pid."""
    found = {}
    for pid in [os.getpid(), *[pid for node in nodes for pid in (node.pid, *descendants(node.pid))]]:
        with contextlib.suppress(OSError, AssertionError):
            found[pid] = measure(pid)
    return found


def measure(mesh, nodes, leader, style, size, megabytes):
    """Return the figures of one shuffle."""
    piece, samples, is_over = (
        (megabytes << 20) // size**2,
        [of_each(proportional_bytes, nodes)],
        threading.Event(),
    )

    def sample():
        while not is_over.wait(0.2):
            samples.append(of_each(proportional_bytes, nodes))

    watcher = threading.Thread(target=sample)
    watcher.start()
    spent, began_s = of_each(cpu_seconds, nodes), time.perf_counter()
    try:
        assert sum(mesh.gather(STYLES[style](mesh, size, piece))) == piece * size**2
        seconds = time.perf_counter() - began_s
    finally:
        is_over.set()
        watcher.join()
    cpu_s = {pid: now - spent.get(pid, 0.0) for pid, now in of_each(cpu_seconds, nodes).items()}
    samples.append(of_each(proportional_bytes, nodes))
    return {
        "seconds": seconds,
        "cpu_s": sum(cpu_s.values()),
        "daemons_cpu_s": sum([cpu_s[node.pid] for node in nodes]),
        "all_mb": (max([sum(one.values()) for one in samples]) - sum(samples[0].values())) / 1e6,
        "leader_mb": (max([one[leader] for one in samples]) - samples[0][leader]) / 1e6,
    }


def run(sizes, megabytes, rounds):
    """Return the figures by style and size: the median of times, the maximum of memory."""
    found = {(style, size): [] for style in STYLES for size in sizes}
    with two_nodes() as (mesh, nodes, leader):
        mesh.gather(with_outputs(mesh, 4, 100_000))  # starts the executors
        for _ in range(rounds):
            for (style, size), figures in found.items():
                figures.append(measure(mesh, nodes, leader, style, size, megabytes))
    return {
        case: {
            key: round((max if key.endswith("_mb") else statistics.median)([one[key] for one in figures]), 2)
            for key in figures[0]
        }
        for case, figures in found.items()
    }


def main():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--megabytes", type=int, default=128)
    parser.add_argument("--sizes", nargs="+", type=int, default=[8, 32, 128])
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    figures = run(options.sizes, options.megabytes, options.rounds)
    for (style, size), row in figures.items():
        ratio = round(row["seconds"] / figures[style, options.sizes[0]]["seconds"], 2)
        print(json.dumps({"style": style, "size": size, **row, "over_first": ratio}))


if __name__ == "__main__":
    main()
