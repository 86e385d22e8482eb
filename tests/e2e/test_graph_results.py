"""Reading the results of a graph, on a real mesh."""

import operator

import networkx
import pytest

import swarm
from swarm.errors import GraphError, TaskFailed


@pytest.fixture(scope="module")
def mesh():
    with swarm.local(1) as opened:
        yield opened


def chain(*works):
    graph = networkx.DiGraph()
    for name, work in zip("abcd", works, strict=False):
        graph.add_node(name, task=work)
    networkx.add_path(graph, list(graph))
    return graph


def test_one_result_is_read_by_name_whether_kept_or_not(mesh):
    run = mesh.run_graph(chain(swarm.task(divmod, 7, 2, outputs=2), operator.neg, str))
    assert [run.result("a"), run.result("b", timeout=60), run.result(node="c")] == [[3, 1], -3, "-3"]
    assert run.result(60) == run.result(timeout=60) == "-3"
    with pytest.raises(GraphError, match="'e' is no task"):
        run.result("e")


def test_good_results_beside_failures(mesh):
    graph = chain(swarm.task(int, "x"), abs)
    graph.add_node("good", task=swarm.task(int, "7"))
    run = mesh.run_graph(graph, on_error="continue")
    results = run.results(return_exceptions=True)
    assert results["good"] == run.result("good") == 7
    assert isinstance(results["b"], TaskFailed)
    with pytest.raises(ValueError, match="invalid literal"):
        run.result("a")


@pytest.mark.parametrize("size", [3, 100_000])
def test_a_value_of_put_is_an_argument_or_a_task(mesh, size):
    table = mesh.put(list(range(size)))
    graph = chain(table, len)
    graph.add_node("largest", task=swarm.task(max, table))
    assert mesh.run_graph(graph).results() == {"b": size, "largest": size - 1}


def test_targets_are_the_results(mesh):
    graph = chain(swarm.task(abs, -2), operator.neg, swarm.task(int, "never"))
    assert mesh.run_graph(graph, targets="b").results() == {"b": -2}
    assert mesh.run_graph(graph, targets=["a"], keep=["b"]).results() == {"a": 2, "b": -2}


def test_a_tag_waits_for_its_machine(mesh):
    graph = chain(int)
    graph.nodes["a"].update(tags=[f"node={mesh.nodes()[0]['name']}"], memory="200M", cpus=1)
    assert mesh.run_graph(graph).result() == 0
    graph.nodes["a"]["tags"] = ["node=vault"]
    run = mesh.run_graph(graph)
    with pytest.raises(TimeoutError):
        run.result(timeout=1)
    run.cancel()


def test_a_name_of_any_type_means_its_node(mesh):
    graph = networkx.DiGraph([(0, 1), (1, (0, 1)), ((0, 1), "ab")])
    networkx.set_node_attributes(graph, lambda before=0: before + 1, "task")
    run = mesh.run_graph(graph, keep=(0, 1))
    assert run.results() == {(0, 1): 3, "ab": 4}
    assert [run.result(0), run.result(1, 60), run.result((0, 1)), run.result(0, node=1)] == [1, 2, 3, 2]
    assert mesh.run_graph(graph, targets=(0, 1), keep=0).results() == {0: 1, (0, 1): 3}
    assert mesh.run_graph(graph, targets=1, keep="ab").results() == {1: 2, "ab": 4}


def report(**branches):
    errors = {name: value for name, value in branches.items() if isinstance(value, swarm.TaskError)}
    assert all(isinstance(error, ValueError) for error in errors.values())
    return sum(branches[name] for name in branches.keys() - errors.keys()), sorted(errors)


def branches(texts):
    graph = networkx.DiGraph()
    graph.add_node("report", task=report)
    graph.add_node("clean", task=swarm.task(str, "cleaned"))
    graph.add_edge("report", "clean", order_only=True, allow_failure=True)
    for number, text in enumerate(texts):
        graph.add_node(("parse", number), task=swarm.task(int, text))
        graph.add_node(("negate", number), task=operator.neg)
        graph.add_edge(("parse", number), ("negate", number))
        graph.add_edge(("negate", number), "report", argument=f"b{number}", allow_failure=True)
    return graph


def test_a_report_gets_the_failures_of_its_predecessors(mesh, capfd):
    run = mesh.run_graph(branches(["x", *["1"] * 40, ""]))
    assert run.result() == "cleaned"
    assert run.result("report") == (-40, ["b0", "b41"])
    assert run.state == "failed"
    assert "invalid literal" in capfd.readouterr().err
    assert mesh.run_graph(branches(["1"])).wait() == "done"
    with pytest.raises(GraphError, match="on_error"):
        mesh.run_graph(branches(["1"]), on_error="fail")
