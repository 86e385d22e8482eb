"""Tasks cost no more than `tests.bench.task_shapes` requires, as ratios to peers in the same run."""

import pytest

from swarm.version import is_compiled
from tests.bench.task_shapes import SHAPES, main, ratios

pytestmark = pytest.mark.bench


@pytest.mark.timeout(3600)
def test_every_shape_meets_its_ratio(capsys):
    with capsys.disabled():
        figures = main(["--plot", f"task_overhead-{'compiled' if is_compiled() else 'pure'}.svg"])
    slower = [key for key, row in figures.items() if row["swarm"] > row.get("dask", row["swarm"])]
    assert not slower, "dask.distributed is faster"
    if is_compiled():
        assert not {key: ratio for key, ratio in ratios(figures).items() if ratio > SHAPES[key].required}
