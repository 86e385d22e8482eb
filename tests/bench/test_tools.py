"""`swarm rsh`, `mpirun` and `cc` beside OpenSSH and distcc's own daemons, on the same boards in one run.

SWARM_BENCH_SCALE (default 1) scales the bytes, the files and the rounds.
"""

from __future__ import annotations

import os
import shutil
import statistics
import time

import pytest

from swarm.version import is_compiled
from tests.mesh_processes import wait_for
from tests.netns.boards import needs_boards
from tests.netns.tool_boards import ToolBoards, needs

pytestmark = [pytest.mark.bench, needs_boards(), pytest.mark.timeout(900)]

SCALE = float(os.environ.get("SWARM_BENCH_SCALE", "1"))
SSHD = "/usr/sbin/sshd"
SSH = "ssh -F /dev/null -l root -i $HOME/key -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null -q"
EMPTY = "#include <mpi.h>\nint main(int c, char **v) { MPI_Init(&c, &v); return MPI_Finalize(); }\n"
FUNCTION = (
    "double f{0}_{1}(double *v, int n) {{ double s = 0; for (int i = 0; i < n; i++) s += sin(v[i] * {1}); "
)


@pytest.fixture(scope="module")
def boards():
    with ToolBoards(2, cores=1) as made:
        made.start()
        made.sh("ssh-keygen -q -t ed25519 -N '' -f $HOME/key")
        yield made


def serve(boards, board, port, line):
    board.host.spawn("sh", "-ec", line)
    wait_for(lambda: f":{port} " in board.host.run("ss", "-ltn"))


@pytest.fixture(scope="module")
def ssh(boards):
    for board in boards:
        for name in ("key", "key.pub"):
            shutil.copy(boards.client.folder / name, board.host.folder)
        options = (
            f"-o AuthorizedKeysFile=$HOME/key.pub -o StrictModes=no -o ListenAddress={board.host.address}"
        )
        private = "mount -t tmpfs run /run; mkdir /run/sshd"
        serve(boards, board, 22, f"{private}; exec {SSHD} -D -f /dev/null -h $HOME/key {options}")
    return SSH


def compare(boards, capsys, title, ours, theirs):
    """Return the median seconds of two lines of shell, run in turns; two rounds warm up the nodes."""
    seconds = ([], [])
    for _ in range(2 + max(2, round(5 * SCALE))):
        for line, taken in zip((ours, theirs), seconds, strict=True):
            began = time.monotonic()
            boards.sh(line)
            taken.append(time.monotonic() - began)
    own, peer = [statistics.median(taken[2:]) for taken in seconds]
    with capsys.disabled():
        print(f"\n{title}: swarm ({'compiled' if is_compiled() else 'pure'}) {own:.2f} s, peer {peer:.2f} s")
    return own, peer


@needs("ssh", SSHD)
def test_bytes_through_rsh(boards, ssh, capsys):
    size = int(200e6 * SCALE)
    line = f"test $(head -c {size} /dev/zero | {{}} {boards[1].host.address} wc -c) = {size}"
    own, peer = compare(boards, capsys, f"{size // 10**6} MB", line.format("swarm rsh"), line.format(ssh))
    assert peer / own >= 0.4


@needs("ssh", SSHD, "mpicc.openmpi")
def test_an_empty_mpi_program(boards, ssh, capsys, tmp_path):
    (boards.work / "empty.c").write_text(EMPTY)
    boards.sh(f"mpicc.openmpi empty.c -o empty; cp empty {tmp_path}")  # ssh sends no files
    hosts = ",".join(board.host.address for board in boards)
    plain = f'mpirun.openmpi --allow-run-as-root --bind-to none --mca plm_rsh_agent "{ssh}" --host {hosts}'
    own, peer = compare(
        boards, capsys, "mpirun", "swarm mpirun -n 2 ./empty", f"{plain} -wdir / {tmp_path}/empty"
    )
    assert own <= peer + 1.5


@needs("distcc", "make")
def test_a_build(boards, capsys):
    count = int(100 * SCALE)
    (boards.work / "build").mkdir()
    (boards.work / "build/Makefile").write_text("CFLAGS = -O2\nall: $(patsubst %.c,%.o,$(wildcard *.c))\n")
    for number in range(count):
        functions = [FUNCTION.format(number, index) + "return s; }\n" for index in range(40)]
        includes = [f"#include <{name}.h>\n" for name in ("math", "stdio", "stdlib", "string")]
        (boards.work / f"build/f{number}.c").write_text("".join(includes + functions))
    for board in boards:
        options = f"--listen {board.host.address} --allow {boards.client.address} --jobs 2 --nice 0"
        serve(boards, board, 3632, f"exec env -u TMPDIR distccd --daemon --no-detach {options}")
    hosts = " ".join(f"{board.host.address}/2,lzo" for board in boards)
    make = "make -sB -C build -j4"
    theirs = f"DISTCC_FALLBACK=0 DISTCC_PAUSE_TIME_MSEC=20 DISTCC_HOSTS='{hosts}' {make} CC='distcc gcc'"
    own, peer = compare(boards, capsys, f"{count} files", f"DISTCC_FALLBACK=0 swarm cc {make} CC=gcc", theirs)
    assert own <= 1.25 * peer
