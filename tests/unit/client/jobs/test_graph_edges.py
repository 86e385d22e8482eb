"""Edges that name parameters, options of nodes, and targets."""

import functools
import operator

import networkx
import pytest

import swarm
from swarm.client.console import stderr
from swarm.client.jobs.graph_plans import read_graph
from swarm.client.jobs.graphs import add_graph
from swarm.client.jobs.job import ClientJob
from swarm.core.errors import GraphError
from swarm.wire.messages import KIND_DATA
from tests.unit.client.client_harness import FakeOwner, arguments, take

BOARD = {
    "slots": 4,
    "memory": 10**9,
    "tags": ["node=board", "camera"],
    "arch": "aarch64",
    "python": "3.11",
    "resources": {"gpu": 1},
}


def profit(sales, costs):
    return sales - costs


def passing_on(function):
    @functools.wraps(function)
    def wrapper(*args, **kwargs):
        return function(*args, **kwargs)

    return wrapper


def built(graph, defaults=None, targets=()):
    """Return the tasks of a graph by name, and their names by number."""
    job = ClientJob(b"j" * 10, {"name": "test", "session": True}, FakeOwner())
    job.builder.list_nodes = lambda: [BOARD]
    add_graph(job, read_graph(graph, targets), (), defaults or {})
    tasks = take(job).tasks
    return {task.name: task for task in tasks if task.kind != KIND_DATA}, [task.name for task in tasks]


def received(graph, name="profit"):
    """Return the arguments of a task, with the names of the tasks that make them."""
    tasks, names = built(graph)
    args, kwargs = arguments(tasks[name].payload)
    sources = [names[task] for task in tasks[name].inputs[::2]]
    return [sources[at] for _, at in args], {key: sources[at] for key, (_, at) in kwargs.items()}


def accounts(function=profit, sales="sales", costs="costs"):
    graph = networkx.DiGraph()
    graph.add_nodes_from(["costs", "sales"], task=int)
    graph.add_node("profit", task=function)
    graph.add_edge("sales", "profit", **({"argument": sales} if sales else {}))
    graph.add_edge("costs", "profit", **({"argument": costs} if costs else {}))
    return graph


@pytest.mark.parametrize(
    "change",
    [
        networkx.DiGraph.copy,
        networkx.MultiDiGraph,
        lambda graph: networkx.compose(graph, networkx.DiGraph()),
        lambda graph: graph.subgraph(graph),
        lambda graph: networkx.parse_graphml("".join(networkx.generate_graphml(graph))),
        lambda graph: networkx.node_link_graph(networkx.node_link_data(graph)),
    ],
)
def test_named_edges_survive_copies_and_files(change):
    graph = accounts()
    work = {key: attributes.pop("task") for key, attributes in graph.nodes.items()}
    graph = change(graph)
    networkx.set_node_attributes(graph, work, "task")
    assert received(graph) == ([], {"sales": "sales", "costs": "costs"})


def test_links_of_a_node_link_document_name_parameters():
    nodes = [{"id": name, "call": "builtins:int"} for name in ("costs", "sales")]
    links = [{"source": name, "target": "profit", "argument": name} for name in ("costs", "sales")]
    document = {"nodes": [*nodes, {"id": "profit", "call": f"{__name__}:profit"}], "links": links}
    assert received(document) == ([], {"sales": "sales", "costs": "costs"})


def test_names_reach_every_kind_of_parameter():
    assert received(accounts(operator.sub, "b", "a")) == (["costs", "sales"], {})
    assert received(accounts(lambda **parts: 0, "x y", "z")) == ([], {"x y": "sales", "z": "costs"})
    assert received(accounts(sales="")) == (["sales"], {"costs": "costs"})
    assert received(accounts(passing_on(profit)))[1] == {"sales": "sales", "costs": "costs"}


