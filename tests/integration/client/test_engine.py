"""The engine of a client over a network of fakes: connecting, going on elsewhere, giving up."""

from __future__ import annotations

from typing import Any

import pytest
import trio
import trio.testing

from swarm import aio
from swarm.client.connection.engine import GIVE_UP_S
from swarm.client.errors import Refused
from swarm.core.errors import (
    ConnectFailed,
    ConnectionLost,
    LocalProtocolError,
    StorageError,
    TaskCancelled,
)
from tests.integration.client.client_fakes import FakeMesh, FakeTransport, run


def test_results_come_back() -> None:
    async def body(mesh: aio.Mesh, fake: FakeMesh) -> None:
        futures = mesh.map(max, [1, 2, 3], [0, 0, 0])
        assert [await future.result() for future in futures] == [1, 2, 3]
        assert fake.submissions == [("a", 0)]

    assert run(body).is_closed


def test_everything_of_one_wake_up_is_one_part() -> None:
    async def body(mesh: aio.Mesh, fake: FakeMesh) -> None:
        futures = [mesh.submit(max, number, 0) for number in range(500)]
        assert len(await mesh.gather(futures)) == 500
        assert len(fake.submissions) == 1

    run(body)


def test_a_dead_node_is_invisible() -> None:
    async def body(mesh: aio.Mesh, fake: FakeMesh) -> None:
        fake.is_working = False
        futures = mesh.map(max, range(10), range(10))
        await trio.sleep(1)
        fake.kill("a")
        await trio.sleep(5)
        fake.is_working = True
        mesh.engine.session.watch_again(next(iter(fake.parts))[0])
        assert len(await mesh.gather(futures)) == 10
        assert mesh.engine.session.node_name in ("b", "c")

    run(body)


@pytest.mark.parametrize("is_lent", [False, True])
def test_a_part_that_was_not_acknowledged_is_sent_again_elsewhere(is_lent, monkeypatch) -> None:
    if not is_lent:
        monkeypatch.setattr("swarm.client.connection.loans.MEMORY_BYTES_MAX", 0)

    async def body(mesh: aio.Mesh, fake: FakeMesh) -> None:
        fake.is_acknowledging = False
        future = mesh.submit(len, b"x" * 100_000)
        await trio.sleep(1)
        fake.is_acknowledging = True
        fake.kill("a")
        await future.result()
        nodes = [name for name, _ in fake.submissions]
        assert nodes[0] == "a"
        assert nodes[1] in ("b", "c")
        # The leader asks for a lent upload that it lacks.
        assert [name for name, _ in fake.puts] == (["a"] if is_lent else nodes)

    run(body)


def test_calls_survive_the_node_they_were_asked_of() -> None:
    async def body(mesh: aio.Mesh, fake: FakeMesh) -> None:
        fake.kill("a")
        assert await mesh.status() == {"op": "status"}
        with pytest.raises(Refused, match=r"not allowed") as caught:
            await mesh.call("fail")
        assert caught.value.code == 4

    run(body)


def test_the_first_candidate_may_be_dead() -> None:
    async def body(mesh: aio.Mesh, fake: FakeMesh) -> None:
        assert mesh.engine.session.node_name == "b"

    fake = FakeMesh("a", "b")
    fake.dead.add("a")
    assert run(body, fake, ("a", "b")).dialled == ["a", "b"]


def test_nodes_are_found_nearby() -> None:
    async def body(mesh: aio.Mesh, fake: FakeMesh) -> None:
        assert mesh.engine.session.node_name == "c"

    run(body, first=("nowhere",), found=("c",))


