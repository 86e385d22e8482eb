"""Workflows of WfCommons."""

import json
import re

import pytest

from sims import load_graph
from swarm.core.errors import GraphError

PART = {"name": "part", "sizeInBytes": 1000}
OLD = {
    "schemaVersion": "1.4",
    "workflow": {
        "tasks": [
            {"name": "sum_2", "runtimeInSeconds": 4, "cores": 2, "files": [{**PART, "link": "input"}]},
            {"name": "cut_ID01", "runtimeInSeconds": 3, "files": [{**PART, "link": "output"}]},
            {"name": "sum_3", "runtimeInSeconds": 6, "parents": ["sum_2"]},
        ]
    },
}
NEW = {
    "schemaVersion": "1.5",
    "workflow": {
        "specification": {
            "tasks": [
                {"name": "sum", "id": "b", "parents": ["a"], "children": ["c"], "inputFiles": ["part"]},
                {"name": "cut", "id": "a", "inputFiles": ["raw"], "outputFiles": ["part"]},
                {"name": "sum", "id": "c"},
            ],
            "files": [{"id": "part", "sizeInBytes": 1000}, {"id": "raw", "sizeInBytes": 5}],
        },
        "execution": {
            "tasks": [
                {"id": "a", "runtimeInSeconds": 3},
                {"id": "b", "runtimeInSeconds": 4, "coreCount": 2},
                {"id": "c", "runtimeInSeconds": 6},
            ]
        },
    },
}


@pytest.mark.parametrize("document", [OLD, NEW, {**NEW, "schemaVersion": "1.6"}])
def test_all_versions_give_the_same_graph(tmp_path, document):
    (tmp_path / "flow.json").write_text(json.dumps(document))
    graph = load_graph(tmp_path / "flow.json")
    assert (graph.task_names, graph.cpus) == (["cut", "sum", "sum"], [1, 2, 1])
    assert (graph.durations_s, graph.expected_durations_s) == ([3, 4, 6], [3, 5, 5])
    assert [graph.parent_bytes(task) for task in range(3)] == [{}, {0: 1000}, {1: 0}]


@pytest.mark.parametrize(
    ("document", "right", "wrong", "words"),
    [
        (OLD, "1.4", "1.3", "schemaVersion is '1.3'"),
        (OLD, "runtimeInSeconds", "runtime", "workflow.tasks[0].runtimeInSeconds is missing"),
        (OLD, '"input"', '"in"', "tasks[0].files[0].link is 'in'"),
        (OLD, "sum_3", "sum_2", "tasks[2].name is 'sum_2'"),
        (NEW, '["a"]', '["z"]', "specification.tasks[0].parents[0] is 'z'"),
        (NEW, '["a"]', '"a"', "parents is 'a'"),
        (NEW, '["c"]', '["a"]', "cycle"),
        (NEW, '["raw"]', '["rwa"]', "inputFiles[0] is 'rwa'"),
        (NEW, "1000", "-1", "files[0].sizeInBytes is -1"),
        (NEW, "execution", "run", "workflow.execution is missing"),
        (NEW, '"c", "run', '"d", "run', "tasks[2].id is 'c'"),
    ],
)
def test_a_mistake_is_named_by_its_field(tmp_path, document, right, wrong, words):
    (tmp_path / "flow.json").write_text(json.dumps(document).replace(right, wrong, 1))
    with pytest.raises(GraphError, match=f"flow.json: .*{re.escape(words)}"):
        load_graph(tmp_path / "flow.json")