@pytest.mark.parametrize(
    ("graph", "words"),
    [
        (accounts(costs="cost"), r"'cost', but profit\(\) has sales, costs"),
        (accounts(passing_on(profit), costs="cost"), "has sales, costs"),
        (accounts(costs="sales"), "'sales' and 'costs' both name"),
        (accounts(costs=""), "an unnamed edge"),
        (accounts(swarm.task(profit, costs=1)), "own arguments"),
        (accounts(swarm.program(["true"])), "a command has none"),
        (accounts(costs=3), "argument=3"),
    ],
)
def test_a_wrong_name_is_an_error(graph, words):
    with pytest.raises(GraphError, match=words):
        built(graph)


def test_unnamed_edges_in_another_order_than_their_parameters_warn(capsys):
    stderr._told.clear()
    graph = accounts(sales="", costs="")
    assert received(graph)[0] == ["sales", "costs"]
    assert not capsys.readouterr().err
    assert received(graph.copy())[0] == ["costs", "sales"]
    assert "argument='costs'" in capsys.readouterr().err


def test_attributes_as_read_dot_gives_them():
    graph = networkx.MultiDiGraph()
    graph.add_nodes_from(["costs", "sales", "start"], task=int, retries="2", memory='"20M"')
    graph.add_node("profit", task=profit)
    graph.add_edge("costs", "profit", argument='"costs"', order_only="false")
    graph.add_edge("sales", "profit", argument="sales")
    graph.add_edge("start", "profit", order_only="true")
    assert received(graph) == ([], {"sales": "sales", "costs": "costs"})
    options = built(graph)[0]["costs"].options
    assert (options.retries, options.memory_bytes) == (2, 20_000_000)


WORKS = [int, swarm.task(int), swarm.remote(int), swarm.program(["true"], name="a")]


def options_of(work, defaults=None, **attributes):
    graph = networkx.DiGraph()
    graph.add_node("a", task=work, **attributes)
    return built(graph, defaults)[0]["a"].options


@pytest.mark.parametrize("work", WORKS)
def test_attributes_and_defaults_apply_to_every_kind_of_task(work, capsys):
    demands = {"cpus": 2, "tags": ["camera", "arch=aarch64"], "resources": {"gpu": 1}}
    options = options_of(work, {"retries": 3, "timeout_s": 9}, timeout_s=5, **demands)
    assert (options.retries, options.timeout_s, options.cpus) == (3, 5, 2)
    assert {"camera", "arch=aarch64"} <= set(options.tags)
    assert options.resources == (("gpu", 1),)
    assert not capsys.readouterr().err


def test_the_task_s_own_option_wins(capsys):
    assert options_of(swarm.task(int, retries=0), {"retries": 3}, retries=2).retries == 0
    assert "retries=0" in capsys.readouterr().err


@pytest.mark.parametrize(
    "data",
    [
        {"tags": ["daily"]},
        {"tags": {"team": "data"}},
        {"memory": 16},
        {"memory": "high"},
        {"memory": "64G"},
        {"cpus": 96},
        {"python": "3.9"},
        {"resources": {"staff": 3}},
        {"environment": "production"},
        {"copies": 3},
        {"outputs": ["report.pdf"]},
        {"retries": object()},
    ],
)
def test_a_graph_s_own_data_is_ignored_with_one_line(data, capsys):
    graph = networkx.DiGraph()
    graph.add_nodes_from("ab", task=int, **data)
    assert built(graph)[0]["b"].options == options_of(int)
    (line,) = capsys.readouterr().err.splitlines()
    assert f"{next(iter(data))}=..." in line


def test_targets_leave_out_the_rest_and_keep_the_order_of_edges():
    graph = accounts(sales="", costs="")
    graph.add_edge("profit", "no task")
    graph.add_edge("sales", "no task either")
    tasks, names = built(graph, targets=["profit"])
    assert set(tasks) == {"sales", "costs", "profit"}
    assert [names[task] for task in tasks["profit"].inputs[::2]] == ["sales", "costs"]
    with pytest.raises(GraphError, match="did you mean 'profit'"):
        built(graph, targets=["proft"])
