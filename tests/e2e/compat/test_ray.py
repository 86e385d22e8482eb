"""The ordinary patterns of Ray Core, on one mesh of two nodes."""

from __future__ import annotations

import asyncio
import copy
import os
import pickle
import subprocess
import sys
import threading
import time
import tracemalloc
from pathlib import Path

import pytest

import swarm
from swarm.compat import ray
from swarm.compat.ray import exceptions, session
from swarm.compat.ray.bundles import Ledger
from swarm.compat.ray.util.queue import Empty, Full, Queue
from swarm.compat.ray.util.scheduling_strategies import (
    NodeAffinitySchedulingStrategy,
    PlacementGroupSchedulingStrategy,
)
from tests.mesh_processes import EXAMPLES, clean_environment, is_running, wait_for

LARGE = bytes(300_000)


@pytest.fixture(scope="module")
def mesh():
    with swarm.local(nodes=2, cores=2, resources={"gpu": 1, "disk": 1}) as opened:
        yield opened


@pytest.fixture(autouse=True)
def _driver(mesh):
    with ray.init():
        yield


@ray.remote
def echo(value=None, seconds=0):
    time.sleep(seconds)
    return value


@ray.remote
def fail(error):
    raise error


@ray.remote
def unwrap(refs):
    return ray.get(refs)


@ray.remote
class Counter:
    def __init__(self, start=0):
        self.count = start

    def add(self, amount=1):
        self.count += amount
        return self.count

    def pid(self):
        return os.getpid()

    def crash(self):
        os._exit(0)

    def leave(self):
        ray.actor.exit_actor()

    @ray.method(num_returns=2)
    def pair(self):
        return self.count, -self.count

    def items(self, count):
        yield from range(count)


@ray.remote
class Gate:
    def __init__(self):
        self.event = asyncio.Event()

    def open(self):
        self.event.set()

    async def enter(self, value=None):
        await self.event.wait()
        return value


def note_run(path):
    with Path(path).open("a") as file:
        file.write("x")
    return Path(path).stat().st_size


# Tasks and objects


def test_references_as_arguments_are_values_and_inside_them_stay_references():
    @ray.remote
    def kinds(top, inner):
        return top, isinstance(inner[0], ray.ObjectRef), inner

    ref = echo.remote(1, seconds=0.2)
    assert ray.get(kinds.remote(ref, inner=[ref])) == (1, True, [ref])
    assert ray.get(unwrap.remote([echo.remote(LARGE, 0.2), ray.put(LARGE), ray.put(2)])) == [LARGE, LARGE, 2]
    assert ray.get(ray.remote(lambda: ray.get(ref) + 1).remote()) == 2
    assert ray.get(pickle.loads(pickle.dumps(ref))) == 1


def test_every_get_returns_a_fresh_copy():
    ref = ray.put([1])
    ray.get(ref).append(2)
    assert ray.get(ref) == [1]


@pytest.mark.gate
def test_tasks_return_references_to_what_they_started():
    @ray.remote
    def start():
        return [echo.remote(1, seconds=0.5), ray.put(LARGE), ray.put("small")]

    refs = ray.get(start.remote())
    assert ray.get(echo.remote(refs[0])) == 1
    assert ray.get(refs) == [1, LARGE, "small"]


def test_recursion():
    @ray.remote
    def fibonacci(number):
        return (
            number
            if number < 2
            else sum(ray.get([fibonacci.remote(number - 1), fibonacci.remote(number - 2)]))
        )

    assert ray.get(fibonacci.remote(6)) == 8


def test_several_returns_and_none():
    first, second = echo.options(num_returns=2).remote((1, 2))
    assert ray.get([second, echo.remote(first)]) == [2, 1]
    assert echo.options(num_returns=0).remote() is None
    with pytest.raises(ValueError, match="returned 3 objects"):
        ray.get(echo.options(num_returns=2).remote((1, 2, 3))[0])


