"""From the leader's request for a running command to the end of its race, on real executors."""

import sys
import time

import pytest
import trio

from swarm.exec.ipc.environment import Attachment, Description
from swarm.wire.codec import pack
from swarm.wire.messages import KIND_PROGRAM
from swarm.wire.orders import Assignment
from swarm.workspace.manifest import Header, Manifest
from swarm.workspace.packs import pack_start
from tests.integration.exec.core_harness import JOB, core_on_pool
from tests.worker_audit import check_worker

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs the tracer")
FIRST = (JOB, 0, 1)
SPIN = "awk 'BEGIN { while (1); }'"


def command(script, task=0, attempt=1):
    payload = pack({"argv": ["sh", "-c", script], "created": 0})
    # Only a command in a workspace is traced.
    files = Attachment(files=pack_start(Manifest(Header(), {}, {}).packed()))
    environment = files.packed_with(Description({}, b"", [], [], b"w" * 16, True).packed())
    return Assignment(
        JOB, task, attempt, KIND_PROGRAM, f"task {task}", None, payload, [], 1, 1.0, 0, 60.0, 0, environment
    )


def until(flag):
    return f"{SPIN} & until [ -e {flag} ]; do sleep 0.02; done; kill $!"


async def withdraw_when_computing(h, script, may_race=True):
    h.assign([command(script)])
    await h.wait(lambda: bool(h.core.cpu_shares))
    assert 0 < h.core.cpu_shares[0][3] <= 1
    h.core.withdraw([FIRST], may_race, time.monotonic())
    h.turn()


async def check_that_the_executor_goes_on(h, tmp_path):
    pids = dict(h.pids)
    h.assign([command(f"echo > {tmp_path}/next", task=1)])
    await h.wait_ended(1)
    check_worker(h.core)
    assert (h.completions[1].failure, (tmp_path / "next").exists()) == (None, True)
    assert (list(h.completions), len(h.core.attempts), h.exits, h.pids) == ([1], 0, [], pids)


def test_a_command_that_has_had_an_effect_stays(tmp_path):
    async def main():
        async with core_on_pool(tmp_path) as h:
            await withdraw_when_computing(h, f"echo > {tmp_path}/log; {until(tmp_path / 'go')}")
            await trio.sleep(0.2)
            (tmp_path / "go").touch()
            await h.wait_ended(1)
            assert (h.returned, h.completions[0].failure) == ([], None)

    trio.run(main)


@pytest.mark.parametrize("end", ["old leader", "cancel", "other work", "report", "job"])
def test_the_loser_stops_and_its_executor_stays(tmp_path, end):
    async def main():
        async with core_on_pool(tmp_path, cpus=1) as h:
            await withdraw_when_computing(h, f"exec {SPIN}", may_race=end != "old leader")
            await h.wait(lambda: h.returned == [FIRST])
            assert (len(h.core.attempts), h.core.inventory()[0]) == (end != "old leader", [])
            if end == "cancel":
                h.core.cancel([FIRST], time.monotonic())
            elif end == "report":
                h.core.lifecycle.end_races()
            elif end == "job":
                h.core.forget_job(JOB, time.monotonic())
            assert len(h.core.attempts) == (end == "other work")
            await check_that_the_executor_goes_on(h, tmp_path)

    trio.run(main)


@pytest.mark.parametrize("last", ["echo > {}/log", "echo text >&2", "exit 3"])
def test_a_withdrawn_command_ends_unreported_at_an_effect_or_a_failure(tmp_path, last):
    async def main():
        async with core_on_pool(tmp_path, cpus=1) as h:
            await withdraw_when_computing(h, f"{until(tmp_path / 'go')}; {last.format(tmp_path)}")
            await h.wait(lambda: h.returned == [FIRST])
            (tmp_path / "go").touch()
            await h.wait(lambda: not len(h.core.attempts))
            assert (h.returned, (tmp_path / "log").exists()) == ([FIRST], False)
            await check_that_the_executor_goes_on(h, tmp_path)

    trio.run(main)


def test_the_result_of_a_withdrawn_command_counts_only_for_a_new_attempt(tmp_path):
    async def main():
        async with core_on_pool(tmp_path, cpus=1) as h:
            await withdraw_when_computing(h, f"{until(tmp_path / 'go')}; echo 42 > answer")
            await h.wait(lambda: h.returned == [FIRST])
            (tmp_path / "go").touch()
            await h.wait(lambda: h.returned == [FIRST] * 2)
            assert not h.completions
            h.assign([command("exit 1", attempt=3)])
            await h.wait_ended(1)
            check_worker(h.core)
            assert (h.completions[0].attempt, b"42\n" in h.completions[0].outputs[0].data) == (3, True)

    trio.run(main)
