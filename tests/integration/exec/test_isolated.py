"""Isolated executors: what is private is hidden, and what ordinary tasks do still works."""

from __future__ import annotations

import errno
import itertools
import os
import signal
import socket
import sys
import tempfile
from pathlib import Path

import pytest

from swarm.exec.isolation import landlock, namespaces
from swarm.exec.isolation.limits import ISOLATED, Limits
from swarm.exec.isolation.sandbox import refusal
from tests.integration.exec.executor_harness import Harness, run_with_pool

pytestmark = pytest.mark.skipif(bool(refusal()), reason=refusal() or "it can")
BUBBLEWRAP = refusal(with_bubblewrap=True)


@pytest.fixture(autouse=True, params=["landlock", "namespaces"])
def means(request, monkeypatch):
    if request.param == "namespaces":
        if reason := namespaces.refusal():
            pytest.skip(reason)
        monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[2] / "no_landlock"), prepend=":")
    return request.param


def look(places: list[str]) -> list[str]:
    """Return what can be read or listed."""
    found = []
    for place in places:
        try:
            if os.path.isdir(place):  # noqa: PTH112 - functions of tests travel without this module's imports
                os.listdir(place)  # noqa: PTH208 - as above
            else:
                with open(place, "rb"):  # noqa: PTH123 - as above
                    pass
            found.append(place)
        except OSError:
            continue
    return found


def test_what_is_private_is_hidden(tmp_path: Path, means: str) -> None:
    secret = tmp_path / "secret"
    secret.write_text("key")

    def reach_out() -> str:
        try:
            os.kill(os.getppid(), signal.SIGCONT)
        except PermissionError:
            return "no"
        return "yes"

    terminal = os.openpty()

    async def test(h: Harness) -> None:
        node = f"/proc/{os.getpid()}"
        places = [
            str(secret),
            str(tmp_path),
            str(Path.home()),
            tempfile.gettempdir(),
            os.ttyname(terminal[1]),
        ]
        places += [f"{node}/mem", f"{node}/root{secret}", f"{node}/cwd"]
        if (
            os.geteuid() != 0 or means == "namespaces"
        ):  # Landlock lets root read what others were started with
            places.append(f"{node}/environ")
        places += ["/etc/passwd", "/usr"]
        assert await h.value(h.call(look, places)) == ["/etc/passwd", "/usr"]
        assert await h.value(h.program(["sh", "-c", f"cat {secret} 2>&1 || true"])) != b"key"
        assert await h.value(h.call(reach_out)) == (
            "no" if means == "landlock" and landlock.version() >= 6 else "yes"
        )

    run_with_pool(tmp_path, test, limits=Limits(sandbox=ISOLATED, private=str(tmp_path / "home")))
    for descriptor in terminal:
        os.close(descriptor)


def test_no_program_that_serves_the_user_is_reached(tmp_path: Path, means: str) -> None:
    """A session bus, an agent with keys or Docker would do for a task what they do for the user."""
    has_sockets = means == "landlock" and landlock.version() >= landlock.GUARDS_SOCKETS

    def send(name: str, kind: int, is_own: bool = False) -> int | None:
        import socket

        try:
            with socket.socket(socket.AF_UNIX, kind) as own, socket.socket(socket.AF_UNIX, kind) as link:
                if is_own:
                    own.bind(name)
                    own.listen()
                link.sendto(b"x", name) if kind == socket.SOCK_DGRAM else link.connect(name)
        except OSError as error:
            return error.errno
        return 0

    async def test(h: Harness) -> None:
        with tempfile.TemporaryDirectory(dir="/dev/shm") as writable:
            places = {tmp_path: errno.EACCES, writable: errno.EACCES, f"\0{writable}": errno.EPERM}
            for place, kind in itertools.product(places, (socket.SOCK_STREAM, socket.SOCK_DGRAM)):
                with socket.socket(socket.AF_UNIX, kind) as serving:
                    serving.bind(name := f"{place}/{kind:d}")
                    if kind == socket.SOCK_STREAM:
                        serving.listen()
                    assert send(name, kind) == 0
                    code = places[place] if has_sockets else errno.EAFNOSUPPORT
                    assert await h.value(h.call(send, name, kind)) == code
                    source = f"from socket import *; socket(AF_UNIX, {kind:d}).connect({name!r})"
                    failure = await h.failure(h.program([sys.executable, "-c", source]))
                    assert f"[Errno {code}]" in str(failure)
            for name in ("own", f"\0{writable}/own"):
                code = await h.value(h.call(send, name, socket.SOCK_STREAM, True))
                assert code == (0 if has_sockets else errno.EAFNOSUPPORT)

    run_with_pool(tmp_path, test, limits=Limits(sandbox=ISOLATED))


