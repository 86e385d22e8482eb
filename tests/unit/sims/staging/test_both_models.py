"""Energy, inputs, shared air, times by host and outages, against figures calculated by hand."""

from __future__ import annotations

import json
import os
from dataclasses import replace
from pathlib import Path
from typing import Any

import networkx
import pytest

from sims import (
    Fault,
    HostGroup,
    PolicySettings,
    Scenario,
    ScenarioError,
    Workload,
    load,
    load_graph,
    read_scenario,
    replay,
    run,
    save,
    with_settings,
)
from sims.lab.scheduling.policies import POLICIES
from sims.protocol.driver import install
from sims.staging.availability import _Silent
from sims.staging.jobs import planned_jobs
from sims.staging.stage import build_cluster
from sims.workload.arrivals import Arrivals
from sims.workload.convert import networkx_of_graph
from sims.workload.generators import generate
from swarm.core.errors import ConfigError, GraphError

ROOT = Path(os.environ.get("SWARM_REPOSITORY", Path(__file__).resolve().parents[4]))
MODELS = [("heft", "ideal"), ("swarm", "ideal"), ("heft", "mesh"), ("mesh", "mesh")]
STORE = HostGroup(name="store", cores=0)
PAIR = (HostGroup(name="fast"), HostGroup(name="slow", speed=0.5))


def tasks(count: int, is_chain: bool = False, **attributes: Any) -> networkx.DiGraph[int]:
    graph = (networkx.path_graph if is_chain else networkx.empty_graph)(count, networkx.DiGraph)
    graph.add_nodes_from(range(count), **{"duration_s": 10, **attributes})
    return graph


def scenario(
    graph: Any,
    hosts: tuple[HostGroup, ...],
    how: tuple[str, str] = MODELS[0],
    *faults: Fault,
    inputs_at: str = "",
) -> Scenario:
    workload = Workload(graph=graph, inputs_at=inputs_at, arrivals=Arrivals(start_s=10))
    policy = PolicySettings(placement=how[0], model=how[1])
    return Scenario(
        hosts=hosts, workloads=(workload,), policy=policy, faults=faults, seconds=5000, end="jobs"
    )


def outage(host: str, at_s: float, for_s: float = 0, kind: str = "power-off") -> Fault:
    return Fault(at_s=at_s, kind=kind, targets=(host,), for_s=for_s)


def test_the_example_of_the_heft_paper(tmp_path: Path) -> None:
    outcome = run(read_scenario(ROOT / "examples/simulator/heft-example.toml"))
    assert outcome.summary["makespan_s"] == 80
    save(outcome, tmp_path)
    assert replay(tmp_path).is_equal()


@pytest.mark.parametrize("how", MODELS)
def test_times_by_host_and_energy(how: tuple[str, str], tmp_path: Path) -> None:
    host = HostGroup(name="a", count=1, cores=4, speed=0.5, idle_watts=3600, busy_watts=7200)
    outcome = run(scenario(tasks(1, cpus=2, host_durations_s={"a": 6}), (host,), how))
    assert outcome.summary["makespan_s"] == pytest.approx(6, abs=0.2)
    assert outcome.summary["energy_wh"] == pytest.approx(outcome.seconds + 6 / 2)
    assert outcome.summary["energy_is_estimate"] is False
    save(outcome, tmp_path)
    assert load(tmp_path).summary == outcome.summary


@pytest.mark.parametrize("how", MODELS[::2])
def test_energy_counts_unfinished_work_and_no_outage(how: tuple[str, str]) -> None:
    hosts = (HostGroup(name="a", board="pi4"), STORE)
    outcome = run(replace(scenario(tasks(1), hosts, how, outage("a", 1, 2)), seconds=15))
    assert outcome.energies_wh == [pytest.approx((8 * 2.7 + 5 * 6.4) / 3600, rel=0.02), None]
    assert (outcome.summary["energy_wh"], outcome.summary["energy_is_estimate"]) == (None, True)


