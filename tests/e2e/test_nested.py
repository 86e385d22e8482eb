"""Functions in the mesh that submit tasks themselves and wait for them."""

from __future__ import annotations

import os
import signal
import sys
import time
from pathlib import Path

import pytest

import swarm
from tests.mesh_processes import is_running, wait_for


def fibonacci(number: int) -> int:
    if number < 2:
        return number
    with swarm.connect() as mesh:
        before = mesh.map(fibonacci, [number - 1, number - 2])
        return sum(mesh.gather(before))


@pytest.mark.parametrize("nodes", [1, 2])
def test_a_function_may_wait_for_tasks_of_its_own(nodes: int) -> None:
    with swarm.local(nodes=nodes, cores=2 // nodes) as mesh:
        assert mesh.submit(fibonacci, 10).result(timeout=240) == 55


def begin(folder: str) -> None:
    """Submit a task that runs for long, and wait for it."""

    def stay() -> None:
        (Path(folder) / "child").write_text(str(os.getpid()))
        time.sleep(600)  # until it is killed

    (Path(folder) / "parent").write_text(str(os.getpid()))
    with swarm.connect() as mesh:
        mesh.submit(stay).result()


def lose_session(folder: str) -> str:
    """In its first run, have its session cancelled as a leader does that takes the run for lost."""
    first = Path(folder) / "has run"
    if first.exists():
        return "second run"
    first.touch()
    with swarm.connect() as mesh:
        mesh.submit(int).result()
        future = mesh.submit(time.sleep, 600)
        mesh.call("cancel", {"job": future.job.job})
        return future.result()


def test_a_function_whose_tasks_the_mesh_has_cancelled_runs_again(tmp_path: Path) -> None:
    with swarm.local(nodes=2, cores=2, workspace=False) as mesh:
        assert mesh.submit(lose_session, str(tmp_path)).result(timeout=120) == "second run"


def forever(depth: int) -> object:
    with swarm.connect() as mesh:
        return mesh.submit(forever, depth + 1).result()


def pid_in(path: Path) -> int:
    """Wait until a task has written its process id."""
    wait_for(lambda: path.exists() and path.read_text() != "", what=f"no {path.name}")
    return int(path.read_text())


@pytest.mark.parametrize("end", ["killed", "cancelled"])
def test_what_a_function_submitted_ends_with_it(tmp_path: Path, end: str) -> None:
    with swarm.local(nodes=1, cores=1) as mesh:
        future = mesh.submit(begin, str(tmp_path))
        parent, child = pid_in(tmp_path / "parent"), pid_in(tmp_path / "child")
        if end == "killed":
            os.kill(parent, signal.SIGKILL)
        else:
            mesh.call("cancel", {"job": future.job.job})
        wait_for(lambda: not is_running(child), what="the child runs on")
        mesh.close(cancel=True)  # who was killed runs again


def test_a_recursion_without_end_says_what_to_do(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SWARM_MEMORY", "256M")  # the fewest places for tasks that wait
    with swarm.local(nodes=1, cores=1) as mesh, pytest.raises(swarm.TaskFailed, match="end the recursion"):
        mesh.submit(forever, 0).result(timeout=240)


def nest(depth: int, memory: str | int = 0) -> int:
    if depth == 0:
        return 0
    with swarm.connect() as mesh:
        return 1 + mesh.options(memory=memory).submit(nest, depth - 1, memory).result()


def wait_for_slow_child(_number: int) -> None:
    with swarm.connect() as mesh:
        mesh.options(cpus=4).submit(time.sleep, 0.05).result()  # it leaves its parents time to pile up


def own_idna() -> tuple[bool, str]:
    import idna

    return "trio" in sys.modules, idna.OWNER


def test_a_board_runs_wide_deep_and_large_recursions(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("SWARM_MEMORY", "512M")
    with swarm.local(nodes=1, cores=4) as mesh:
        slow = mesh.map(wait_for_slow_child, range(40))
        assert mesh.gather(slow, timeout=240) == [None] * 40
        assert mesh.submit(nest, 7).result(timeout=240) == 7
        assert mesh.options(memory="300M").submit(nest, 3, "300M").result(timeout=240) == 3
        (tmp_path / "idna.py").write_text("OWNER = 'the task'")  # the preloaded client has its own
        own = mesh.options(environment={"py_modules": [str(tmp_path / "idna.py")]}).submit(own_idna)
        assert own.result(timeout=60) == (True, "the task")
