"""Real nodes on slow links take as long for a graph as simulated ones do."""

from __future__ import annotations

import json

import pytest

from sims.lab.scheduling.mesh import form_mesh, run_again
from sims.lab.scheduling.problem import Problem, Worker
from sims.mesh.settings import NodeSettings
from sims.workload.graph import GraphBuilder
from tests.leaks import without_leaks
from tests.mesh_processes import finished, new_invitation
from tests.netns.lab import Lab, needs_lab, start_together

pytestmark = [needs_lab("tc"), pytest.mark.bench]

RATE_BYTES_S = 4e6
CORES = (4, 2, 2)
MB = 1_000_000

# Times the second of two runs, as the simulation does: the first starts executors and measures the links.
PROGRAM = """
import json, os, sys, time
import swarm

def step(seconds, size, *inputs):
    began = time.time()
    made = os.urandom(size)
    time.sleep(max(0.0, began + seconds - time.time()))  # taking so long is the task
    return made

def run(tasks):
    with swarm.connect(mesh=sys.argv[1]) as mesh:
        made, began = [], time.time()
        for name, seconds, size, inputs in tasks:
            options = mesh.options(name=name, expected_s=seconds, expected_bytes=size)
            made.append(options.submit(step, seconds, size, *[made[index] for index in inputs]))
        del made[:-1]
        made[-1].result(timeout=200)
        return time.time() - began

tasks = json.load(open("graph.json"))
print([run(tasks), run(tasks)][1])
"""


def _tree():
    tasks = [("load", 2.0, 4 * MB, []) for _ in range(16)]
    tasks += [("merge", 1.0, 4 * MB if at < 28 else 100, [at, at + 1]) for at in range(0, 30, 2)]
    return tasks


def _broadcast():
    tasks = [("model", 1.0, 12 * MB, [])] + [("score", 3.0, 100, [0]) for _ in range(22)]
    return [*tasks, ("best", 0.5, 100, list(range(1, 23)))]


def _wavefront(side=5):
    tasks = []
    for at in range(side * side):
        inputs = [at - 1] * (at % side > 0) + [at - side] * (at >= side)
        tasks.append(("cell", 1.2, 100 if at == side * side - 1 else 3 * MB, inputs))
    return tasks


def _simulated_s(tasks):
    builder = GraphBuilder("graph")
    for name, seconds, size, inputs in tasks:
        builder.add(name, seconds, [(index, 0) for index in inputs], [size])
    workers = [Worker(cpus=cores, up_bytes_s=RATE_BYTES_S, down_bytes_s=RATE_BYTES_S) for cores in CORES]
    problem = Problem(graph=builder.build(), workers=workers)
    cluster = form_mesh(problem, settings=NodeSettings())
    return [run_again(cluster, problem, seed, has_hints=True).told_s for seed in ("first", "again")][1]


@pytest.fixture(scope="module")
def client():
    with without_leaks(Lab()) as lab:
        nodes = [lab.host().node(f"n{number}", "--cores", str(cores)) for number, cores in enumerate(CORES)]
        host = lab.host()
        lab.limit(f"{RATE_BYTES_S * 8:.0f}bit")
        invitation = new_invitation("placement")
        start_together(nodes, invitation)
        (host.folder / "program.py").write_text(PROGRAM)
        yield host, invitation


@pytest.mark.timeout(300)
@pytest.mark.parametrize("graph", [_tree, _broadcast, _wavefront])
def test_real_nodes_take_as_long_as_simulated_ones(client, graph, capsys):
    host, invitation = client
    (host.folder / "graph.json").write_text(json.dumps(graph()))
    code, out, err = finished(host.spawn(host.python, "program.py", invitation), 200.0)
    assert code == 0, err
    real_s, simulated_s = float(out), _simulated_s(graph())
    with capsys.disabled():
        print(f"\n{graph.__name__[1:]}: {real_s:.1f} s on real nodes, {simulated_s:.1f} s simulated")
    assert real_s == pytest.approx(simulated_s, rel=0.2)
