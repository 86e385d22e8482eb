"""`mesh.get_executor()` and `swarm.MeshExecutor` behave as a process pool does."""

from __future__ import annotations

import concurrent.futures
import gc
import os
import subprocess
import sys
import threading
import time
import weakref
from concurrent.futures.process import BrokenProcessPool

import pytest

import swarm

WAIT_S = 60


@pytest.fixture(scope="module")
def mesh():
    with swarm.local(nodes=1, cores=2) as opened:
        yield opened


def waiter():
    def wait_for(path):
        while not path.exists():
            time.sleep(0.01)

    return wait_for


def test_no_keyword_is_reserved(mesh):
    keywords = {"name": 1, "cpus": 99, "fn": 2, "self": 3, "function": 4, "outputs": 5}
    with mesh.get_executor() as executor:
        assert executor.submit(dict, **keywords).result(WAIT_S) == keywords


def test_the_mesh_waits_for_the_futures_of_an_executor(mesh, tmp_path):
    with mesh.get_executor() as executor:
        slow, quick, own = executor.submit(waiter(), tmp_path / "go"), executor.submit(abs, -1), mesh.put(2)
        assert mesh.wait([slow, quick], WAIT_S, num_returns=1) == ([quick], [slow])
        assert mesh.wait([slow, quick, own], 0) == ({quick, own}, {slow})
        with pytest.raises(TimeoutError):
            list(mesh.as_completed([slow, quick], 0.01))
        with pytest.raises(ZeroDivisionError):
            mesh.gather([slow, executor.submit(divmod, 1, 0)], WAIT_S)
        (tmp_path / "go").touch()
        assert set(mesh.as_completed([slow, quick, own], WAIT_S)) == {slow, quick, own}
        assert (mesh.get(quick), mesh.gather([own, quick])) == (1, [2, 1])
    with pytest.raises(swarm.SwarmError, match="a str is no future"):
        list(swarm.as_completed(["text"]))


@pytest.mark.gate
@pytest.mark.parametrize("chunksize", [1, 7])
def test_map(mesh, chunksize, tmp_path):
    with swarm.MeshExecutor() as executor:
        assert list(executor.map(pow, range(20), [2] * 99, chunksize=chunksize)) == [n * n for n in range(20)]
        with pytest.raises(TimeoutError):
            next(executor.map(waiter(), [tmp_path / "go"], timeout=0.01, chunksize=chunksize))
        (tmp_path / "go").touch()
        with pytest.raises(ValueError, match="chunksize"):
            executor.map(abs, [], chunksize=0)


def test_errors_come_through_the_future_as_themselves(mesh):
    with mesh.get_executor() as executor:
        error = executor.submit(lambda: {}["x"]).exception(WAIT_S)
        assert (type(error), error.args) == (KeyError, ("x",))
        assert "Traceback" in str(error.__cause__)
        assert isinstance(executor.submit(lambda: 0, 1).exception(WAIT_S), TypeError)
        assert isinstance(executor.submit(id, threading.Lock()).exception(WAIT_S), TypeError)
        assert isinstance(executor.submit(sys.exit, 3).exception(WAIT_S), SystemExit)
        assert isinstance(executor.submit(os._exit, 1).exception(WAIT_S), BrokenProcessPool)
        assert executor.submit(abs, -1).result(WAIT_S) == 1


def test_only_what_has_not_started_is_cancelled(mesh, tmp_path):
    executor = mesh.get_executor(max_workers=1)
    first = executor.submit(waiter(), tmp_path / "go")
    second, third = [executor.submit((tmp_path / name).touch) for name in "ab"]
    assert (first.running(), first.cancel(), second.running(), second.cancel()) == (True, False, False, True)
    executor.shutdown(wait=False, cancel_futures=True)
    with pytest.raises(RuntimeError, match="after shutdown"):
        executor.submit(abs, 1)
    (tmp_path / "go").touch()
    executor.shutdown()
    assert not concurrent.futures.wait([first, second, third], 0).not_done
    assert (first.result(), third.cancelled(), [path.name for path in tmp_path.iterdir()]) == (
        None,
        True,
        ["go"],
    )
    assert mesh.submit(abs, -1).result(WAIT_S) == 1, "the mesh stays open"


def test_closing_the_mesh_finishes_its_executors(mesh):
    with swarm.connect(mesh=mesh.nodes_started.invitation.to_text()) as session:
        executor = session.get_executor(1)
        futures = [executor.submit(bytes, 100_000 + number) for number in range(5)]
    assert [len(future.result(0)) for future in futures] == list(range(100_000, 100_005))
    with pytest.raises(RuntimeError):
        executor.submit(abs, 1)


def test_a_dropped_executor_finishes_its_calls_and_keeps_nothing(mesh):
    class Thing:
        def work(self):
            return 1

    thing = Thing()
    seen = weakref.ref(thing)
    assert swarm.MeshExecutor(1).submit(thing.work).result(WAIT_S) == 1
    del thing
    for thread in threading.enumerate():
        if thread.name == "swarm executor":
            thread.join(WAIT_S)
    gc.collect()
    assert (seen(), mesh.on_close) == (None, [])


@pytest.mark.parametrize("count", [0, -1])
def test_workers_are_at_least_one(count):
    with pytest.raises(ValueError, match="max_workers must be greater than 0"):
        swarm.MeshExecutor(count)


EXITING = """
import atexit, time, swarm

@atexit.register
def last():
    try:
        executor.submit(abs, 1)
    except RuntimeError as error:
        print(error)

executor = swarm.MeshExecutor(1)
for word in ("apple", "pear"):
    future = executor.submit(lambda word: time.sleep(0.2) or print(word) or word, word)
    future.add_done_callback(lambda done: print(done.result()))
"""


@pytest.mark.slow
@pytest.mark.parametrize("ending", ["", "executor.shutdown(wait=False)"])
def test_an_embedded_mesh_finishes_its_calls_at_exit_and_is_gone(tmp_path_factory, ending):
    folder = tmp_path_factory.mktemp("e")
    variables = {key: value for key, value in os.environ.items() if key != "SWARM_MESH"}
    variables |= {"SWARM_HOME": str(folder / "none"), "TMPDIR": str(folder)}
    command = [sys.executable, "-c", EXITING + ending]
    ran = subprocess.run(command, env=variables, capture_output=True, text=True, timeout=120, check=True)
    assert ran.stdout.splitlines() == ["apple", "pear", "cannot schedule new futures after shutdown"]
    assert ran.stderr.splitlines() == ["<lambda> | apple", "<lambda> | pear"]
    assert not list(folder.glob("swarm-*"))