@pytest.mark.parametrize("how", MODELS)
def test_an_input_crosses_shared_air_once_to_each_host(how: tuple[str, str]) -> None:
    hosts = (STORE, HostGroup(name="pi", count=2, cores=2, wifi="home", wifi_bytes_s=1e6))
    graph = tasks(4, duration_s=60, input_files={"table": 4e6})
    summary = run(scenario(graph, hosts, how, inputs_at="store")).summary
    assert (summary["moved_bytes"], summary["makespan_s"]) == pytest.approx((8e6, 68), rel=0.02)
    assert run(scenario(graph, hosts)).summary["makespan_s"] == 60


@pytest.mark.parametrize("how", MODELS)
def test_a_job_waits_for_the_host_of_its_inputs(how: tuple[str, str]) -> None:
    graph = tasks(1, input_files={"table": 50e6})
    outcome = run(scenario(graph, (STORE, PAIR[0]), how, outage("store", 12, 28), inputs_at="store"))
    assert 44 <= outcome.summary["makespan_s"] < 50


@pytest.mark.parametrize("how", MODELS)
def test_a_job_does_not_wait_for_the_host_of_inputs_that_no_task_needs_any_more(how: tuple[str, str]) -> None:
    graph = tasks(3, True, duration_s=20, input_files={"table": 1e6})
    graph.nodes[0]["input_files"] = {"table": 1e6, "seed": 1e6}
    graph.add_node(3, duration_s=1, input_files={"other": 1e6})
    hosts = (STORE, PAIR[0], HostGroup(name="b"))
    outcome = run(scenario(graph, hosts, how, outage("store", 20, 500), inputs_at="store"))
    (job,) = outcome.jobs
    assert outcome.summary["makespan_s"] == pytest.approx(60, abs=2)
    assert (job.done, job.attempts, sorted(one.task for one in outcome.tasks)) == (4, 4, [1, 2, 3, 4])


@pytest.mark.parametrize("how", [*[(policy, "ideal") for policy in POLICIES], *MODELS[2:]])
def test_a_job_does_not_wait_for_the_only_host_that_fits_a_finished_task(how: tuple[str, str]) -> None:
    graph = tasks(2, duration_s=40)
    graph.nodes[0].update(cpus=4, duration_s=5)
    hosts = (HostGroup(name="wide", cores=5, speed=2), HostGroup(name="narrow", speed=0.25))
    outcome = run(scenario(graph, hosts, how, outage("wide", 20, 2000)))
    assert outcome.summary["makespan_s"] < 200


@pytest.mark.parametrize("how", [*[(policy, "ideal") for policy in POLICIES], *MODELS[2:]])
def test_a_host_of_inputs_without_cores_adds_no_power(how: tuple[str, str]) -> None:
    graph = tasks(3, input_files={"table": 12.5e6})
    outcome = run(scenario(graph, (replace(STORE, speed=9), PAIR[0]), how, inputs_at="store"))
    assert {one.host for one in outcome.tasks if one.task} == {1}
    assert (outcome.summary["bound_s"], outcome.summary["makespan_s"]) == pytest.approx((30, 31), abs=0.3)


@pytest.mark.parametrize("faults", [[], [outage("store", 20, 100)]])
@pytest.mark.parametrize("how", MODELS)
def test_the_task_that_makes_the_inputs_is_not_counted(how: tuple[str, str], faults: list[Fault]) -> None:
    graph = tasks(1, duration_s=60, input_files={"table": 12.5e6})
    outcome = run(scenario(graph, (STORE, PAIR[0]), how, *faults, inputs_at="store"))
    assert outcome.summary["makespan_s"] == pytest.approx(61, abs=0.5)
    (job,) = outcome.jobs
    assert (outcome.summary["runs"], job.tasks, job.done, job.attempts) == (1, 1, 1, 1)


