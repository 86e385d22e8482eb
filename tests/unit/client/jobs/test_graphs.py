"""Graphs, workflows and swarm-graphs as jobs."""

from __future__ import annotations

from typing import Any

import networkx
import pytest

import swarm
from swarm.client.connection.idempotency import name_work
from swarm.client.jobs.graph_plans import read_graph
from swarm.client.jobs.graphs import add_graph, new_job
from swarm.client.jobs.job import ClientJob
from swarm.core.errors import (
    ConfigError,
    GraphError,
)
from swarm.wire.job_part import job_part_untrusted
from swarm.wire.messages import (
    KIND_DATA,
    KIND_FOREIGN,
)
from tests.unit.client.client_harness import FakeOwner, arguments, take


@pytest.fixture
def owner() -> FakeOwner:
    return FakeOwner()


@pytest.fixture
def job(owner: FakeOwner) -> ClientJob:
    return ClientJob(b"j" * 10, {"name": "test", "session": True}, owner)


def test_a_graph_becomes_a_job(job: ClientJob) -> None:
    graph: networkx.DiGraph[Any] = networkx.DiGraph()
    graph.add_node("a", task=swarm.task(max, 1, 2))
    graph.add_node("b", task=swarm.task(min, 3, 4))
    graph.add_node("sum", task=swarm.task(max, swarm.result_of("b")))
    graph.add_node("after", task=lambda: 1)
    graph.add_edges_from([("a", "sum"), ("b", "sum")])
    graph.add_edge("sum", "after", order_only=True)
    kept = add_graph(job, read_graph(graph), ["a"], {"retries": 3})
    assert list(kept) == ["a", "after"]
    part = job.builder.take_part(job.is_complete)
    assert part is not None
    assert part.total == 1
    tasks = {task.name: task for task in job_part_untrusted(part.blob).tasks if task.kind != KIND_DATA}
    assert arguments(tasks["sum"].payload) == ((("input", 0), ("input", 1)), {})
    assert tasks["after"].inputs == [job.builder.graph.nodes["sum"], 0]
    assert arguments(tasks["after"].payload) == ((), {})
    assert [tasks[name].is_kept for name in ("a", "b", "sum", "after")] == [True, False, False, True]
    assert tasks["after"].options.retries == 3


def test_the_work_of_a_node_is_an_argument_of_another(job: ClientJob) -> None:
    graph: networkx.DiGraph[Any] = networkx.DiGraph()
    compiled = swarm.program(["cc", "-c", "a.c"], outputs=["a.o"])
    halves = swarm.task(divmod, 7, 2, outputs=2)
    graph.add_node("compile", task=compiled)
    graph.add_node("halve", task=halves)
    graph.add_node("link", task=swarm.program(["ld", compiled["a.o"]]))
    graph.add_node("sum", task=swarm.task(max, [halves[1]], swarm.as_file(compiled)))
    graph.add_edges_from([("compile", "link"), ("compile", "sum"), ("halve", "sum")])
    add_graph(job, read_graph(graph), (), {})
    assert (compiled.future, halves.future) == (None, None), "they hold no results"
    tasks = {task.name: task for task in take(job).tasks if task.kind != KIND_DATA}
    assert list(tasks) == ["cc", "halve", "ld", "sum"]
    assert job.builder.run_count == 4, "each runs once"
    nodes = job.builder.graph.nodes
    assert tasks["ld"].inputs == [nodes["compile"], 1, nodes["compile"], 0]
    assert arguments(tasks["sum"].payload) == (([("input", 0)], ("input", (1, False))), {})
    assert tasks["sum"].inputs == [nodes["halve"], 1, nodes["compile"], 0, nodes["halve"], 0]


@pytest.mark.parametrize("is_nested", [False, True])
def test_the_work_of_another_node_needs_an_edge(job: ClientJob, is_nested: bool) -> None:
    graph: networkx.DiGraph[Any] = networkx.DiGraph()
    halves = swarm.task(divmod, 7, 2, outputs=2)
    graph.add_node("halve", task=halves)
    graph.add_node("show", task=swarm.task(print, swarm.task(abs, halves[1]) if is_nested else halves[1]))
    with pytest.raises(GraphError, match="task 'show': it uses the result of 'halve' and no edge"):
        add_graph(job, read_graph(graph), (), {})


