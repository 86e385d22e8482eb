"""A remote shell, reservations, MPI and distcc, with the real tools, on boards that share no folder."""

from __future__ import annotations

import fcntl
import hashlib
import os
import re
import shutil
import signal
import struct
import sys
import termios
from pathlib import Path

import pytest

from tests.mesh_processes import EXAMPLES, agreed_leader, wait_for
from tests.netns.boards import needs_boards
from tests.netns.tool_boards import ToolBoards, needs

pytestmark = [needs_boards(), pytest.mark.slow]
needs_open_mpi = needs("mpicc.openmpi", "mpirun.openmpi")


@pytest.fixture(scope="module")
def mesh():
    with ToolBoards(3) as made:
        made.start()
        yield made


@pytest.fixture
def boards(mesh):
    yield mesh
    shutil.rmtree(mesh.work)
    mesh.work.mkdir()
    for board in mesh:
        for path in (board.host.folder / "bin").iterdir():
            path.unlink()
        if not board.is_running():
            mesh.power_on(board)
    mesh.leader()
    mesh.wait_idle()


# A remote shell


def test_rsh_passes_bytes_errors_and_the_exit_code(boards):
    data = os.urandom(5_000_000)
    with boards.running("swarm rsh n1 'cat; pwd >&2;' exit 7") as process:
        output, errors = process.communicate(data)
    assert hashlib.sha256(output).digest() == hashlib.sha256(data).digest()
    assert (errors.decode(), process.returncode) == (f"{boards[1].host.folder}\n", 7)
    _, errors = boards.sh("swarm rsh attic true", code=255)
    assert re.fullmatch(r"swarm: no node has .* 'attic'; the live nodes are .*\n", errors)


def test_rsh_passes_signals_and_its_command_ends_with_it(boards):
    line = "swarm rsh n0 'trap \"echo caught\" TERM; echo ready; sleep 600; sleep 600'"
    with boards.running(line) as process:
        assert process.stdout.readline() == b"ready\n"
        wait_for(lambda: "sleep" in boards.programs())
        process.terminate()
        assert process.stdout.readline() == b"caught\n"
    boards.wait_idle()  # much sooner than the minute after which the mesh would end it


def test_rsh_gives_a_terminal(boards):
    assert boards.sh("swarm rsh -t n1 wc -c", b"abc")[0].split() == ["abc3"]
    master, slave = os.openpty()
    fcntl.ioctl(master, termios.TIOCSWINSZ, struct.pack("HHHH", 31, 97, 0, 0))
    seen = bytearray()

    def expect(text):
        while text not in seen:
            seen.extend(os.read(master, 4096))

    with boards.running(f"swarm rsh {boards[2].host.address}", stdin=slave, stdout=slave) as process:
        wait_for(lambda: not termios.tcgetattr(slave)[3] & termios.ECHO)
        os.write(master, b"stty size; sleep 600\n")
        expect(b"31 97")
        wait_for(lambda: "sleep" in boards.programs())
        os.write(master, b"\x03")
        wait_for(lambda: "sleep" not in boards.programs())
        os.write(master, b"exit 3\n")
        assert process.wait() == 3
    assert termios.tcgetattr(slave)[3] & termios.ECHO
    os.close(master)
    os.close(slave)


@pytest.mark.gate
@needs("rsync", "git")
def test_rsync_and_git_work_through_rsh(boards):
    boards.sh(
        "git init -q one; cd one; seq 99999 >a; git add a; git -c user.name=a -c user.email=a@b commit -qm a"
    )
    boards.sh("rsync -a -e 'swarm rsh' one n1:")
    boards.sh(f"sh {EXAMPLES}/backup.sh one n1; cmp one/a backup/n1/a")
    boards.sh("GIT_SSH_COMMAND='swarm rsh' GIT_SSH_VARIANT=simple git clone -q n1:one two; cmp one/a two/a")
    assert (boards[1].host.folder / "one/a").read_text().endswith("\n99999\n")


