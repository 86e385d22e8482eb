"""A node that is made after an earlier one of its form is the task that all checks would have given."""

import random

import networkx
import pytest

import swarm
from swarm.client.jobs.building import call_forms
from swarm.client.jobs.building.builder import JobBuilder
from swarm.client.jobs.graph_plans import read_graph
from swarm.client.jobs.graphs import add_graph, new_job
from swarm.client.specs.tasks import Call
from swarm.core.errors import GraphError
from tests.unit.client.client_harness import FakeOwner

CONSTANTS = [0, 1, True, 1.0, -0.0, 147, 2**80, None, "text", "é", "x" * 300, (1, 2), [3], b"bytes"]


def start(seed=0, scale=1):
    return seed * scale


def step(number, state, scale=1):
    return number + state * scale


def join(*parts):
    return parts


def two(first, second):
    return first, second


def log_in(password, state):
    return password, state


def random_graph(seed):
    rng = random.Random(seed)
    graph = networkx.DiGraph()
    graph.add_node("state", task=start)
    graph.add_node("split", task=swarm.task(two, 1, 2, outputs=["left", "right"]))
    for number in range(400):
        name, earlier = f"n{number}", list(graph)
        constant = rng.choice(CONSTANTS[: rng.choice([4, 9, 14])])
        kind = rng.randrange(9)
        if kind == 0:
            graph.add_node(name, task=swarm.task(start, constant))
        elif kind == 1:
            graph.add_node(name, task=swarm.task(start, scale=constant, retries=1))
        elif kind in (2, 3):
            graph.add_node(name, task=swarm.task(rng.choice([step, log_in]), constant))
            graph.add_edge(rng.choice(earlier), name, **({"argument": 1} if kind == 2 else {}))
        elif kind == 4:
            graph.add_node(name, task=swarm.task(step, 1, scale=constant))
            graph.add_edge(rng.choice(earlier), name, argument="state")
        elif kind == 5:
            graph.add_node(name, task=join)
            graph.add_edges_from([(one, name) for one in rng.sample(earlier, 2)])
        elif kind == 6:
            graph.add_node(name, task=two)
            for one, place in zip(rng.sample(earlier, 2), rng.sample([0, 1], 2), strict=True):
                graph.add_edge(one, name, argument=place)
        elif kind == 7:
            graph.add_node(name, task=swarm.task(start, constant))
            graph.add_edge(rng.choice(earlier), name, order_only=True)
        elif isinstance(work := graph.nodes[earlier[-1]]["task"], Call):
            graph.add_node(name, task=swarm.task(join, work))
            graph.add_edge(earlier[-1], name)
    return graph


def built(graph, has_keys=True):
    job = new_job(FakeOwner(), "graph", is_session=False)
    if has_keys:
        job.builder.key_graph()
    add_graph(job, read_graph(graph), (), {})
    tasks = [task.spec(False) for task in job.builder.pending.tasks]
    return tasks, has_keys and job.builder.keys.by_task


@pytest.mark.parametrize("has_keys", [True, False])
@pytest.mark.parametrize("seed", range(5))
def test_forms_change_no_task_and_no_key(monkeypatch, seed, has_keys):
    added, add_like = [], JobBuilder.add_like
    monkeypatch.setattr(JobBuilder, "add_like", lambda *args: added.append(args) or add_like(*args))
    with_forms = built(random_graph(seed), has_keys)
    assert len(added) > 150
    monkeypatch.setattr(call_forms, "KINDS_MAX", 0)
    assert built(random_graph(seed), has_keys) == with_forms


def test_a_faulty_node_behind_many_of_its_function_is_refused():
    graph = networkx.DiGraph()
    for number in range(20):
        graph.add_node(number, task=swarm.task(start, number))
    graph.add_node("last", task=step)
    with pytest.raises(GraphError, match="'last'"):
        built(graph)
