"""Claims of scenarios: how they are read, judged and reported, and what a terminal shows."""

from __future__ import annotations

import json
import os
import pickle
import sys
from pathlib import Path

import pytest

from sims import HostGroup, PolicySettings, Scenario, Workload, load, read_scenario, run
from sims.__main__ import main
from sims.recording.metrics import LABELS, METRICS, value_text
from sims.scenario import stored_names
from tests.unit.sims.run_samples import busy

ROOT = Path(os.environ.get("SWARM_REPOSITORY", Path(__file__).resolve().parents[4]))
# In the ideal model, the job takes 3 s on the four nodes and 6 s on one.
JOB = """[mesh]
nodes = 4
[policy]
placement = "heft"
[workload]
generator = "fork-join"
parameters = { width = 4, stages = 1, duration_s = 1, size_bytes = 0 }
"""
BOUND = '[[expect]]\nmetric = "makespan_s"\nmax = 3.5\n'
ORDER = '[[expect]]\nmetric = "makespan_s"\nsetting = "mesh.nodes"\norder = [4, 2, 1]\n'
AS_WRITTEN = "[claim]\nas_written = true\n"
MISSING = '[time]\nseconds = 9\n[[faults]]\nat = 8.5\nkind = "crash"\ntargets = "n1"\n'


@pytest.fixture
def sim(tmp_path, monkeypatch, capsys):
    """Give a function that runs a command on a scenario, and returns the exit code, stdout and stderr."""
    monkeypatch.chdir(tmp_path)

    def call(text, line):
        Path("s.toml").write_text(text)
        command, *words = line.split()
        words += ["--processes", "1"] if command != "run" else []
        words += ["--out", "swept"] if command == "sweep" else []
        return main([command, "s.toml", *words]), *capsys.readouterr()

    return call


def states(text):
    return [line.split()[0] for line in text.splitlines() if line.startswith("  ")]


@pytest.mark.parametrize(
    ("claim", "line", "expected"),
    [
        (BOUND, "run", ["holds"]),
        (BOUND, "run --nodes 1", ["FAILS"]),
        (BOUND, "run --set expect[1].max=1", ["FAILS"]),
        (BOUND, "sweep --seeds 0,1 --set mesh.nodes=4,1", ["FAILS"]),
        (BOUND, "compare --seeds 0,1 --set mesh.nodes=4,5", ["holds"]),
        (BOUND.replace("makespan_s", "energy_wh"), "run", ["FAILS"]),
        (BOUND.replace("max = 3.5", "min = 3.5"), "run", ["FAILS"]),
        (BOUND.replace("max", "equals"), "run", ["FAILS"]),
        (ORDER, "run", ["skipped"]),
        (ORDER, "compare --seeds 0 --set mesh.nodes=1,2,4", ["holds"]),
        (ORDER, "sweep --seeds 0 --set mesh.nodes=1,4,7", ["holds"]),
        (ORDER, "sweep --seeds 0 --set mesh.nodes=1,4 --set policy.placement=etf,single", ["holds", "FAILS"]),
        (ORDER.replace("4, 2", "2, 4"), "compare --seeds 0 --set mesh.nodes=2,4", ["FAILS"]),
        (ORDER + "seeds = 2", "compare --seeds 0 --set mesh.nodes=2,4", ["skipped"]),
        (AS_WRITTEN + BOUND, "run --nodes 4 --seed 7 --set name=other", ["holds"]),
        (AS_WRITTEN + BOUND, "run --nodes 1", []),
        (AS_WRITTEN + BOUND, "run --nodes 1 --set claim.as_written=false", ["FAILS"]),
        (AS_WRITTEN + BOUND + ORDER, "compare --seeds 0 --set mesh.nodes=4,1", ["holds", "holds"]),
        (AS_WRITTEN + ORDER, "compare --seeds 0 --set mesh.nodes=4,1 --set policy.placement=single", []),
    ],
)
def test_verdicts_and_exit_codes(sim, claim, line, expected):
    code, _, error = sim(JOB + claim, line)
    assert (states(error), code) == (expected, int("FAILS" in expected)), error
    assert error


def test_results_are_written_although_an_expectation_fails(sim):
    code, out, _ = sim(JOB + BOUND, "run --nodes 1 --json --out first")
    assert (code, load("first").summary) == (1, json.loads(out))
    assert read_scenario("first/scenario.toml").expectations == read_scenario("s.toml").expectations


def test_a_copy_does_not_inherit_a_claim_about_the_scenario_as_written(sim):
    sim(JOB + AS_WRITTEN + BOUND, "run --out first")
    assert read_scenario("first/scenario.toml").expectations == ()


def test_a_changed_bound_is_judged_without_new_runs(sim):
    assert sim(JOB + BOUND, "sweep --seeds 0,1")[0] == 0
    code, out, _ = sim(JOB + BOUND.replace("3.5", "1"), "sweep --seeds 0,1")
    assert (code, "2 of them before" in out) == (1, True)


@pytest.mark.parametrize(("control", "last"), [("mesh.nodes = 1", "holds"), ('"mesh.nodes" = 5', "FAILS")])
def test_a_check_runs_orders_and_needs_the_control_to_fail(sim, control, last):
    code, out, _ = sim(f"{JOB}[claim]\ncontrol = {{ {control} }}\n{BOUND}{ORDER}", "check --seeds 0,1 --json")
    assert [json.loads(line)["state"] for line in out.splitlines()] == ["holds", "holds", last]
    assert code == int(last == "FAILS")


