"""What swarm does differently for macOS, as far as Linux can imitate it."""

import errno
import os
import signal
import types
from pathlib import Path

import pytest
import trio

import swarm
from swarm.client.connection import wake_lock
from swarm.net import dial
from swarm.net.security.keys import ALPN_SWARM, MeshKeys
from tests.integration.exec.executor_harness import run_with_pool
from tests.mesh_processes import is_running, wait_for

pytestmark = pytest.mark.slow

# Only the modules that fork are told that this is a Mac: trio would look for kqueue.
FORKING = """
import sys
class Platform(str):
    __hash__ = str.__hash__
    def __eq__(self, other):
        forks = sys._getframe(1).f_globals.get("__name__", "").endswith((".siblings", "runtime.forkserver"))
        return other == ("darwin" if forks else "linux")
sys.platform = Platform("linux")
"""


@pytest.fixture(scope="module")
def mesh(tmp_path_factory):
    folder = tmp_path_factory.mktemp("mac")
    (folder / "sitecustomize.py").write_text(FORKING)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PYTHONPATH", str(folder), prepend=":")
        with swarm.local(2) as opened:
            yield opened


def test_neither_nodes_nor_executors_are_bare_forks(mesh):
    def bare_forks():
        found, pid = [], "self"
        for _ in ("executor", "fork server", "node"):
            fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
            found.append(bool(int(fields[6]) & 0x40))  # PF_FORKNOEXEC
            pid = fields[1]
        with swarm.connect() as inner:
            return found, inner.submit(abs, -1).result()

    assert mesh.submit(bare_forks).result(120) == ([False] * 3, 1)


def test_the_machine_stays_awake_only_while_tasks_are_left(mesh, tmp_path, monkeypatch):
    said, done = tmp_path / "said", tmp_path / "done"
    (tmp_path / "caffeinate").write_text(f"#!/bin/sh\necho $$ $* >{said}\nexec sleep 200")
    (tmp_path / "caffeinate").chmod(0o755)
    monkeypatch.setattr(wake_lock, "LINGER_S", 0.0)
    monkeypatch.setattr(wake_lock, "IS_MAC", True)
    wait_for(lambda: mesh.engine._wake_lock._needed_at is None)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    waiting = swarm.program(["sh", "-c", f"until [ -e {done} ]; do sleep 0.1; done"])
    future, cancelled = mesh.submit(waiting), mesh.submit(swarm.program(["sleep", "200"]))
    pid, *words = wait_for(lambda: said.exists() and said.read_text().split())
    assert words == ["-i", "-w", str(os.getpid())]
    assert is_running(int(pid))
    mesh.cancel(cancelled)
    done.touch()
    future.result(60)
    wait_for(lambda: not is_running(int(pid)))


def test_a_passed_socket_stays_open_until_its_receipt(tmp_path):
    def held():
        return {os.path.realpath(path) for path in Path("/proc/self/fd").iterdir()}

    async def test(h):
        os.kill(h.pool.server_pid(), signal.SIGSTOP)
        h.pool.spawn_nowait(1)
        passed = os.path.realpath(f"/proc/self/fd/{h.pool._orders[-1][1][0]}")  # noqa: ASYNC240 - no disk
        while h.pool._orders:  # noqa: ASYNC110 - nothing tells
            await trio.sleep(0.01)
        in_flight = held()
        os.kill(h.pool.server_pid(), signal.SIGCONT)
        await h.value(h.call(abs, -1), executor=1)
        assert passed in in_flight - held()

    run_with_pool(tmp_path, test)


def test_a_missing_route_names_the_permission(monkeypatch):
    async def denied(_address):
        raise OSError(errno.EHOSTUNREACH, "No route to host")

    monkeypatch.setattr(dial, "_connect", denied)
    monkeypatch.setattr(dial, "sys", types.SimpleNamespace(platform="darwin"))
    context = MeshKeys(bytes(32)).client_credentials().client_context(ALPN_SWARM)
    with pytest.raises(dial.DialError, match="Local Network"):
        trio.run(dial.open_tls, ("127.0.0.1", 1), context)