def test_wait_and_timeouts():
    slow, quick = echo.remote(seconds=600), echo.remote()
    assert ray.wait([slow, quick]) == ([quick], [slow])
    assert ray.wait([slow, quick], num_returns=2, timeout=0.05) == ([quick], [slow])
    assert ray.wait([]) == ([], [])
    with pytest.raises(exceptions.GetTimeoutError):
        ray.get(slow, timeout=0.05)
    failed = fail.remote(KeyError())
    for _ in range(2):  # the second time it has failed before the wait begins
        with pytest.raises(KeyError):
            ray.get([slow, failed])


def test_an_error_is_of_its_own_class_through_dependencies_and_nesting():
    failed = fail.remote(FileNotFoundError(2, "gone"))
    for ref in (failed, echo.remote(failed), unwrap.remote([failed])):
        with pytest.raises(FileNotFoundError, match="gone") as raised:
            ray.get(ref)
        assert isinstance(raised.value, exceptions.RayTaskError)
        assert (raised.value.errno, type(raised.value.cause)) == (2, FileNotFoundError)


@pytest.mark.parametrize(("options", "runs"), [({}, 4), ({"max_retries": 0}, 1)])
def test_a_crash_is_retried(tmp_path, options, runs):
    crash = ray.remote(lambda path: note_run(path) and os._exit(1))
    with pytest.raises(exceptions.WorkerCrashedError):
        ray.get(crash.options(**options).remote(tmp_path / "runs"))
    assert (tmp_path / "runs").stat().st_size == runs


@pytest.mark.parametrize(("retried", "runs"), [(False, 1), (True, 3), ([KeyError], 3), ([OSError], 1)])
def test_exceptions_are_retried_on_request(tmp_path, retried, runs):
    broken = ray.remote(max_retries=2, retry_exceptions=retried)(lambda path: {}[note_run(path)])
    with pytest.raises(KeyError):
        ray.get(broken.remote(tmp_path / "runs"))
    assert (tmp_path / "runs").stat().st_size == runs


def test_cancel_ends_dependents_and_children(tmp_path):
    @ray.remote
    def child():
        (tmp_path / "pid").write_text(str(os.getpid()))
        time.sleep(600)

    parent = ray.remote(lambda: ray.get(child.remote())).remote()
    dependent = echo.remote(parent)
    wait_for(lambda: (tmp_path / "pid").exists() and (tmp_path / "pid").read_text(), what="no child")
    ray.cancel(parent)
    for ref in (parent, dependent):
        with pytest.raises(exceptions.TaskCancelledError):
            ray.get(ref, timeout=60)
    wait_for(lambda: not is_running(int((tmp_path / "pid").read_text())), what="the child runs on")


def test_a_generator_yields_before_it_has_ended():
    @ray.remote
    def produce(gate):
        yield 1
        yield ray.get(gate.enter.remote(2))
        raise KeyError("no third")

    gate = Gate.remote()
    generator = produce.remote(gate)
    assert ray.wait([generator]) == ([generator], [])
    assert ray.get(next(generator)) == 1
    assert ray.wait([generator], timeout=0.05) == ([], [generator])
    gate.open.remote()
    second, third = generator
    assert ray.get(echo.remote(second)) == 2
    with pytest.raises(KeyError):
        ray.get(third)


def test_generators_with_fixed_and_dynamic_returns():
    numbers = ray.remote(lambda: (yield from range(3)))
    assert ray.get(numbers.options(num_returns=3).remote()) == [0, 1, 2]
    assert ray.get(list(ray.get(numbers.options(num_returns="dynamic").remote()))) == [0, 1, 2]


@pytest.mark.parametrize("returns", [3, "dynamic"])
def test_the_items_before_a_generators_error_are_valid(returns):
    @ray.remote(num_returns=returns)
    def halting():
        yield 1
        raise KeyError("no second")

    first, second, *_ = ray.get(halting.remote()) if returns == "dynamic" else halting.remote()
    assert ray.get(first) == 1
    for ref in (second, echo.remote(second)):
        with pytest.raises(KeyError, match="no second"):
            ray.get(ref)


def test_large_objects_do_not_stay_in_the_driver():
    tracemalloc.start()
    try:
        refs = [ray.put(os.urandom(3_000_000)) for _ in range(6)]
        assert [len(ray.get(ref)) for ref in refs] == [3_000_000] * 6
        assert tracemalloc.get_traced_memory()[0] < 9_000_000
    finally:
        tracemalloc.stop()


