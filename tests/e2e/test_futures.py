"""Futures, errors, keywords and maps behave as in everyday Python, on a node with one slot."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import dataclasses
import functools
import gc
import itertools
import json
import pickle
import queue
import subprocess
import threading
import time
import traceback
from pathlib import Path
from urllib.error import HTTPError

import pytest
import trio

import swarm
from swarm import aio
from swarm.client.jobs import closing
from swarm.core.errors import ConfigError, ConnectionLost

WAIT_S = 60
SIZES = [10, 200_000]


@pytest.fixture(scope="module")
def mesh():
    with swarm.local(nodes=1, cores=1) as opened:
        yield opened


def reach(mesh):
    return {"mesh": mesh.nodes_started.invitation.to_text(), "home": mesh.nodes_started.homes[0].root}


def until(condition):
    give_up = time.monotonic() + WAIT_S
    while not condition():
        assert time.monotonic() < give_up
        time.sleep(0.01)


@contextlib.contextmanager
def occupied(mesh, folder):
    """Keep the only slot busy."""

    def hold():
        (folder / "began").touch()
        while not (folder / "go").exists():
            time.sleep(0.01)

    future = mesh.submit(hold)
    until((folder / "began").exists)
    try:
        yield future
    finally:
        (folder / "go").touch()


def are_cancelled(mesh, *futures):
    """Whether the leader has ended them."""
    try:
        return all("cancelled" in mesh.info(future)["error"] for future in futures)
    except swarm.SwarmError:  # they have not arrived
        return False


# The standard library


def test_wait_and_as_completed_mix_them_with_other_futures(mesh, tmp_path):
    other = concurrent.futures.Future()
    with occupied(mesh, tmp_path) as busy:
        bad, dropped = mesh.submit(divmod, 1, 0), mesh.submit(abs, 1)
        assert isinstance(bad, concurrent.futures.Future)
        assert busy.running()
        assert not concurrent.futures.wait([busy, bad, dropped, other], 0.01).done
        dropped.cancel()
        assert concurrent.futures.wait([busy, dropped], WAIT_S, "FIRST_COMPLETED").done == {dropped}
    assert bad in concurrent.futures.wait([bad, other], WAIT_S, "FIRST_EXCEPTION").done
    assert isinstance(bad.exception(), ZeroDivisionError)
    other.set_result(0)
    everything = {busy, bad, dropped, other, mesh.submit(abs, 1)}
    assert set(concurrent.futures.as_completed(everything, WAIT_S)) == everything
    assert not busy.running()
    with pytest.raises(concurrent.futures.CancelledError):
        dropped.result()
    with pytest.raises(concurrent.futures.InvalidStateError):
        busy.set_result(1)


@pytest.mark.parametrize("size", SIZES)
def test_asyncio(mesh, size):
    done = mesh.submit(bytes, size)
    swarm.wait([done])

    async def main():
        loop = asyncio.get_running_loop()
        with pytest.raises(ZeroDivisionError):
            await mesh.submit(divmod, 1, 0)
        wrapped = asyncio.wrap_future(mesh.submit(bytes, size))
        return await asyncio.gather(
            done, mesh.submit(bytes, size), wrapped, loop.run_in_executor(mesh, bytes, size)
        )

    assert asyncio.run(main()) == [bytes(size)] * 4


def test_a_result_that_cannot_be_loaded_is_raised_under_asyncio(mesh):
    class Broken:
        def __reduce__(self):
            return int, ("x",)

    async def main():
        await asyncio.wait_for(mesh.submit(Broken), WAIT_S)

    with pytest.raises(ValueError, match="invalid literal"):
        asyncio.run(main())


@pytest.mark.parametrize("size", SIZES)
def test_trio(mesh, size):
    async def main():
        async with aio.connect(**reach(mesh)) as other:
            unread = other.submit(bytes, size)
            found = [await mesh.submit(bytes, size), await other.submit(bytes, size)]
        return [*found, await unread]

    assert trio.run(main) == [bytes(size)] * 3


# Callbacks


@pytest.mark.parametrize("size", SIZES)
def test_callbacks_of_dropped_futures_may_wait_and_have_run_at_the_end(mesh, size):
    heard = []
    with swarm.connect(**reach(mesh)) as session:
        first, later = session.submit(time.sleep, 0.1), session.submit(bytes, size)
        first.add_done_callback(lambda _: heard.append(later.result()))
        for _ in range(5):
            session.submit(bytes, size).add_done_callback(lambda future: heard.append(future.result()))
        gc.collect()
    assert heard == [bytes(size)] * 6


def test_a_callback_that_blocks_holds_up_no_result(mesh, tmp_path):
    go, threads = threading.Event(), queue.SimpleQueue()
    with occupied(mesh, tmp_path) as busy:
        busy.add_done_callback(lambda _: (threads.put(threading.current_thread().name), go.wait(WAIT_S)))
    assert threads.get(timeout=WAIT_S) == "swarm callbacks"
    assert mesh.submit(abs, -1).result(WAIT_S) == 1
    go.set()


# Large results


def test_a_large_result_that_is_done_needs_no_timeout(mesh):
    future = mesh.submit(bytes, 200_000)
    swarm.wait([future])
    assert future.result(timeout=0) == bytes(200_000)


def test_results_outlive_their_session_up_to_a_bound(mesh, monkeypatch):
    monkeypatch.setattr(closing, "KEPT_BYTES_MAX", 3_000_000)
    with swarm.connect(**reach(mesh)) as session:
        huge, *others = session.map(bytes, [4_000_000, *SIZES, 2_000_000])
    assert [len(future.result()) for future in others] == [*SIZES, 2_000_000]
    with pytest.raises(ConnectionLost, match="before closing"):
        huge.result()


# Cancelling


def test_cancelled_tasks_do_not_run(mesh, tmp_path):
    with occupied(mesh, tmp_path):
        futures = mesh.options(retries=2).map(lambda n: (tmp_path / f"ran-{n}").touch(), range(1500))
        assert all([future.cancel() for future in futures])
        sent = [future for future in futures if future.index >= 0]
        until(lambda: are_cancelled(mesh, sent[0], sent[-1], futures[-1]))
    assert mesh.submit(abs, -1).result(WAIT_S) == 1
    assert not list(tmp_path.glob("ran-*"))


def test_a_running_task_that_is_cancelled_frees_its_slot(mesh, tmp_path):
    with occupied(mesh, tmp_path) as busy:
        assert busy.cancel()
        assert mesh.submit(abs, -1).result(WAIT_S) == 1
        assert isinstance(mesh.submit(str, busy).exception(WAIT_S), swarm.TaskCancelled)


def test_a_cancelled_task_goes_on_while_another_needs_it(mesh, tmp_path):
    with occupied(mesh, tmp_path):
        needed, unneeded = mesh.submit(abs, -1), mesh.submit(abs, -2)
        kept, dropped = mesh.submit(str, needed), mesh.submit(str, unneeded)
        needed.cancel()
        unneeded.cancel()
        marker = mesh.submit(abs, 0)
        marker.cancel()
        until(lambda: are_cancelled(mesh, marker))
        assert not are_cancelled(mesh, unneeded)
        dropped.cancel()
        until(lambda: are_cancelled(mesh, unneeded, dropped))
    assert kept.result(WAIT_S) == "1"


# Errors


@dataclasses.dataclass(frozen=True)
class Frozen(Exception):
    code: int


def raising(error):
    def fail():
        raise error()

    return fail


def test_an_error_has_its_own_class_and_attributes(mesh):
    class Refusal(Exception):
        def __init__(self, code, reason):
            super().__init__(f"{code} {reason}")
            self.code = code

    cases = [
        (lambda: {}["x"], KeyError, "args", ("x",)),
        (lambda: Path("/no/such").stat(), FileNotFoundError, "filename", "/no/such"),
        (lambda: str(b"\xff", "utf-8"), UnicodeDecodeError, "object", b"\xff"),
        (lambda: json.loads("{"), json.JSONDecodeError, "pos", 1),
        (
            lambda: subprocess.run("exit 3", shell=True, check=True),
            subprocess.CalledProcessError,
            "returncode",
            3,
        ),
        (lambda: json.loads("\n" * 100_000), json.JSONDecodeError, "lineno", 100_001),
        (lambda: str(bytes(100_000) + b"\xff", "utf-8"), UnicodeDecodeError, "start", 100_000),
        (
            lambda: subprocess.check_output("seq 20000; exit 3", shell=True),
            subprocess.CalledProcessError,
            "returncode",
            3,
        ),
        (raising(lambda: HTTPError("url", 404, "gone", {}, None)), HTTPError, "code", 404),
        (raising(lambda: Refusal(404, "gone")), Refusal, "code", 404),
        (raising(lambda: Frozen(7)), Frozen, "task", "fail"),
        (raising(lambda: ExceptionGroup("all", [KeyError()])), ExceptionGroup, "message", "all"),
        (raising(lambda: ValueError("x" * 100_000)), ValueError, "task", "fail"),
        (raising(lambda: LookupError(threading.Lock())), LookupError, "task", "fail"),
        (raising(RecursionError), RecursionError, "task", "fail"),
        (raising(lambda: Exception(1, 2)), Exception, "args", (1, 2)),
    ]
    for function, kind, attribute, value in cases:
        with pytest.raises(kind) as caught:
            mesh.submit(function).result(WAIT_S)
        assert isinstance(caught.value, swarm.TaskFailed)
        assert getattr(caught.value, attribute) == value
        assert "Traceback" in str(caught.value)
        assert type(caught.value.__cause__) is kind
        assert "Traceback" in "".join(traceback.format_exception(caught.value))
        if kind is HTTPError:  # it is also a response, which Python wants closed
            caught.value.close()


@pytest.mark.parametrize("kind", [StopIteration, SystemExit, KeyboardInterrupt, swarm.TaskCancelled])
def test_an_error_that_would_steer_the_caller_is_only_the_cause(mesh, kind):
    error = mesh.submit(raising(kind)).exception(WAIT_S)
    assert isinstance(error, swarm.TaskFailed)
    assert not isinstance(error, kind)


def test_the_class_of_an_error_passes_through_dependents_nested_tasks_and_pickles(mesh):
    def outer():
        with swarm.connect() as inner:
            return inner.submit(divmod, 1, 0).result()

    errors = [
        mesh.submit(str, mesh.submit(divmod, 1, 0)).exception(WAIT_S),
        mesh.submit(outer).exception(WAIT_S),
    ]
    for error in [*errors, pickle.loads(pickle.dumps(errors[0]))]:
        assert isinstance(error, ZeroDivisionError)
        assert isinstance(error, swarm.TaskFailed)


# Arguments


@pytest.mark.parametrize("size", SIZES)
def test_an_object_inside_two_arguments_stays_one(mesh, size):
    class Optimizer:
        def __init__(self, weights):
            self.weights = weights

    def train(model, optimizer, read, *, other, bonus):
        optimizer.weights[0] += 1
        return model["weights"][0], read()[0], other[0], bonus[0]

    weights = [0] * size
    for bonus in (7, mesh.put(7)):
        arguments = {"weights": weights}, Optimizer(weights), lambda: weights
        future = mesh.submit(train, *arguments, other=list(weights), bonus=[bonus, weights])
        assert future.result(WAIT_S) == (1, 1, 0, 7)


# Keywords


def test_no_keyword_vanishes(mesh):
    def export(rows, name="untitled", *, retries=0):
        return name, retries

    @functools.wraps(export)
    def wrapped(*args, **kwargs):
        return export(*args, **kwargs)

    class Exporter:
        def __call__(self, rows, name, retries):
            return name, retries

    for function in (export, wrapped, Exporter(), functools.partial(export, retries=1), swarm.remote(export)):
        futures = [
            mesh.submit(function, [], name="march", retries=3),
            *mesh.map(function, [[]], name="march", retries=3),
        ]
        assert mesh.gather(futures, WAIT_S) == [("march", 3)] * 2
    assert mesh.submit(swarm.task(export, [], name="march")).result(WAIT_S) == ("march", 0)
    filled = mesh.submit(export, [], "april", name="label")
    assert (filled.result(WAIT_S), repr(filled)) == (("april", 0), "<Future 'label' done>")


def test_options_pass_on_every_keyword(mesh):
    chosen = mesh.options(name="label").options(retries=1)
    future = chosen.submit(dict, name="x", cpus=99, function=1)
    assert (future.result(WAIT_S), repr(future)) == (
        {"name": "x", "cpus": 99, "function": 1},
        "<Future 'label' done>",
    )
    assert mesh.gather(chosen.map(dict, [{}], memory=2), WAIT_S) == [{"memory": 2}]
    assert list(chosen.imap(dict, [{}], memory=2)) == [{"memory": 2}]
    with pytest.raises(ConfigError, match="unknown option 'retry'"):
        mesh.options(retry=1)
    with pytest.raises(ConfigError, match="unknown option 'retry'"):
        mesh.map(abs, [1], retry=1)


# Lazy input


def test_map_works_while_its_input_is_produced(mesh, tmp_path):
    def paths():
        yield tmp_path / "first"
        until((tmp_path / "first").exists)
        yield tmp_path / "second"

    assert mesh.gather(mesh.map(lambda path: path.touch(), paths()), WAIT_S) == [None, None]


def test_imap_takes_endless_input_a_little_ahead(mesh):
    numbers = itertools.count()
    with contextlib.closing(mesh.imap(pow, numbers, itertools.repeat(2), in_flight=5)) as squares:
        assert list(itertools.islice(squares, 50)) == [number**2 for number in range(50)]
    assert next(numbers) <= 55
    assert sorted(mesh.imap(abs, range(-100, 0), ordered=False)) == list(range(1, 101))
    assert list(mesh.imap(abs, [])) == []
    with pytest.raises(ConfigError, match="in_flight"):
        mesh.imap(abs, [], in_flight=0)


def test_imap_yields_what_came_before_an_error(mesh):
    for results in (mesh.imap(lambda n: 6 // n, [3, 2, 0]), mesh.imap(abs, (6 // n for n in [3, 2, 0]))):
        assert [next(results), next(results)] == [2, 3]
        with pytest.raises(ZeroDivisionError):
            next(results)


def test_imap_under_trio(mesh):
    async def numbers():
        for number in range(40):
            yield number

    async def main():
        async with aio.connect(**reach(mesh)) as other, contextlib.aclosing(numbers()) as source:
            return [square async for square in other.imap(pow, source, itertools.repeat(2))]

    assert trio.run(main) == [number**2 for number in range(40)]
