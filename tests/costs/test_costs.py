"""No cost rises unnoticed. If a rise is worth what it brings, `make costs` records the counts anew."""

import json
import os
from pathlib import Path

import pytest

from tests.costs.counts import PARTS, PORTABLE, RECORD, of_nodes, platform, rises

RECORDED = json.loads(RECORD.read_text())
IS_AS_RECORDED = RECORDED["platform"] == platform()
CURE = "if that is intended, run `make costs`"

pytestmark = pytest.mark.smoke


@pytest.mark.gate
@pytest.mark.slow
def test_jobs_cost_the_nodes_no_more_than_recorded():
    assert rises(RECORDED["nodes"], of_nodes(), None if IS_AS_RECORDED else PORTABLE) == [], CURE


@pytest.mark.skipif(not IS_AS_RECORDED, reason=f"the counts are those of {RECORDED['platform']}")
@pytest.mark.parametrize("part", ["client", "imports"])
def test_processes_do_no_more_than_recorded(part):
    assert rises(RECORDED[part], PARTS[part]()) == [], CURE


def test_the_record_is_that_of_the_default_python():
    """Else CI would skip most counts."""
    repository = Path(os.environ.get("SWARM_REPOSITORY", Path(__file__).parents[2]))
    version = (repository / ".python-version").read_text().strip()
    assert RECORDED["platform"] == f"linux, Python {version}, pure"


def test_a_rise_of_more_than_five_per_cent_is_named():
    recorded = {"bag": {"turns": 100, "Python calls": 100}}
    assert rises(recorded, {"bag": {"turns": 105, "Python calls": 50}}) == []
    assert rises(recorded, {"bag": {"turns": 106, "Python calls": 100}}) == ["bag, turns: 106 instead of 100"]
    assert rises(recorded, {"bag": {"turns": 100, "Python calls": 200}}, PORTABLE) == []
