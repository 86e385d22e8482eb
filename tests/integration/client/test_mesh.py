"""The sync face in its own thread, over the network of fakes of the engine's tests."""

from __future__ import annotations

import contextlib
import os
import socket
import sys
import threading
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
import trio

import swarm
from swarm.client.connection import engine
from swarm.client.jobs.graphs import new_job
from swarm.client.jobs.job import ClientJob
from swarm.client.jobs.notices import stall_notice
from swarm.client.mesh import Mesh, current_mesh
from swarm.client.specs.options import make_options
from swarm.client.specs.parts import PART_TASKS_MAX
from swarm.core.errors import (
    ConfigError,
    ConnectFailed,
    ConnectionLost,
    LocalProtocolError,
    StorageError,
    TaskCancelled,
)
from swarm.core.ids import Address
from tests.integration.client.client_fakes import FakeMesh, FakeTransport
from tests.mesh_processes import wait_for


def opened(fake: FakeMesh, first: str = "a") -> Mesh:
    return Mesh(FakeTransport(fake), [fake.address(first)], "testing", "test").open()


def test_submit_map_put_and_wait() -> None:
    fake = FakeMesh("a", "b")
    with opened(fake) as mesh:
        assert mesh.submit(max, 1, 2).result(timeout=10) == 1
        futures = mesh.map(max, range(50), range(50))
        assert len(mesh.gather(futures, timeout=10)) == 50
        assert len(list(mesh.as_completed(futures, timeout=10))) == 50
        assert mesh.wait(futures, timeout=10)[1] == set()
        assert mesh.put([1, 2]).result() == [1, 2]
        assert mesh.status() == {"op": "status"}
        assert len({part for part, _ in fake.parts}) == 1
    assert len(fake.closed) == 1


def test_a_map_is_as_few_parts_as_hold_it() -> None:
    fake, count = FakeMesh("a"), 2 * PART_TASKS_MAX - 1  # the function is a task too
    with opened(fake) as mesh:
        futures = mesh.map(max, range(count), range(count), timeout_s=60)  # no ranges
        mesh.gather(futures, timeout=30)
        assert [part for _, part in fake.submissions] == [0, 1]


def test_a_slow_map_sends_only_full_parts_before_its_end() -> None:
    fake, items = FakeMesh("a"), list(range(2 * PART_TASKS_MAX - 1))

    class Slow:
        def __reduce__(self):
            for _ in range(2):  # the session's thread gets a turn in the middle of the map
                mesh.status()
            return int, ()

    items[PART_TASKS_MAX + 10] = Slow()
    with opened(fake) as mesh:
        mesh.gather(mesh.map(abs, items, timeout_s=60), timeout=30)
        assert [part for _, part in fake.submissions] == [0, 1]


def test_a_map_over_results_of_other_tasks() -> None:
    with opened(FakeMesh("a")) as mesh:
        assert len(mesh.map(str, (mesh.submit(abs, number).result(timeout=5) for number in range(3)))) == 3


def test_graphs() -> None:
    fake = FakeMesh("a")
    with opened(fake) as mesh:
        document = {
            "tasks": [
                {"id": "a", "command": ["x"]},
                {"id": "b", "call": "math:sqrt", "args": [{"task": "a"}]},
            ]
        }
        job = mesh.run_graph(document, keep=["a"])
        assert job.results(timeout=10) == {"a": 0, "b": 2}
        assert job.state == "done"
        assert mesh.run_graph({"tasks": [{"id": "a", "command": ["x"]}]}).result(timeout=10) == 0


