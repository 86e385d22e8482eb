"""What a program lets go of: errors are printed once, results are freed, and a graph keeps its own."""

import concurrent.futures
import gc
import subprocess
import sys
import weakref

import networkx
import pytest

import swarm
from swarm import adapter
from tests.mesh_processes import wait_for

WAIT_S = 120
NOTICE = "never retrieved"


@pytest.fixture(scope="module")
def nodes():
    with swarm.local(nodes=1, cores=2) as opened:
        yield opened.nodes_started


@pytest.fixture
def mesh(nodes, capsys):
    gc.collect()  # what earlier tests have left
    capsys.readouterr()
    with swarm.connect(mesh=nodes.invitation.to_text(), home=nodes.homes[0].root) as opened:
        yield opened


def classes():
    class Log:
        def add(self, row):
            return row["value"]

    class Broken(Log):
        def __init__(self):
            raise ValueError("no such port")

        def other(self):
            pass

    return Log, Broken


def printed(mesh, capsys):
    mesh.close()
    gc.collect()
    return capsys.readouterr().err


def dropped_task(mesh):
    mesh.submit(int, "x")


def task_dropped_when_done(mesh):
    concurrent.futures.wait([mesh.submit(int, "x")])


def dropped_chain(mesh):
    mesh.submit(abs, mesh.submit(abs, mesh.submit(int, "x")))


def dropped_outputs(mesh):
    future = mesh.submit(int, "x", outputs=2)
    swarm.wait([future[0], future[1]])


def dropped_map(mesh):
    mesh.map(int, ["x"] * 30)


def dropped_item_of_a_range(mesh):
    mesh.map(int, [*["1"] * 1500, "x", "1"])


def dropped_task_of_an_open_job(mesh):
    mesh.open_job("open").submit(swarm.task(int, "x"))


def dropped_call(mesh):
    mesh.actor(classes()[0]).add({})


def dropped_calls_of_a_broken_actor(mesh):
    actor = mesh.actor(classes()[1])
    actor.add({})
    actor.other()


def broken_actor_without_calls(mesh):
    mesh.actor(classes()[1])
    wait_for(lambda: not mesh.spawner._jobs, WAIT_S)


@pytest.mark.parametrize(
    ("work", "word"),
    [
        (dropped_task, "ValueError"),
        (task_dropped_when_done, "ValueError"),
        (dropped_chain, "ValueError"),
        (dropped_outputs, "ValueError"),
        (dropped_map, "ValueError"),
        (dropped_item_of_a_range, "ValueError"),
        (dropped_task_of_an_open_job, "ValueError"),
        (dropped_call, "KeyError"),
        (dropped_calls_of_a_broken_actor, "no such port"),
        (broken_actor_without_calls, "no such port"),
    ],
)
def test_an_error_that_nobody_retrieves_is_printed_once_and_raised_at_the_close(mesh, capsys, work, word):
    work(mesh)
    # Those of actors and open jobs only set the exit code.
    if word == "ValueError" and work is not dropped_task_of_an_open_job:
        gc.collect()
        with pytest.raises(ValueError, match="invalid literal"):
            mesh.close()
    text = printed(mesh, capsys)
    assert text.count(NOTICE) == 1
    assert word in text


def test_errors_that_were_retrieved_are_not_printed(mesh, capsys):
    log, broken = [mesh.actor(kind) for kind in classes()]
    outputs = mesh.submit(int, "o", outputs=2)
    for future in (
        mesh.submit(abs, mesh.submit(int, "a")),
        mesh.submit(swarm.task(abs, swarm.task(int, "b"))),
        mesh.submit(abs, log.add({})),
        log.add(mesh.submit(int, "c")),
        mesh.borrow(mesh.share(mesh.submit(int, "d"))),
        mesh.get_executor().submit(int, "e"),
        broken.add({}),
        outputs[1],
    ):
        assert future.exception(WAIT_S) is not None
    with pytest.raises(ValueError, match="invalid literal"):
        mesh.gather(mesh.map(int, "fgh"))
    with pytest.raises(ValueError, match="invalid literal"):
        list(mesh.imap(int, "ijk"))
    mesh.kill(log)
    log.add({})
    late = mesh.submit(int, "l")
    mesh.close()
    assert late.exception() is not None
    del future, outputs, late
    assert NOTICE not in printed(mesh, capsys)


def test_an_error_that_is_held_to_the_end_is_printed_at_exit(nodes):
    code = "import swarm, sys\nwith swarm.connect(home=sys.argv[1]) as mesh: held = mesh.submit(int, 'x')"
    done = subprocess.run(
        [sys.executable, "-c", code, nodes.homes[0].root], capture_output=True, text=True, check=False
    )
    assert (done.returncode, done.stderr.count(NOTICE)) == (1, 1)


@pytest.mark.parametrize("kind", ["function", "method", "standard futures"])
def test_as_completed_lets_go_of_what_it_has_yielded(mesh, kind):
    as_completed = mesh.as_completed if kind == "method" else swarm.as_completed
    submit = mesh.get_executor().submit if kind == "standard futures" else mesh.submit
    completed = as_completed([submit(abs, number) for number in range(5)])
    first = weakref.ref(next(completed))
    next(completed)
    wait_for(lambda: first() is None, WAIT_S)
    assert len(list(completed)) == 3


def test_a_graph_keeps_its_results_without_its_handle(mesh):
    graph = networkx.DiGraph()
    graph.add_node("large", task=swarm.task(bytes, 200_000))
    handle = mesh.run_graph(graph)
    early, task = mesh.run_graph(graph).id, handle.futures["large"].task
    late, _ = handle.id, handle.wait(WAIT_S)
    del handle
    wait_for(lambda: {job["state"] for job in mesh.jobs() if job["job"] in (early, late)} == {"done"}, WAIT_S)
    mesh.submit(abs, 0).result(WAIT_S)  # releases would have left by now
    assert [len(adapter.fetch_result(mesh, job, task)[0]) for job in (early, late)] == [200_000] * 2