def test_tasks_that_share_arguments_are_looked_into_once(job: ClientJob) -> None:
    doubled = swarm.task(abs, 1)
    for _ in range(60):  # 2 ** 60 ways lead to the first
        doubled = swarm.task(max, doubled, doubled)
    graph: networkx.DiGraph[Any] = networkx.DiGraph()
    graph.add_node("doubled", task=doubled)
    add_graph(job, read_graph(graph), (), {})
    assert job.builder.run_count == 61


def test_workflows(job: ClientJob) -> None:
    document = {
        "tasks": [
            {
                "id": "make",
                "command": ["sh", "-c", "echo > o"],
                "outputs": {"out": "o"},
                "cpus": 2,
                "memory": "10M",
            },
            {
                "id": "use",
                "command": ["cat", "x", "y"],
                "inputs": {"x": "task:make/out", "y": {"text": "hi"}},
            },
            {"id": "sum", "call": "builtins:sum", "args": [[1, 2]], "needs": ["use"]},
            {"id": "root", "call": "math:sqrt", "args": [{"task": "sum"}]},
        ]
    }
    kept = add_graph(job, read_graph(document), (), {})
    assert list(kept) == ["root"]
    tasks = {task.name: task for task in take(job).tasks if task.kind != KIND_DATA}
    assert (tasks["make"].options.cpus, tasks["make"].options.memory_bytes) == (2.0, 10**7)
    assert tasks["use"].inputs[:2] == [job.builder.graph.nodes["make"], 1]
    assert tasks["sum"].inputs == [job.builder.graph.nodes["use"], 0]
    assert arguments(tasks["root"].payload) == ((("input", 0),), {})


def test_workflows_call_own_executors(job: ClientJob) -> None:
    document = {
        "tasks": [
            {"id": "link", "command": ["cc"], "outputs": ["worker"]},
            {"id": "a", "executor": "images", "call": "shrink", "args": ["50%", {"task": "link"}]},
            {"id": "b", "executor": {"task": "link", "output": "worker"}, "call": "x y"},
        ]
    }
    kept = add_graph(job, read_graph(document), [], {})
    assert list(kept) == ["a", "b"]
    tasks = {task.name: task for task in take(job).tasks}
    link = job.builder.graph.nodes["link"]
    assert (tasks["a"].kind, tasks["a"].options.tags) == (KIND_FOREIGN, ("executor=images",))
    assert tasks["a"].inputs == [link, 0]
    assert tasks["b"].inputs[:2] == [link, 1]


def test_swarm_graphs_are_replayed(job: ClientJob) -> None:
    document = {
        "format": "swarm-graph",
        "version": 1,
        "tasks": [
            {"id": 0, "duration_s": 1, "outputs": [{"size_bytes": 3}, {"size_bytes": 4}], "inputs": []},
            {"id": 1, "duration_s": 0, "outputs": [{"size_bytes": 3}], "inputs": [[0, 1]]},
            {"id": 2, "duration_s": 0, "outputs": [], "inputs": [[1, 0]]},
        ],
    }
    add_graph(job, read_graph(document), (), {})
    tasks = [task for task in take(job).tasks if task.kind != KIND_DATA]
    assert [task.output_count for task in tasks] == [2, 1, 1]
    assert [task.inputs for task in tasks] == [[], [1, 1], [2, 0]]


def test_replay_makes_the_same_bytes_each_time() -> None:
    from swarm.client.replay import replay

    assert replay("a", 0, [3, 5]) == replay("a", 0, [3, 5])
    made = replay("a", 0, [3, 5])
    assert isinstance(made, tuple)
    assert [len(output) for output in made] == [3, 5]
    assert replay("a", 0, []) == b""


@pytest.mark.parametrize(
    ("document", "error", "word"),
    [
        ({"tasks": [{"id": "a", "call": "no_such_module:f"}]}, ConfigError, "task 'a': .*no_such_module"),
        ({"tasks": [{"id": "a", "call": "math:nothing"}]}, ConfigError, "nothing"),
        (
            {"tasks": [{"id": "a", "command": ["x"], "inputs": {"f": "file:/no/such"}}]},
            ConfigError,
            "/no/such",
        ),
        ({"tasks": [{"id": "a", "command": ["x"], "cpus": "many"}]}, ConfigError, "task 'a': cpus"),
        (
            {"tasks": [{"id": "a", "command": ["x"]}, {"id": "b", "command": ["x"], "stdin": "task:a/out"}]},
            GraphError,
            "no output 'out'",
        ),
        (
            {"tasks": [{"id": "a", "executor": "images", "call": "shrink", "kwargs": {"by": 2}}]},
            GraphError,
            "task 'a': an external executor takes 'args' and no 'kwargs'",
        ),
        ("/no/such/file.json", ConfigError, "/no/such/file.json"),
        (7, GraphError, "DiGraph"),
    ],
)
def test_wrong_graphs_submit_nothing(
    job: ClientJob, document: object, error: type[Exception], word: str
) -> None:
    with pytest.raises(error, match=word):
        add_graph(job, read_graph(document), (), {})


