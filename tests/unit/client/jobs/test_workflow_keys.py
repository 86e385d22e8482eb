"""Nothing in a workflow is dropped or misread without a word."""

import json

import pytest

from swarm.client.jobs.graph_plans import read_graph
from swarm.client.jobs.graphs import import_function
from swarm.client.specs.options import make_options
from swarm.core.errors import ConfigError, GraphError

ECHO = {"id": "a", "command": ["echo"]}
CALL = {"id": "a", "call": "math:sqrt"}
LONG = "n" * 100_000
WRONG = [
    ({**ECHO, "args": ["hi"]}, "task 'a': 'args' applies only to a task with 'call'"),
    ({**CALL, "env": {"A": "1"}}, "task 'a': 'env' applies only to a task with 'command'"),
    ({**CALL, "inputs": {"a": "text:1"}}, "'inputs' applies only"),
    ({**ECHO, "shell": "false"}, "'shell' is true or false"),
    ({**ECHO, "shell": True, "command": ["echo", "hi"]}, "only 'echo' would run"),
    ({**ECHO, "command": "echo hi | wc -c", "shell": False}, "leave out shell = false"),
    ({**ECHO, "memory": 512}, "memory 512 is 512 bytes; write 512G"),
    ({**ECHO, "disk": "2"}, "disk 2 is 2 bytes"),
    ({**ECHO, "env": {"A": ["x"]}}, "'env': 'A' is text or a number"),
    ({**ECHO, "environment": {"env_vars": {"A": None}}}, "'env_vars': 'A' is text or a number"),
    ({**ECHO, "inputs": {"data": {"txt": "file:data.txt"}}}, "a key with a dot needs quotes"),
    ({**ECHO, "outputs": {"data": {"txt": "data.txt"}}}, "a key with a dot needs quotes"),
    ({**ECHO, "outputs": [1]}, "a path in 'outputs' is text"),
    ({**ECHO, "id": None}, "the id of task number 0 is text or a number"),
    ({**ECHO, "id": LONG}, "has 100000 characters; the limit is 1000"),
    ({**ECHO, "name": LONG}, "the limit is 1000"),
    ({**ECHO, "needs": [LONG]}, "unknown dependency"),
    ({**ECHO, LONG: 1}, "unknown key"),
]


@pytest.mark.parametrize(("task", "message"), WRONG, ids=[row[1] for row in WRONG])
def test_a_wrong_key_is_refused_briefly(task, message):
    with pytest.raises(GraphError, match=message) as caught:
        read_graph({"tasks": [task]})
    assert len(str(caught.value)) < 500


def test_values_arrive_as_the_file_spells_them():
    task = {**ECHO, "env": {"F": True, "N": 4}, "tags": {"ssd": True}, "args": [], "memory": 10**9}
    tasks, graph, *_ = read_graph({"tasks": [task], "environment": {"env_vars": {"G": False}}})
    assert tasks[0].attributes["env"] == {"F": "true", "N": "4"}
    assert tasks[0].attributes["tags"] == {"ssd": "true"}
    assert graph.graph["environment"] == {"env_vars": {"G": "false"}}


def test_options_take_durations_and_bare_tags():
    options = make_options(timeout_s="1h30m", tags=["gpu", " room = lab"])
    assert (options.timeout_s, options.tags) == (5400, ("gpu", "room=lab"))


def test_node_link_labels_are_names_and_no_edges_are_dropped():
    nodes = [{**ECHO, "label": "first step"}, {**ECHO, "id": "b", "label": "x", "name": "second"}]
    edges = [{"source": "a", "target": "b"}]
    tasks = read_graph({"nodes": nodes, "links": [], "edges": edges})[0]
    assert [(task.attributes["name"], task.needs) for task in tasks] == [("first step", ()), ("second", (0,))]
    with pytest.raises(GraphError, match="not both"):
        read_graph({"nodes": nodes, "links": edges, "edges": edges * 2})


def test_too_many_tasks_are_refused_before_parsing(tmp_path, monkeypatch):
    monkeypatch.setattr("swarm.client.jobs.graph_plans.TASKS_MAX", 2)
    path = tmp_path / "w.json"
    path.write_text(json.dumps({"tasks": [{**CALL, "args": [{"id": 1}] * 5}]}))
    assert len(read_graph(path)[0]) == 1
    path.write_text(json.dumps({"tasks": [ECHO] * 3})[:-1])
    with pytest.raises(GraphError, match="it has more than 2 tasks"):
        read_graph(path)


@pytest.mark.parametrize(
    ("line", "kind"),
    [("def f(:", "Syntax"), ("1 / 0", "ZeroDivision"), ("import absent_", "ModuleNotFound"), ("exit(3)", "")],
)
def test_a_module_that_cannot_be_imported_is_one_line(tmp_path, line, kind):
    (tmp_path / "broken_.py").write_text(f"from sys import exit\n{line}\n")
    with pytest.raises(ConfigError, match=rf"^'call' names 'broken_:f': \S*broken_\.py, line 2: {kind}.*$"):
        import_function("broken_:f", tmp_path)
