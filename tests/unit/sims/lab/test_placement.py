"""swarm's placement against its yardsticks, on graphs where greedy choices are ruinous."""

from __future__ import annotations

from pathlib import Path

import pytest

from sims.lab.scheduling import placement
from sims.lab.scheduling.ideal import IdealRun
from sims.lab.scheduling.policies import make_policy
from sims.lab.scheduling.policy import Assignment, Download, PolicyError
from sims.lab.scheduling.problem import MIB, Problem, Worker, named_workers
from sims.lab.scheduling.swarm_policy import SwarmPlacement
from sims.workload.graph import GraphBuilder
from sims.workload.graph_file import read_graph
from swarm.scheduler.config import SchedulerConfig

GRAPHS = Path(__file__).parents[4] / "examples" / "graphs"


def home(graph):
    return Problem(graph=graph, workers=named_workers("home8", 60), bandwidth_bytes_s=60 * MIB)


def pairs(count):
    """Cheap tasks with large outputs, of which every two meet."""
    builder = GraphBuilder("pairs")
    made = [builder.add("load", 0.01, sizes_bytes=[300 * MIB]) for _ in range(count)]
    for one in made:
        for two in made[:one]:
            joined = builder.add("join", 1.0, [(one, 0), (two, 0)], [600 * MIB])
            builder.add("sum", 1.0, [(joined, 0)], [10])
    return builder.build()


def test_more_machines_are_not_slower_with_hints_or_without():
    problem = home(pairs(8))
    alone_s = placement.single_s(problem)
    assert IdealRun(problem, SwarmPlacement()).run().makespan_s <= 1.05 * alone_s
    untold = SwarmPlacement(SchedulerConfig(), is_told=False)
    assert IdealRun(problem, untold).run().makespan_s <= 1.5 * alone_s
    assert IdealRun(problem, untold).run().makespan_s <= 1.1 * alone_s


def test_idle_nodes_do_not_all_fetch_from_one_sender_at_once():
    builder = GraphBuilder("split")
    split = builder.add("split", 5.0, sizes_bytes=[2000 * MIB] * 80)
    for number in range(80):
        builder.add("work", 30.0 + number % 7 * 5, [(split, number)])
    problem = Problem(
        graph=builder.build(), workers=named_workers("16x4", 128), bandwidth_bytes_s=128 * MIB, imode="mean"
    )
    assert IdealRun(problem, SwarmPlacement()).run().makespan_s <= 0.8 * placement.single_s(problem)


def test_tasks_that_were_taken_back_often_are_not_forgotten():
    builder = GraphBuilder("long and unknown")
    for number in range(70):
        builder.add("wait", 100.0 + 7 * number)
    assert IdealRun(home(builder.build()), SwarmPlacement(is_told=False)).run().makespan_s < 3000


def test_heft1p_has_the_makespan_of_the_reference():
    outcome = IdealRun(home(read_graph(GRAPHS / "peg-montage-50.json")), make_policy("heft1p")).run()
    assert outcome.makespan_s == pytest.approx(85, rel=0.03)


def test_the_comparison_prints_both_ratios(capsys):
    assert placement.main([str(GRAPHS), "--graph", "cybershake", "--setting", "home8@60"]) == 0
    name, beside_heft1p, beside_single = capsys.readouterr().out.splitlines()[1].split()
    assert name == "peg-cybershake-50"
    assert float(beside_heft1p) <= 1.0
    assert float(beside_single) <= 1.0
    assert placement.main([str(GRAPHS), "--setting", "home8"]) == 2
    assert "home8@60" in capsys.readouterr().err


class Fetching:
    """Assigns the second task five seconds after its input has arrived."""

    def __init__(self, item):
        self.item, self.wake_s = item, float("inf")

    def decide(self, view):
        if view.new_ended:
            return [Download(self.item, 1)]
        self.wake_s = view.now + 5.0 if view.new_copies else float("inf")
        return [] if view.new_copies else [Assignment(int(view.now > 0), int(view.now > 0))]


def test_a_policy_may_order_a_download_and_ask_to_be_woken():
    builder = GraphBuilder("two")
    builder.add("use", 1.0, [(builder.add("make", 1.0, sizes_bytes=[256 * MIB]), 0)])
    problem = Problem(graph=builder.build(), workers=[Worker(), Worker()])
    assert IdealRun(problem, Fetching(0)).run().makespan_s == pytest.approx(1 + 2 + 5 + 1)
    with pytest.raises(PolicyError, match="does not exist"):
        IdealRun(problem, Fetching(7)).run()
