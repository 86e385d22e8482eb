"""What sessions do to a cluster: placement, memory, their end, and detaching."""

from __future__ import annotations

import gc
import os
import threading
import warnings
from pathlib import Path

import pytest

from tests.e2e.rain.programs import TaskState, failure, fetched, gate
from tests.mesh_processes import EXAMPLES, wait_for
from tests.rain_clusters import free_port

# isort: split
from rain.client import Client, RainException, RainWarning, TaskException, blob, remote, tasks


@remote()
def zeros(ctx, size, *_inputs):
    return bytes(size)


def is_gone(pid):
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] == "Z"
    except OSError:
        return True


def sleeper(session, folder):
    """Start a program that sleeps for long, and return its pid."""
    tasks.Execute(f"echo $$ > {folder}/pid; exec sleep 600", shell=True, session=session)
    session.submit()
    return int(wait_for(lambda: (folder / "pid").exists() and (folder / "pid").read_text()))


@pytest.mark.gate
def test_the_example(three):
    assert three.run_script(EXAMPLES / "rain_wordcount.py") == "rain 3\nthe 3\nfalls 2\n"


def test_a_port_may_be_text_and_a_wrong_one_is_named(one):
    assert len(one.client(str(one.port)).get_server_info()["governors"]) == 1
    for port in (free_port(), "http", 70000):
        with pytest.raises(RainException, match=f"localhost:{port}"):
            Client("localhost", port)


def test_a_client_connects_to_a_mesh_of_swarm_join(monkeypatch):
    from swarm.client.local import LocalNodes

    nodes = LocalNodes(1, 1)
    nodes.start()
    try:
        monkeypatch.setenv("SWARM_HOME", str(nodes.homes[0].root))
        client = Client(*nodes.addresses()[0])
        with client.new_session() as session:
            assert fetched(session, tasks.Concat([blob("a"), blob("b")])) == [b"ab"]
        client.close()
    finally:
        nodes.stop()


@pytest.mark.parametrize("is_other", [False, True])
def test_the_server_info_follows_a_task(three, tmp_path, is_other):
    client = three.client()
    asker = three.client() if is_other else client

    def listed(key):
        found = [item for governor in asker.get_server_info()["governors"] for item in governor[key]]
        return [item for item in found if item.session_id == session.session_id]

    assert sorted([each["resources"]["cpus"] for each in client.get_server_info()["governors"]]) == [1, 1, 2]
    with client.new_session() as session:
        data = blob("x")
        task = tasks.Execute(f"until [ -e {tmp_path}/go ]; do sleep 0.02; done", True, data, shell=True)
        follower = tasks.Concat([task])
        session.submit()
        assert wait_for(lambda: listed("tasks")) == [task.id]
        assert listed("objects") == [data.id, task.output.id]
        session.update([task, follower])
        assert (task.state, follower.state) == (TaskState.running, TaskState.notAssigned)
        (tmp_path / "go").touch()
        session.wait_all()
        wait_for(lambda: not is_other or not listed("objects"))
        assert listed("tasks") == listed("objects") == []
        kept = tasks.Concat([blob("y")])
        fetched(session, kept)
        assert wait_for(lambda: listed("objects")) == [kept.output.id]


def test_one_executor_loads_a_function_once(one):
    @remote()
    def identify(ctx, _before):
        return f"{os.getpid()} {id(ctx.function)}"

    with one.client().new_session() as session:
        chain = [identify(None)]
        for _ in range(29):
            chain.append(identify(chain[-1]))
        assert session.dataobj_count == 31
        assert len(set(fetched(session, *chain))) == 1


def test_a_graph_that_is_sent_bit_by_bit_keeps_what_later_tasks_need(one, monkeypatch):
    monkeypatch.setattr("swarm.compat.rain.sessions.own.IN_FLIGHT_MAX", 3)
    with one.client().new_session() as session:
        first = last = tasks.Concat([blob(b"x" * 100_000)])
        first.output.keep()
        session.submit()
        for _ in range(10):
            last = tasks.Sleep(last, 0)
        last = tasks.Concat([first, last])
        last.output.keep()
        session.submit()
        first.output.unkeep()
        assert last.output.fetch().get_bytes() == b"x" * 200_000


def test_a_crash_of_the_executor_fails_the_task(one):
    assert "Lost connection to executor" in failure(one.client(), remote()(lambda ctx: os._exit(3)))


def test_a_task_goes_where_most_of_its_input_is(three):
    # A function for each task: long and short runs of one function would make a governor look slow.
    @remote(resources={"tags": ["rain=demo"]})
    def make_large(ctx):
        return bytes(20_000_000)

    @remote(cpus=2)
    def make_small(ctx):
        return bytes(100_000)

    @remote()
    def read_both(ctx, *_inputs):
        return b""

    with three.client().new_session() as session:
        # The copy takes 50 ms here, which a governor that seems faster would make up for on a task of unknown
        # length. So the task is measured first, in executors that have done their imports.
        for short in (lambda: zeros(1), read_both):
            for _ in range(100):
                short()
            session.submit()
            session.wait_all()
        # Only the governor with the external executor has this tag, and only another one has two CPUs.
        large, small = make_large(), make_small()
        session.keep_all()
        session.submit()
        session.wait_all()
        both = read_both(small, large)
        session.submit()
        both.wait()
        session.update([large, small, both])
        assert small.info.governor != large.info.governor == both.info.governor


