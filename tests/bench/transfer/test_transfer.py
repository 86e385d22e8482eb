"""How fast 100 MB get from one node to another, beside others and beside what the machine can do at most.

The rounds of all are interleaved, and only ratios are asserted: load on the machine hits all alike.
"""

from __future__ import annotations

import json
import statistics
from pathlib import Path

import pytest

pytest.importorskip("numpy", reason="arrays are moved, and numpy is not installed")

from tests.bench.transfer.engines import all_movers
from tests.bench.transfer.raw import BLOCKING_TLS, raw_copies

SIZE = 100_000_000
ROUNDS = 7

pytestmark = pytest.mark.bench


@pytest.mark.timeout(600)
def test_an_array_moves_between_nodes(capsys: pytest.CaptureFixture[str]) -> None:
    rates: dict[str, list[float]] = {}
    with raw_copies() as copies, all_movers() as movers:
        for number in range(ROUNDS):
            for copy in copies:
                rates.setdefault(copy.name, []).append(SIZE / copy.copy_s(SIZE) / 1e6)
            for mover in movers:
                rates.setdefault(mover.name, []).append(SIZE / mover.copy_s(SIZE, number) / 1e6)
    medians = {name: statistics.median(found) for name, found in rates.items()}
    lines = [f"{'MB/s':<20}{'median':>9}{'least':>9}{'most':>9}{'x TLS':>9}"]
    for name, found in rates.items():
        share = medians[name] / medians[BLOCKING_TLS]
        lines.append(f"{name:<20}{medians[name]:>9.0f}{min(found):>9.0f}{max(found):>9.0f}{share:>9.2f}")
    with capsys.disabled():
        print("\n" + "\n".join(lines))
    Path("transfer.json").write_text(json.dumps(rates, indent=1), encoding="utf-8")
    assert medians["swarm"] > 0.7 * medians[BLOCKING_TLS]
    assert medians["swarm"] > 2 * medians.get("dask.distributed", 0.0)