@needs("scp")
def test_scp_works_through_rsh(boards):
    boards.sh("""printf '#!/bin/sh\\nexec swarm rsh "$@"' >rsh; chmod +x rsh; seq 99999 >a""")
    if Path("/usr/lib/openssh/sftp-server").exists() or shutil.which("sftp-server"):
        boards.sh("scp -S ./rsh a n1:copied")
    else:
        assert "use scp -O" in boards.sh("scp -S ./rsh a n1:copied", code=255)[1]
        boards.sh("scp -O -S ./rsh a n1:copied")
    assert (boards[1].host.folder / "copied").read_bytes() == (boards.work / "a").read_bytes()


ECHO = """
import socket, threading
def echo(one):
    with one:
        while data := one.recv(65536):
            one.sendall(data)
server = socket.create_server(("127.0.0.1", 8000))
print(flush=True)
while True:
    threading.Thread(target=echo, args=(server.accept()[0],)).start()
"""

CALL = """
import os, socket, threading
stalled, one = [socket.create_connection(("127.0.0.1", 9000)) for _ in range(2)]
threading.Thread(target=stalled.sendall, args=(bytes(50_000_000),), daemon=True).start()
data = os.urandom(3_000_000)
threading.Thread(target=lambda: (one.sendall(data), one.shutdown(socket.SHUT_WR))).start()
print(one.makefile("rb").read() == data, socket.create_connection(("127.0.0.1", 9001)).recv(1))
"""


@pytest.mark.gate
def test_forward_carries_connections_that_do_not_stall_each_other(boards):
    server = boards[1].host.spawn(boards.client.python, "-c", ECHO)
    try:
        server.stdout.readline()
        with boards.running("swarm forward n1 9000:8000 9001") as process:
            assert process.stdout.readline() == b"Forwarding 127.0.0.1:9000 to localhost:8000 on n1\n"
            assert boards.run(CALL) == "True b''"
            assert b"n1: cannot connect to localhost port 9001" in process.stderr.readline()
            process.send_signal(signal.SIGTERM)
            assert process.wait() == 130
    finally:
        server.kill()


# Reservations

RESERVE = """
import os, threading
from swarm.errors import ConfigError, NoCapacity
from swarm.reservations import reserve

def fails(kind, *args, **kwargs):
    try:
        reserve(*args, **kwargs)
    except kind as error:
        print(error)

def take_all():
    with reserve([{"cpus": 1}] * 6) as held:
        inside.append(held)
        assert held.bundles[0].submitter.submit(abs, -1).result() == len(inside)
        turns.append(inside.pop())

with swarm.connect() as mesh:
    inside, turns = [], []
    threads = [threading.Thread(target=take_all) for _ in range(2)]
    [thread.start() for thread in threads]
    [thread.join() for thread in threads]
    print(len(turns))
    with reserve([{"cpus": 2, "node": "n2"}, {"cpus": 1, "memory": "100M"}]) as held:
        print(held.bundles[0].submitter.submit(os.getenv, "SWARM_NODE").result())
        fails(TimeoutError, 4, timeout=0)
    fails(NoCapacity, 7)
    fails(NoCapacity, [{"cpu": 1}], nodes="n1")
    fails(ConfigError, [{"cpus": "many"}])
"""

ONE_BY_ONE = """
from swarm.reservations import reserve
with swarm.connect():
    print(len({reserve(1, timeout=30).bundles[0].node_id for _ in range(3)}))
"""


def test_two_reservations_of_every_core_take_turns(boards):
    turns, node, late, large, unknown, faulty = boards.run(RESERVE).splitlines()
    assert (turns, node) == ("2", "n2")
    assert late.startswith("4 cores were not free")
    assert large.startswith("7 cores do not fit on the 3 available nodes, which have 6 cores")
    assert unknown.startswith("no available node offers 'cpu'")
    assert "'many'" in faulty


LISTED_EARLY = """
from swarm import reservations

def before_placement(mesh, listed=swarm.Mesh.processes):
    looks.append(mesh)
    return [{**row, "state": "waiting", "node": None} for row in listed(mesh)]

looks, lines = [], []
reservations.LOOK_S, swarm.Mesh.processes = 0.0, before_placement
with swarm.connect():
    reservations.reserve(6, timeout=0, on_wait=lines.append)
    print(len(looks) > 1, len(lines))
    try:
        reservations.reserve(1, timeout=0)
    except TimeoutError:
        print("full")
"""


def test_a_reservation_that_is_listed_before_its_placement_does_not_count_as_waiting(boards):
    assert boards.run(LISTED_EARLY).split() == ["True", "0", "full"]


