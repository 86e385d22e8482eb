"""Small boards: a node that lacks one thing or all of them joins, computes, dies and comes back.

`make test-phone` runs all of this on the pure build; the normal suite has the node that lacks everything.
"""

from __future__ import annotations

import contextlib
import json
import os
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from swarm.net.security.invitation import new_secret
from tests.leaks import assert_no_leaks
from tests.mesh_processes import (
    Node,
    agreed_leader,
    clean_environment,
    descendants,
    finished_json,
    finished_well,
    new_invitation,
    wait_for,
)
from tests.netns.bare_board import CLOCK, LACKS, MEMORY_BYTES, BareHost, why_not
from tests.netns.lab import Lab, needs_lab

pytestmark = needs_lab("mount")

ONE_MESH_WITHIN_S = 30.0
OTHER_TESTS = (
    "daemon/test_local_api.py",
    "exec/test_death.py",
    "exec/test_programs.py",
    "exec/test_python.py",
    "net/test_http.py",
    "net/test_peers.py",
    "net/test_tls.py",
    "net/test_udp.py",
)
"""Of tests/integration."""

SIZE_BYTES = 200_000
"""Of a value that does not ride inside messages."""

# Submits from the board: library functions, a program and a function of its own on the board itself, and a
# large value that is made on the desk and measured on the board.
PROGRAM = f"""
import json, math, operator, time
import swarm

def own(number):
    return number * number

with swarm.connect() as mesh:
    here, there = ["node=board"], ["node=desk"]
    factorials = [mesh.submit(swarm.task(math.factorial, number, tags=here)) for number in range(20)]
    squares = [mesh.submit(swarm.task(own, number, tags=here)) for number in range(20)]
    value = mesh.submit(swarm.task(operator.mul, b"x", {SIZE_BYTES}, tags=there))
    size = mesh.submit(swarm.task(len, value, tags=here))
    answer = [sum(mesh.gather(factorials)), sum(mesh.gather(squares)), size.result()]
    words = mesh.submit(swarm.program(["uname"], tags=here)).result()
print(json.dumps([*answer, words.decode().strip()]))
"""
ANSWER = [128425485935180314, 2470, SIZE_BYTES, "Linux"]

# Runs on the desk: longer tasks for both, while the board is hit.
LOSING = """
import json, time
import swarm

def slow(number):
    time.sleep(0.25)  # taking so long is the task
    return number

with swarm.connect() as mesh:
    print(json.dumps(mesh.gather(mesh.map(slow, range(24)))))
"""


class Company:
    """A mesh of an ordinary host and one that lacks something.

    Attributes:
        desk, board: their nodes.
        place: the poor host.
    """

    def __init__(self, lab: Lab, place: BareHost) -> None:
        invitation = new_invitation("boards", secret=new_secret())
        desk = lab.host()
        self.desk = desk.node("desk", "--cores", "1")
        self.desk.begin(invitation)
        self.place = place
        self.board: Node = self.place.host.node("board", "--cores", "1")
        self.board.begin(invitation, "--peer", f"{desk.address}:7117")
        self.desk.wait_ready()
        self.board.wait_ready()
        self.agree()

    def agree(self) -> None:
        """Wait until both know each other and one leader."""
        wait_for(lambda: agreed_leader([self.desk, self.board]), ONE_MESH_WITHIN_S, "one mesh with the board")

    def compute(self) -> None:
        """Submit from the board, which takes part."""
        host = self.place.host
        (host.folder / "program.py").write_text(PROGRAM)
        home = {"SWARM_HOME": str(self.board.home.root)}
        assert finished_json(host.spawn(host.python, "program.py", environment=home)) == ANSWER


def two_children(node: Node) -> list[int]:
    """Return the process ids of a node's fork server and first executor, nothing while it lacks one."""
    found = descendants(node.pid)[:2]
    return found if len(found) == 2 else []


@contextlib.contextmanager
def company(lab: Lab, lacks: list[str]) -> Iterator[Company]:
    with contextlib.closing(BareHost(lab, lacks)) as place:
        yield Company(lab, place)
        assert_no_leaks(lab.homes())


def test_a_board_that_lacks_everything_computes(lab: Lab, capsys: pytest.CaptureFixture[str]) -> None:
    left = {lack: why_not(lack) for lack in LACKS if why_not(lack)}
    with company(lab, [lack for lack in LACKS if lack not in left]) as both:
        both.compute()
        rows = finished_json(both.desk.host.swarm("nodes", "--json", "--home", str(both.desk.home.root)))
        board = next(row for row in rows if row["name"] == "board")
        assert (board["state"], board["slots"]) == ("alive", 1.0)
        peak = both.place.peak_bytes()
    assert peak <= MEMORY_BYTES
    with capsys.disabled():
        print(f"\na board without {', '.join(LACKS)}: {peak / 2**20:.0f} MiB; {left}")


@pytest.mark.soak
@pytest.mark.timeout(900)
def test_tests_of_executors_and_network_pass_there(lab: Lab, pytestconfig: pytest.Config) -> None:
    """All but the clock, whose shim their child processes do not expect, and the list of interfaces."""
    lacks = [lack for lack in LACKS if not why_not(lack) and lack not in (CLOCK, "netlink")]
    with contextlib.closing(BareHost(lab, lacks)) as place:
        root = Path(__file__).resolve().parents[2]
        known = clean_environment().get("PYTHONPATH", "")
        words = ["-q", "-c", str(pytestconfig.inipath), "--rootdir", str(root), "-p", "no:cacheprovider"]
        tests = [str(root / "tests/integration" / name) for name in OTHER_TESTS]
        there = place.host.spawn(
            place.host.python,
            *["-m", "pytest", *words, *tests],
            environment={"PYTHONPATH": os.pathsep.join([str(root), *([known] if known else [])])},
        )
        assert " passed" in finished_well(there, 850.0)


@pytest.mark.soak
@pytest.mark.parametrize("lack", [*LACKS, "all"])
def test_a_board_computes_dies_and_comes_back(lab: Lab, lack: str) -> None:
    if why_not(lack):
        pytest.skip(why_not(lack))
    lacks = [name for name in LACKS if not why_not(name)] if lack == "all" else [lack]
    with company(lab, lacks) as both:
        both.compute()
        identity = both.board.ready["id"]
        desk = both.desk.host
        (desk.folder / "losing.py").write_text(LOSING)
        home = {"SWARM_HOME": str(both.desk.home.root)}
        job = desk.spawn(desk.python, "losing.py", environment=home)
        server, executor = wait_for(lambda: two_children(both.board), what="an executor")
        for child in (executor, server):
            with contextlib.suppress(ProcessLookupError):
                os.kill(child, signal.SIGKILL)
        both.board.kill()
        assert json.loads(finished_well(job).splitlines()[-1]) == list(range(24))
        assert both.board.join()["id"] == identity
        both.agree()
        both.compute()
