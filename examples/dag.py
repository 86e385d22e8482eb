"""Count primes with a graph of 85 tasks: run ``swarm submit dag.py``, and switch off any node meanwhile."""

import math
import time

import networkx

import swarm

SIZE = 10_000


def count_primes(start):
    time.sleep(1)  # stands for heavy work
    numbers = range(max(start, 2), start + SIZE)
    return sum(all(n % d for d in range(2, math.isqrt(n) + 1)) for n in numbers)


def add(*counts):
    return sum(counts)


graph = networkx.DiGraph()
graph.add_node("total", task=add)
for group in range(4):
    graph.add_node(f"sum {group}", task=add)
    graph.add_edge(f"sum {group}", "total")
    for part in range(20 * group, 20 * group + 20):
        graph.add_node(f"count {part}", task=swarm.task(count_primes, part * SIZE))
        graph.add_edge(f"count {part}", f"sum {group}")

with swarm.connect() as mesh:
    print(mesh.run_graph(graph).result(), "primes")