# MPI

RANKS = r"""
#include <mpi.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
int main(int argc, char **argv) {
    int rank, number = 0, sum;
    char name[32];
    MPI_Init(&argc, &argv);
    MPI_Comm_rank(MPI_COMM_WORLD, &rank);
    if (rank == 0 && scanf("%d", &number) != 1) return 9;
    MPI_Bcast(&number, 1, MPI_INT, 0, MPI_COMM_WORLD);
    MPI_Allreduce(&number, &sum, 1, MPI_INT, MPI_SUM, MPI_COMM_WORLD);
    sprintf(name, "out/%d", rank);
    FILE *file = fopen(name, "w");
    fprintf(file, "%s", getenv("SWARM_NODE"));
    fclose(file);
    MPI_Barrier(MPI_COMM_WORLD);
    if (rank == 0) printf("%d %s\n", sum, argv[1]), fflush(stdout);
    if (argv[1][0] == 'a' && rank == 2) MPI_Abort(MPI_COMM_WORLD, 42);
    if (argv[1][0] == 'a' || (argv[1][0] == 'w' && access(argv[2], F_OK))) sleep(600);
    return MPI_Finalize();
}
"""


def build_ranks(boards, compiler="mpicc.openmpi"):
    (boards.work / "ranks.c").write_text(RANKS)
    boards.sh(f"mkdir out; {compiler} ranks.c -o ranks")


def nodes_of_ranks(boards):
    return [path.read_text() for path in sorted((boards.work / "out").iterdir())]


OPEN_MPI_5 = os.environ.get("SWARM_OPEN_MPI_5", "")
"""The folder of the programs of Open MPI 5, which Debian 12 lacks."""
MPICH_5 = os.environ.get("SWARM_MPICH_5", "")
"""The same for MPICH 5."""


@pytest.mark.parametrize(
    "compiler",
    [
        pytest.param("mpicc.openmpi", marks=needs_open_mpi),
        pytest.param("mpicc.mpich", marks=needs("mpicc.mpich")),
        pytest.param(
            f"OMPI_CC=gcc {OPEN_MPI_5}/mpicc", marks=needs(f"{OPEN_MPI_5 or 'Open MPI 5'}/mpicc"), id="5"
        ),
        pytest.param(
            f"MPICH_CC=gcc {MPICH_5}/mpicc -Wl,-rpath,{MPICH_5}/../lib",
            marks=needs(f"{MPICH_5 or 'MPICH 5'}/mpicc"),
            id="mpich-5",
        ),
    ],
)
def test_mpirun_runs_a_c_program_and_ends_at_abort(boards, compiler):
    if "/" in compiler:
        for board in boards:
            for name in ("mpirun", "prted", "prte", "prterun", "hydra_pmi_proxy"):
                (board.host.folder / "bin" / name).symlink_to(Path(compiler.split()[1]).with_name(name))
    build_ranks(boards, compiler)
    assert boards.sh("swarm mpirun -n 4 ./ranks 'it is $x'", b"5\n")[0] == "20 it is $x\n"
    first, second, third, fourth = nodes_of_ranks(boards)
    assert first == second != third == fourth
    boards.sh("swarm mpirun -np 3 --spread ranks abort", b"1\n", code=42)
    assert sorted(nodes_of_ranks(boards)[:3]) == ["n0", "n1", "n2"]
    boards.sh("swarm mpiexec -hosts n1:1,n0:2 -n 5 ./ranks more", b"1\n")
    assert nodes_of_ranks(boards) == ["n1", "n0", "n0", "n1", "n0"]


LATE = r"""
#include <mpi.h>
#include <stdio.h>
int main(int argc, char **argv) {
    int rank, number = 7, has_message;
    MPI_Init(&argc, &argv);
    MPI_Comm_rank(MPI_COMM_WORLD, &rank);
    MPI_Bcast(&number, 1, MPI_INT, 0, MPI_COMM_WORLD);
    for (double end = MPI_Wtime() + 1; rank == 0 && MPI_Wtime() < end;)
        MPI_Iprobe(1, 0, MPI_COMM_WORLD, &has_message, MPI_STATUS_IGNORE);
    MPI_Finalize();
    printf("%d\n", number);
}
"""