def test_asyncio():
    async def main():
        items = [await ref async for ref in Counter.remote().items.remote(3)]
        return items, await asyncio.gather(echo.remote(1), echo.remote(2))

    assert asyncio.run(main()) == ([0, 1, 2], [1, 2])
    assert echo.remote(3).future().result() == 3


def test_runtime_env_is_inherited_and_kept_apart(tmp_path):
    @ray.remote
    def look(depth):
        import helper

        if depth:
            return ray.get(look.options(runtime_env={"env_vars": {"B": "inner"}}).remote(depth - 1))
        return helper.VERSION, os.environ["A"], os.environ["B"], Path("helper.py").exists()

    refs = []
    for version in (1, 2):
        (tmp_path / str(version)).mkdir()
        (tmp_path / str(version) / "helper.py").write_text(f"VERSION = {version}")
        env = {"working_dir": str(tmp_path / str(version)), "env_vars": {"A": "a", "B": "outer"}}
        refs.append(look.options(runtime_env=env).remote(version - 1))
    assert ray.get(refs) == [(1, "a", "outer", True), (2, "a", "inner", True)]


def test_max_calls_gives_fresh_processes():
    once = ray.remote(max_calls=1)(os.getpid)
    assert len({ray.get(once.remote()) for _ in range(3)}) == 3


def test_resources_and_affinity():
    total = ray.cluster_resources()
    assert (total["CPU"], total["GPU"], total["disk"]) == (4, 2, 2)
    assert ray.get(ray.remote(num_gpus=1)(lambda: ray.get_gpu_ids()).remote()) == [0]  # noqa: PLW0108
    where = ray.remote(num_cpus=0.5)(lambda: ray.get_runtime_context().get_node_id())
    for node in ray.nodes():
        pinned = where.options(scheduling_strategy=NodeAffinitySchedulingStrategy(node["NodeID"], soft=False))
        assert ray.get(pinned.remote()) == node["NodeID"]
    assert ray.get(
        where.options(scheduling_strategy=NodeAffinitySchedulingStrategy("gone", soft=True)).remote()
    )
    ref = where.options(scheduling_strategy=NodeAffinitySchedulingStrategy("gone", soft=False)).remote()
    with pytest.raises(exceptions.TaskUnschedulableError, match="gone"):
        ray.get(ref)


def test_a_task_knows_its_node_when_its_client_is_attached_to_another(mesh):
    """A client goes to another node when its own is slow to answer."""

    @ray.remote(max_calls=1)
    def where(address):
        session._state.mesh = swarm.connect(address)
        context = ray.get_runtime_context()
        return session.mesh().status()["node"], context.get_node_id(), context.get_node_labels()

    own, other = mesh.nodes()
    pinned = where.options(scheduling_strategy=NodeAffinitySchedulingStrategy(own["id"], soft=False))
    attached, node, labels = ray.get(pinned.remote(other["address"]))
    assert (attached, node, labels["ray.io/node-id"]) == (other["id"], own["id"], own["id"])


def test_a_driver_that_a_node_of_another_mesh_runs_names_its_own(mesh, monkeypatch):
    monkeypatch.setenv("SWARM_NODE_ID", "a" * 26)
    assert ray.get_runtime_context().get_node_id() == mesh.status()["node"]


# Actors


def test_calls_run_in_order_and_mix_with_tasks():
    counter = Counter.remote(echo.remote(10, seconds=0.2))
    refs = [counter.add.remote(echo.remote(1, seconds=0.2)), counter.add.remote(2)]
    items = [1]
    later = ray.remote(lambda count, items: (count, items)).remote(refs[1], items)
    items.append(2)
    assert ray.get([*refs, later, counter.add.remote(echo.remote(refs[1]))]) == [11, 13, (13, [1]), 26]
    assert ray.get(counter.pair.remote()) == [26, -26]
    assert ray.get(list(counter.items.remote(2))) == [0, 1]


def test_the_reference_of_an_open_call_can_be_passed_on():
    gate = Gate.remote()
    refs = [unwrap.remote([gate.enter.remote(value)]) for value in (1, LARGE)]
    assert ray.wait(refs, timeout=0.3)[0] == []
    gate.open.remote()
    assert ray.get(refs) == [[1], [LARGE]]