def test_a_node_that_starts_again_elsewhere_is_gone_on_with() -> None:
    async def body(mesh: aio.Mesh, fake: FakeMesh) -> None:
        for old, new in (("a", "b"), ("b", "c")):  # of "b" its home alone knows
            transport.own_node = [fake.address(new)]
            fake.names = (new,)
            fake.kill(old)
            assert await mesh.status() == {"op": "status"}
            assert mesh.engine.session.node_name == new
        transport.own_node = []  # killed, and started again where it was
        for link in fake.links:
            link.break_off()
        assert await mesh.status() == {"op": "status"}

    fake = FakeMesh("a")
    transport = FakeTransport(fake)
    run(body, fake, transport=transport)


def test_nobody_can_be_reached() -> None:
    async def body(mesh: aio.Mesh, fake: FakeMesh) -> None:
        raise AssertionError("not connected")

    with pytest.raises(
        ConnectFailed,
        match=r"no node of mesh 'testing' can be reached \(nowhere port 7117: refused; nobody.*swarm join",
    ):
        run(body, first=("nowhere",))


def test_a_node_that_does_not_say_welcome() -> None:
    async def body(mesh: aio.Mesh, fake: FakeMesh) -> None:
        raise AssertionError("not connected")

    fake = FakeMesh("a")
    fake.is_welcoming = False
    with pytest.raises(ConnectFailed, match=r"does not say welcome"):
        run(body, fake)


def test_a_mesh_that_is_gone_for_good() -> None:
    async def body(mesh: aio.Mesh, fake: FakeMesh) -> None:
        fake.is_working = False
        future = mesh.submit(max, 1, 0)
        await trio.sleep(1)
        for name in fake.names:
            fake.kill(name)
        with pytest.raises(ConnectionLost, match=r"the connection to the mesh was lost"):
            await future.result()
        with pytest.raises(ConnectionLost):
            mesh.submit(max, 1, 2)
        with pytest.raises(ConnectionLost):
            await mesh.status()

    run(body)


def test_what_is_begun_after_a_mesh_is_gone_for_good_fails() -> None:
    async def body(mesh: aio.Mesh, fake: FakeMesh) -> None:
        for name in fake.names:
            fake.kill(name)
        await trio.sleep(2 * GIVE_UP_S)
        graph = mesh.run_graph({"tasks": [{"id": "a", "command": ["x"]}]})
        with pytest.raises(ConnectionLost, match=r"the connection to the mesh was lost"):
            await mesh.get(graph.futures["a"])
        with pytest.raises(ConnectionLost, match=r"the connection to the mesh was lost"):
            await mesh.submit(max, 1, 2).result()

    run(body)


def test_a_mesh_that_comes_back() -> None:
    async def body(mesh: aio.Mesh, fake: FakeMesh) -> None:
        fake.is_working = False
        future = mesh.submit(max, 1, 0)
        await trio.sleep(1)
        for name in fake.names:
            fake.kill(name)
        await trio.sleep(60)
        fake.is_working = True
        fake.dead.clear()
        assert await future.result() == 1

    run(body)


def test_a_large_result_that_is_made_again_is_waited_for() -> None:
    async def body(mesh: aio.Mesh, fake: FakeMesh) -> None:
        fake.refusals = [3] * 50
        assert await mesh.submit(max, 1, 0).result() == fake.large

    fake = FakeMesh("a")
    fake.large = b"large" * 1000
    run(body, fake)


def test_a_large_result_of_an_ended_job_is_asked_for_some_seconds() -> None:
    async def body(mesh: aio.Mesh, fake: FakeMesh) -> None:
        for refusals in ([3] * 20, [1]):
            fake.refusals = refusals
            with pytest.raises(Refused, match="not now"):
                await mesh.engine.results.fetch(b"j" * 10, 0, 0)
            assert (len(refusals) > 5) == (3 in refusals), "not at once where it may come, and not for ever"

    run(body)


async def large_result(mesh: aio.Mesh, fake: FakeMesh) -> aio.Future[Any]:
    """Return the future of a large result that is made and not fetched yet."""
    fake.large = b"x" * 100_000
    future = mesh.submit(max, 1, 0)
    await future.wait_done()
    return future


