"""The fan-out gives up what no leader ends: calls on paused nodes, or without a leader."""

from __future__ import annotations

from concurrent.futures import Future
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from swarm.client import node_calls
from swarm.client.specs.options import make_options
from swarm.core.ids import NODE_ID_SIZE, short
from swarm.wire.job_part import options_untrusted

NODES = {
    "fine": ("alive", "idle"),
    "lost": ("dead", ""),
    "paused": ("alive", "on battery"),
    "draining": ("alive", "draining"),
}


def open_calls(timeout_s=0.0):
    rows = [{"id": name, "state": state, "slots": 1, "reason": why} for name, (state, why) in NODES.items()]
    answers = {"nodes": rows, "job": {"tasks_detail": [{"task": "draining", "state": "running"}]}}
    mesh = SimpleNamespace(call=lambda op, *_, **__: answers[op])
    calls = node_calls.NodeCalls(mesh, timeout_s)
    for name in NODES:
        calls.open[name] = future = Future()
        future.task, future.job, future.dismiss = name, SimpleNamespace(job=b""), Mock()
    return calls, dict(calls.open)


def test_nobody_waits_for_a_node_that_is_gone_or_paused(monkeypatch):
    given_up = ["paused"]
    monkeypatch.setattr(node_calls, "POLL_S", 0.0)
    calls, futures = open_calls()
    errors = calls.take_errors()
    assert {node: error.failure_code for node, error in errors.items()} == dict.fromkeys(
        given_up, "node_lost"
    )
    assert [name for name, future in futures.items() if future.cancelled()] == given_up
    monkeypatch.setattr(node_calls, "LEADER_S", 0.0)
    calls.take_errors()
    assert list(calls.open) == ["fine", "draining"]


def test_an_error_that_is_returned_is_not_printed_as_never_retrieved():
    calls, futures = open_calls()
    error = node_calls.node_lost_error("the node has restarted")
    futures["fine"].failure = lambda: error
    futures["fine"].set_exception(error)
    assert calls.take_errors()["fine"] is error
    assert futures["fine"].dismiss.called


def test_a_time_limit_holds_when_nobody_answers(monkeypatch):
    monkeypatch.setattr(node_calls, "OVERDUE_S", -1.0)
    calls, _ = open_calls(1.0)
    assert (calls.take_errors().keys(), calls.open) == (NODES.keys(), {})


@pytest.mark.parametrize("row", [{}, {"instance": "0102"}])
def test_a_pin_travels_with_the_tag_that_old_leaders_go_by(row):
    node = b"n" * NODE_ID_SIZE
    options = options_untrusted(node_calls.pinned(make_options(), {"id": short(node), **row}).to_wire())
    assert (options.tags, options.pin) == ((f"id={short(node)}",), node + b"\1\2" * len(row))
