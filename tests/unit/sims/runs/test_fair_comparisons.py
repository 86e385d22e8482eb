"""No variant wins by leaving work undone, by another model, or by an easier graph."""

import os
from dataclasses import replace
from pathlib import Path

import pytest
from click.testing import CliRunner

from sims import (
    Arrivals,
    PolicySettings,
    Scenario,
    ScenarioError,
    Workload,
    compare,
    run,
    variants_of,
    with_settings,
)
from sims.cli import sim_command
from sims.lab.compare import compare as compare_results
from sims.lab.scheduling.bounds import shared_bound_s
from sims.lab.scheduling.policy import View
from sims.lab.scheduling.problem import Problem, Worker
from sims.lab.statistics import mean_interval
from sims.plotting import draw_sweep
from sims.runs.bounding import checked_bound_s
from sims.scenario.model import graph_of
from sims.scenario.reference import attribute_texts, docstring_of


def fork_join(width, **arrivals):
    parameters = {"width": width, "stages": 1, "duration_s": 1}
    return Workload(generator="fork-join", parameters=parameters, arrivals=Arrivals(**arrivals))


HEFT = Scenario(nodes=2, end="jobs", workloads=(fork_join(8),), policy=PolicySettings(placement="heft"))
SIX = replace(HEFT, workloads=(fork_join(8, count=6),))


def test_unfinished_jobs_are_shown_and_give_no_score():
    scenario = Scenario(seconds=18, workloads=(fork_join(1), fork_join(16, start_s=5)))
    whole, cut = compare(variants_of([scenario], {"mesh.nodes": [4, 1]}), [0, 1], processes=1).records()[:2]
    assert (whole["metric"], whole["jobs_unfinished"]) == ("makespan_s", 0)
    assert (cut["mean"], cut["ratio"], cut["verdict"], cut["jobs_unfinished"]) == (
        None,
        None,
        "incomplete",
        2,
    )


@pytest.mark.parametrize(
    ("metric", "flaw", "verdicts"),
    [
        ("makespan_s", {}, ["lower", "higher"]),
        ("moved_bytes", {"jobs_done": 1, "jobs_failed": 1}, ["incomplete", "baseline incomplete"]),
        ("detection_all_mean_s", {"deaths_seen_by_all": 1}, ["incomplete", "baseline incomplete"]),
        ("makespan_s", {"model": "ideal"}, ["other model"] * 2),
    ],
)
def test_a_flawed_variant_does_not_win(metric, flaw, verdicts):
    good = {"policy": "a", metric: 9, "jobs": 2, "jobs_done": 2, "deaths": 2, "deaths_seen_by_all": 2}
    rows = [
        {**row, "seed": seed} for row in (good, {**good, "policy": "b", metric: 1, **flaw}) for seed in (0, 1)
    ]
    assert [compare_results(some, metric=metric).rows[1].verdict() for some in (rows, rows[::-1])] == verdicts


def test_jobs_that_overlap_share_the_cores():
    summary = run(SIX).summary
    assert summary["model"] == "mesh"
    assert summary["makespan_s"] >= summary["bound_s"] == 17.5
    with pytest.raises(ScenarioError, match="overlap"):
        run(with_settings(SIX, {"policy.model": "ideal"}))


def test_impossible_makespans_are_found():
    (job,) = run(HEFT).jobs
    with pytest.raises(AssertionError, match=r"less than 17\.5 s"):
        checked_bound_s(SIX, [job] * 6)
    for nodes, bound_s in ((2, 5), (50, 3)):  # by work, and by the critical path
        with pytest.raises(AssertionError, match=f"less than {bound_s} s"):
            checked_bound_s(
                replace(HEFT, nodes=nodes), [job._replace(last_s=job.submitted_s + bound_s - 0.1)]
            )
    assert shared_bound_s([(0, 10), (2, 1), (50, 3)]) == (11 + 1 + 3) / 3


@pytest.mark.parametrize(
    ("axes", "model"),
    [
        ({"policy.placement": ["heft", "etf"], "network.bandwidth_bytes_s": [1e6, 1e7]}, "ideal"),
        ({"policy.placement": ["heft", "mesh"]}, "mesh"),
        ({"workload.arrivals.count": [1, 2]}, "mesh"),
        ({"network.latency_s": [0.001, 0.01]}, "mesh"),
    ],
)
def test_all_variants_run_in_one_model(axes, model):
    assert {row["model"] for row in compare(variants_of([HEFT], axes), [0], processes=1).result.rows} == {
        model
    }


def test_variants_that_insist_on_different_models_are_refused():
    with pytest.raises(ScenarioError, match="cannot be compared"):
        compare(variants_of([HEFT], {"policy.model": ["ideal", "mesh"]}), [0])


@pytest.mark.parametrize("axis", [{"policy.placement": ["heft", "single"]}, {"mesh.nodes": [2, 1]}])
def test_each_graph_has_its_own_baseline(axis):
    variants = variants_of([HEFT], {**axis, "workload.parameters.width": [4, 40]})
    names = list(variants)
    records = compare(variants, [0, 1], baseline=names[2], processes=1).records()
    assert {one["variant"]: one["baseline"] for one in records} == dict(
        zip(names, names[2:] * 2, strict=True)
    )


def test_a_sweep_is_drawn_with_intervals_and_without_incomplete_points():
    values = {1: [4, 6], 2: [2, 3], 3: [1, None]}
    rows = [{"name": "s", "n": n, "makespan_s": value} for n in values for value in values[n]]
    (axes,) = draw_sweep(rows, ["n"], "makespan_s").axes
    line, _, (bars,) = axes.containers[0]
    assert list(line.get_ydata()) == pytest.approx([5, 2.5, float("nan")], nan_ok=True)
    assert list(bars.get_segments()[0][:, 1]) == pytest.approx(mean_interval([4, 6])[1:3])


def test_the_folder_of_a_comparison_is_plotted(tmp_path):
    axes = {"policy.placement": ["heft", "etf"], "mesh.nodes": [2, 4]}
    compare(variants_of([HEFT], axes), [0, 1], out=tmp_path, processes=1)
    assert CliRunner().invoke(sim_command, ["plot", str(tmp_path), "--format", "svg"]).exit_code == 0
    assert "mesh.nodes" in (tmp_path / "makespan_s.svg").read_text()
    assert len((tmp_path / "comparison.csv").read_text().splitlines()) == 5


def test_the_reference_has_every_name():
    root = Path(os.environ.get("SWARM_REPOSITORY", Path(__file__).parents[4]))
    page = (root / "docs/reference/python-api.md").read_text(encoding="utf-8")
    assert ".. automodule:: sims\n" in page
    assert f".. autoclass:: {View.__module__}.View\n" in page
    view = View(Problem(graph=graph_of(fork_join(1)), workers=[Worker()]))
    described = attribute_texts(docstring_of(View))
    assert [name for name in vars(view) if not name.startswith("_") and name not in described] == []