def test_large_results_are_fetched_through_another_node_too() -> None:
    async def body(mesh: aio.Mesh, fake: FakeMesh) -> None:
        future = await large_result(mesh, fake)
        fake.kill("a")
        assert await future.result() == fake.large

    run(body)


def test_large_results_come_from_those_who_have_them() -> None:
    async def body(mesh: aio.Mesh, fake: FakeMesh) -> None:
        future = await large_result(mesh, fake)
        fake.holders = ["b", "c"]
        assert await future.result() == fake.large
        assert fake.givers == ["b"]

    run(body, FakeMesh("a", "b", "c"))


def test_where_no_holder_can_be_reached_the_attached_node_brings_a_large_result() -> None:
    async def body(mesh: aio.Mesh, fake: FakeMesh) -> None:
        future = await large_result(mesh, fake)
        fake.holders = ["b", "elsewhere"]
        fake.dead.add("b")
        assert await future.result() == fake.large
        assert fake.givers == ["a"]

    run(body, FakeMesh("a", "b"))


def test_holders_are_asked_again_where_the_attached_node_has_no_room() -> None:
    async def body(mesh: aio.Mesh, fake: FakeMesh) -> None:
        future = await large_result(mesh, fake)
        fake.holders, fake.lost_transfers, fake.store_is_full = ["b"], 1, True
        assert await future.result() == fake.large

    run(body, FakeMesh("a", "b"))


def test_who_waits_shortly_for_a_result_does_not_begin_with_a_holder_out_of_reach_each_time() -> None:
    async def body(mesh: aio.Mesh, fake: FakeMesh) -> None:
        future = await large_result(mesh, fake)
        fake.holders, fake.dial_s = ["b"], 5.0
        fake.dead.add("b")
        with pytest.raises(trio.TooSlowError), trio.fail_after(4.0):
            await future.result()
        with trio.fail_after(4.0):
            assert await future.result() == fake.large

    run(body, FakeMesh("a", "b"))


def test_a_full_store_fails_the_job() -> None:
    async def body(mesh: aio.Mesh, fake: FakeMesh) -> None:
        fake.store_is_full = True
        with pytest.raises(StorageError, match=r"cannot keep an argument: the store is full"):
            await mesh.submit(len, b"x" * 100_000).result()

    run(body)


def test_a_full_store_of_the_next_node_does_not_fail_what_the_mesh_has() -> None:
    async def body(mesh: aio.Mesh, fake: FakeMesh) -> None:
        fake.is_working = False
        future = mesh.submit(len, b"x" * 100_000)
        await trio.sleep(1)
        assert len(fake.parts) == len(fake.puts) == 1
        fake.store_is_full = True
        fake.kill("a")
        await trio.sleep(5)
        fake.is_working = True
        await mesh.status()
        assert await future.result() == future.task

    run(body)


def test_dropped_futures_are_released() -> None:
    async def body(mesh: aio.Mesh, fake: FakeMesh) -> None:
        future = mesh.submit(max, 1, 0)
        await future.result()
        del future
        await trio.sleep(3)
        assert fake.released == [1]

    run(body)


def test_leaving_waits_and_closes_the_session_job() -> None:
    fake = FakeMesh("a")

    async def body(mesh: aio.Mesh, fake: FakeMesh) -> None:
        mesh.submit(max, 1, 2)

    run(body, fake)
    assert list(fake.closed.values()) == [1]
    assert fake.cancelled == []


def test_leaving_waits_for_no_task_that_was_cancelled() -> None:
    fake = FakeMesh("a")
    fake.is_working = False

    async def body(mesh: aio.Mesh, fake: FakeMesh) -> None:
        assert mesh.submit(max, 1, 2).cancel()

    run(body, fake)
    assert len(fake.cancelled) == 1