def test_the_same_graph_under_the_same_id_is_one_job() -> None:
    graph = {"tasks": [{"id": "a", "command": ["x"]}, {"id": "b", "call": "math:sqrt", "args": [4]}]}
    fake = FakeMesh("a")
    with opened(fake) as mesh:
        first = mesh.run_graph(graph, id="nightly")
        again = mesh.run_graph(graph, id="nightly")
        assert again.results(timeout=10) == first.results(timeout=10) == {"a": 0, "b": 2}
        others = [
            mesh.run_graph(graph, id="weekly"),
            mesh.run_graph(graph, id="nightly", priority=1),
            mesh.run_graph(graph, id="nightly", on_error="continue"),
            mesh.run_graph(graph, id="nightly", keep=["a"], retries=1),
            mesh.run_graph(graph),
        ]
        assert {other.wait(timeout=10) for other in others} == {"done"}
        assert again.id == first.id
        assert len({first.id, *[other.id for other in others]}) == 6
        with pytest.raises(ConfigError, match="any word that is not empty"):
            mesh.run_graph(graph, id="")
        kept = mesh.run_graph(graph, id="nightly", keep=["a"])
        assert kept.id != first.id
        with ThreadPoolExecutor(8) as threads:
            submitted = list(threads.map(lambda _: mesh.run_graph(graph, id="at once"), range(8)))
        assert len({id(job) for job in submitted}) == 1
    with opened(fake) as mesh:
        later = mesh.run_graph(graph, id="nightly")
        assert later.wait(timeout=10) == "done"
        assert later.id == first.id, "from another session"
    assert len([job for job, _ in fake.parts]) == 8


def test_graphs_that_are_cancelled() -> None:
    fake = FakeMesh("a")
    fake.is_working = False
    with opened(fake) as mesh:
        job = mesh.run_graph({"tasks": [{"id": "a", "command": ["x"]}]})
        with pytest.raises(TimeoutError, match=r"not done after 0.05 s"):
            job.wait(timeout=0.05)
        job.cancel()
        assert job.wait(timeout=10) == "cancelled"
        with pytest.raises(TaskCancelled):
            job.results(timeout=10)


def test_large_results() -> None:
    fake = FakeMesh("a")
    fake.large = b"x" * 100_000
    with opened(fake) as mesh:
        assert mesh.submit(max, 1, 2).result(timeout=10) == fake.large


def test_the_open_mesh_is_found_by_decorated_functions() -> None:
    @swarm.remote
    def double(x: int) -> int:
        return 2 * x

    with pytest.raises(LocalProtocolError, match=r"swarm.connect"):
        current_mesh()
    fake = FakeMesh("a")
    with opened(fake) as mesh:
        assert current_mesh() is mesh
        assert double.submit(3).result(timeout=10) == 1
        assert len(double.map([1, 2])) == 2
        assert mesh.submit(double, 3, cpus=2).result(timeout=10) == 4
        assert swarm.submit(max, 1, 2).done() in (True, False)
        with pytest.raises(LocalProtocolError, match=r"has its arguments already"):
            mesh.submit(double(3), 4)
        with pytest.raises(LocalProtocolError, match=r"give timeout_s= to mesh.options"):
            mesh.submit(swarm.program(["true"]), timeout_s=1)
        with pytest.raises(LocalProtocolError, match=r"at least one iterable"):
            mesh.map(max)


def test_an_error_in_the_program_cancels() -> None:
    fake = FakeMesh("a")
    fake.is_working = False
    mesh = opened(fake)
    future = mesh.submit(max, 1, 2)
    with pytest.raises(TimeoutError):
        future.result(timeout=0.1)
    mesh.__exit__(ZeroDivisionError, ZeroDivisionError(), None)
    assert len(fake.cancelled) == 1
    assert future.cancelled()


def test_closing_waits_for_no_task_that_was_cancelled() -> None:
    fake = FakeMesh("a")
    fake.is_working = False
    with opened(fake) as mesh:
        future = mesh.submit(max, 1, 2)
        assert future.cancel()
    assert len(fake.cancelled) == 1


def test_closing_twice_and_using_it_afterwards() -> None:
    mesh = opened(FakeMesh("a"))
    mesh.submit(max, 1, 2).result(timeout=10)
    mesh.close()
    mesh.close()
    with pytest.raises(LocalProtocolError, match=r"closed"):
        mesh.submit(max, 1, 2)
    with pytest.raises(ConnectionLost):
        mesh.status()


@pytest.mark.skipif(not hasattr(os, "fork"), reason="this system has no fork")
@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_forked_child_is_told_to_open_a_mesh_of_its_own() -> None:
    mesh = opened(FakeMesh("a"))
    mesh.submit(max, 1, 2).result(timeout=10)
    child = os.fork()
    if not child:
        with contextlib.suppress(BaseException):
            with pytest.raises(LocalProtocolError, match=r"forked child"):
                mesh.submit(max, 1, 2)
            with pytest.raises(LocalProtocolError, match=r"no mesh is open"):
                current_mesh()
            with pytest.raises(ConnectionLost):
                mesh.status()
            mesh.close()
            os._exit(0)
        os._exit(1)
    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 0
    assert mesh.submit(max, 1, 2).result(timeout=10) == 2
    mesh.close()


