"""What validation costs on three honest nodes: runs per task, counted by the runs themselves."""

from __future__ import annotations

import swarm

COUNT = 1000


def runs_per_task(mesh, log, **options):
    def square(number):
        with log.open("ab") as file:
            file.write(b".")
        return number * number

    results = swarm.gather(mesh.options(**options).map(square, range(COUNT)))
    assert results == [number * number for number in range(COUNT)]
    return log.stat().st_size / COUNT


def test_adaptive_validation_costs_little_more_than_one_run_for_each_task(tmp_path):
    with swarm.local(3, cores=1) as mesh:
        adaptive = runs_per_task(mesh, tmp_path / "adaptive", quorum="adaptive")  # no node is trusted yet
        again = runs_per_task(mesh, tmp_path / "again", quorum="adaptive")
        fixed = runs_per_task(mesh, tmp_path / "fixed", quorum=2)
    print(f"runs per task: adaptive {adaptive:.3f}, once more {again:.3f}, quorum=2 {fixed:.3f}")
    assert 1.0 < again < adaptive < 1.2
    assert 2.0 <= fixed < 2.05
