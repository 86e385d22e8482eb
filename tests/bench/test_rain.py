"""The timings that Rain programs expect, the memory of a long chain, and large graphs.

``SWARM_RAIN_TASKS`` is the size of the net; the chain has a hundredth of it.
"""

from __future__ import annotations

import contextlib
import os
import signal
import threading
import time

import pytest

from swarm.home.directory import running_pid
from swarm.home.launch import ready_of
from tests.rain_clusters import Cluster

# isort: split
from rain.client import blob, remote, tasks

TASKS = int(os.environ.get("SWARM_RAIN_TASKS", "100000"))

pytestmark = pytest.mark.bench

NET = """
import resource, sys, time
from rain.client import Client, blob, remote, tasks

nothing = remote()(lambda ctx, *inputs: b"")
with Client("localhost", sys.argv[1]).new_session() as session:
    started, layer = time.monotonic(), [blob(str(number % 10)) for number in range(256)]
    for step in range(8):
        layer = [tasks.Concat([layer[number], layer[number ^ 1 << step]]) for number in range(256)]
    layer[0].output.keep()
    session.submit()
    session.wait_all()
    assert layer[0].output.fetch().get_str() == "".join([str(number % 10) for number in range(256)])
    middle, layer = time.monotonic(), [nothing() for _ in range(100)]
    for _ in range(TASKS // 100 - 1):
        layer = [nothing(layer[number], layer[number - 1]) for number in range(100)]
    session.submit()
    session.wait_all()
print(middle - started, time.monotonic() - middle, resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1000)
"""


@contextlib.contextmanager
def warm(*cpus):
    """Give a cluster whose executors have run a task, and a client."""
    with contextlib.closing(Cluster()) as cluster:
        client = cluster.start(cpus).client()
        seconds(client, lambda: [tasks.Sleep(blob(""), 0.5) for _ in range(sum(cpus))])
        yield cluster, client


def timed(function):
    started = time.monotonic()
    function()
    return time.monotonic() - started


def seconds(client, build):
    with client.new_session() as session:
        build()
        return timed(lambda: (session.submit(), session.wait_all()))


def judge(capsys, rows):
    """Show (what, figure, least, most), and fail for those outside their bounds."""
    with capsys.disabled():
        print(
            "".join(
                [f"\n{what}: {figure:.3f} (expected {least} to {most})" for what, figure, least, most in rows]
            )
        )
    assert [row for row in rows if not row[2] <= row[1] <= row[3]] == []


def test_waiting_and_closing(capsys):
    quick, slow = remote()(lambda ctx: b""), remote()(lambda ctx: time.sleep(5))
    with warm(1) as (_, client):
        with client.new_session() as session:
            rows = [("wait_all of an empty session, s", timed(session.wait_all), 0, 0.1)]
            tasks.Sleep(blob(""), 0.5)
            session.submit()
            rows.append(("wait_all for a task of 0.5 s, s", timed(session.wait_all), 0.35, 0.65))
            rows.append(("wait_all once more, s", timed(session.wait_all), 0, 0.1))
        for kind, running, following, most in [
            ("program", lambda: tasks.Execute("sleep 5"), lambda: tasks.Concat([blob("")]), 0.2),
            ("function", slow, quick, 0.3),
        ]:
            with client.new_session() as session:
                running()
                session.submit()
                time.sleep(0.5)
            rows.append((f"a task after a closed session's {kind}, s", seconds(client, following), 0, most))
        rows.append(("two tasks of 1 s on one CPU, s", seconds(client, lambda: sleeps(1, 1)), 1.9, 2.1))
    judge(capsys, rows)


def test_the_first_task_and_sigterm(capsys):
    with contextlib.closing(Cluster()) as cluster:
        with cluster.start([1]).client().new_session() as session:
            task = remote()(lambda ctx: repr(time.time()))()
            task.output.keep()
            submitted = time.time()
            session.submit()
            started = float(task.output.fetch().get_str())
        rows = [("until the first task of a new governor starts, s", started - submitted, 0, 0.05)]
        for home in cluster.homes():
            ready, signalled = ready_of(home), time.monotonic()
            os.kill(ready["pid"], signal.SIGTERM)
            while running_pid(home):  # its lock goes with its ports
                time.sleep(0.001)
            rows.append(
                (f"from SIGTERM until {ready['name']} lets go, s", time.monotonic() - signalled, 0, 0.02)
            )
    judge(capsys, rows)


def sleeps(*cpus):
    return [tasks.Sleep(blob(""), 1.0, cpus=count) for count in cpus]


@pytest.mark.parametrize("cpus", [(1, 1), (1, 2)])
def test_tasks_that_fit_run_together(cpus, capsys):
    with warm(sum(cpus)) as (_, client):
        took_s = seconds(client, lambda: sleeps(*cpus))
    judge(capsys, [(f"tasks of 1 s with {cpus} CPUs on {sum(cpus)}, s", took_s, 0.9, 1.1)])


def test_a_chain_of_large_objects(capsys):
    def chain():
        last = remote()(lambda ctx: bytes(1_000_000))()
        for _ in range(TASKS // 100):
            last = tasks.Sleep(last, 0)

    with warm(1, 1, 1) as (cluster, client):
        running, peak = threading.Thread(target=seconds, args=(client, chain)), 0
        running.start()
        while running.is_alive():
            peak = max(peak, cluster.stored_bytes())
            time.sleep(0.01)
    judge(
        capsys, [(f"peak of all stores for a chain of {TASKS // 100} objects of 1 MB, MB", peak / 1e6, 1, 20)]
    )


@pytest.mark.timeout(1800)
def test_large_graphs(tmp_path, capsys):
    (tmp_path / "net.py").write_text(f"TASKS = {TASKS}\n{NET}")
    with warm(1, 1) as (cluster, _):
        butterfly_s, net_s, megabytes = map(float, cluster.run_script(tmp_path / "net.py").split())
    with capsys.disabled():
        print(f"\n8 layers of 256 tasks: {butterfly_s:.1f} s; a net of {TASKS}: {TASKS / net_s:.0f} tasks/s")
    judge(capsys, [("memory of the client, MB", megabytes, 0, 300)])