def test_a_call_that_waits_for_an_argument_does_not_hold_up_an_async_actor():
    gate = Gate.remote()
    second = gate.enter.remote(gate.enter.remote(1))
    gate.open.remote()
    assert ray.get(second, timeout=60) == 1


def test_handles_travel_and_outlive_the_task_that_made_them():
    counter = ray.get(ray.remote(lambda: Counter.remote(5)).remote())
    use = ray.remote(lambda handle: handle.add.remote())
    assert sorted(ray.get(ray.get([use.remote(counter), use.remote(counter)]))) == [6, 7]


def test_an_actor_ends_with_its_last_handle_after_its_calls():
    pid = ray.get(Counter.remote().pid.remote())
    wait_for(lambda: not is_running(pid), what="the actor runs on")


def test_named_actors_and_lifetimes():
    ray.shutdown()
    ray.init(namespace="shop")
    kept = Counter.options(name="kept", lifetime="detached").remote(1)
    Counter.options(name="own").remote()  # its name is free again at once
    own = Counter.options(name="own").remote()
    pid = ray.get(own.pid.remote())
    assert Counter.options(name="kept", get_if_exists=True).remote() == kept
    assert sorted(ray.util.list_named_actors()) == ["kept", "own"]
    with pytest.raises(ValueError, match="already taken"):
        Counter.options(name="kept").remote()
    ray.shutdown()
    wait_for(lambda: not is_running(pid), what="the driver's actor runs on")
    with pytest.raises(ValueError, match="'kept'"):
        ray.get_actor("kept")
    found = ray.get_actor("kept", namespace="shop")
    assert ray.get(found.pair.remote()) == [1, -1]
    ray.kill(found)
    with pytest.raises(exceptions.RayActorError):
        ray.get(found.add.remote())


def test_restarts():
    counter = Counter.options(max_restarts=2).remote()
    assert ray.get(counter.add.remote(5)) == 5
    with pytest.raises(exceptions.RayActorError):
        ray.get(counter.crash.remote())
    assert ray.get(counter.add.remote()) == 1
    ray.kill(counter, no_restart=False)
    was_restarted = counter.__ray_call__.options(max_task_retries=1).remote(
        lambda self: (self.count, ray.get_runtime_context().was_current_actor_reconstructed)
    )
    assert ray.get(was_restarted) == (0, True)
    with pytest.raises(exceptions.ActorDiedError):
        ray.get(counter.leave.remote())


def test_errors_of_methods_and_constructors():
    with pytest.raises(TypeError) as raised:
        ray.get(Counter.remote().add.remote("x"))
    assert isinstance(raised.value, exceptions.RayTaskError)
    with pytest.raises(exceptions.ActorDiedError, match="no start"):
        ray.get(Counter.remote(fail.remote(KeyError("no start"))).add.remote())
    with pytest.raises(exceptions.ActorUnschedulableError, match="cores"):
        Counter.options(num_cpus=64).remote()


def test_threaded_actors_and_their_own_handle():
    @ray.remote(max_concurrency=2)
    class Meeting:
        def __init__(self):
            self.barrier = threading.Barrier(2)

        def meet(self, invites=False):
            if invites:
                ray.get_runtime_context().current_actor.meet.remote()
            return self.barrier.wait(60) in (0, 1)

    assert ray.get(Meeting.remote().meet.remote(invites=True))


def test_actor_pool():
    pool = ray.util.ActorPool([Counter.remote(), Counter.remote()])
    double = lambda actor, value: actor.__ray_call__.remote(lambda _self: 2 * value)  # noqa: E731
    assert list(pool.map(double, range(5))) == [0, 2, 4, 6, 8]
    assert sorted(pool.map_unordered(double, range(3))) == [0, 2, 4]
    pool.submit(lambda _actor, seconds: echo.remote(seconds=seconds), 600)
    with pytest.raises(TimeoutError):
        pool.get_next(timeout=0.05, ignore_if_timedout=True)
    assert not pool.has_next()