@needs("mpicc.mpich")
@pytest.mark.parametrize("flags", ["", "-fsanitize=address"])
def test_mpich_ends_when_one_rank_communicates_after_another_has_finished(boards, flags):
    (boards.work / "late.c").write_text(LATE)
    boards.sh(f"mpicc.mpich {flags} late.c -o late")
    assert boards.sh("swarm mpirun -n 2 --spread -x ASAN_OPTIONS=detect_leaks=0 late") == ("7\n7\n", "")


@needs("mpicc.mpich")
def test_mpich_with_ucx_warns_of_a_node_without_a_compiler(boards):
    if "ucx" not in boards.sh("mpirun.mpich --version")[0]:
        pytest.skip("this MPICH does not use UCX")
    boards.install(boards[1], "cc", "exit 127")
    output, errors = boards.sh("swarm mpirun --mpi mpich --on n0,n1 echo a")
    assert output == "a\n" * 4
    assert re.fullmatch(r"swarm: .* may hang in MPI_Finalize.* on n1; run `apt install gcc .*\n", errors)


LAUNCHER = """
[ "$1" != --version ] || exec printf 'HYDRA build details:\\n Version: 5.0\\n'
"$4" -x {address} 'echo started >&2; read line' &
read line && kill -0 $! && echo alive
"""


def test_what_mpirun_calls_for_ssh_outlives_the_start_of_its_daemon(boards):
    boards.install(boards[0], "mpirun", LAUNCHER.format(address=boards[0].host.address))
    with boards.running("swarm mpirun --on n0 true") as process:
        assert process.stderr.readline() == b"started\n"
        wait_for(lambda: "launch" in boards.programs(), 10.0)
        assert process.communicate(b"\n") == (b"alive\n", b"")


@needs_open_mpi
def test_mpirun_runs_mpi4py_on_the_nodes_that_have_the_same_mpi(boards):
    pytest.importorskip("mpi4py")
    shutil.copy(EXAMPLES / "mpi/ring.py", boards.work)
    boards.install(boards[0], "mpirun", "echo 'mpirun (Open MPI) 3.1.0'")
    output, errors = boards.sh("swarm mpirun -n 2 --spread python3 $PWD/ring.py")
    assert output == "2 ranks; see ring.txt\n"
    assert re.match(r"swarm: left out n0: Open MPI 3.1.0 on \S+ differs from Open MPI .*\n", errors)
    assert sorted((boards.work / "ring.txt").read_text().split()[3::4]) == ["n1", "n2"]


@pytest.mark.parametrize(
    ("line", "nodes"),
    [
        pytest.param("mpirun --hostfile hosts --oversubscribe -x A=b", "n2 n2 n2 n1", marks=needs_open_mpi),
        pytest.param("mpiexec --mpi openmpi -hosts n1,n0:2 -genv A b", "n1 n0 n0 n1", marks=needs_open_mpi),
        pytest.param(
            "mpiexec --mpi mpich -hosts n1,n0 -genv A b", "n1 n0 n1 n0", marks=needs("mpirun.mpich")
        ),
    ],
)
def test_mpirun_places_several_programs_by_a_host_list(boards, line, nodes):
    (boards.work / "hosts").write_text(f"n2.local slots=2\r\n{boards[1].host.address} slots=1 # old\r\n")
    show = "sh -c 'echo $OMPI_COMM_WORLD_RANK$PMI_RANK $SWARM_NODE $A$0'"
    output, _ = boards.sh(f"swarm {line} -np 1 {show} 1 : -np 3 {show} 2")
    rows = [row.split() for row in sorted(output.splitlines())]
    assert ([row[1] for row in rows], [row[2] for row in rows]) == (nodes.split(), ["b1", "b2", "b2", "b2"])


POOL = """
import os
from mpi4py import MPI
from mpi4py.futures import MPIPoolExecutor, get_comm_workers

def where(_):
    get_comm_workers().Barrier()
    return os.environ["SWARM_NODE"] + open("data").read()

if __name__ == "__main__":
    with MPIPoolExecutor() as pool:
        print(*sorted(pool.map(where, range(pool.num_workers))))
"""