def test_tasks_that_would_fit_a_host_without_cores_are_refused() -> None:
    with pytest.raises(ScenarioError, match="store"):
        scenario(tasks(1, cpus=0, input_files={"table": 1}), (STORE, *PAIR), inputs_at="store")


@pytest.mark.parametrize("faults", [[], [outage("a", 50)]])
@pytest.mark.parametrize("how", MODELS[::2])
def test_energy_covers_the_same_time_in_every_model(how: tuple[str, str], faults: list[Fault]) -> None:
    host = HostGroup(name="a", start_s=2, idle_watts=3600, busy_watts=7200)
    outcome = run(replace(scenario(tasks(1), (host,), how, *faults), seconds=50, end="time"))
    assert (outcome.seconds, outcome.summary["energy_wh"]) == pytest.approx((50, 48 + 10))


@pytest.mark.parametrize("how", MODELS[::2])
def test_a_long_job_does_not_extend_the_time_of_the_energy(how: tuple[str, str]) -> None:
    host = HostGroup(name="a", idle_watts=3600, busy_watts=7200)
    summary = run(replace(scenario(tasks(1), (host,), how), seconds=15, end="time")).summary
    assert (summary["seconds"], summary["jobs_unfinished"]) == (15, 1)
    assert summary["energy_wh"] == pytest.approx(15 + 5, abs=0.2)


def test_without_watts_or_faults_the_ideal_model_ends_with_its_jobs() -> None:
    assert run(replace(scenario(tasks(1), PAIR), seconds=15, end="time")).seconds == 20


def test_idle_watts_ask_for_busy_watts() -> None:
    with pytest.raises(ConfigError, match="add busy_watts"):
        HostGroup(name="a", idle_watts=2)


def test_an_outage_builds_no_new_node() -> None:
    cluster = build_cluster(Scenario(nodes=1))
    install(cluster, _Silent, {})
    lives = []
    for disk in ("keep", "destroyed", "keep"):
        cluster.start(0)
        lives.append((cluster.hosts[0].node, cluster.hosts[0].node.driver))
        cluster.kill(0, True, disk)
    assert [len({id(one) for one in column}) for column in zip(*lives, strict=True)] == [1, 3]


def test_workflows_keep_the_sizes_of_their_inputs(tmp_path: Path) -> None:
    rows = [{"id": "a", "inputFiles": ["db"], "outputFiles": ["x"]}, {"id": "b", "inputFiles": ["db", "x"]}]
    workflow = {
        "specification": {"tasks": rows, "files": [{"id": name, "sizeInBytes": 7} for name in ("db", "x")]},
        "execution": {"tasks": [{"id": name, "runtimeInSeconds": 1} for name in "ab"]},
    }
    (tmp_path / "w.json").write_text(json.dumps({"schemaVersion": "1.5", "workflow": workflow}))
    assert load_graph(tmp_path / "w.json").input_files == {0: {"db": 7}, 1: {"db": 7}}


@pytest.mark.parametrize(
    ("faults", "makespan_s", "lost"),
    [
        ([outage("fast", 25)], 15 + 5 + 40, 1),  # the first task's output is lost too
        ([outage("fast", 25, kind="leave")], 15 + 40, 1),
        ([outage("fast", 25, 1)], 16 + 20, 1),
        ([outage("fast", 25), outage("slow", 11, 15)], 15 + 5 + 40, 1),
        ([outage("slow", 11)], 20, 0),
        ([outage("all", 1, 99)], 90 + 20, 0),
        ([outage("all", 15)], None, 1),
    ],
)
def test_outages_in_the_ideal_model(faults: list[Fault], makespan_s: float | None, lost: int) -> None:
    summary = run(scenario(tasks(2, True), PAIR, MODELS[0], *faults)).summary
    assert (summary["model"], summary["makespan_s"], summary["runs_lost"]) == ("ideal", makespan_s, lost)