@pytest.mark.skipif(not hasattr(os, "fork"), reason="this system has no fork")
@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_forked_child_does_not_wait_for_futures_of_its_parent() -> None:
    fake = FakeMesh("a")
    fake.is_working = False
    mesh = opened(fake)
    future = mesh.submit(max, 1, 2)
    future.add_done_callback(lambda _: os._exit(2))
    child = os.fork()
    if not child:
        with contextlib.suppress(BaseException):
            with pytest.raises(ConnectionLost, match=r"forked"):
                future.result(timeout=10)
            os._exit(0)
        os._exit(1)
    future._callbacks = None
    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 0
    assert not future.done()
    mesh.close(cancel=True)


def test_an_interrupt_while_submitting_slows_down_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    def send(sock: socket.socket, data: bytes) -> int:
        if threading.current_thread() is threading.main_thread():
            raise KeyboardInterrupt
        return socket.SocketType.send(sock, data)

    monkeypatch.setattr(engine, "TICK_S", 1000.0)  # which wakes it as well
    with opened(FakeMesh("a")) as mesh:
        mesh.submit(max, 1, 2).result(timeout=10)
        with monkeypatch.context() as meanwhile:
            meanwhile.setattr(socket.socket, "send", send)
            with pytest.raises(KeyboardInterrupt):  # noqa: PT012 - the session may be awake already
                while True:
                    mesh.submit(max, 1, 2)
        assert mesh.submit(max, 1, 2).result(timeout=10)


@pytest.mark.parametrize("is_job_late", [False, True])
def test_a_long_map_in_one_thread_holds_up_no_other(monkeypatch, is_job_late) -> None:
    class Slow:
        def __reduce__(self) -> tuple[Any, ...]:
            begun.set()
            assert is_other_done.wait(20)
            return int, ()

    begun, is_other_done = threading.Event(), threading.Event()
    with opened(FakeMesh("a")) as mesh, ThreadPoolExecutor(1) as threads:
        add_job, late = mesh.engine.add_job, []
        if is_job_late:
            monkeypatch.setattr(mesh.engine, "add_job", lambda *job: late.append(job))
        mapped = threads.submit(mesh.map, str, [1, Slow()])
        assert begun.wait(10)
        try:
            future = mesh.submit(max, 1, 2)
            if is_job_late:  # the session's thread is woken for the call before it learns of the job
                wait_for(lambda: late and not mesh.engine._is_urgent)
                mesh.in_session(lambda: add_job(*late[0]))
            assert future.result(timeout=10)
        finally:
            is_other_done.set()
        assert len(mesh.gather(mapped.result(10), timeout=10)) == 2


def test_closing_in_two_threads(monkeypatch: pytest.MonkeyPatch) -> None:
    fake = FakeMesh("a")
    fake.is_working = False
    mesh = opened(fake)
    future = mesh.submit(max, 1, 2)
    wait, is_waiting = mesh.engine.wait_finished, threading.Event()

    async def note(job: ClientJob) -> None:
        is_waiting.set()
        await wait(job)

    monkeypatch.setattr(mesh.engine, "wait_finished", note)
    with ThreadPoolExecutor(2) as threads:
        first = threads.submit(mesh.close)
        assert is_waiting.wait(10)
        second = threads.submit(mesh.close)
        with pytest.raises(TimeoutError):
            second.result(0.05)
        fake.is_working = True
        mesh.status()
        first.result(10)
        second.result(10)
    assert future.result(0) == 1


def test_closing_waits_until_the_mesh_has_a_graph(monkeypatch: pytest.MonkeyPatch) -> None:
    class SlowTransport(FakeTransport):
        async def dial(self, address: Address):
            link, node = await super().dial(address)
            send = link.send_messages

            async def send_late(payloads: Sequence[bytes]) -> None:
                await trio.sleep(0.05)
                await send(payloads)

            monkeypatch.setattr(link, "send_messages", send_late)
            return link, node

    fake = FakeMesh("a")
    fake.is_working = False
    with Mesh(SlowTransport(fake), [fake.address("a")], "testing", "test").open() as mesh:
        mesh.run_graph({"tasks": [{"id": "a", "command": ["x"]}]}, detach=True)
    assert len(fake.parts) == 1