def test_graph_nodes_without_work_or_edges_are_named(job: ClientJob) -> None:
    graph: networkx.DiGraph[Any] = networkx.DiGraph()
    graph.add_node("idle")
    with pytest.raises(GraphError, match=r"'idle'.*no attribute 'task'"):
        add_graph(job, read_graph(graph), (), {})
    graph = networkx.DiGraph()
    graph.add_node("a", task=swarm.task(max, 1, 2))
    graph.add_node("b", task=swarm.task(max, swarm.result_of("a")))
    with pytest.raises(GraphError, match=r"add that edge"):
        add_graph(job, read_graph(graph), (), {})
    graph = networkx.DiGraph()
    graph.add_node("a", task=7)
    with pytest.raises(GraphError, match=r"'task' is 7"):
        add_graph(job, read_graph(graph), (), {})


def subtract(a: int, b: int) -> int:
    return a - b


@pytest.mark.parametrize(
    "work", [swarm.task(subtract), swarm.task(subtract, 9), swarm.remote(subtract), subtract]
)
def test_edges_bring_the_arguments_that_a_function_still_lacks(job: ClientJob, work: Any) -> None:
    graph: networkx.DiGraph[Any] = networkx.DiGraph()
    graph.add_node("difference", task=work)
    count = 2 - len(getattr(work, "args", ()))
    for number in range(count):
        graph.add_node(number, task=swarm.task(max, 1, 2))
        graph.add_edge(number, "difference", argument="b" if number else None)
    assert list(add_graph(job, read_graph(graph), (), {})) == ["difference"]


def test_results_are_appended_in_the_order_of_the_edges(job: ClientJob) -> None:
    graph: networkx.DiGraph[Any] = networkx.DiGraph()
    graph.add_nodes_from("abc", task=list)
    graph.add_node("all", task=max)
    graph.add_edges_from([("b", "all"), ("c", "all"), ("a", "all")])
    add_graph(job, read_graph(graph), (), {})
    last = take(job).tasks[-1]
    sources = [last.inputs[2 * position] for _, position in arguments(last.payload)[0]]
    assert sources == [job.builder.graph.nodes[name] for name in "bca"]


def test_only_the_same_work_under_the_same_word_is_the_same_job(owner: FakeOwner) -> None:
    def job_id(word: str, number: int) -> bytes:
        job = new_job(owner, "test", is_session=False)
        add_graph(job, read_graph({"tasks": [{"id": "a", "call": "math:sqrt", "args": [number]}]}), (), {})
        name_work(job, word)
        return job.job

    assert job_id("nightly", 1) == job_id("nightly", 1)
    assert len({job_id("nightly", 1), job_id("nightly", 2), job_id("weekly", 1)}) == 3


def test_arguments_that_do_not_fit_are_told_with_the_task(job: ClientJob) -> None:
    document = {"tasks": [{"id": "a", "call": f"{__name__}:subtract", "args": [1]}]}
    with pytest.raises(GraphError, match=r"task 'a': subtract\(\): missing a required argument: 'b'"):
        add_graph(job, read_graph(document), (), {})


def test_keeping_an_unknown_node(job: ClientJob) -> None:
    with pytest.raises(GraphError, match=r"'ghost'"):
        add_graph(job, read_graph({"tasks": [{"id": "a", "command": ["x"]}]}), ["ghost"], {})


@pytest.mark.timeout(30)
def test_a_function_that_captures_its_own_graph_is_named(job: ClientJob) -> None:
    graph = networkx.DiGraph()
    for name in "abc":
        graph.add_node(name, task=swarm.task(lambda: len(graph), name=name))
    with pytest.raises(GraphError, match="'a' refers to itself"):
        add_graph(job, read_graph(graph), (), {})