@needs_open_mpi
def test_a_pool_of_mpi4py_spawns_on_the_free_cores_of_all_nodes(boards):
    pytest.importorskip("mpi4py")
    (boards.work / "pool.py").write_text(POOL)
    assert boards.sh("printf ! >data; swarm mpirun --on n0,n1 -n 1 python3 pool.py")[0] == "n0! n1! n1!\n"


WRITE = """
#include <mpi.h>
void write_letter(void) {
    int rank;
    MPI_File file;
    MPI_Comm_rank(MPI_COMM_WORLD, &rank);
    MPI_File_open(MPI_COMM_WORLD, "out", MPI_MODE_CREATE | MPI_MODE_WRONLY, MPI_INFO_NULL, &file);
    MPI_File_write_at_all(file, rank, "abcd" + rank, 1, MPI_CHAR, MPI_STATUS_IGNORE);
    MPI_File_close(&file);
}
"""
MAIN = """#include <mpi.h>
void write_letter(void);
int main() { MPI_Init(0, 0); write_letter(); MPI_Finalize(); }
"""


@needs_open_mpi
def test_a_library_of_the_project_writes_one_file_with_mpi_io(boards):
    (boards.work / "write.c").write_text(WRITE)
    (boards.work / "main.c").write_text(MAIN)
    boards.sh("mkdir lib; mpicc.openmpi -shared -fPIC write.c -o lib/libw.so.1.0 -Wl,-soname,libw.so.1")
    boards.sh("ln -s libw.so.1.0 lib/libw.so.1; mpicc.openmpi main.c lib/libw.so.1 -Wl,-rpath,$PWD/lib")
    output, errors = boards.sh("swarm mpirun -n 3 ./a.out; cat out*")
    assert output == "abc"
    assert "--shared-disk" in errors


@pytest.mark.gate
@needs_open_mpi
def test_mpirun_loses_no_file_on_either_side(boards):
    boards.sh("mkdir ../disk empty; echo old >../disk/runs; ln -s ../disk results; ln -s empty inner")
    script = "mkdir results made; echo new >>results/runs; echo 1 >../up; echo 2 >inner/a; ln -s empty/a last"
    _, errors = boards.sh(f"swarm mpirun -n 1 --on n1 sh -c '{script}'")
    assert boards.sh("cat results/runs results/runs.n1 _parent/up last; rmdir made")[0] == "old\nnew\n1\n2\n"
    assert "results (link)" in errors
    assert "empty" not in errors


@needs_open_mpi
def test_mpirun_fetches_from_a_folder_that_is_too_large_to_send_ahead(boards):
    boards.sh("truncate -s 1G unused; seq 5000 >rows")
    small = "import swarm.workspace.project as p, swarm.cli.main as m; p.AHEAD_BYTES_MAX = 9; m.main()"
    line = "mpirun -n 2 --spread sh -c 'wc -l <rows; stat -c %s unused; echo 1 >>rows'"
    assert (
        sorted(boards.sh(f"{sys.executable} -c '{small}' {line}")[0].split())
        == [str(2**30)] * 2 + ["5000"] * 2
    )
    assert boards.sh("wc -l <rows")[0] == "5002\n"


@needs_open_mpi
def test_mpirun_keeps_both_versions_of_a_file(boards):
    script = "echo $A >same; echo $SWARM_NODE >own; rm -f used"
    _, errors = boards.sh(f"echo >used; swarm mpirun --on n1,n2 -x A=b sh -c '{script}'")
    assert {path.read_text() for path in boards.work.iterdir()} == {"b\n", "n1\n", "n2\n"}
    assert re.search(r"swarm: several nodes wrote own; the version of n. is in own.n.\n", errors)


@needs_open_mpi
def test_mpirun_merges_appends_and_fails_on_a_full_disk(boards):
    run = "swarm mpirun -n 2 --spread sh -c"
    boards.sh(f"seq 1 >anew; {run} 'echo row >>log; seq 2 >anew'")
    assert boards.sh("cat *")[0] == "1\n2\nrow\nrow\n"
    _, errors = boards.sh(f"ulimit -f 2000; {run} 'seq 900000 >anew; rm log'", code=1)
    assert "'anew'" in errors
    assert boards.sh("cat $(ls -A)")[0] == "1\n2\nrow\nrow\n"