@pytest.mark.timeout(20)
def test_closing_after_an_argument_was_refused() -> None:
    begun, is_more_there = threading.Event(), threading.Event()

    class FullTransport(FakeTransport):
        async def put_object(self, address: Address, *item) -> None:
            begun.set()
            await trio.to_thread.run_sync(is_more_there.wait)
            raise StorageError("the store is full")

    fake = FakeMesh("a")
    mesh = Mesh(FullTransport(fake), [fake.address("a")], "testing", "test").open()
    futures = [mesh.submit(len, b"x" * 200_000)]
    assert begun.wait(10)
    futures.append(mesh.submit(len, "abc"))
    is_more_there.set()
    assert [type(future.exception(10)) for future in futures] == [StorageError] * 2
    mesh.close()


def test_nobody_answers() -> None:
    with pytest.raises(ConnectFailed, match=r"nowhere port 7117: refused"):
        opened(FakeMesh("a"), "nowhere")


def test_whoever_waits_is_told_once_why_a_job_stands_still(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stall_notice, "STALL_S", 0.04)
    monkeypatch.setattr(engine, "TICK_S", 0.02)
    fake = FakeMesh("a")
    fake.is_working, fake.reason = False, "waiting: no node fits"
    mesh = opened(fake)

    def go_on() -> None:
        fake.is_working = True
        mesh.call("anything")

    told: list[str] = []
    timer = threading.Timer(0.3, go_on)  # in which it could be told again and again

    def hear(text: str) -> None:
        told.append(text)
        if len(told) == 1:
            timer.start()

    monkeypatch.setattr(sys.stderr, "write", hear)
    mesh.submit(max, 1, 2, cpus=100).result(30)
    timer.join()
    mesh.close()
    assert told == ["swarm: waiting: no node fits\n"]


def test_whoever_waits_is_told_why_no_node_answers(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stall_notice, "STALL_S", 0.04)
    monkeypatch.setattr(engine, "TICK_S", 0.02)
    fake = FakeMesh("a")
    fake.is_working, fake.why_away = False, "the node of this computer stands aside: no space left"
    mesh = opened(fake)
    job = new_job(mesh, "left", is_session=False)
    job.builder.add_call(max, (1, 2), {}, make_options(), "max")
    job.is_complete = True
    told: list[str] = []

    def hear(text: str) -> None:
        told.append(text)
        fake.dead.clear()

    monkeypatch.setattr(sys.stderr, "write", hear)
    mesh.in_session(lambda: fake.kill("a"))
    mesh.start_job(job)
    mesh.wait_accepted(job)
    assert told == ["swarm: the node of this computer stands aside: no space left\n"]
    mesh.close(cancel=True)
    fake.dead.add("a")
    with pytest.raises(ConnectFailed, match=r"can be reached \(the node of this computer stands aside"):
        opened(fake)


def test_that_no_node_answers_is_forgotten_when_one_does() -> None:
    fake = FakeMesh("a")
    with opened(fake) as mesh:
        job = new_job(mesh, "idle", is_session=True)  # without tasks, so that the mesh tells nothing of it
        mesh.start_job(job)
        mesh.in_session(lambda: fake.kill("a"))
        wait_for(lambda: job.reason, what="the reason")
        fake.dead.clear()
        mesh.submit(max, 1, 2).result(30)
        assert job.reason == ""


@pytest.mark.parametrize(("names", "is_copied", "submissions"), [("a", True, 1), ("ab", False, 2)])
def test_uploads_that_no_second_node_takes_are_not_waited_for(
    names: str, is_copied: bool, submissions: int
) -> None:
    fake = FakeMesh(*names)
    fake.is_working = False
    mesh = opened(fake)
    job = new_job(mesh, "left", is_session=False)
    job.builder.add_call(len, (os.urandom(200_000),), {}, make_options(), "len")
    job.is_complete = True
    mesh.start_job(job)
    mesh.wait_accepted(job)
    assert mesh.wait_copied(job) == is_copied
    assert fake.submissions.count(("a", 0)) == submissions
    mesh.close(cancel=True)
