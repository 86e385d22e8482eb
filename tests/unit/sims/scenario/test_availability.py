"""Hosts that come and go by a trace of availability."""

import pytest

from sims import Fault, Scenario, load, run, save
from swarm.core.errors import SwarmError


def scenario_of(folder, text):
    (folder / "up.csv").write_text(text)
    return Scenario(nodes=3, seconds=10, faults=(Fault(at_s=0, kind="churn-trace", file=folder / "up.csv"),))


@pytest.mark.parametrize(
    "text",
    [
        "host,start,end\nn1,6,\nn2,2,5\nn1,0,3\nn2,5,8\nn2,3,4\n",
        "Lab\nEnd (s);Node;Start (s)\n3,0;n1;0\n99;n1;6\n8;n2;2\n",
        "time,node,state\n0,n2,down\n2,n2,up\n3,n1,0\n6,n1,1\n8,n2,DOWN\n",
    ],
)
def test_hosts_are_absent_as_the_trace_says_and_the_gantt_chart_shows_it(tmp_path, text):
    save(run(scenario_of(tmp_path, text)), tmp_path / "out")
    (axes,) = load(tmp_path / "out").plot("gantt").axes
    boxes = [path.get_extents() for bars in axes.collections for path in bars.get_paths()]
    assert sorted((box.y0 + 0.5, box.x0, box.x1) for box in boxes) == [(1, 3, 6), (2, 0, 2), (2, 8, 10)]


@pytest.mark.parametrize("row", ["n1,5,2", "n1,soon,9", "n9,1,2", "n1,-1,2", "n1"])
def test_a_mistake_is_named_by_its_line(tmp_path, row):
    with pytest.raises(SwarmError, match=r"up\.csv: line 3"):
        scenario_of(tmp_path, f"host,start,end\nn0,0,1\n{row}\n")


@pytest.mark.parametrize("text", ["host,start,end\nn1,1700000000,1700050000\n", "1700000000,n1,down\n"])
def test_a_trace_in_unix_time_is_refused(tmp_path, text):
    with pytest.raises(SwarmError, match="1700000000"):
        scenario_of(tmp_path, text)


@pytest.mark.parametrize("row", ["n1,0,9999999999", "n1,300,"])
def test_a_trace_may_reach_beyond_the_run(tmp_path, row):
    scenario_of(tmp_path, f"host,start,end\n{row}\n")
