"""The workers of pools are forks of one template, also in the next run."""

import sys

import pytest

from tests.e2e.compat.test_pools import ON_MESH, SWARM, rig  # noqa: F401 - a fixture

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(400),
    pytest.mark.skipif(sys.platform != "linux", reason="only Linux has templates"),
]

SOURCE = """
    import joblib, numpy.random
    def look(_):
        is_fork = "numpy" in sys.modules["swarm.adapter.workers"].shared_lookups().modules
        return is_fork, numpy.get_printoptions()["precision"], numpy.random.rand()
    if __name__ == "__main__":
        numpy.set_printoptions(precision=3)
        with fork.Pool(2) as pool: print(*pool.apply(look, [0]))
        print(*joblib.Parallel(2)([joblib.delayed(look)(0)])[0])
"""


def test_workers_are_forks_that_keep_nothing_of_earlier_pools(rig):  # noqa: F811 - a fixture
    rows = []
    for _ in range(2):
        code, output, errors = rig.run([*SWARM, "python", *ON_MESH, "job.py"], SOURCE)
        assert code == 0, errors
        rows += map(str.split, output.splitlines())
    assert [row[:2] for row in rows] == [["True", "3"], ["True", "8"]] * 2
    assert len({row[2] for row in rows}) == len(rows)