def test_leaving_waits_for_what_nobody_cancelled() -> None:
    class LateMesh(FakeMesh):
        """Begins to work when it is asked about a job."""

        def details(self, job: bytes) -> list[object]:
            self.is_working = True
            return super().details(job)

    async def body(mesh: aio.Mesh, fake: FakeMesh) -> None:
        fake.is_working = False
        mesh.submit(max, 1, 2).cancel()
        mesh.submit(max, 3, 4)

    fake = LateMesh("a")
    run(body, fake)
    assert fake.is_working
    assert fake.cancelled == []


def test_leaving_by_an_error_cancels() -> None:
    fake = FakeMesh("a")

    async def body(mesh: aio.Mesh, fake: FakeMesh) -> None:
        mesh.submit(max, 1, 2)
        await trio.sleep(1)
        raise KeyError("mine")

    with pytest.raises(KeyError, match=r"mine"):
        run(body, fake)
    assert len(fake.cancelled) == 1


def test_a_closed_mesh_takes_nothing() -> None:
    kept: list[aio.Mesh] = []

    async def body(mesh: aio.Mesh, fake: FakeMesh) -> None:
        kept.append(mesh)

    run(body)
    with pytest.raises(LocalProtocolError, match=r"closed"):
        kept[0].submit(max, 1, 2)


def test_graphs_are_jobs_of_their_own() -> None:
    async def body(mesh: aio.Mesh, fake: FakeMesh) -> None:
        job = mesh.run_graph(
            {"tasks": [{"id": "a", "command": ["x"]}, {"id": "b", "command": ["y"], "needs": ["a"]}]}
        )
        assert await job.results() == {"b": 1}
        assert job.job.state == "done"

    run(body)


def test_the_same_graph_under_the_same_id_is_one_job() -> None:
    async def body(mesh: aio.Mesh, fake: FakeMesh) -> None:
        graph = {"tasks": [{"id": "a", "command": ["x"]}]}
        first, again = mesh.run_graph(graph, id="nightly"), mesh.run_graph(graph, id="nightly")
        assert await first.results() == await again.results() == {"a": 0}
        assert mesh.run_graph(graph, id="weekly").id != first.id == again.id

    run(body)


def test_timeouts_and_cancelled_futures() -> None:
    async def body(mesh: aio.Mesh, fake: FakeMesh) -> None:
        fake.is_working = False
        future, other = mesh.submit(max, 1, 2), mesh.submit(max, 1, 2)
        with pytest.raises(TimeoutError):
            await future.result(timeout=2)
        with pytest.raises(TimeoutError):
            await mesh.gather([future, other], timeout=2)
        assert future.cancel()
        done, pending = await aio.wait([future, other], timeout=1)
        assert (done, pending) == ({future}, {other})
        with pytest.raises(TaskCancelled):
            await future.result()
        assert isinstance(await future.exception(), TaskCancelled)
        fake.is_working = True

    run(body)


def test_as_completed_and_first_completed() -> None:
    async def body(mesh: aio.Mesh, fake: FakeMesh) -> None:
        futures = mesh.map(max, range(5), range(5))
        seen = [future async for future in mesh.as_completed(futures)]
        assert len(seen) == 5
        done, _ = await aio.wait(futures, return_when=aio.FIRST_COMPLETED)
        assert done
        fake.is_working = False
        later = mesh.submit(max, 1, 2)
        assert await mesh.wait([later, *futures]) == ([futures[0]], [later, *futures[1:]])
        assert not later.sync._wakers, "who has waited leaves nothing behind"
        fake.is_working = True
        with pytest.raises(ValueError, match=r"return_when"):
            await aio.wait(futures, return_when="x")

    run(body)


def test_a_graph_is_left_to_the_mesh_only_when_the_mesh_has_it() -> None:
    async def body(mesh: aio.Mesh, fake: FakeMesh) -> None:
        fake.is_working = False
        mesh.run_graph({"tasks": [{"id": "a", "command": ["x"]}]}, detach=True)

    fake = FakeMesh("a")
    run(body, fake)
    assert len(fake.parts) == 1
    assert fake.cancelled == []
