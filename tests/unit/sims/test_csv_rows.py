"""Traces in the dialects of CSV that people and spreadsheets write."""

import pytest

from sims.scenario.churn import read_churn
from sims.scenario.reading import parse_scenario
from sims.workload.arrivals import read_arrivals
from swarm.core.errors import ConfigError


def written(folder, text):
    (folder / "t.csv").write_text(text, encoding="utf-8")
    return folder / "t.csv"


@pytest.mark.parametrize(
    "text",
    [
        "1.5,n1,crash\n4,n1,up",
        "#time_s,host,event\n####\n# a, b; c\n1.5 ,\tn1 , crash\n\n4,n1,up\n",
        "Time (s),Node,Event\n1.5,n1,crash\n4,n1,up",
        "seconds,host,event\n1.5,n1,crash\n4,n1,up",
        '"time_s","host","event"\n"1.5","n1","crash"\n"4","n1","up"',
        "TIME_S,HOST,EVENT,\n1.5,n1,Crash,\n,,,\n4,n1,UP,",
        "sep=;\ntime_s;host;event\n1,5;n1;crash\n4;n1;up",
        "1,5;n1;crash\n4;n1;up",
        "1.5\tn1\tcrash\n4\tn1\tup",
        '"1,5",n1,crash\n4,n1,up',
        "Outages in May,,\nevent,why,host,time_s\ncrash,storm,n1,1.5\nup,,n1,4",
        ",time_s,host,event\n0,1.5,n1,crash\n1,4,n1,up",
    ],
)
def test_dialects_of_one_trace(tmp_path, text):
    assert read_churn(written(tmp_path, text)) == [(1.5, "n1", "crash"), (4.0, "n1", "up")]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        *[
            (f"1,n1,up\n{cell},n1,crash", "line 2: '#.*' is not a time")
            for cell in ("#N/A", "#DIV/0!", "###")
        ],
        ("1,500;n1;up", "ambiguous; write 1.500 or 1500"),
        ("time_s,host,event,Host\n1,n1,up,n2", "line 1: the column host is given twice"),
        ("time_s,host,event\n1,5,n1,up", "line 2: '1,5,n1,up' is no event"),
        ("x,n1,up\n1,n1,up", "line 1: 'x' is not a time"),
    ],
)
def test_no_row_is_dropped_or_guessed(tmp_path, text, message):
    with pytest.raises(ConfigError, match=message):
        read_churn(written(tmp_path, text))


def test_arrivals_and_latencies(tmp_path):
    assert read_arrivals(written(tmp_path, "0\n1,a;b\n")) == [(0, ""), (1, "a;b")]
    assert read_arrivals(written(tmp_path, "Seconds;Label\n0,5;a\n")) == [(0.5, "a")]
    written(tmp_path, "latency_s\n0,02\n0,5\n")
    scenario = parse_scenario("[network]\nlatency_file = 't.csv'", folder=tmp_path)
    assert scenario.network.latencies_s == (0.02, 0.5)


@pytest.mark.parametrize(
    "text", ["0,5;n1;crash\n1.200;n1;up", "1.200;n1;crash\n1300,5;n1;up", "host;start;end\nn1;0,5;1.200"]
)
def test_a_point_that_may_group_thousands_is_refused_beside_decimal_commas(tmp_path, text):
    with pytest.raises(ConfigError, match=r"'1\.200' is ambiguous .* 1200 or 1,2000"):
        read_churn(written(tmp_path, text))
    for clear in (text.replace("1.200", "1,2000"), text.replace(",", ".")):
        assert 1.2 in [event[0] for event in read_churn(written(tmp_path, clear))]


@pytest.mark.parametrize(("unit", "limit"), [("1\n", "2,000,000 lines"), ("1", "1 MiB")])
def test_a_trace_beyond_a_limit_is_refused(tmp_path, unit, limit):
    with pytest.raises(ConfigError, match=limit):
        read_arrivals(written(tmp_path, unit * 2_000_001))