def test_a_transfer_outlasts_the_outage_of_another_host() -> None:
    graph = tasks(1, input_files={"table": 125e6})
    summary = run(scenario(graph, (STORE, *PAIR), MODELS[0], outage("slow", 11), inputs_at="store")).summary
    assert (summary["makespan_s"], summary["moved_bytes"], summary["downloads"]) == (20, 125e6, 1)


def test_both_models_have_the_same_outages_and_the_mesh_stays_the_default() -> None:
    churn = Fault(at_s=0, kind="churn", up_s=10, down_s=5)
    ideal, mesh = [
        run(replace(scenario(tasks(1), PAIR, ("heft", model), churn), seconds=60, end="time"))
        for model in ("ideal", "")
    ]
    assert (mesh.summary["model"], mesh.uptimes) == ("mesh", ideal.uptimes)
    assert len(ideal.uptimes) > 4


@pytest.mark.parametrize("seed", [1, 2])
@pytest.mark.parametrize("policy", list(POLICIES))
def test_every_policy_gives_a_possible_schedule_under_churn(policy: str, seed: int) -> None:
    source = networkx_of_graph(generate("random", {"tasks": 25}, seed))
    source.add_nodes_from(range(0, len(source), 4), input_files={"table": 3e7})
    churn = Fault(at_s=0, kind="churn", up_s=100, down_s=20, for_s=1000)
    hosts = (HostGroup(name="n", count=4, cores=2),)
    outcome = run(replace(scenario(source, hosts, (policy, "ideal"), churn, inputs_at="n1"), seed=seed))
    graph = planned_jobs(outcome.scenario)[0].base
    done_s = {0: 0.0} | {one.task: one.end_s for one in outcome.tasks[::-1] if one.how == "done"}
    assert (outcome.jobs[0].state, len(done_s)) == ("done", len(graph))
    for one in outcome.tasks:
        assert one.lane < 2
        assert all(done_s[parent] <= one.begin_s for parent in graph.parents(one.task))
        assert one.how == "killed" or one.end_s - one.begin_s == pytest.approx(graph.durations_s[one.task])
        up = [up for up in outcome.uptimes if up.host == one.host and up.begin_s <= one.begin_s + 1e-9][-1]
        assert up.end_s < 0 or one.end_s <= up.end_s + 1e-9


@pytest.mark.parametrize("end", ["", "inf"])
def test_jobs_queue_through_a_trace_of_a_year(tmp_path: Path, end: str) -> None:
    (tmp_path / "up.csv").write_text(f"host,start,end\nfast,30000000,{end}\n")
    trace = Fault(at_s=0, kind="churn-trace", file=str(tmp_path / "up.csv"))
    settings = {"time.seconds": "365d", "workload.arrivals": {"times_s": [10, 20]}}
    outcome = run(with_settings(scenario(tasks(1), PAIR[:1], MODELS[0], trace), settings))
    assert [job.ended_s for job in outcome.jobs] == [30_000_010, 30_000_020]


@pytest.mark.parametrize(
    ("key", "value"),
    [
        ("workload.inputs_at", "nobody"),
        ("workload.inputs_at", "fast"),
        ("mesh.hosts[1].board", "pi9"),
        ("mesh.hosts[1].idle_watts", 3),
        ("mesh.hosts[1].wifi_bytes_s", 3),
        ("faults[1].kind", "partition"),
        ("faults[1].targets", "leader"),
    ],
)
def test_wrong_values_are_refused(key: str, value: object) -> None:
    with pytest.raises(ScenarioError, match=str(value)):
        with_settings(scenario(tasks(1), PAIR, MODELS[0], outage("fast", 1)), {key: value})


@pytest.mark.parametrize("times", [[1, 2], {"fast": -1}, {"fast": "1"}, {"fsat": 1}])
def test_wrong_times_are_refused(times: object) -> None:
    with pytest.raises((ScenarioError, GraphError), match="host_durations_s"):
        scenario(tasks(1, host_durations_s=times), PAIR)
