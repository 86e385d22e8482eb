"""A fork server keeps in memory what executors need only while there are executors."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest
import trio

from swarm.exec.pool import server_process
from tests.integration.exec.executor_harness import PATIENCE_S, Harness, harness, run_with_pool
from tests.integration.net.mesh_sockets import until

pytestmark = pytest.mark.skipif(not sys.platform.startswith("linux"), reason="reads /proc")

MAIN = "from swarm.exec.runtime.forkserver import main"
PROBE = 'import os; print(os.environ["SWARM_HOME"], end="")'


@pytest.fixture(autouse=True)
def hasty(monkeypatch: pytest.MonkeyPatch) -> None:
    """Have fork servers begin anew after a moment without executors."""
    assert MAIN in server_process._PROGRAM
    haste = "import swarm.exec.runtime.forkserver\nswarm.exec.runtime.forkserver.REST_S = 0.2"
    monkeypatch.setattr(server_process, "_PROGRAM", server_process._PROGRAM.replace(MAIN, f"{haste}\n{MAIN}"))


def is_loaded(pid: int) -> bool:
    """Return whether a fork server has loaded its code, whose first act is to name the process."""
    return Path(f"/proc/{pid}/comm").read_text() == "swarm-fork\n"


def test_it_loads_nothing_before_the_first_executor(tmp_path: Path) -> None:
    async def main() -> None:
        async with harness(tmp_path, executors=0) as h:
            pid = h.pool.server_pid()
            await trio.sleep(0.3)  # in which it would have
            assert not is_loaded(pid)
            h.pool.spawn_nowait(0)
            await h.wait(lambda: 0 in h.ready)
            assert is_loaded(pid)

    trio.run(main)


def test_it_begins_anew_when_executors_are_gone(tmp_path: Path) -> None:
    async def test(h: Harness) -> None:
        pid = h.pool.server_pid()
        for _ in range(2):
            task = h.script(PROBE)
            await h.outputs(task)
            assert h.output[task.handle][1] == b"/the/home", "what it was told at its start is not lost"
            await trio.sleep(0.5)
            assert is_loaded(pid), "an executor that waits for work keeps it as it is"
            h.pool.kill_nowait(0, "not needed")
            await until(lambda: not is_loaded(pid), PATIENCE_S)
            h.pool.spawn_nowait(0)
            await h.wait(lambda: 0 in h.ready)
        assert h.pool.server_pid() == pid
        assert h.pool.statistics()["servers"] == 1

    run_with_pool(tmp_path, test)


def test_it_stays_while_executors_are_held_back(tmp_path: Path) -> None:
    """What was said about that is known to this process only."""

    async def test(h: Harness) -> None:
        h.pool.throttle_nowait(0.5)
        h.pool.kill_nowait(0, "not needed")
        await h.wait(lambda: len(h.exits) == 1)
        await trio.sleep(0.5)
        assert is_loaded(h.pool.server_pid())
        h.pool.throttle_nowait(1.0)
        await until(lambda: not is_loaded(h.pool.server_pid()), PATIENCE_S)

    run_with_pool(tmp_path, test)
