"""A short chaos run on seven real nodes: no promise is broken; `make chaos` does it for longer."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from tests.chaos.plan import KINDS
from tests.chaos.report import report_of, text_of, write_report
from tests.chaos.run import Run
from tests.chaos.shim import compiler
from tests.netns.lab import skipped_for, why_not

SECONDS = 45.0
SEED = "short"
JOBS_MIN = 5

pytestmark = [
    pytest.mark.netns,
    pytest.mark.timeout(700),
    skipped_for(why_not("nft") or ("" if compiler() else "the shim needs a C compiler")),
]


def test_acknowledged_jobs_end_with_the_right_bytes_whatever_happens(tmp_path: Path) -> None:
    folder = tmp_path / "run"
    folder.mkdir()
    outcome = Run(SEED, SECONDS, folder, print).run()
    report = report_of(outcome, SEED)
    write_report(report, outcome, folder, None)
    print(text_of(report))
    assert outcome.complaints == []
    assert report["jobs"]["acknowledged"] >= JOBS_MIN
    assert report["files"]["acknowledged"] > 0
    assert report["daemons_that_gave_up"] == 0
    assert set(report["faults"]) <= set(KINDS)
    assert report["fault_count"] == len(json.loads((folder / "plan.json").read_text()))
    assert (folder / "chaos.svg").stat().st_size > 1000
