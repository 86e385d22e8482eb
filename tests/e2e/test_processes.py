"""The processes of tasks, seen from a terminal that is no member: their output, their ends, their number."""

from __future__ import annotations

import base64
import functools
import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

import swarm
from swarm.client.jobs.graphs import new_job
from tests.leaks import without_leaks
from tests.mesh_processes import Host, agreed_leader, finished, is_running, wait_for, without_summary

NAMES = ("one", "two", "three")
MEGABYTE = 1_000_000


class Terminal:
    """Three nodes, and commands that know their mesh by its invitation only."""

    def __init__(self, host: Host) -> None:
        self.host = host
        self.invitation = "--new"
        for name in NAMES:
            node = host.node(name, "--no-multicast", "--listen", "127.0.0.1", "--cores", "1")
            self.invitation = node.join(self.invitation).get("invitation") or self.invitation
        wait_for(lambda: agreed_leader(host.nodes), what="one mesh")

    def swarm(self, *words: str) -> subprocess.Popen[str]:
        return self.host.swarm(*words, environment={"SWARM_MESH": self.invitation})

    def events(self, script: str) -> dict[str, list[dict[str, Any]]]:
        """Return the events of a script of the shell on each node."""
        _, out, err = finished(self.swarm("run", "--all", "--events", "--", "sh", "-c", script))
        assert err == ""
        rows = [json.loads(line) for line in out.splitlines()]
        return {name: [row for row in rows if row["node"] == name] for name in NAMES}


@pytest.fixture(scope="module")
def terminal() -> Iterator[Terminal]:
    with without_leaks(Host()) as host:
        yield Terminal(host)


def printed(events: list[dict[str, Any]], stream: int) -> bytes:
    pieces = [row["data"] for row in events if row["event"] == "output" and row["stream"] == stream]
    return b"".join(
        [piece.encode() if isinstance(piece, str) else base64.b64decode(piece["base64"]) for piece in pieces]
    )


def test_every_byte_arrives_as_it_was_on_both_streams(terminal: Terminal) -> None:
    every = "".join([f"\\{byte:03o}" for byte in range(256)])
    script = f"printf '{every}'; printf 'é{every}' >&2"
    expected = bytes(range(256)), "é".encode() + bytes(range(256))
    for events in terminal.events(script).values():
        assert (printed(events, 1), printed(events, 2)) == expected
    words = ["submit", "--mesh", terminal.invitation, "--command", "--", "sh", "-c", script]
    done = subprocess.run(
        [terminal.host.python, "-m", "swarm", *words],
        capture_output=True,
        check=True,
        timeout=60,
        cwd=terminal.host.folder,
    )
    assert (done.stdout, done.stderr.rpartition(b"swarm: job ")[0]) == expected


@pytest.mark.parametrize("times", [2, pytest.param(1000, marks=pytest.mark.soak)])
def test_a_megabyte_written_just_before_the_end_arrives_whole(terminal: Terminal, times: int) -> None:
    """As what a process printed, and as its result; the process is gone as soon as it has written."""
    data = os.urandom(MEGABYTE)
    file = terminal.host.folder / "data"
    file.write_bytes(data)
    got = bytearray()
    with swarm.connect(mesh=terminal.invitation) as mesh:
        for number in range(times):
            there = [f"node={NAMES[number % len(NAMES)]}"]
            job = new_job(mesh, "prints", is_session=False)
            job.builder.add_task(swarm.program(["cat", str(file)], stream=True, tags=there))
            job.is_complete = True
            got.clear()
            job.on_output.append(lambda _task, _attempt, _stream, piece: got.extend(piece))
            mesh.start_job(job, with_output=True)
            mesh.run_trio(functools.partial(mesh.engine.wait_finished, job))
            assert job.error is None
            assert (number, len(got), got == data) == (number, MEGABYTE, True)
            assert mesh.submit(swarm.program(["cat", str(file)], tags=there)).result(60) == data


def test_a_megabyte_of_each_node_is_there_before_its_exit_is_told(terminal: Terminal) -> None:
    for events in terminal.events(f"head -c {MEGABYTE} /dev/zero").values():
        assert (len(printed(events, 1)), events[-1]["event"]) == (MEGABYTE, "exit")


ENDS = [
    ("true", 0, None),
    ("exit 1", 1, None),
    ("ulimit -c 0; kill -ABRT $$", 134, "SIGABRT"),
    ("kill -KILL $$", 137, "SIGKILL"),
    ("sleep 600 & exit 3", 3, None),
    ("exec >&- 2>&-; sleep 0.3", 0, None),
    ("no-such-program", 127, None),
    ("kill -TERM $$", 143, "SIGTERM"),
]
"""What a program does last, its exit code and its signal."""

