"""The six algorithms beside networkx, and beside their definitions where networkx has another."""

import collections
import math
import random

import networkx as nx
import numpy as np
import pytest

from swarm import pregel
from swarm.pregel import PregelError, algorithms

pytestmark = pytest.mark.slow


def random_graph(seed):
    """Return a weighted graph with isolated vertices; some are directed, and some have names as ids."""
    rng = random.Random(seed)
    size = rng.randint(5, 40)
    graph = nx.gnp_random_graph(size, rng.uniform(0.5, 5) / size, seed=seed, directed=bool(seed % 2))
    graph.add_node(size)
    for edge in graph.edges.values():
        edge["weight"] = rng.choice([0, 1, rng.random(), 10 * rng.random()])
    return nx.relabel_nodes(graph, (lambda n: f"v{n}") if seed % 3 == 0 else (lambda n: 10 * n))


def propagated(graph, rounds):
    labels = {one: one for one in graph}
    for _ in range(rounds):
        heard = {one: collections.Counter(map(labels.get, nx.all_neighbors(graph, one))) for one in graph}
        labels = {
            one: min(counts, key=lambda label: (-counts[label], label), default=labels[one])
            for one, counts in heard.items()
        }
    return labels


def coefficients(graph):
    if not graph.is_directed():
        return nx.clustering(graph)
    around = {one: set(nx.all_neighbors(graph, one)) for one in graph}
    return {one: nx.density(graph.subgraph(others)) for one, others in around.items()}


@pytest.mark.parametrize("seed", range(20))
def test_equal_to_networkx(seed, here):
    graph = random_graph(seed)
    source = max(graph, key=graph.degree)
    depths = dict.fromkeys(graph, 2**63 - 1) | nx.single_source_shortest_path_length(graph, source)
    assert pregel.bfs(graph, source, **here) == depths
    lengths = dict.fromkeys(graph, math.inf) | nx.single_source_dijkstra_path_length(graph, source)
    assert pregel.shortest_paths(graph, source, **here) == pytest.approx(lengths)
    components = nx.connected_components(graph.to_undirected())
    assert pregel.connected_components(graph, **here) == {one: min(c) for c in components for one in c}
    assert pregel.label_propagation(graph, 4, **here) == propagated(graph, 4)
    assert pregel.clustering(graph, **here) == pytest.approx(coefficients(graph))
    ranks = pregel.pagerank(graph, damping=0.6, tolerance=1e-6, **here)
    limit = np.linalg.matrix_power(nx.google_matrix(graph, 0.6, weight=None), 64)[
        0
    ]  # nx.pagerank needs SciPy
    assert ranks == pytest.approx(dict(zip(graph, limit, strict=True)), abs=2e-6)
    assert sum(ranks.values()) == pytest.approx(1, abs=1e-9)


def test_rounds_of_pagerank_are_exact(here):
    graph = nx.DiGraph([(1, 2)])
    assert pregel.pagerank(graph, 0, **here) == {1: 0.5, 2: 0.5}
    assert pregel.pagerank(graph, 1, damping=0.5, **here) == {1: 0.375, 2: 0.625}
    assert pregel.pagerank(graph, rounds=2, damping=0.5, tolerance=1, **here) == {1: 0.40625, 2: 0.59375}


def test_pagerank_ends_below_the_precision_of_floats(here):
    ranks = pregel.pagerank(random_graph(1), damping=0.1, tolerance=1e-30, **here)
    assert ranks.supersteps < 35


def test_clustering_in_waves_with_a_hub_and_loops(here, monkeypatch):
    monkeypatch.setattr(algorithms, "_WAVE_EDGES", 100)
    graph = nx.wheel_graph(90)
    graph.add_edges_from([(0, 0), (5, 5)])
    found = pregel.clustering(graph, **here)
    assert found == pytest.approx(nx.clustering(graph))
    assert found.supersteps == 6


def test_ids_that_do_not_compare(here):
    graph = nx.Graph([("a", 2), (2, (1, "x")), (frozenset("b"), frozenset("c"))])
    assert set(pregel.connected_components(graph, **here).values()) == {2, frozenset("b")}


def test_the_lightest_of_parallel_edges_counts(here):
    graph = nx.MultiDiGraph([(1, 2, {"km": 5}), (1, 2, {"km": 3}), (1, 2, {"km": 4})])
    assert pregel.shortest_paths(graph, 1, weight="km", **here) == {1: 0, 2: 3}


def test_an_empty_graph(here):
    for algorithm in (pregel.pagerank, pregel.clustering, pregel.label_propagation):
        assert algorithm(nx.Graph(), **here) == {}
    with pytest.raises(PregelError, match="the source 1 is not in the graph"):
        pregel.bfs(nx.Graph(), 1, **here)


@pytest.mark.parametrize(
    ("algorithm", "options", "message"),
    [
        (pregel.bfs, {"source": "1"}, r"the source '1' is not in the graph, whose vertices are such as \d"),
        (pregel.shortest_paths, {"source": 1}, "the edge from 1 to 2 has the weight -1"),
        (pregel.pagerank, {"damping": 85}, "damping is a number from 0 to below 1, not 85"),
        (pregel.pagerank, {"tolerance": 0}, "tolerance is a number above 0, not 0"),
        (pregel.pagerank, {"rounds": 2.5}, "rounds is a whole number from 0, not 2.5"),
        (pregel.pagerank, {"alpha": 0.5}, "there is no option 'alpha'"),
        (pregel.clustering, {"initial": 1}, "sets 'initial' itself"),
    ],
)
def test_bad_arguments(algorithm, options, message, here):
    with pytest.raises(PregelError, match=message):
        algorithm(nx.DiGraph([(1, 2, {"weight": -1})]), **options, **here)
