"""Faults that follow events, and whether faults meet jobs."""

from __future__ import annotations

from dataclasses import replace

import pytest

from sims import Arrivals, Fault, PolicySettings, Scenario, ScenarioError, Workload, run
from sims.runs.hits import NO_JOB_HIT


def scenario_with(*faults, jobs=1, **values):
    """Return three nodes whose jobs, from 3 s on, are chains of ten tasks of 0.3 s."""
    workload = Workload(
        generator="grid",
        parameters={"rows": 1, "columns": 10, "duration_s": 0.3},
        arrivals=Arrivals(kind="periodic", count=jobs, start_s=3, interval_s=5),
    )
    return Scenario(nodes=3, seconds=4 + 5 * jobs, faults=faults, workloads=(workload,), **values)


def harmless(**values):
    return Fault(kind="clock-jump", targets=("n2",), seconds=0.001, **values)


def fault_times(outcome):
    return [row.time_s for row in outcome.rows if row.event == "fault"]


@pytest.mark.parametrize(("placement", "seed"), [("mesh", 1), ("mesh", 2), ("heft", 1)])
def test_a_fault_follows_the_progress_of_each_job(placement, seed):
    fault = harmless(when="job-progress", progress=0.4, count=2)
    scenario = scenario_with(fault, jobs=3, seed=seed, policy=PolicySettings(placement=placement))
    outcome = run(scenario, keep_rows=True)
    done = [
        len([task for task in outcome.tasks if task.job == job and task.end_s <= time_s])
        for job, time_s in enumerate(fault_times(outcome))
    ]
    assert done == [4, 4]
    assert (outcome.summary["jobs_hit"], outcome.warnings) == (2, [])


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ({"after_s": 1}, [4]),
        ({"at_s": 5}, [5]),
        ({"at_s": 1, "every_s": 1, "until_s": 5.5}, [3, 4, 5]),
    ],
)
def test_times_count_from_the_event_but_not_before_at(values, expected):
    outcome = run(scenario_with(harmless(when="job-submitted", **values)), keep_rows=True)
    assert fault_times(outcome) == pytest.approx(expected, abs=0.051)


def test_a_fault_after_the_job_meets_none():
    outcome = run(scenario_with(harmless(when="job-ended")), keep_rows=True)
    assert fault_times(outcome) == pytest.approx([outcome.jobs[0].ended_s], abs=0.051)
    assert (outcome.summary["jobs_hit"], outcome.warnings) == (0, [NO_JOB_HIT])


def test_each_new_leader_can_be_killed():
    fault = Fault(kind="crash", targets=("leader",), when="leader-elected", count=2, after_s=1)
    outcome = run(Scenario(nodes=4, seconds=10, faults=(fault,)))
    assert [death.host for death in outcome.deaths] == [reign.host for reign in outcome.reigns[:2]]
    assert outcome.summary["leader_changes"] == 2


def test_an_event_that_never_comes_is_reported():
    (warning,) = run(scenario_with(harmless(when="job-submitted", count=2))).warnings
    assert "1 of 2" in warning


@pytest.mark.parametrize(
    ("faults", "is_hit"),
    [
        ([Fault(at_s=1, kind="loss", share=0.01, for_s=1)], False),
        ([Fault(at_s=1, kind="loss", share=0.01, for_s=3)], True),
        ([Fault(at_s=1, kind="loss", share=0.01)], True),
        ([Fault(at_s=8.5, kind="loss", share=0.01)], False),
        ([Fault(at_s=2, kind="leave", targets="n2")], False),
        ([Fault(at_s=1, kind="deaf", targets="n2"), Fault(at_s=2, kind="heal")], False),
        ([Fault(at_s=2, kind="churn", targets="n2", up_s=1e9, down_s=1)], False),
        ([Fault(at_s=3, kind="churn", targets="n2", up_s=0.1, down_s=1e9)], True),
        ([harmless(at_s=1, every_s=3)], True),
    ],
)
def test_faults_by_the_clock_may_miss_the_job(faults, is_hit):
    outcome = run(scenario_with(*faults))
    assert outcome.warnings == ([] if is_hit else [NO_JOB_HIT])
    assert "jobs_hit" not in outcome.summary, "released scenarios keep their columns"


def test_the_ideal_model_reports_a_miss_and_refuses_events():
    ideal = PolicySettings(placement="heft", model="ideal")
    scenario = scenario_with(Fault(at_s=8, kind="crash", targets="n2"), policy=ideal)
    assert run(scenario).warnings == [NO_JOB_HIT]
    with pytest.raises(ScenarioError, match="follow events"):
        replace(scenario, faults=(Fault(when="job-submitted", kind="crash", targets="n2"),))
