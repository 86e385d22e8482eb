"""Items of a long map of short calls travel as ranges, and each still behaves as a task of its own."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import os
import signal
import time
from collections import Counter
from pathlib import Path

import pytest
import trio

import swarm
from swarm import aio
from swarm.client.jobs.maps import ranges
from swarm.core.errors import AttemptsExhausted, GraphError
from tests.mesh_processes import wait_for

WAIT_S = 120
COUNT = 3000
ODD = 2500


@pytest.fixture(scope="module")
def nodes():
    with swarm.local(nodes=2, cores=1) as opened:
        opened.gather(opened.map(abs, range(50)), WAIT_S)
        yield reach(opened)


@pytest.fixture(autouse=True)
def _short_head(monkeypatch):
    monkeypatch.setattr("swarm.client.submitter.HEAD_COUNT", 100)


@pytest.fixture
def mesh(nodes):
    opened = swarm.connect(**nodes)
    yield opened
    opened.close(cancel=True)


def reach(mesh):
    return {"mesh": mesh.nodes_started.invitation.to_text(), "home": mesh.nodes_started.homes[0].root}


def logged(folder, odd=lambda number: number, numbers=(ODD,)):
    """Return a function that logs its calls, and returns its argument or what `odd` makes of it."""
    path = str(folder / "calls")

    def item(number):
        descriptor = os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT)
        os.write(descriptor, b"%d\n" % number)
        os.close(descriptor)
        return odd(number) if number in numbers else number

    return item


def calls(folder):
    path = folder / "calls"
    return Counter(map(int, path.read_text().split() if path.exists() else []))


def until_there(path):
    path = str(path)

    def wait(number):
        Path(f"{path}-{number}").write_text(str(os.getpid()))
        while not Path(path).exists():
            time.sleep(0.01)
        return number

    return wait


def until(condition):
    wait_for(condition, WAIT_S / 2)


def test_short_calls_run_once_each_in_few_tasks(mesh, tmp_path):
    futures = mesh.map(logged(tmp_path), range(10_000))
    assert mesh.gather(futures, WAIT_S) == list(range(10_000))
    assert calls(tmp_path) == Counter(range(10_000))
    item = next(future for future in reversed(futures) if future.index < 0)
    info = mesh.info(item)
    assert (info["name"], info["state"], info["attempts"]) == ("item", "done", 1)
    assert info["node"] == item.ran[0] != ""
    assert repr(item) == "<Future 'item' done>"
    assert mesh.borrow(mesh.share(item)).result(WAIT_S) == item.result()
    until(lambda: item.job.call_counts() == (10_000, 10_000, 0))
    with mesh.open_job("other") as job, pytest.raises(GraphError, match="another job"):
        job.submit(swarm.task(abs, item))


def test_a_short_map_is_a_task_for_each_item(mesh, monkeypatch):
    monkeypatch.setattr("swarm.client.submitter.HEAD_COUNT", ranges.HEAD_COUNT)
    futures = mesh.map(abs, range(1000))
    mesh.gather(futures, WAIT_S)
    assert len({mesh.info(future)["task"] for future in futures[::50]} - {None}) == 20


def test_every_way_to_wait(mesh):
    called = []
    futures = mesh.map(lambda number: b"%d" % number, iter(range(COUNT)))
    futures[-1].add_done_callback(called.append)
    assert asyncio.run(asyncio.wait_for(futures[-2], WAIT_S)) == b"%d" % (COUNT - 2)
    assert not concurrent.futures.wait(futures[-200:], WAIT_S).not_done
    assert len({future.result() for future in mesh.as_completed(futures, WAIT_S)}) == COUNT
    until(lambda: called == [futures[-1]])


def test_the_trio_face(nodes):
    async def main():
        async with aio.connect(**nodes) as mesh:
            futures = mesh.map(abs, range(COUNT))
            assert await futures[1500] == 1500
            total = mesh.submit(sum, futures[-50:])
        assert await total == sum(range(COUNT - 50, COUNT))
        assert await aio.gather(futures) == list(range(COUNT))

    trio.run(main)


def test_work_goes_on_without_the_program_and_its_futures(nodes, tmp_path):
    with swarm.connect(**nodes) as mesh:
        mesh.map(logged(tmp_path), range(COUNT))
        until(lambda: len(calls(tmp_path)) == COUNT)
        mesh.map(logged(tmp_path), range(COUNT, 2 * COUNT))
    assert calls(tmp_path) == Counter(range(2 * COUNT))


def test_items_are_arguments_wherever_they_are(mesh, tmp_path):
    futures = mesh.map(logged(tmp_path, until_there(tmp_path / "go")), range(8000))
    until((tmp_path / f"go-{ODD}").exists)
    chosen = [*range(ODD - 100, ODD + 100), *range(0, 8000, 50)]
    total = mesh.submit(sum, [futures[number] for number in chosen])
    assert mesh.submit(abs, futures[ODD + 1]).result(WAIT_S) == ODD + 1
    (tmp_path / "go").touch()
    assert total.result(WAIT_S) == sum(chosen)
    assert mesh.gather(futures, WAIT_S) == list(range(8000))
    assert calls(tmp_path) == Counter(range(8000))


@pytest.fixture
def one_node():
    with swarm.local(nodes=1, cores=2) as opened:
        yield opened


@pytest.mark.parametrize("retries", [0, 2])
def test_an_error_keeps_its_type_traceback_and_retries(one_node, tmp_path, retries):
    mesh = one_node  # an item gets one more retry if it is moved to another node

    def lookup(number):
        return {}[number]

    futures = mesh.map(logged(tmp_path, lookup), range(COUNT), retries=retries)
    with pytest.raises(KeyError, match="in lookup") as raised:
        futures[ODD].result(WAIT_S)
    assert raised.value.args == (ODD,)
    assert mesh.info(futures[ODD])["state"] == "failed"
    assert "was not run" in str(mesh.submit(abs, futures.pop(ODD)).exception(WAIT_S))
    assert mesh.gather(futures, WAIT_S) == [*range(ODD), *range(ODD + 1, COUNT)]
    assert calls(tmp_path) == Counter([*range(COUNT), *[ODD] * retries])


def test_large_results_generators_and_odd_arguments(mesh, tmp_path):
    def odd(number):
        return bytes(20_000) if number == 2000 else [0] * 500_000 if number == 2100 else (n for n in range(3))

    futures = mesh.map(logged(tmp_path, odd, (2000, 2100, 2200)), [*range(COUNT - 1), mesh.put(COUNT - 1)])
    values = mesh.gather(futures, WAIT_S)
    assert (values[2000], values[2100], values[2200]) == (bytes(20_000), [0] * 500_000, [0, 1, 2])
    assert list(futures[2200].stream()) == [0, 1, 2]
    assert mesh.submit(len, futures[2100]).result(WAIT_S) == 500_000
    assert calls(tmp_path) == Counter(range(COUNT))


def test_each_call_starts_afresh(mesh, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    seen = []

    def use(items):
        seen.append(0)
        found = (len(seen), list(Path().iterdir()), os.umask(0o777) != 0o777, items)
        if items[0] % 500 == 0:
            Path("left").touch()
        return found

    def rows():
        row = [0]
        for row[0] in range(COUNT):
            yield row

    with mesh.folder_as_now():  # else the later items of a generator would see what the first has saved
        futures = mesh.map(use, rows())
    assert mesh.gather(futures, WAIT_S) == [(1, [], True, [n]) for n in range(COUNT)]


def test_items_that_ask_are_tasks_of_their_own(mesh):
    def ask(number):
        if number % 100:
            return None
        swarm.this_task().note("item %d", number)
        return swarm.this_task().number

    futures = mesh.map(ask, range(COUNT))
    assert len(set(mesh.gather(futures, WAIT_S)[::100])) == COUNT // 100
    until(lambda: mesh.info(futures[ODD])["notes"] == f"item {ODD}")


def test_printing_and_nested_work(nodes, tmp_path, capfd):
    def nest(number):
        print("said", number)
        with swarm.connect() as inner:
            return inner.submit(abs, -number).result()

    with swarm.connect(**nodes, output=True) as mesh:
        assert mesh.gather(mesh.map(logged(tmp_path, nest), range(COUNT)), WAIT_S) == list(range(COUNT))
    assert f"item | said {ODD}\n" in capfd.readouterr().err


def test_items_may_wait_for_each_other(mesh, tmp_path):
    wait, go = until_there(tmp_path / "go"), tmp_path / "go"

    def meet(number):
        return wait(number) if number == ODD else go.touch() or number

    futures = mesh.map(logged(tmp_path, meet, (ODD, ODD + 1)), range(COUNT))
    assert mesh.gather(futures, WAIT_S) == list(range(COUNT))
    assert calls(tmp_path) == Counter(range(COUNT))


@pytest.mark.parametrize("is_needed", [False, True])
def test_a_slow_item_holds_up_no_other_and_can_be_killed(mesh, tmp_path, is_needed):
    futures = mesh.map(logged(tmp_path, until_there(tmp_path / "never")), range(COUNT))
    slow = futures.pop(ODD)
    mesh.gather(futures, WAIT_S)
    until(slow.running)
    note = tmp_path / f"never-{ODD}"
    pid = wait_for(lambda: note.exists() and note.read_text(), WAIT_S / 2)  # a node may have it, not begun
    if is_needed:
        after = mesh.submit(abs, slow)
        mesh.cancel(slow)
    else:
        assert slow.cancel()
        after = mesh.submit(abs, slow)
    assert isinstance(after.exception(WAIT_S), swarm.TaskCancelled)
    until(lambda: not Path("/proc", pid).exists())
    assert calls(tmp_path) == Counter(range(COUNT))


def test_cancelled_items_behind_slow_ones_do_not_run(mesh, tmp_path, monkeypatch):
    slow, lease_ends, pack = (ODD, ODD + 1), [0.0], ranges.pack

    def note_lease(fields):
        if len(fields) == 3:
            lease_ends.append(fields[1] + fields[2])
        return pack(fields)

    monkeypatch.setattr(ranges, "pack", note_lease)
    futures = mesh.map(logged(tmp_path, until_there(tmp_path / "go"), slow), range(8000))
    until(lambda: all([(tmp_path / f"go-{number}").exists() for number in slow]))
    before = calls(tmp_path)
    cancelled = [n for n in range(1, 8000, 7) if n not in before and futures[n].cancel()]
    lease_end = max(lease_ends)
    until(lambda: not futures[0].job.table.cancelled and time.time() > lease_end)
    time.sleep(1.0)  # for the leader's word to the nodes
    (tmp_path / "go").touch()
    mesh.wait(futures, WAIT_S)
    assert calls(tmp_path) == Counter(set(range(8000)).difference(cancelled))


def test_equal_results_are_separate_arguments(mesh):
    def extend(first, second, again):
        first.append(1)
        return second, again

    futures = mesh.map(lambda _: [], range(COUNT))
    mesh.gather(futures, WAIT_S)
    first, second = futures[-10:-8]
    assert mesh.submit(extend, first, second, first).result(WAIT_S) == ([], [1])


def test_a_queued_range_keeps_back_no_later_task(mesh, tmp_path, monkeypatch):
    monkeypatch.setattr(ranges, "REPORT_WAIT_S", 0.0)

    def rows():
        yield from range(1000)
        mesh.submit(abs, 0).result(WAIT_S)
        until(lambda: len(calls(tmp_path)) == 1000)
        hogs.extend([mesh.submit(until_there(tmp_path / "never"), number) for number in range(2)])
        until(lambda: len(list(tmp_path.glob("never-*"))) == 2)
        yield from range(1000, 1200)

    hogs = []
    futures = mesh.map(logged(tmp_path), rows())
    total = mesh.submit(sum, futures[1000:])
    until(lambda: not total.job.builder.pending.tasks)
    for hog in hogs:
        mesh.cancel(hog)
    assert total.result(WAIT_S) == sum(range(1000, 1200))
    assert calls(tmp_path) == Counter(range(1200))


def test_every_item_has_a_task_number_of_its_own(nodes, tmp_path):
    with swarm.connect(**nodes) as mesh:
        futures = mesh.map(logged(tmp_path), range(COUNT))
        early = [future.task for future in futures[::100]]
        assert mesh.gather(futures, WAIT_S) == list(range(COUNT))
    numbers = [future.task for future in futures]
    assert len(set(numbers)) == COUNT
    assert min(numbers) >= 0
    assert numbers[::100] == early
    assert calls(tmp_path) == Counter(range(COUNT))


def test_a_crash_fails_only_its_item(mesh, tmp_path):
    futures = mesh.map(logged(tmp_path, lambda _: os.kill(os.getpid(), signal.SIGKILL)), range(COUNT))
    assert isinstance(futures.pop(ODD).exception(WAIT_S), AttemptsExhausted)
    assert mesh.gather(futures, WAIT_S) == [*range(ODD), *range(ODD + 1, COUNT)]


def test_an_error_of_the_program_cancels_the_items(nodes, tmp_path):
    with contextlib.suppress(KeyError), swarm.connect(**nodes) as mesh:
        futures = mesh.map(until_there(tmp_path / "never"), range(COUNT))
        raise KeyError
    assert all([future.cancelled() for future in futures])


def test_a_killed_leader_loses_no_item(tmp_path):
    with swarm.local(nodes=3, cores=1) as mesh:
        futures = mesh.map(logged(tmp_path, until_there(tmp_path / "go")), range(10_000))
        until((tmp_path / f"go-{ODD}").exists)
        leader = mesh.status()["leader"]
        os.kill(next(one["pid"] for one in mesh.nodes_started.ready if one["name"] == leader), signal.SIGKILL)
        (tmp_path / "go").touch()
        assert mesh.gather(futures, 2 * WAIT_S) == list(range(10_000))


def test_ranges_count_the_slots_of_present_nodes():
    rows = [{"state": state, "slots": 2.0} for state in ("alive", "suspect", "dead")]
    assert ranges.slots_for_ranges(rows) == 4
