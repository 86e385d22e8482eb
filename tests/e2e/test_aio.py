"""`swarm.aio` has everything that `swarm.Mesh` has."""

import inspect
import threading

import networkx
import pytest
import trio

import swarm
from swarm import aio
from swarm.client.jobs.open_job import OpenJob
from swarm.client.management.handle import JobHandle
from swarm.client.submitter import Submitter
from swarm.errors import ActorDied, LocalProtocolError
from swarm.processes import Receiver, Sender, parent_pid, pid_of

WAIT_S = 120
MESH_INTERNALS = {
    "in_session", "node_name", "wake", "want_output",
    "allow_groups", "close_in_session", "fetch", "fetch_blocking", "fetch_output", "follow", "follow_job",
    "for_each", "in_callers_folder", "is_running", "open", "run_trio", "sent_modules", "serve", "start_job",
    "wait_accepted", "wait_copied", "environment_for", "folder_as_now", "process_environment",
    "use_workspace", "download_output",
}  # fmt: skip
"""The methods by which the parts of the client call each other."""


@pytest.fixture(scope="module")
def reach():
    with swarm.local(nodes=1, cores=2) as opened:
        yield {"mesh": opened.nodes_started.invitation.to_text(), "home": opened.nodes_started.homes[0].root}


@pytest.fixture
def run(reach):
    async def main(body):
        with trio.fail_after(WAIT_S):
            async with aio.connect(**reach) as mesh:
                return await body(mesh)

    return lambda body: trio.run(main, body)


@pytest.mark.parametrize(
    ("wrapper", "wrapped", "internal"),
    [
        (aio.Mesh, swarm.Mesh, {*MESH_INTERNALS, "submit_reusing"}),
        (aio.GraphJob, swarm.GraphJob, {"unread_failure"}),
        (aio.JobHandle, JobHandle, set()),
        (aio.OpenJob, OpenJob, set()),
        (aio.Submitter, Submitter, {"imap_starter", "submit_built"}),
    ],
)
def test_no_method_is_missing(wrapper, wrapped, internal):
    methods = {
        name
        for name, member in vars(wrapped).items()
        if inspect.isfunction(member) and not name.startswith("_")
    }
    assert {name for name in methods - internal if not hasattr(wrapper, name)} == set()


def test_a_graph_gives_all_outputs_of_a_node(run):
    graph = networkx.DiGraph()
    graph.add_node("both", task=swarm.task(divmod, 7, 2, outputs=2))

    async def body(mesh):
        return await mesh.run_graph(graph).results()

    assert run(body) == {"both": [3, 1]}


def test_a_job_is_opened_by_its_id(run):
    graph = networkx.DiGraph()
    graph.add_node("power", task=swarm.task(pow, 2, 5))

    async def body(mesh):
        submitted = mesh.run_graph(graph)
        await submitted.wait()
        job = await mesh.get_job(submitted.id)
        await job.wait()
        return job.id in [one.id for one in await mesh.list_jobs()], (await job.results())[0].value

    assert run(body) == (True, 32)


def test_actors(run):
    class Counter:
        total = 0

        def add(self, amount):
            self.total += amount
            return self.total

        def count(self, end):
            yield from range(end)

    async def body(mesh):
        counter = await mesh.options(name="counter").actor(Counter)
        first = counter.add(mesh.submit(abs, -2))
        threads, called = [], trio.Event()
        first.add_done_callback(
            lambda future: (threads.append((threading.get_ident(), future)), called.set())
        )
        again = await mesh.get_actor("counter")
        assert await mesh.gather([first, again.add(3), mesh.submit(str, first)]) == [2, 5, "2"]
        assert [item async for item in counter.count(3).stream()] == [0, 1, 2]
        assert await mesh.submit(lambda handle: handle.add(1).result(), counter) == 6
        await called.wait()
        assert threads == [(threading.get_ident(), first)]
        assert str(pid_of(counter)) in [row["pid"] for row in await mesh.processes()]
        await mesh.kill(counter)
        with pytest.raises(ActorDied):
            await counter.add(1)

    run(body)


def test_processes_and_channels(run):
    async def body(mesh):
        child = await mesh.spawn(lambda: Sender(parent_pid()).send("hello"))
        assert await Receiver(child.pid).arecv() == "hello"
        assert (await child.wait()).ok
        talker, heard = await mesh.spawn(print, "hi"), trio.Event()
        await talker.on_output(lambda stream, data: data.startswith(b"hi") and heard.set())
        await heard.wait()
        sleeper = await mesh.spawn(lambda: threading.Event().wait())
        with trio.move_on_after(0.05):
            await sleeper.wait()
        await mesh.kill(sleeper)
        assert (await sleeper.wait()).signal == "SIGKILL"

    run(body)


def test_open_jobs_shared_futures_and_executors(run):
    async def body(mesh):
        async with mesh.open_job("part") as job:
            large = job.submit(swarm.task(bytes, job.put(200_000)))
            assert job.owns(large)
            assert await mesh.borrow(job.share(large)) == bytes(200_000)
            assert await job.gather([job.submit(swarm.task(len, large))]) == [200_000]
        stuck = mesh.submit(lambda: threading.Event().wait())
        after = mesh.submit(abs, stuck)
        await mesh.cancel(stuck)
        assert isinstance(await after.exception(), swarm.TaskCancelled)
        with pytest.raises(LocalProtocolError, match="block the event loop"):
            mesh.sync.status()
        return (await mesh.get_executor()).submit(pow, 2, 5)

    assert run(body).result(0) == 32


def test_a_cancelled_block_cancels_its_tasks(run, reach):
    async def body(mesh):
        with trio.CancelScope() as scope:
            async with aio.connect(**reach, name="cancelled") as other:
                stuck = other.submit(lambda: threading.Event().wait())
                await other.submit(abs, 1)
                scope.cancel()
                await trio.sleep_forever()
        assert stuck.cancelled()
        assert [job["state"] for job in await mesh.jobs() if job["name"] == "cancelled"] == ["cancelled"]

    run(body)