def test_actor_pool_takes_several_results_and_drops_a_dead_actor():
    living, dead = Counter.remote(), Counter.remote()
    pool = ray.util.ActorPool([living])
    pool.submit(
        lambda actor, value: actor.__ray_call__.options(num_returns=2).remote(lambda _: value), (1, 2)
    )
    assert pool.get_next_unordered() == [1, 2]
    ray.kill(dead)
    pool.push(dead)
    for _ in range(4):
        pool.submit(lambda actor, _: actor.add.remote(), None)
    with pytest.raises(exceptions.ActorDiedError) as died:
        pool.get_next()
    assert (died.value.actor_id, died.value.actor_init_failed) == (dead._actor_id.hex(), False)
    assert [pool.get_next() for _ in range(3)] == [1, 2, 3]


def test_a_call_that_is_cancelled_while_it_runs_has_failed_too():
    @ray.remote(max_concurrency=2)
    class Sleeper:
        async def sleep(self, seconds):
            await asyncio.sleep(seconds)

    sleeper = Sleeper.remote()
    running = sleeper.sleep.remote(600)
    ray.get(sleeper.sleep.remote(0))
    _, queued = sleeper.sleep.remote(600), sleeper.sleep.remote(600)
    for ref in (queued, running):
        ray.cancel(ref)
        with pytest.raises(exceptions.TaskCancelledError) as raised:
            ray.get(ref)
        assert isinstance(raised.value, exceptions.RayTaskError) == (ref is running)


def test_a_runtime_env_leaves_out_ignored_files_and_expands_variables(tmp_path):
    for name, text in {
        ".gitignore": "key",
        ".rayignore": "big",
        "key": "",
        "big": "",
        "a.log": "",
        "a": "",
    }.items():
        (tmp_path / name).write_text(text)
    variables = {"PATH": "/opt/tool:${PATH}", "ON": "$SWARM_NODE${NO_SUCH_NAME}", "PRICE": "5$"}
    runtime_env = {"working_dir": str(tmp_path), "excludes": ["*.log", ".*"], "env_vars": variables}
    look = ray.remote(runtime_env=runtime_env)(lambda: (os.listdir(), dict(os.environ)))  # noqa: PTH208
    for files, seen in ray.get([look.remote() for _ in range(6)]):
        assert (files, seen["PATH"]) == (["a"], f"/opt/tool:{os.environ['PATH']}")
        assert (seen["ON"], seen["PRICE"]) == (seen["SWARM_NODE"], "5$")


def test_queue():
    queue = Queue(maxsize=2)
    taken = ray.remote(lambda shared: shared.get()).remote(queue)
    queue.put("first")
    assert ray.get(taken) == "first"
    queue.put_nowait_batch([1, 2])
    with pytest.raises(Full):
        queue.put(3, timeout=0.05)
    assert (queue.full(), queue.get_nowait(), queue.get_nowait_batch(1)) == (True, 1, [2])
    with pytest.raises(Empty):
        queue.get_nowait()
    queue.shutdown()


def test_a_placement_group_reserves_and_pins():
    group = ray.util.placement_group(
        [{"CPU": 2}, {"CPU": 1, "GPU": 1}], strategy="STRICT_SPREAD", name="pair"
    )

    def inside(index):
        return PlacementGroupSchedulingStrategy(group, placement_group_bundle_index=index)

    @ray.remote
    def where():
        return ray.get_runtime_context().get_node_id(), ray.util.get_current_placement_group()

    found = ray.get([where.options(scheduling_strategy=inside(index)).remote() for index in (0, 1)])
    table = ray.util.placement_group_table(ray.util.get_placement_group("pair"))
    assert found == [(table["bundles_to_node_id"][index], group) for index in (0, 1)]
    assert (table["state"], len(set(found)), ray.get(group.ready())) == ("CREATED", 2, group)
    assert ray.available_resources().get("CPU", 0) <= 1
    with pytest.raises(ValueError, match="cannot fit"):
        where.options(num_cpus=2, scheduling_strategy=inside(1)).remote()
    member = Counter.options(num_cpus=2, scheduling_strategy=inside(-1)).remote()
    assert ray.get(member.add.remote()) == 1
    waiting = ray.util.placement_group([{"CPU": 2}])
    assert not waiting.wait(0.5)
    ray.util.remove_placement_group(group)
    assert waiting.wait(60)
    assert ray.util.placement_group_table(group)["state"] == "REMOVED"
    with pytest.raises(exceptions.RayActorError):
        ray.get(member.add.remote())


