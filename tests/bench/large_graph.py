"""Runs a large graph on two nodes, and prints what it took its client, as JSON.

``python -m tests.bench.large_graph TASKS`` for a net of tasks that do nothing, or ``fourier`` in place of the
number; a process of its own, so that its memory is that of the client.
"""

from __future__ import annotations

import cmath
import json
import resource
import sys
import time

import networkx

import swarm

WIDTH = 250
LAYERS = 8
SIGNAL = [number * number % 17 for number in range(2**LAYERS)]


def nothing(*_results: object) -> None:
    """Do nothing."""


def net(count: int) -> networkx.DiGraph[int]:
    """Return layers of tasks, each of which needs two of the layer before."""
    graph: networkx.DiGraph[int] = networkx.DiGraph()
    task = swarm.task(nothing)
    for index in range(count):
        graph.add_node(index, task=task)
        if index >= WIDTH:
            graph.add_edge(index - WIDTH, index)
            if index % WIDTH:
                graph.add_edge(index - WIDTH - 1, index)
    return graph


def butterfly(factor: complex, even: complex, odd: complex) -> complex:
    """Return one value of a layer of a fast Fourier transform."""
    return even + factor * odd


def fourier() -> networkx.DiGraph[int]:
    """Return the fast Fourier transform of SIGNAL (Cooley and Tukey); its sinks are called 0, 1 and so on."""
    count = len(SIGNAL)
    layer: list[object] = [SIGNAL[int(f"{index:0{LAYERS}b}"[::-1], 2)] for index in range(count)]
    for half in [2**step for step in range(LAYERS)]:
        factors = [cmath.exp(-1j * cmath.pi * index / half) for index in range(count)]
        layer = [
            swarm.task(butterfly, factor, layer[index & ~half], layer[index | half])
            for index, factor in enumerate(factors)
        ]
    graph: networkx.DiGraph[int] = networkx.DiGraph()
    for index, task in enumerate(layer):
        graph.add_node(index, task=task)
    return graph


def main() -> None:
    """Run it."""
    graph = fourier() if sys.argv[1] == "fourier" else net(int(sys.argv[1]))
    with swarm.local(nodes=2) as mesh:
        began_s = time.monotonic()
        results = mesh.run_graph(graph).results(timeout=800)
        took_s = time.monotonic() - began_s
        tasks = sum([row["tasks"]["done"] for row in mesh.jobs()])
    memory = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * 1024
    values = [repr(results[sink]) for sink in sorted(graph) if sink in results]
    print(json.dumps({"sinks": values, "tasks": tasks, "seconds": took_s, "memory_bytes": memory}))


if __name__ == "__main__":
    main()
