"""Users' protocols and metrics, through the command and the API."""

from __future__ import annotations

import json
import os
import shutil
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from sims import Fault, Scenario, ScenarioError, load, replay, run, sweep, with_settings
from sims.__main__ import main
from sims.lab.compare import compare
from sims.lab.user_code import UserCodeError
from sims.plotting import draw_sweep
from sims.runs.sweeping import read_sweep
from sims.scenario.faults import KINDS, NEEDED, NONE

ROOT = Path(os.environ.get("SWARM_REPOSITORY", Path(__file__).resolve().parents[3]))
BASE = """
from sims.protocol import *
class Mine:
    def __init__(self, me, peers, rng):
        self.me, self.peers, self.out, self.due, self.seen = me, peers, [], 1, {}
    def start(self, now): pass
    def receive_packet(self, sender, body, now): self.seen[body] = now
    def next_deadline(self): return self.due
    def statistics(self): return self.seen
    def take_effects(self):
        out, self.out = self.out, []
        return out
    def handle_deadline(self, now):
        self.due = None
"""


@pytest.fixture(autouse=True)
def examples(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    shutil.copytree(ROOT / "examples/simulator", tmp_path, dirs_exist_ok=True)
    monkeypatch.chdir(tmp_path)


def mine(code: str, *faults: Fault) -> Scenario:
    """Return three hosts that run `BASE`, whose last method goes on with `code`."""
    Path("mine.py").write_text(f"{BASE}        {code}\n")
    return with_settings(
        Scenario(nodes=3, seconds=10, seed=7, faults=faults), {"protocol.name": "mine.py:Mine"}
    )


def printed(capsys: pytest.CaptureFixture[str], command: str) -> Any:
    assert main([*command.split(), "--json"]) == 0
    return json.loads(capsys.readouterr().out)


def test_phi_is_compared_with_swim_and_missed_deaths_are_marked(capsys: pytest.CaptureFixture[str]) -> None:
    command = (
        "compare detectors.toml --nodes 5 --set protocol.name=swim,phi.py:Phi --seeds 0..2 --processes 1"
    )
    command += " --metric detection_all_mean_s"
    swim, phi = printed(capsys, command)
    assert 1 < phi["mean"] < 3 < swim["mean"]
    swim, phi = printed(capsys, command + " --seconds 34 --out short")
    assert (swim["verdict"], swim["mean"], phi["verdict"]) == ("incomplete", None, "baseline incomplete")
    rows, settings = read_sweep(Path("short"))
    rows[-1]["deaths"] += 1
    lines = draw_sweep(rows, settings, "detection_all_mean_s").axes[0].lines
    assert [line.get_ydata()[0] for line in lines if line.get_fillstyle() == "none"] == [
        pytest.approx(phi["mean"])
    ]


def test_never_is_not_a_short_time() -> None:
    rows = [{"gossip": "a", "all_dead_s": 5.0}, {"gossip": "b", "all_dead_s": -1.0}]
    assert compare(rows, "gossip", "all_dead_s").rows[1].verdict() == "incomplete"


def test_push_sum_converges_and_replays_without_its_file(capsys: pytest.CaptureFixture[str]) -> None:
    summary = printed(
        capsys,
        "run --nodes 20 --set protocol.name=push_sum.py:PushSum --set protocol.parameters.interval_s=0.5 "
        "--metric push_sum.py:error --out saved --trace csv",
    )
    assert (summary["protocol_estimate_min"], summary["error"]) == pytest.approx((9.5, 0), abs=1e-9)
    assert summary["packets_sent"] == 20 * 120
    Path("push_sum.py").unlink()
    assert replay("saved").is_equal()
    assert load("saved").summary == summary


def test_sweeps_vary_parameters_and_notice_edits() -> None:
    settings = {
        "protocol.name": "push_sum.py:PushSum",
        "protocol.parameters.interval_s": 5,
        "metrics": ["m.py:m"],
    }
    for factor in (1, 2):
        Path("m.py").write_text(f"def m(outcome): return {factor} * outcome.summary['packets_sent']")
        scenario = with_settings(Scenario(seconds=10), settings)
        rows = sweep(scenario, {"protocol.parameters.interval_s": [1, 2]}, out="swept", processes=1).rows
        assert [row["m"] for row in rows] == [50 * factor, 25 * factor]
        assert scenario.protocol.parameters == {"interval_s": 5}


@pytest.mark.parametrize("name", [name for name in KINDS if name not in ("clone", "churn-trace")])
def test_a_detector_recovers_from_every_fault(name: str) -> None:
    kind = KINDS[name]
    values: dict[str, Any] = {key: "n0" if key == "others" else 2 for key in kind.needs}
    values |= {"input_s": 0.5} if name == "slow" else {}
    targets = ("n1",) if kind.targets == NEEDED else ()
    fault = Fault(at_s=5, kind=name, targets=targets, for_s=0 if kind.duration == NONE else 5, **values)
    scenario = Scenario(nodes=3, seconds=20, formed=True, faults=(fault,))
    outcome = run(with_settings(scenario, {"protocol.name": "phi.py:Phi"}))
    assert outcome.summary["share_end"] == 1
    if name in ("crash", "partition", "pause", "leave"):
        assert outcome.summary["share_mean"] < 1


def test_faults_find_its_leader_and_restarts_find_its_disk() -> None:
    code = """self.out += [LeaderChanged(2), Persist("at", now)]
    def restore(self, saved): self.seen = saved"""
    outcome = run(mine(code, Fault(at_s=3, kind="power-off", targets=("leader",), for_s=2)))
    assert [(one.host, one.begin_s, one.end_s) for one in outcome.reigns] == [(2, 1, 3), (2, 5, -1)]
    assert {row[1:] for row in outcome.statistics} == {(2, "at", 1)}
    assert outcome.summary["converged_s"] == 1


def test_datagrams_wait_for_the_disk() -> None:
    stuck = Fault(at_s=0.5, kind="stuck-disk", targets=("all",), for_s=3)
    outcome = run(mine("self.out += [Persist('a', 1), Broadcast(str(self.me))]", stuck))
    assert min(row.value for row in outcome.statistics) > 3.5
    assert len({(row.host, row.name) for row in outcome.statistics}) == 6


def test_a_crashed_host_refuses_datagrams() -> None:
    code = """self.out += [Packet(peer, "hi") for peer in self.peers]
    def on_packet_refused(self, peer, now): self.out.append(MemberChanged(peer, "dead"))"""
    summary = run(mine(code, Fault(at_s=0.5, kind="crash", targets=("n1",)))).summary
    assert summary["detection_all_mean_s"] == pytest.approx(0.5, abs=0.01)


@pytest.mark.parametrize(
    ("code", "named"),
    [
        ("1 / 0", 'mine.py", line 15, in handle_deadline'),
        ("self.due = now", "next_deadline"),
        ("self.due = 'soon'", "'soon'"),
        ("self.out = None", "take_effects"),
        ("self.take_effects = lambda: [Broadcast(1)]", "take_effects"),
        ("return [Broadcast(1)]", "take_effects"),
        ("self.out = [(1, 2)]", "(1, 2)"),
        ("self.out = [Packet(-1, 0)]", "peer=-1"),
        ("self.out = [Packet(1, {1})]", "'set'"),
        ("self.out = [Packet(1, {(1, 2): 3})]", "keys"),
        ("self.out = [Packet(1, bytes(70000))]", "bytes"),
        ("self.out = [MemberChanged(1, 'gone')]", "'gone'"),
        ("self.seen = {'a': 'b'}", "'b'"),
        ("self.check_invariants = lambda: [][0]", "IndexError"),
        ("self.check_invariants = lambda: False", "False"),
        ("self.check_invariants = lambda: ['two leaders']", "two leaders"),
    ],
)
def test_a_faulty_class_is_reported_with_the_seed(code: str, named: str) -> None:
    with pytest.raises(UserCodeError, match="n0, seed 7, at 1 s") as caught:
        run(mine(code))
    assert named in str(caught.value)
    assert "driver.py" not in str(caught.value)


@pytest.mark.parametrize(
    "code", ["m(o): return o.nothing", "m(o): return [1]", "m(): pass", "seed(o): return 1"]
)
def test_a_faulty_metric_is_reported_with_the_seed(code: str) -> None:
    Path("m.py").write_text(f"def {code}")
    with pytest.raises(UserCodeError, match="seed 7"):
        run(replace(mine("pass"), metrics=(f"m.py:{code.partition('(')[0]}",)))


@pytest.mark.parametrize(
    "settings",
    [
        {"protocol.name": "phi"},
        {"protocol.name": "phi.py:NormalDist"},
        {"protocol.name": "phi.py:Phi", "protocol.parameters.treshold": 1},
        {"protocol.name": "phi.py:Phi", "workload.generator": "map-reduce"},
        {"protocol.name": "swim", "gossip.helper_count": 1},
        {"protocol.parameters": 3},
        {"metrics": ["phi.py:inf"]},
    ],
)
def test_what_cannot_run_is_refused_beforehand(settings: dict[str, object]) -> None:
    with pytest.raises(ScenarioError):
        with_settings(Scenario(), settings)


def test_wrong_arguments_are_shown_beside_the_right_ones() -> None:
    with pytest.raises(ScenarioError, match="self, sender, body, now"):
        mine("pass\n    def receive_packet(self, body, now): pass")
    with pytest.raises(ScenarioError, match="interval_s"):
        with_settings(Scenario(), {"protocol.name": "push_sum.py:PushSum", "protocol.parameters.gap": 1})


def test_a_run_explains_a_metric_that_is_no_function(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["run", "--metric", "deaths"]) == 2
    assert "summary" in capsys.readouterr().err


def test_a_deadline_may_be_frequent_but_not_creep() -> None:
    run(mine("self.due = now + 1e-4 if now < 2.1 else None; self.check_invariants = lambda: True"))
    with pytest.raises(UserCodeError, match="next_deadline"):
        run(mine("self.due = now + 1e-9 if now < 1.00002 else None"))


@pytest.mark.parametrize(
    ("name", "key", "values"),
    [
        ("phi.py:Phi", "gossip.preset", "swim,lifeguard"),
        ("phi.py:Phi", "election.preset", "lan,wan"),
        ("swim", "protocol.parameters.threshold", "1,2"),
    ],
)
@pytest.mark.parametrize("command", ["compare", "sweep"])
def test_a_varied_key_must_be_used(
    capsys: pytest.CaptureFixture[str], command: str, name: str, key: str, values: str
) -> None:
    line = f"{command} --seconds 1 --seeds 0 --processes 1 --out o"
    line += f" --set {key}={values} --set protocol.name={name}"
    assert main(line.split()) == 2
    assert key in capsys.readouterr().err
    assert main(f"{line},{'phi.py:Phi' if name == 'swim' else 'swarm'}".split()) == 0


@pytest.mark.parametrize(("code", "missed"), [("pass", 1), ("self.out = [LeaderChanged(2)]", 0)])
def test_a_fault_that_finds_no_leader_is_marked(code: str, missed: int) -> None:
    summary = run(mine(code, Fault(at_s=3, kind="crash", targets=("leader",)))).summary
    assert summary["faults_without_leader"] == missed
    assert bool(compare([summary], "name", "deaths").rows[0].note) == bool(missed)


def test_the_plots_of_a_sweep_include_its_own_metric() -> None:
    pytest.importorskip("matplotlib", reason="plots need matplotlib")
    Path("m.py").write_text("def size(outcome): return len(outcome.hosts)")
    sweep(Scenario(seconds=1, metrics=("m.py:size",)), {"mesh.nodes": [1, 2]}, out="swept", processes=1)
    assert main(["plot", "swept", "--format", "svg"]) == 0
    assert Path("swept/size.svg").exists()
