"""Slow boards on one radio channel make no graph slower, and speed up those that can gain."""

from __future__ import annotations

import pytest

from tests.bench.simulated_graphs import HOUSES, NUMPY_IMPORT_S, compare, mesh_of, run_rounds

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("graph", ["cholesky", "stencil", "stencil tiny", "shuffle"])
def test_boards_do_not_delay_a_graph(graph):
    assert max(ratio for ratio, _ in compare(HOUSES["hobby"], graph)) < 1.2


def test_boards_speed_up_a_sweep():
    assert max(ratio for ratio, _ in compare(HOUSES["hobby"], "sweep")) < 0.78


@pytest.mark.parametrize(("graph", "most_mb"), [("stencil", 300), ("shuffle", 90), ("cholesky", 550)])
def test_tasks_stay_near_their_data(graph, most_mb):
    assert max(usage.copied_bytes for _, usage in compare(HOUSES["open"], graph)) < most_mb * 1e6


def test_the_pieces_of_a_shuffle_are_picked_where_their_table_is():
    second_runs = [compare(HOUSES["open"], "shuffle", seed)[1] for seed in ("", "a", "b")]
    mean_bytes = sum(usage.copied_bytes for _, usage in second_runs) / 3
    assert mean_bytes < 48e6  # two thirds of the pieces are 34 MB


def test_the_parts_of_a_loop_leave_the_boards():
    _, usage = run_rounds(mesh_of(HOUSES["hobby"], NUMPY_IMPORT_S), "loop", 200)
    assert sum(usage.tasks[1:]) < 0.3 * 4 * 200