@ray.remote
def span(seconds=0.3):
    start = time.time()
    time.sleep(seconds)
    return start, time.time()


def most_at_once(spans):
    return max(sum(start <= moment < end for start, end in spans) for moment, _ in spans)


def test_fractions_of_resources_are_shared():
    node = NodeAffinitySchedulingStrategy(ray.nodes()[0]["NodeID"], soft=False)
    half = Counter.options(num_gpus=0.5, resources={"disk": 0.1}, scheduling_strategy=node)
    first, second, third = half.remote(), half.remote(), half.remote()
    ids = [one.__ray_call__.remote(lambda _: ray.get_gpu_ids()) for one in (first, second, third)]
    assert ray.get(ids[:2]) == [[0], [0]]
    assert ray.wait(ids[2:], timeout=0.5)[0] == []
    ray.kill(first)
    assert ray.get(ids[2]) == [0]


def test_a_bundle_limits_its_tasks_whoever_submits_them():
    inside = PlacementGroupSchedulingStrategy(ray.util.placement_group([{"CPU": 1}]), 0, True)
    parent = ray.remote(lambda: ray.get([span.remote(), span.remote()]))  # it gives its CPU to them
    returning = ray.remote(lambda: [span.remote()])
    nested, later = [one.options(scheduling_strategy=inside).remote() for one in (parent, returning)]
    own = [span.options(scheduling_strategy=inside).remote() for _ in range(2)]
    assert most_at_once([*ray.get(nested), *ray.get(own), *ray.get(ray.get(later))]) == 1


def test_room_in_a_bundle_comes_back_however_its_holder_ends():
    group = ray.util.placement_group([{"CPU": 1}, {"CPU": 1}], strategy="PACK")
    inside = {"scheduling_strategy": PlacementGroupSchedulingStrategy(group), "num_cpus": 1}
    first = Counter.options(**inside).remote()
    assert ray.get([echo.options(**inside).remote(number) for number in range(4)]) == [0, 1, 2, 3]
    with pytest.raises(KeyError):
        ray.get(fail.options(**inside).remote(KeyError()))
    endless = [echo.options(**inside).remote(seconds=600) for _ in range(2)]
    for ref in endless:
        ray.cancel(ref)
    second = Counter.options(**inside).remote()
    assert ray.get([first.add.remote(), second.add.remote()]) == [1, 1]
    third = Counter.options(**inside).remote()
    waiting = third.add.remote()
    assert ray.wait([waiting], timeout=1)[0] == []
    ray.kill(first)
    assert ray.get(waiting) == 1
    queued = echo.options(**inside).remote()
    ray.util.remove_placement_group(group)
    with pytest.raises(exceptions.TaskPlacementGroupRemoved):
        ray.get(queued)


def test_the_gpus_of_a_bundle_are_shared_out():
    ledger = Ledger([{"GPU": 2}], [("node", {"CUDA_VISIBLE_DEVICES": "3,5"})])
    given = [
        ledger.acquire(key, {"GPU": share}, (0,))[1] for key, share in zip("abc", (0.5, 1, 0.5), strict=True)
    ]
    assert [one["CUDA_VISIBLE_DEVICES"] for one in given] == ["3", "5", "3"]


# Whole programs

CHILDREN = """
import multiprocessing, subprocess, sys
from concurrent.futures import ProcessPoolExecutor
import ray
from ray._raylet import ObjectRefGenerator

@ray.remote
class Reporter:
    def report(self):
        print("total is 42", end="")

if __name__ == "__main__":
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as pool:
        print(pool.submit(abs, -7).result(), ObjectRefGenerator is ray.ObjectRefGenerator, flush=True)
    subprocess.run([sys.executable, "-c", "import ray.util.queue; print(ray.__name__)"])
    reporter = Reporter.remote()
    ray.get(reporter.report.remote())
"""