BEGINNINGS = ["echo out; echo err >&2", ":", "sleep 1.2", "seq 20000"]


@pytest.mark.parametrize(
    ("beginning", "end"),
    [
        pytest.param(beginning, end, marks=[] if first + last < 4 else pytest.mark.soak, id=f"{first}-{last}")
        for first, beginning in enumerate(BEGINNINGS)
        for last, end in enumerate(ENDS)
    ],
)
def test_each_process_has_one_start_and_one_exit(
    terminal: Terminal, tmp_path: Path, beginning: str, end: tuple[str, int, str | None]
) -> None:
    script = f"echo $SWARM_NODE >> {tmp_path}/began; {beginning}; {end[0]}"
    for name, events in terminal.events(script).items():
        assert events[0] == {"event": "start", "node": name}
        assert {row["event"] for row in events[1:-1]} <= {"output"}
        assert events[-1] == {"event": "exit", "node": name, "code": end[1], "signal": end[2]}
    assert sorted((tmp_path / "began").read_text().split()) == sorted(NAMES)


TREE = """
import os, sys
import swarm

def fibonacci(number, above):
    assert os.getpid() not in above, "a child has a process of its own"
    value = number
    if number > 1:
        with swarm.connect(output=True) as mesh:
            chain = [*above, os.getpid()]
            value = sum(mesh.gather([mesh.submit(fibonacci, number - less, chain) for less in (1, 2)]))
    print(f"{number} gives {value}")
    return value

with swarm.local(nodes=1, cores=1) if sys.argv[1:] == ["alone"] else swarm.connect() as mesh:
    print(mesh.submit(fibonacci, 4, [os.getpid()]).result())
"""


def test_a_tree_of_tasks_prints_the_same_alone_and_on_three_nodes(terminal: Terminal) -> None:
    host = terminal.host
    (host.folder / "tree.py").write_text(TREE)
    levels = [[4], [3, 2], [2, 1, 1, 0], [1, 0]]
    expected = sorted(
        "fibonacci | " * depth + f"{number} gives {(0, 1, 1, 2, 3)[number]}"
        for depth, numbers in enumerate(levels, 1)
        for number in numbers
    )
    alone = finished(host.spawn(host.python, "tree.py", "alone", environment={"SWARM_OUTPUT": "1"}))
    code, out, err = finished(terminal.swarm("submit", "tree.py"))
    submitted = (code, out, without_summary(err))
    for code, out, err in (alone, submitted):
        assert (code, out, sorted(err.splitlines())) == (0, "3\n", expected)


FAMILY = """
import os, subprocess, sys, time
import swarm

def stay(file):
    child = subprocess.Popen(["sleep", "600"], start_new_session=True)
    with open(file, "a") as opened:
        opened.write(f"{os.getpid()} {child.pid} ")

def task(file):
    stay(file)
    time.sleep(600)  # until it is killed

stay(sys.argv[1])
with swarm.connect() as mesh:
    mesh.gather(mesh.map(task, [sys.argv[1]] * 3))
"""


def test_an_interrupt_leaves_no_process_of_a_script_or_its_tasks(terminal: Terminal, tmp_path: Path) -> None:
    (terminal.host.folder / "family.py").write_text(FAMILY)
    file = tmp_path / "processes"
    file.touch()
    waiting = terminal.swarm("submit", "family.py", "--", str(file))
    wait_for(lambda: len(file.read_text().split()) == 8, what="a script, three tasks, and a child of each")
    processes = [int(word) for word in file.read_text().split()]
    assert all(is_running(pid) for pid in processes)
    waiting.send_signal(signal.SIGINT)
    assert finished(waiting)[0] == 130
    # With all patience, that is before a session ends because nobody watches it.
    wait_for(lambda: not any(is_running(pid) for pid in processes), 15.0, "the end of script and tasks")


@pytest.mark.skipif(sys.platform != "linux", reason="other systems have one loopback address")
def test_a_node_that_listens_on_one_address_runs_processes(host: Host) -> None:
    node = host.node("one", "--no-multicast", "--listen", "127.0.0.2")
    node.join("--new")
    assert finished(host.swarm("rsh", "--home", str(node.home.root), "one", "echo", "hi"))[:2] == (0, "hi\n")