@pytest.mark.timeout(120)
def test_a_task_that_fits_no_governor_is_reported(one):
    with one.client().new_session() as session:
        tasks.Execute("true", resources={"memory": "900T"})
        session.submit()
        with pytest.raises(RainException, match=r"^no node can run task 'true'.* memory"):
            session.wait_all()
        tasks.Execute("true", resources={"memory": "plenty"})
        with pytest.raises(RainException, match="'plenty' is not a size"):
            session.submit()


@pytest.mark.timeout(120)
def test_each_wait_reports_a_task_that_needs_too_many_cpus(one):
    with one.client().new_session() as session:
        task = tasks.Execute("true", stdout=True, cpus=2)
        task.output.keep()
        session.submit()
        for wait in (session.wait_all, task.output.fetch):
            with pytest.raises(RainException, match="needs 2 cores"):
                wait()


@pytest.mark.timeout(180)
def test_a_wait_goes_on_while_the_governor_that_fits_is_lost(machine):
    client = machine.start([1, 2]).client()
    machine.kill("governor-1")
    with client.new_session() as session, warnings.catch_warnings():
        tasks.Execute("true", cpus=2)
        session.submit()
        warnings.simplefilter("ignore", RainWarning)
        warnings.filterwarnings("error", category=RainWarning, module=__name__)  # it names this file
        with pytest.raises(RainWarning, match="needs 2 cores"):
            session.wait_all()


def test_objects_are_dropped_when_nothing_needs_them(three):
    peak, is_done = [0], threading.Event()

    def watch():
        while not is_done.wait(0.02):
            peak[0] = max(peak[0], three.stored_bytes() - before)

    before, watcher = three.stored_bytes(), threading.Thread(target=watch)
    with three.client().new_session() as session:
        last = zeros(1_000_000)
        for _ in range(100):
            last = tasks.Sleep(last, 0.005)
        last.output.keep()
        watcher.start()
        session.submit()
        session.wait_all()
        is_done.set()
        watcher.join()
        assert 1_000_000 <= peak[0] < 50_000_000
        last.output.unkeep()
        wait_for(lambda: three.stored_bytes() <= before)


def test_closing_a_session_frees_everything_on_every_node(three, tmp_path):
    wait_for(lambda: not three.stored_bytes(), 5)
    with three.client().new_session() as session:
        constant = blob(os.urandom(300_000))
        made = [tasks.Concat([constant, blob(str(number))]) for number in range(6)]
        session.keep_all()
        pid = sleeper(session, tmp_path)
        session.wait(made)
        assert three.stored_bytes() > 2_000_000
    wait_for(lambda: is_gone(pid) and not three.stored_bytes(), 5)
    with pytest.raises(RainException, match="closed"):
        made[0].output.fetch()


def test_a_failure_stops_the_other_tasks(three, tmp_path):
    with three.client().new_session() as session:
        pid = sleeper(session, tmp_path)
        tasks.Execute("false")
        session.submit()
        wait_for(lambda: is_gone(pid))
        with pytest.raises(TaskException, match="exit code 1"):
            session.wait_all()


def test_a_client_that_is_dropped_ends_its_sessions(one, tmp_path, monkeypatch):
    monkeypatch.setenv("SWARM_HOME", one.environment["SWARM_HOME"])
    script = tmp_path / "leave.py"
    script.write_text(
        "import os, sys, time\nfrom rain.client import Client, tasks\n"
        "session = Client('localhost', sys.argv[1]).new_session(default=True)\n"
        f"tasks.Execute('echo $$ > {tmp_path}/p; mv {tmp_path}/p {tmp_path}/pid; exec sleep 600',"
        " shell=True)\n"
        f"session.submit()\nwhile not os.path.exists('{tmp_path}/pid'): time.sleep(0.01)\n"
    )
    one.run_script(script)
    wait_for(lambda: is_gone(int((tmp_path / "pid").read_text())), 5)
    threads = threading.active_count()
    Client("localhost", one.port).new_session()
    gc.collect()
    wait_for(lambda: threading.active_count() <= threads)


def test_a_detached_session_is_attached_through_another_node(three, tmp_path):
    first = three.client()
    with first.new_session(detached=True) as session:
        task = tasks.Concat([blob(b"x" * 100_000), gate(tmp_path / "go"), blob("!")], name="total")
        task.output.keep()
        session.submit()
    port = first.get_server_info()["governors"][0]["governor_id"].rpartition(":")[2]
    first.close()
    second = three.client(port)
    attached = second.attach_session(session.session_id)
    (found,) = [each for each in attached.tasks if each.name == "total"]
    assert (found.id, found.output.id) == (task.id, task.output.id)
    (tmp_path / "go").touch()
    assert found.output.fetch().get_bytes() == b"x" * 100_000 + b"!"
    attached.close()
    with pytest.raises(RainException, match="no session 1"):
        second.attach_session(1)
    wait_for(lambda: not three.stored_bytes(), 5)