def test_a_program_has_a_fork_server_and_a_manager_however_long_its_paths_are(tmp_path: Path) -> None:
    source = (
        "import multiprocessing as m\nwith m.get_context('forkserver').Manager() as m: print(m.list([3]))"
    )

    async def test(h: Harness) -> None:
        assert await h.value(h.program([sys.executable, "-c", source])) == b"[3]\n"

    (home := tmp_path / ("long" * 20)).mkdir()
    run_with_pool(home, test, limits=Limits(sandbox=ISOLATED))


@pytest.mark.parametrize(
    "bubblewrap",
    [False, pytest.param(True, marks=pytest.mark.skipif(bool(BUBBLEWRAP), reason=BUBBLEWRAP or "it can"))],
)
def test_ordinary_work_goes_on(tmp_path: Path, bubblewrap: bool) -> None:
    def work() -> list[object]:
        import multiprocessing
        import socket
        import subprocess

        numbers = []
        for method in ("spawn", "forkserver"):
            with multiprocessing.get_context(method).Pool(2) as pool:
                numbers += pool.map(abs, [-1, -2])
        with multiprocessing.get_context("fork").Manager() as manager:
            numbers += manager.list([3])
        with tempfile.TemporaryFile() as file:
            file.write(b"x")
        socket.getaddrinfo("localhost", 80)
        return [numbers, subprocess.run(["echo", "hello"], capture_output=True, check=True).stdout]

    async def test(h: Harness) -> None:
        assert await h.value(h.call(work)) == [[1, 2, 1, 2, 3], b"hello\n"]
        output = await h.value(h.call(bytes, 200_000))
        assert output == bytes(200_000), "a large result becomes a file of the store"

    run_with_pool(tmp_path, test, limits=Limits(sandbox=ISOLATED, bubblewrap=bubblewrap))


def test_a_home_inside_a_readable_folder_and_behind_a_link_is_hidden(tmp_path, monkeypatch):
    (tmp_path / "opt/home").mkdir(parents=True)
    (tmp_path / "link").symlink_to("opt/../opt/home")
    home, tool = tmp_path / "link", tmp_path / "opt/tool"
    tool.write_text("tool")
    monkeypatch.setenv("PYTHONPATH", f"{tool.parent}:/", prepend=":")

    async def test(h):
        hidden = [home / "mesh", tmp_path / "opt/home/mesh", tmp_path / "beside"]
        for path in hidden:
            path.write_text("written after the executor has started")
        assert await h.value(h.call(look, [*map(str, [*hidden, home, tool])])) == [str(tool)]
        line = (
            f"for f in {tool} {home}/new own; do (echo x >$f) 2>/dev/null && echo $f; done | cat /dev/stdin"
        )
        assert await h.value(h.program(["sh", "-c", line])) == b"own\n"
        assert await h.value(h.program(["head", "-c", "300000", "/dev/zero"])) == bytes(300_000)

    run_with_pool(home, test, limits=Limits(sandbox=ISOLATED, private=str(home)))


@pytest.mark.parametrize("means", ["namespaces"], indirect=True)
def test_no_capability_is_left_to_undo_the_mounts(tmp_path):
    async def test(h):
        line = "grep -h CapPrm /proc/self/status /proc/$PPID/status"
        assert (await h.value(h.program(["sh", "-c", line]))).split() == [b"CapPrm:", b"0" * 16] * 2

    run_with_pool(tmp_path, test, limits=Limits(sandbox=ISOLATED))
