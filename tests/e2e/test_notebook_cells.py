"""What the tasks of a notebook print, and what becomes of its graphs when a cell is interrupted."""

import pytest

from tests.e2e.test_retry_update import places, project  # noqa: F401 - fixtures
from tests.notebooks import kernel

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]
# ruff: noqa: F811 - fixtures

GRAPH = """
def fit():
    print("fitting")
    return uuid.uuid4().hex
def plot(model, seconds):
    print("plotting", model, flush=True)
    time.sleep(seconds)
    return model
graph = networkx.DiGraph([("fit", "plot")])
graph.add_node("fit", task=fit)
graph.add_node("plot", task=swarm.task(plot, seconds=SECONDS))
run = mesh.run_graph(graph, OPTIONS)
"""
UNTIL_PLOTTING = """
mesh.wait_accepted(run.job)
while "plotting" not in str(mesh.call("logs", {"job": run.id})):
    time.sleep(0.1)
print("waiting", flush=True)
"""


def graph_cell(seconds, options=""):
    return GRAPH.replace("SECONDS", str(seconds)).replace("OPTIONS", options)


@pytest.fixture
def cell(project):
    with kernel(cwd=project.folder) as run:
        assert not run("import networkx, swarm, time, uuid\nmesh = swarm.connect()")["error"]
        yield run
        run("mesh.close(cancel=True)")


def test_each_cell_shows_what_its_tasks_print(cell):
    for word in ("first", "second"):
        assert f"print | {word}\n" in cell(f"mesh.submit(print, {word!r}).result()")["stderr"]
    assert "fit | fitting\n" in cell(graph_cell(0) + "run.result()")["stderr"]
    assert not cell("swarm.connect(output=False).submit(print, 'hidden').result()")["stderr"]


@pytest.mark.parametrize("waiting", ["run.result()", "time.sleep(300)"])
def test_an_interrupt_cancels_the_cells_graph_and_reuse_keeps_its_finished_tasks(cell, waiting):
    stopped = cell(graph_cell(300) + UNTIL_PLOTTING + waiting, until="waiting")
    assert "is cancelled" in stopped["stderr"], stopped
    assert cell("print(run.wait(60))")["stdout"] == "cancelled\n"
    again = cell(graph_cell(0, "reuse=True") + "print(run.result())")
    assert "reused 1 of 2" in again["stderr"], again
    assert f"plotting {again['stdout']}" in stopped["stderr"]


def test_an_interrupt_spares_detached_graphs_and_those_of_other_cells(cell):
    cell(graph_cell(300) + "earlier = run")
    cell(graph_cell(300, "detach=True") + "print('waiting', flush=True); earlier.wait(30)", until="waiting")
    states = "print(*[mesh.call('job', {'job': job.id})['state'] for job in (earlier, run)]); run.cancel()"
    assert {*cell(states)["stdout"].split()} in ({"running"}, {"running", "waiting"})
