"""A script's row with its work, and the short form of arguments."""

from __future__ import annotations

import datetime
import operator
import os
import pickle
from pathlib import PurePosixPath

import pytest

from swarm.client.views.arguments import arguments_text
from swarm.client.views.scripts import folded
from swarm.serialization.stand_ins import StandIn
from swarm.tools.mpi import Run
from swarm.wire.codec import pack
from swarm.wire.messages import KIND_PROGRAM, KIND_PYTHON
from swarm.wire.ranges import RANGE


def row(job, state, total, **more):
    tasks = {"total": total, "done": total, "failed": 0, "running": 0}
    return {"job": job, "state": state, "tasks": tasks, "reason": "", **more}


def test_the_counts_of_a_script_outlast_its_sessions():
    sessions = {"tasks": row("", "", 300)["tasks"], "failures": []}
    script = row("s", "done", 1, script="", sessions=sessions)
    graph, session = [row(job, "done", n, parent="s", is_session=n > 2) for job, n in (("g", 2), ("c", 300))]
    for rows in ([script, graph, session], [script, graph]):
        assert [(one["job"], one["tasks"]["total"]) for one in folded(rows)] == [("s", 302)]


def test_a_graph_that_a_restart_has_replaced_is_not_counted():
    old = row("o", "running", 9, parent="s", is_session=False, is_abandoned=True, reason="it stands still")
    rows = [row("s", "running", 1, script=""), old, row("g", "running", 2, parent="s", is_session=False)]
    assert [(one["job"], one["tasks"]["total"], one["reason"]) for one in folded(rows)] == [("s", 2, "")]


def test_work_that_outlives_its_script_or_has_none_is_listed():
    rows = [row("s", "done", 1, script=""), row("g", "running", 2, parent="s", is_session=False)]
    assert folded(rows) == rows
    assert folded(rows[1:]) == rows[1:]


def graph(job, state, total, parent="s", **more):
    return row(job, state, total, parent=parent, is_session=False, **more)


def test_a_failure_behind_allow_failure_fails_the_script_and_one_that_it_has_handled_does_not():
    script, failed = row("s", "done", 1, script=""), graph("g", "failed", 8, reason="task a failed")
    assert [one["state"] for one in folded([script, failed])] == ["done"]
    (whole,) = folded([script, {**failed, "allows_failure": True}])
    assert (whole["state"], whole["reason"]) == ("failed", "task a failed")


def test_a_failed_script_names_the_task_that_failed_first():
    script = row("s", "failed", 1, script="", reason="it exited with 1")
    rows = [script, graph("big", "done", 9, reused=4), graph("g", "failed", 2, reason="task a failed")]
    assert [(one["reason"], one["reused"]) for one in folded(rows)] == [
        ("task a failed; then it exited with 1", 4)
    ]


def test_a_cancelled_script_keeps_the_count_of_a_graph_that_is_still_stopping():
    rows = [row("s", "cancelled", 1, script=""), graph("g", "running", 61)]
    assert [(one["job"], one["tasks"]["total"]) for one in folded(rows)] == [("s", 61)]


def test_a_graph_and_the_graphs_of_its_tasks_are_one_job():
    rows = [row("s", "running", 2), graph("g", "running", 3), graph("h", "done", 4, parent="g")]
    assert [(one["job"], one["tasks"]["total"]) for one in folded(rows)] == [("s", 9)]


def test_a_detached_graph_stays_a_job_of_its_own_when_it_has_ended():
    rows = [
        row("s", "done", 1, script="", ended_at=5.0),
        graph("g", "done", 2, is_detached=True, ended_at=9.0),
    ]
    assert folded(rows) == rows


class Removes:
    def __init__(self, path):
        self.path = path

    def __reduce__(self):
        return (os.remove, (self.path,))


def text_of(*args, **kwargs):
    payload = pickle.dumps((args, kwargs))
    return arguments_text(KIND_PYTHON, payload, len(payload), [])


def test_arguments_are_shown_without_running_their_pickle(tmp_path):
    (tmp_path / "kept").touch()
    assert text_of(Removes(str(tmp_path / "kept"))).startswith("remove(")
    assert (tmp_path / "kept").exists()
    assert text_of(1, PurePosixPath("/a/b"), datetime.date(2020, 1, 2), key=len) == (
        "1, Path('/a/b'), date(…), key=len"
    )
    assert text_of(list(range(100))) == "[0, 1, 2, 3, 4, 5, ...]"
    assert len(text_of(*["x" * 500] * 9)) == 200


def test_passwords_are_not_shown(monkeypatch):
    monkeypatch.setenv("SHOP_TOKEN", "from-the-shell")
    assert text_of("from-the-shell", {"api_key": "x", "key": 1}, db_password=1234, max_tokens=5) == (
        "'****', {'api_key': '****', 'key': 1}, db_password='****', max_tokens=5"
    )
    words = [
        "curl",
        "--password",
        "x",
        "--token=x",
        "-H",
        "Authorization: Bearer x",
        "A=1 PASS='x x' b --pwd x",
    ]
    payload = pack({"argv": words})
    assert "x" not in (shown := arguments_text(KIND_PROGRAM, payload, len(payload), []))
    assert "A=1 PASS=**** b" in shown


def test_our_own_objects_are_shown_by_their_class_and_an_item_as_itself():
    assert text_of(Run(["a"], 1, "", {}, "", 0)) == "<Run>"
    assert text_of(StandIn(operator.getitem, ("first", "second"), 1)) == "'second'"


@pytest.mark.parametrize(
    ("kind", "payload", "text"),
    [
        (KIND_PROGRAM, pack({"argv": ["gzip", "a b", {"input": 0}]}), "gzip 'a b' <file>"),
        (KIND_PYTHON, RANGE + pack([[pickle.dumps(((7,), {}))] * 3, 0, 0]), "7 (the first of 3 calls)"),
        (KIND_PYTHON, b"", "<5,000 bytes>"),
    ],
)
def test_other_payloads(kind, payload, text):
    assert arguments_text(kind, payload, 5000, []) == text


def test_passwords_in_urls_are_masked():
    payload = pickle.dumps(((["-i http://me:secret" + "s" * 60 + "@example.org"],), {}))
    assert arguments_text(KIND_PYTHON, payload, len(payload), []) == "['-i http://****@example.org']"
