"""A few seeds of the generator of graphs that grow."""

import pytest

from tests.differential.growing import three_nodes, try_seed


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_edited_graphs_give_what_loops_give():
    with three_nodes() as host:
        assert "wrong" not in [outcome for seed in range(3) for outcome in try_seed(host, seed, 0.25)]
