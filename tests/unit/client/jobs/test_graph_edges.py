"""Edges that name parameters, options of nodes, and targets."""

import functools
import operator
import textwrap

import networkx
import pytest

import swarm
from swarm.client.jobs.graph_plans import read_graph
from swarm.client.jobs.graphs import add_graph
from swarm.client.jobs.job import ClientJob
from swarm.core.errors import GraphError
from swarm.wire.messages import KIND_DATA
from tests.unit.client.client_harness import FakeOwner, arguments, take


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
    graph.add_edge("sales", "profit", **({"argument": sales} if sales != "" else {}))
    graph.add_edge("costs", "profit", **({"argument": costs} if costs != "" else {}))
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
        (accounts(swarm.task(profit, costs=1)), "own arguments"),
        (accounts(swarm.program(["true"])), "a command has none"),
        (accounts(costs=3), "position 3, .* given for 'costs'"),
        (accounts(costs=-1), "argument=-1"),
        (accounts(costs=0), "both name"),
    ],
)
def test_a_wrong_name_is_an_error(graph, words):
    with pytest.raises(GraphError, match=words):
        built(graph)


def passing_on_positions(function):
    return functools.wraps(function)(lambda *args: [function(*args)])


@pytest.mark.parametrize(
    ("function", "expected"),
    [
        (profit, (["sales", "costs"], {})),
        (passing_on(profit), (["sales", "costs"], {})),
        (passing_on_positions(profit), (["sales", "costs"], {})),
        (functools.cache(profit), (["sales", "costs"], {})),
        (lambda income, costs: 0, (["sales", "costs"], {})),
        (lambda costs, income, /: 0, (["costs", "sales"], {})),
        (lambda sales, tax=0, costs=0: 0, (["sales"], {"costs": "costs"})),
        (lambda *parts, costs: 0, (["sales"], {"costs": "costs"})),
        (lambda costs, *parts: 0, (["costs", "sales"], {})),
    ],
)
def test_an_unnamed_edge_fills_the_parameter_with_its_node_s_name(function, expected):
    graph = accounts(function, sales="", costs="")
    assert received(graph) == received(graph.copy()) == expected


@pytest.mark.parametrize(
    "function",
    [
        lambda a, b: 0,
        lambda a, b=0, c=0: 0,
        lambda first, *rest: 0,
        passing_on(lambda a, b: 0),
        passing_on_positions(lambda a, b: 0),
        functools.partial(lambda a, b, c: 0, 1),
        operator.sub,
        range,
    ],
)
def test_edges_that_could_swap_are_refused_with_lines_that_work(function):
    graph = accounts(function, sales="", costs="")
    with pytest.raises(GraphError, match="2 edges do not say") as refusal:
        built(graph)
    exec(textwrap.dedent(str(refusal.value).partition("\n")[2]), {"graph": graph})
    args, kwargs = received(graph.copy())
    assert [*args, *[kwargs[name] for name in sorted(kwargs)]] == ["sales", "costs"]


def test_a_position_counts_from_the_first_parameter():
    assert received(accounts(sales=1, costs=0)) == (["costs", "sales"], {})
    assert received(accounts(max, sales="", costs=0)) == (["costs", "sales"], {})
    assert received(accounts(lambda a, b=0, c=0: 0, sales=0, costs=2)) == (["sales"], {"c": "costs"})
    assert received(networkx.MultiDiGraph(accounts(sales="1", costs='"0"'))) == (["costs", "sales"], {})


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
        {"memory": 16},
        {"memory": "high"},
        {"environment": "production"},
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


@pytest.mark.parametrize(
    "data",
    [
        {"kwargs": {"rate": 0.9}},
        {"args": [1]},
        {"quorum": 2},
        {"env": {"MODE": "fast"}},
        {"environment": {"env_var": {"MODE": "fast"}}},
        {"tags": ["node="]},
        {"timeout_s": "soon"},
    ],
)
def test_an_attribute_that_could_change_the_answer_is_applied_or_refused(data):
    with pytest.raises(GraphError, match=f"task 'a': its attribute '{next(iter(data))}' cannot be applied"):
        options_of(int, **data)


def test_targets_leave_out_the_rest_and_keep_the_order_of_edges():
    graph = accounts(max, sales="", costs="")
    graph.add_edge("profit", "no task")
    graph.add_edge("sales", "no task either")
    tasks, names = built(graph, targets=["profit"])
    assert set(tasks) == {"sales", "costs", "profit"}
    assert [names[task] for task in tasks["profit"].inputs[::2]] == ["sales", "costs"]
    with pytest.raises(GraphError, match="did you mean 'profit'"):
        built(graph, targets=["proft"])
