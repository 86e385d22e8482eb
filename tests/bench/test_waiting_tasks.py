"""A million waiting tasks fit into a leader with 512 MB."""

import pytest

from tests.bench.waiting_tasks import SHAPES, bytes_per_task

pytestmark = pytest.mark.bench


@pytest.mark.timeout(1200)
@pytest.mark.parametrize("shape", SHAPES)
def test_a_waiting_task_takes_under_300_bytes(shape, capsys):
    size = bytes_per_task(1_000_000, shape)
    with capsys.disabled():
        print(f"\n{shape}: {size:.0f} bytes for each waiting task")
    assert size < 300