@needs_open_mpi
def test_mpirun_starts_again_untraced_for_a_debugger(boards):
    (boards.work / "traced.c").write_text(
        "#include <sys/ptrace.h>\nint main() { return ptrace(0, 0, 0, 0); }"
    )
    boards.sh(
        "cc traced.c; echo in | swarm mpirun -n 2 --spread sh -c 'cat >>in$OMPI_COMM_WORLD_RANK; ./a.out'"
    )
    assert (boards.work / "in0").read_text() == "in\n"


@needs_open_mpi
def test_nodes_of_one_name_are_told_apart():
    with ToolBoards(3, cores=1) as twins:
        for board in twins:
            board.node.options += ["--name", "pi"]
        twins.leader = lambda: wait_for(lambda: agreed_leader([board.node for board in twins]))
        twins.start()
        twins.sh("swarm mpirun sh -c 'echo $OMPI_COMM_WORLD_RANK >own'")
        assert sorted([path.read_text() for path in twins.work.iterdir()]) == ["0\n", "1\n", "2\n"]
        name = re.search(r"\((pi-\w+), ", twins.sh("swarm rsh pi true", code=255)[1])[1]
        twins.sh(f"swarm rsh {name} true")
        assert twins.run(ONE_BY_ONE) == "3"


@needs_open_mpi
def test_mpirun_names_the_cure(boards):
    _, errors = boards.sh("printf 'n1\\nattic' >hosts; swarm mpirun -f hosts true", code=2)
    assert re.fullmatch(r"swarm: hosts, line 2: 'attic' .* n0, n1, n2\n", errors)
    _, errors = boards.sh("swarm mpirun -n 7 true", code=1)
    assert re.fullmatch(
        r"swarm: 7 ranks need 7 cores, but .* have 6; use -n 6 or --oversubscribe.*\n", errors
    )
    for board in boards:
        for name in ("mpirun", "mpirun.openmpi", "mpirun.mpich", "mpiexec.hydra"):
            boards.install(board, name, "exit 127")
    _, errors = boards.sh("swarm mpirun -n 1 true", code=1)
    assert errors.endswith("n0, n1, n2: MPI is not installed; run `apt install openmpi-bin` there\n")
    assert errors.count("\n") == 1


@needs_open_mpi
def test_mpirun_ends_at_ctrl_c_and_starts_again_without_a_lost_node(boards, tmp_path):
    build_ranks(boards)
    line = f"swarm mpirun -n 3 --spread --retries 1 ./ranks wait {tmp_path}/go"
    with boards.running(line) as process:
        process.stdin.write(b"2\n")
        process.stdin.flush()
        assert process.stdout.readline() == b"6 wait\n"
        process.send_signal(signal.SIGINT)
        assert process.wait() == 130
    boards.wait_idle()
    lost = next(board for board in boards if board is not boards.leader() and board.name != "n0")
    with boards.running(line) as process, boards.running(f"swarm rsh {lost.name} 'echo; sleep 600'") as shell:
        process.stdin.write(b"2\n")
        process.stdin.flush()
        assert (process.stdout.readline(), shell.stdout.readline()) == (b"6 wait\n", b"\n")
        wait_for(lambda: boards.programs().count("ranks") == 3)
        boards.power_off(lost)
        said = next(line for line in process.stderr if line.startswith(b"swarm: "))
        assert re.fullmatch(f"swarm: lost {lost.name}: .*; starting again\n", said.decode())
        (tmp_path / "go").touch()
        assert (process.communicate()[0], process.returncode) == (b"6 wait\n", 0)
        assert shell.wait() == 255
    assert lost.name not in nodes_of_ranks(boards)


# distcc

MAKEFILE = "CFLAGS = -O1 -Iinclude\nall: $(patsubst %.c,%.o,$(wildcard *.c))\n"


def write_sources(boards, count=4):
    (boards.work / "include").mkdir()
    (boards.work / "include/own.h").write_text("#define FACTOR 3\n")
    (boards.work / "Makefile").write_text(MAKEFILE)
    for number in range(count):
        text = f'#include <stddef.h>\n#include "own.h"\nsize_t f{number}(size_t x) {{ return x * FACTOR; }}\n'
        (boards.work / f"f{number}.c").write_text(text)


