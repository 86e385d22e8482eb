"""Traced programs get the answers, signals and stops that untraced ones get."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from swarm.exec.isolation.freezing import signal_trees
from tests.mesh_processes import wait_for

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="it needs ptrace")

TRACED = """
import ctypes, errno, os, signal, socket, subprocess, sys, threading, time
from swarm.workspace import opens
from swarm.workspace.tracer import Tracer
from swarm.workspace.tracer_process import fork_server, receive, send

def serve(line):
    def judge(request):
        if request.given.startswith("/moved/"):
            request.redirect(os.path.abspath(request.given[7:]))
        elif request.given == "slow":
            send(line, None)
            tracer.run_blocking(lambda: os.read(pipe, 1))
        elif request.action == opens.NETWORK:
            return -errno.EXDEV if request.reaches_network() else None
        return -errno.EXDEV if request.given == "refused" or request.obstacle() else None
    tracer, pipe = Tracer(judge), os.open("pipe", os.O_RDWR)
    send(line, tracer.attach(receive(line)))
    receive(line)

os.mkfifo("pipe")
pipe, (line, other) = os.open("pipe", os.O_RDWR), socket.socketpair()
opens.allow_tracer(fork_server(serve, other))
os.dup2(line.fileno(), 99)  # the tracer stays through exec and finalization
send(line, os.getpid())
receive(line)
opens.install_filter(range(10))
libc = ctypes.CDLL(None, use_errno=True)
"""
SIGNALS = """
rings = []
signal.signal(signal.SIGALRM, lambda *_: rings.append(1) or signal.setitimer(signal.ITIMER_REAL, 0.0005))
signal.raise_signal(signal.SIGALRM)
for _ in range(300):
    assert libc.close(libc.open(b"a", os.O_CREAT, 0o600)) == libc.close(libc.open(b"/moved/a", 0)) == 0
    assert os.stat("a") == os.stat("/moved/a") and os.access("a", os.R_OK) and "a" in os.listdir()
    assert (libc.mkdir(b"refused", 0o700), ctypes.get_errno()) == (-1, errno.EXDEV)
    os.mkdir("d"), os.rename("a", "d/b"), os.chmod("d/b", 0), os.remove("d/b"), os.rmdir("d")
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGALRM])
assert len(rings) > 1 and os.listdir() == ["pipe"]
"""
CHILDREN = """
os.makedirs(deep := "/".join(["n" * 200] * 3))
script = f"echo 1 > {deep}/a; cat /moved/{deep}/a"
assert subprocess.check_output(script, shell=True, close_fds=False) == b"1\\n"
assert subprocess.call("kill -TRAP $$", shell=True) == -signal.SIGTRAP
child = subprocess.Popen("kill -STOP $$; exit 3", shell=True)
assert os.WIFSTOPPED(os.waitpid(child.pid, os.WUNTRACED)[1])
child.send_signal(signal.SIGCONT)
assert child.wait() == 3
threading.Thread(target=os.execv, args=("/bin/sh", ["sh", "-c", "test -p /moved/pipe"])).start()
signal.pause()
"""
ODD_CALLS = """
assert (libc.open(None, 0), ctypes.get_errno()) == (-1, errno.EFAULT)
assert (libc.open(b"x" * 9000, 0), ctypes.get_errno()) == (-1, errno.ENAMETOOLONG)
assert (libc.ptrace(0, 0, 0, 0), ctypes.get_errno()) == (-1, errno.EXDEV)
assert (libc.socket(socket.AF_INET, socket.SOCK_DGRAM, 0), ctypes.get_errno()) == (-1, errno.EXDEV)
server = socket.socket()
server.bind(("127.0.0.1", 0))
assert socket.socket().connect_ex(server.getsockname()) == errno.EXDEV
assert socket.socket(socket.AF_UNIX).connect_ex("none") == errno.ENOENT
pages = ctypes.create_string_buffer(3 * 4096)
for before_end in range(1, 14):
    ctypes.memmove(at := (ctypes.addressof(pages) + 8192 & ~4095) - before_end, b"/moved/pipe\\0", 12)
    assert libc.access(ctypes.c_void_p(at), 0) == 0
"""
OWN_FILES = """
from swarm.workspace.paths import open_own
assert os.path.exists("/moved/pipe")
try:
    open_own("/moved/pipe", os.O_RDWR)
except FileNotFoundError:
    pass
else:
    raise AssertionError("the tracer has seen the call")
"""
LONG_WAIT = """
threading.Thread(target=os.access, args=("slow", 0)).start()
receive(line)
signal.signal(signal.SIGURG, lambda *_: threading.Thread(target=os.write, args=(pipe, b".")).start())
signal.raise_signal(signal.SIGURG)
"""


@pytest.mark.parametrize("name", ["SIGNALS", "CHILDREN", "ODD_CALLS", "OWN_FILES", "LONG_WAIT"])
def test_a_traced_program_meets_its_own_assertions(tmp_path, name):
    command = [sys.executable, "-c", TRACED + globals()[name]]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False, timeout=120)
    assert (done.returncode, done.stderr) == (0, "")


def test_all_threads_stand_still_with_their_tracer_and_go_on(tmp_path):
    code = """
for _ in range(4):
    threading.Thread(target=time.sleep, args=(600,), daemon=True).start()
while input("."):
    assert os.path.exists("/moved/pipe")
"""
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "bufsize": 0}
    with subprocess.Popen(
        [sys.executable, "-c", TRACED + code], cwd=tmp_path, process_group=0, **pipes
    ) as child:

        def states():
            threads = Path(f"/proc/{child.pid}/task").glob("*/stat")
            return {one.read_text().rpartition(")")[2].split()[0] for one in threads}

        try:
            for _ in range(4):
                assert child.stdout.read(1) == b"."
                signal_trees([child.pid], signal.SIGSTOP, child.pid)
                wait_for(lambda: states() == {"t"})
                signal_trees([child.pid], signal.SIGCONT, child.pid)
                wait_for(lambda: states() == {"S"})
                child.stdin.write(b"more\n")
        finally:
            os.killpg(child.pid, signal.SIGKILL)
