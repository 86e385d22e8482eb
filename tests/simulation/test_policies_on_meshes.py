"""A researcher's policy on complete nodes."""

from dataclasses import replace

import pytest

from sims import Arrivals, Fault, HostGroup, PolicySettings, Scenario, Workload, run, with_settings
from sims.lab.scheduling.policy import PolicyError

WORK = Workload(
    generator="map-reduce",
    parameters={"maps": 8, "reduces": 2, "duration_s": 2, "size_bytes": 3e6},
    arrivals=Arrivals(start_s=3),
)
CALM = Scenario(
    hosts=(HostGroup(name="n", count=4), HostGroup(name="router", cores=0)),
    seconds=300,
    end="jobs",
    workloads=(WORK,),
)
ROUGH = replace(
    CALM,
    workloads=(WORK, WORK),
    faults=(
        Fault(at_s=4, kind="latency", factor=20),
        Fault(at_s=8, kind="power-off", targets="leader", for_s=10),
        Fault(at_s=14, kind="partition", targets="random:2", for_s=10),
        Fault(at_s=5, kind="churn", targets="n3", up_s=5, down_s=3, disk="destroyed"),
    ),
)
POLICIES = """
from sims.lab.scheduling.policy import Assignment, Download, Withdrawal

class Once:  # plans everything once, and knows nothing of faults
    def begin(self, view, rng):
        self.plan = [Assignment(task, rng.below(len(view.workers))) for task in range(len(view.graph))]
    def decide(self, view):
        plan, self.plan = self.plan, []
        return plan

class Wary:  # uses only the last host that has never been away
    keeps_state = True
    steady = {"n0", "n1", "n2", "n3"}
    def begin(self, view, rng):
        names = [worker.name for worker in view.workers]
        self.steady = self.steady & set(names)
        self.worker = names.index(max(self.steady))
    def decide(self, view):
        return [Assignment(task, self.worker) for task in view.new_ready]

class Fetching:  # sleeps at first, and assigns a task when its inputs have arrived
    def decide(self, view):
        self.wake_s = 5 if view.now < 5 else float("inf")
        if view.now < 5:
            return [Assignment(0, 1), Withdrawal(0)]
        found = []
        for task in view.ready_tasks():
            lacking = [item for item in view.graph.inputs[task] if task % 4 not in view.holders[item]]
            found += [Download(item, task % 4) for item in lacking] or [Assignment(task, task % 4)]
        return found

class Raising:
    def decide(self, view):
        assert False, "oops"

class Unfit:
    def decide(self, view):
        return [Assignment(0, 4)]

class Idle:
    def decide(self, view):
        return []
"""


@pytest.fixture
def placed(tmp_path):
    (tmp_path / "mine.py").write_text(POLICIES)

    def run_with(scenario, name, model="mesh", **settings):
        placement = name if name.islower() else f"{tmp_path}/mine.py:{name}"
        return run(replace(scenario, policy=PolicySettings(placement=placement, model=model, **settings)))

    return run_with


@pytest.mark.parametrize(
    ("name", "settings"),
    [("Once", {}), ("Fetching", {}), ("heft", {}), ("Wary", {"delay_s": 1, "least_gap_s": 3})],
)
def test_a_calm_mesh_does_what_the_ideal_model_does(placed, name, settings):
    ideal, mesh = (placed(CALM, name, model, **settings) for model in ("ideal", "mesh"))
    assert (ideal.summary["model"], mesh.summary["model"]) == ("ideal", "mesh")
    assert sorted((one.task, one.host) for one in mesh.tasks) == sorted(
        (one.task, one.host) for one in ideal.tasks
    )
    assert mesh.summary["makespan_s"] == pytest.approx(ideal.summary["makespan_s"], rel=0.05)


@pytest.mark.parametrize("name", ["Once", "heft1p", "blevel-gt", "swarm"])
def test_competing_jobs_end_despite_faults(placed, name):
    summary = placed(ROUGH, name, "").summary
    assert summary["jobs_done"] == 2
    assert summary["leader_changes"] > 0
    assert summary["runs"] > summary["tasks"]


def test_a_seed_repeats_a_run(placed):
    assert placed(ROUGH, "Once").digest == placed(ROUGH, "Once").digest


def test_the_next_leader_follows_the_policy_too(placed):
    scenario = with_settings(CALM, {"mesh.hosts[2].fitness": 900})
    outcome = placed(replace(scenario, faults=(Fault(at_s=6, kind="crash", targets="leader"),)), "Wary")
    assert (outcome.summary["leader_changes"], outcome.summary["jobs_done"]) == (1, 1)
    assert {one.host for one in outcome.tasks} == {3}


def test_a_policy_that_keeps_its_state_can_learn_from_faults(placed):
    scenario = with_settings(CALM, {"mesh.hosts[2].fitness": 900})
    outcome = placed(replace(scenario, faults=(Fault(at_s=6, kind="crash", targets="n3", for_s=3),)), "Wary")
    assert {(one.begin_s > 6, one.host) for one in outcome.tasks} == {(False, 3), (True, 2)}


@pytest.mark.parametrize(
    ("name", "words"), [("Raising", r"oops \(.*mine.py, line \d+"), ("Unfit", "worker 4"), ("Idle", "task 0")]
)
def test_a_faulty_policy_is_one_error(placed, name, words):
    with pytest.raises(PolicyError, match=f"{name}: .*{words}"):
        placed(CALM, name)