@pytest.mark.slow
def test_child_processes_find_the_adapter_and_the_last_words_of_an_actor_are_shown(mesh, tmp_path):
    (tmp_path / "program.py").write_text(CHILDREN)
    environment = clean_environment(SWARM_MESH=mesh.nodes_started.invitation.to_text())
    words = [sys.executable, "-m", "swarm.compat.ray", str(tmp_path / "program.py")]
    ran = subprocess.run(words, env=environment, capture_output=True, text=True, timeout=120, check=False)
    assert (ran.stdout, ran.stderr) == ("7 True\nswarm.compat.ray\n", "Reporter | total is 42\n")


UNCHANGED = """
import pathlib, time
import ray
from ray.util.placement_group import placement_group
import helper

@ray.remote
class Boss:
    def ask(self):
        import ray as again
        return again.__name__, ray.get(helper.inner.remote())

ray.init(runtime_env={"working_dir": "."})
print(ray.get(Boss.remote().ask.remote()), callable(ray.util.placement_group))
group = placement_group([{"CPU": 1}] * 3, strategy="STRICT_SPREAD")
for text in ("said by a task", "do not fit"):  # other processes say them, in their own time
    while text not in pathlib.Path("../stderr").read_text():
        time.sleep(0.05)
print(group.wait(1), ray.util.placement_group_table(group)["state"])
import ray.data
"""
HELPER = """
import ray

@ray.remote
def inner():
    import ray.util.queue
    print("said by a task")
    return ray.util.queue.__name__
"""


def test_an_unchanged_program_runs_on_the_running_mesh(mesh, tmp_path):
    folder, stderr = tmp_path / "program", tmp_path / "stderr"
    folder.mkdir()
    (folder / "program.py").write_text(UNCHANGED)
    (folder / "helper.py").write_text(HELPER)
    environment = clean_environment(SWARM_MESH=mesh.nodes_started.invitation.to_text())
    words = [sys.executable, "-m", "swarm.compat.ray", "program.py"]
    with stderr.open("w") as file:
        pipes = {"stdout": subprocess.PIPE, "stderr": file}
        ran = subprocess.run(words, cwd=folder, env=environment, text=True, timeout=120, check=False, **pipes)
    said = stderr.read_text()
    assert ran.stdout == "('swarm.compat.ray', 'swarm.compat.ray.util.queue') True\nFalse PENDING\n", said
    for text in ("said by a task", "do not fit as STRICT_SPREAD on 2 nodes", "does not support ray.data"):
        assert text in said


def test_the_example_runs_without_a_mesh(tmp_path):
    words = [sys.executable, str(EXAMPLES / "ray_parameter_server.py")]
    environment = clean_environment(SWARM_HOME=str(tmp_path))
    ran = subprocess.run(words, env=environment, capture_output=True, text=True, timeout=120, check=False)
    assert (ran.stdout, ran.stderr, ran.returncode) == ("y = 3.00x + 1.00\n", "", 0)


FILES = """
import pathlib
import swarm.compat.ray as ray

@ray.remote
def read():
    return pathlib.Path("in.txt").read_text()

@ray.remote
class Writer:
    def write(self, text):
        pathlib.Path("out.txt").write_text(text)

ray.init("local")
sent = read.options(runtime_env={"working_dir": "sent"}).remote()
ray.get(Writer.remote().write.remote(ray.get(read.remote()) + ray.get(sent)))
"""


def test_on_a_temporary_node_relative_paths_are_those_of_the_driver(tmp_path):
    (tmp_path / "sent").mkdir()
    (tmp_path / "sent" / "in.txt").write_text(" and sent")
    (tmp_path / "in.txt").write_text("here")
    words = [sys.executable, "-c", FILES]
    subprocess.run(words, cwd=tmp_path, env=clean_environment(), timeout=120, check=True)
    assert (tmp_path / "out.txt").read_text() == "here and sent"


def test_special_methods_are_remote_too_and_handles_can_still_be_copied():
    @ray.remote
    class Table:
        def __setitem__(self, key, value):
            self.key = key

        def __contains__(self, key):
            return key == self.key

        def __deepcopy__(self, memo):
            return self

    table = copy.deepcopy(Table.remote())
    table.__setitem__.remote("a", 1)
    assert ray.get(table.__contains__.remote("a"))