def test_own_metrics_and_policies_are_found_beside_the_file(tmp_path):
    (tmp_path / "own.py").write_text(
        "from sims import Assignment\n"
        "def hosts(outcome): return len({task.host for task in outcome.tasks})\n"
        "class First:\n"
        "    def decide(self, view): return [Assignment(task, 0) for task in view.ready_tasks()]\n"
    )
    order = '[[expect]]\nmetric = "hosts"\nsetting = "policy.placement"\norder = ["own.py:First", "heft"]'
    (tmp_path / "s.toml").write_text(f'metrics = ["own.py:hosts"]\n{JOB}{order}')
    assert main(["check", str(tmp_path / "s.toml"), "--seeds", "0", "--processes", "1"]) == 0


@pytest.mark.parametrize(
    ("text", "line", "word"),
    [
        (BOUND.replace("makespan_s", "makespan"), 2, "'makespan_s'"),
        (BOUND.replace("makespan_s", "digest"), 2, "'digest'"),
        (BOUND.replace("max", "maxi"), 3, "'max'"),
        (BOUND.replace("3.5", '"low"'), 3, "'low'"),
        (BOUND.replace("3.5", "nan"), 3, "nan"),
        (BOUND + "min = 4", 4, "min is 4"),
        (BOUND + "equals = 4", 4, "equals"),
        (BOUND + "seeds = 4", 4, "seeds"),
        (BOUND.replace("max = 3.5", ""), 1, "makespan_s"),
        (BOUND.replace("[[expect]]", "[expect]"), 1, "[[expect]]"),
        (ORDER.replace("mesh.nodes", "mesh.node"), 4, "mesh.node"),
        (ORDER.replace("2, 1", "0"), 4, "nodes is 0"),
        (ORDER.replace(", 2, 1", ""), 4, "[4]"),
        (ORDER + "max = 3", 5, "max"),
        ("[claim]\ncontrol = { fault = [] }\n" + BOUND, 2, "'faults'"),
        ("[claim]\ncontrol = { faults = [] }\n", 2, "[[expect]]"),
        ('[[faults]]\nkind = "heal"\nwhen = "job-progres"', 3, "job-progress"),
        ('[[faults]]\nkind = "heal"\nwhen = "job-progress"\nprogress = 40', 4, "0.4"),
        ('[[faults]]\nkind = "heal"\nwhen = "job-ended"\nprogress = 0.4', 4, "job-progress"),
        ('[[faults]]\nkind = "heal"\nwhen = "job-ended"\ncount = 0', 4, "count is 0"),
        ('[[faults]]\nkind = "heal"\nat = 1\nafter = "2s"', 4, "after"),
    ],
)
def test_a_mistake_is_one_line_with_its_place(sim, text, line, word):
    code, out, error = sim(f"{text}\n{JOB}", "run")
    assert (code, out, error.count("\n")) == (2, "", 1)
    assert f"s.toml: line {line}: " in error
    assert word in error


@pytest.mark.parametrize("text", ["", "# later\n"])
def test_an_empty_file_gets_a_warning(sim, text):
    code, _, error = sim(text, "run --seconds 1")
    assert (code, error.startswith("swarm: warning: s.toml")) == (0, True)


@pytest.mark.parametrize("line", ["run --json", "sweep --seeds 0,1 --json"])
def test_faults_that_met_no_job_are_reported_beside_the_results(sim, line):
    code, out, error = sim(JOB + MISSING, f"{line} --set policy.model=ideal")
    assert (code, error.count("met no job")) == (0, 1)
    assert "met no job" not in out


def test_a_terminal_gets_a_few_lines_unless_all_are_asked_for(sim, monkeypatch):
    text = JOB.replace("heft", "mesh") + MISSING
    piped = sim(text, "run")[1].splitlines()
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    assert 5 < len(sim(text, "run")[1].splitlines()) <= 10
    assert len(sim(text, "run --all")[1].splitlines()) == len(piped) > 40


@pytest.mark.parametrize(
    ("metric", "value", "text"),
    [
        ("makespan_s", 13.24567, "13.2 s"),
        ("leaderless_s", 0.0, "0 s"),
        ("bytes_per_node_s", 12345.6, "12.3 kB/s"),
        ("runs", 12345, "12,345"),
        ("own", -0.00012345, "-0.000123"),
    ],
)
def test_values_are_rounded_and_have_units(metric, value, text):
    assert value_text(metric, value) == text


def test_exactly_the_entries_of_summaries_are_defined():
    ideal = Scenario(
        hosts=(HostGroup(name="pi", board="pi4"),),
        workloads=(Workload(generator="grid"),),
        policy=PolicySettings(placement="heft"),
    )
    assert {*busy().summary, *run(ideal).summary, "jobs_hit"} == {*METRICS, *LABELS}


def test_the_list_and_the_manual_have_the_claims_of_the_files(capsys):
    claims = {name: read_scenario(name).claim.text for name in stored_names()}
    assert main(["list"]) == 0
    assert dict([line.split(maxsplit=1) for line in capsys.readouterr().out.splitlines()]) == claims
    page = (ROOT / "docs/simulator/index.md").read_text(encoding="utf-8")
    rows = [line for line in page.splitlines() if line.startswith("| `")]
    assert rows == [f"| `{name}` | {text} |" for name, text in claims.items()]


def test_a_claim_survives_pickling():
    scenario = read_scenario("map-reduce-pis")
    assert pickle.loads(pickle.dumps(scenario)) == scenario