def take_objects(boards):
    found = {path.name: path.read_bytes() for path in boards.work.glob("*.o")}
    for name in found:
        (boards.work / name).unlink()
    return found


@pytest.mark.gate
@needs("distcc", "make")
@pytest.mark.parametrize(
    ("option", "compiler"),
    [
        ("", "cc"),
        pytest.param("", "aarch64-linux-gnu-gcc", marks=needs("aarch64-linux-gnu-gcc")),
        pytest.param("--pump", "gcc", marks=needs("distcc-pump")),
    ],
)
def test_cc_makes_the_same_objects(boards, option, compiler):
    write_sources(boards)
    make = f"make -sj4 CC={compiler}"
    boards.sh(make)
    local = take_objects(boards)
    _, errors = boards.sh(f"DISTCC_FALLBACK=0 swarm cc {option} {make}")
    assert re.search(r"swarm: compiled 4 files: \d on n.(, \d on n.)*\n$", errors)
    assert len(local) == 4
    assert take_objects(boards) == local
    if "PY_SSIZE_T_CLEAN" in errors:
        pytest.skip("the include server of this distcc-pump is broken, so files were preprocessed locally")
    assert "preprocessing locally" not in errors


@needs("distcc", "make", "ccache")
def test_cc_works_with_ccache_and_shows_an_error_once(boards):
    write_sources(boards, 2)
    assert "compiled 2 files" in boards.sh("swarm cc make -s 'CC=ccache gcc'")[1]
    take_objects(boards)
    (boards.work / "wrong.c").write_text("int f() { return missing; }\n")
    _, errors = boards.sh("swarm cc make -sk 'CC=ccache gcc'", code=2)
    assert (errors.count("undeclared (first use"), errors.splitlines()[-1]) == (1, "swarm: compiled 0 files")
    assert len(take_objects(boards)) == 2


@needs("distcc", "make")
def test_cc_says_why_files_stay_local(boards):
    write_sources(boards, 1)
    assert "COMPILER_LAUNCHER" in boards.sh("swarm cc make -sB CC=$(which gcc)")[1]
    line = "gcc -Iinclude -c f0.c"
    _, errors = boards.sh(
        f"swarm cc sh -c 'distcc $(which -a gcc | tail -1) {line[4:]}; {line} -march=native'"
    )
    assert re.search("compiled 1 file: .* 1 stayed here.* -march=native", errors)
    boards.sh(f"swarm cc {line} -g -gsplit-dwarf; test -s f0.dwo")


@needs("distcc", "make")
def test_cc_leaves_out_other_compilers_and_goes_on_without_nodes(boards):
    write_sources(boards, 2)
    target = boards.sh("gcc -dumpmachine")[0].strip()
    major = boards.sh("gcc -dumpversion")[0].strip()
    for name in ("gcc", f"gcc-{major}", f"{target}-gcc", f"{target}-gcc-{major}"):
        boards.install(
            boards[0], name, """[ $1 = -E ] && echo '#define __VERSION__ "4.9"' || echo arm-linux"""
        )
    line = "swarm cc --on n0,n2 sh -c 'gcc -Iinclude -c f0.c; echo; read x; gcc -Iinclude -c f1.c'"
    with boards.running(line) as process:
        process.stdout.readline()
        assert process.stderr.readline().startswith(
            b"swarm: left out n0: it has gcc 4.9 for arm-linux; install"
        )
        boards[2].kill()
        _, errors = process.communicate(b"\n")
    assert errors.endswith(b"swarm: compiled 2 files: 1 on n2, 1 locally\n")
    assert len(take_objects(boards)) == 2


@pytest.mark.soak
@needs_open_mpi
@needs("distcc", "make")
def test_the_examples_of_compiled_programs_and_reservations(boards):
    output, errors = boards.sh(f"cp {EXAMPLES}/distcc/* .; swarm cc make -sj16; ./primes")
    assert (output.split()[-1], errors.split()[:3]) == ("114", ["swarm:", "compiled", "3"])
    output, _ = boards.sh(f"mpicc.openmpi {EXAMPLES}/mpi/pi.c -o pi; swarm mpirun -n 4 ./pi")
    assert output == "pi is 3.14159265, from 4 ranks\n"
    assert len(boards.sh(f"python {EXAMPLES}/reserve_cores.py")[0].splitlines()) == 2
