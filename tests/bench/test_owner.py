"""The owner comes first, measured: what a program loses, how soon tasks stop, what stopped ones cost.

What a program loses is told
apart from what others take from it: it is the share of the tasks in the time that both had together, and the
work that the program does less in each second of its own, as caches are shared.
"""

from __future__ import annotations

import os
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from swarm.exec.ipc.variables import PRIORITY_VARIABLE
from tests.e2e.test_capacity import start_on
from tests.machines import LAPTOP, Machine
from tests.mesh_processes import Host, Node, cpu_seconds, descendants, wait_for

pytestmark = [pytest.mark.bench, pytest.mark.timeout(900)]

ALONE = ("--no-multicast", "--listen", "127.0.0.1", "--cores", "1")
ROUNDS = 7
ROUND_S = 3.0
WATCHED_S = 30.0
OVER_IDLE_MAX = 1.5
"""What a wake-up costs depends on the machine, so an idle node is the measure."""
BUSY = "while True: pass"

FOREGROUND = """
import sys, time
end, count = time.perf_counter() + float(sys.argv[1]), 0
while time.perf_counter() < end:
    for _ in range(1000):
        count += 1
print(count, time.process_time())
"""


@pytest.fixture
def host() -> Iterator[Host]:
    """Give this host, with this process and all it starts on one core."""
    before = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {max(before)})
    made = Host()
    try:
        yield made
    finally:
        made.close()
        os.sched_setaffinity(0, before)


def begin(host: Host, home: Path, count: int = 1) -> None:
    """Submit tasks that compute for ever, and return."""
    for _ in range(count):
        words = ("submit", "--detach", "--home", str(home), "--command", "--", sys.executable, "-c", BUSY)
        assert host.swarm(*words).wait(60) == 0


def executors_below(pid: int) -> list[int]:
    """Return the processes of tasks: all below the fork server."""
    servers = descendants(pid)[:1]
    return descendants(servers[0]) if servers else []


def is_busy(pid: int) -> bool:
    return sum([cpu_seconds(each) for each in executors_below(pid)]) > 0.5


def is_still(pid: int) -> bool:
    states = [
        Path(f"/proc/{each}/stat").read_text().rpartition(")")[2].split()[0] for each in executors_below(pid)
    ]
    return set(states) <= {"T", "t"}


def count_for(seconds: float) -> tuple[float, float]:
    """Return how far an ordinary program counts per second of processor time, and how much of that it had."""
    words = [sys.executable, "-c", FOREGROUND, str(seconds)]
    said = subprocess.run(words, capture_output=True, text=True, check=True).stdout.split()
    return int(said[0]) / float(said[1]), float(said[1])


def spent_by(node: Node) -> float:
    """Return the processor time that a node and its tasks have used, in seconds."""
    return sum([cpu_seconds(pid) for pid in [node.pid, *descendants(node.pid)]])


def wanted_by(pids: list[int]) -> float:
    """Return for how long processes computed, or would have on a core of their own, in seconds."""
    fields = [Path(f"/proc/{pid}/schedstat").read_text().split() for pid in pids]
    return sum([int(ran) + int(waited) for ran, waited, _ in fields]) / 1e9


def cost_over_idle(node: Node) -> float:
    """Return the processor time of a node and its tasks over that of an idle node in the same seconds."""
    idle = node.host.node("idle", *ALONE)
    idle.join("--new")
    time.sleep(ROUND_S)  # its start is no idling
    before = spent_by(node), spent_by(idle)
    time.sleep(WATCHED_S)  # the time over which is counted
    return (spent_by(node) - before[0]) / (spent_by(idle) - before[1])


def joined(host: Host, priority: str) -> Node:
    """Return a node whose tasks have the lowest priority, as people's have ("idle"), or ours ("normal")."""
    node = host.node("mine", *ALONE)
    node.begin("--new", environment={PRIORITY_VARIABLE: priority})
    node.wait_ready()
    return node


def say(capsys: pytest.CaptureFixture[str], text: str) -> None:
    with capsys.disabled():
        print(f"\n{text}", end="")


def test_a_foreground_program_loses_less_than_5_percent(
    host: Host, capsys: pytest.CaptureFixture[str]
) -> None:
    node = joined(host, "idle")
    begin(host, node.home.root)
    wait_for(lambda: len(executors_below(node.pid)) >= 2, 60.0, "the task")
    losses: list[float] = []
    taken: list[float] = []
    for _ in range(ROUNDS):
        before_s = spent_by(node)
        beside, own_s = count_for(ROUND_S)
        taken_s = spent_by(node) - before_s
        node.ask("pause", {})
        wait_for(lambda: is_still(node.pid), what="the standstill")
        alone, _ = count_for(ROUND_S)
        node.ask("resume", {})
        taken.append(taken_s / (own_s + taken_s))
        losses.append(1.0 - own_s / (own_s + taken_s) * beside / alone)
    loss = statistics.median(losses)
    rounds = ", ".join([f"{100 * each:.1f}" for each in sorted(losses)])
    share = statistics.median(taken)
    say(capsys, f"a program on the core of a task loses {100 * loss:.1f} % (rounds: {rounds}),")
    say(capsys, f"{100 * share:.2f} % of their common time to the node and its task")
    assert loss < 0.05


def test_stopped_tasks_use_no_processor(host: Host, capsys: pytest.CaptureFixture[str]) -> None:
    node = joined(host, "normal")
    begin(host, node.home.root)
    wait_for(lambda: is_busy(node.pid), 60.0, "a task that computes")
    begun_at = time.monotonic()
    node.ask("pause", {})
    wait_for(lambda: is_still(node.pid), what="the standstill")
    took_s = time.monotonic() - begun_at
    assert len(executors_below(node.pid)) >= 2
    ratio = cost_over_idle(node)
    say(capsys, f"`swarm pause` stops a task in {1000 * took_s:.0f} ms; then CPU over idle is {ratio:.2f}")
    assert ratio < OVER_IDLE_MAX


def test_waiting_for_a_broken_rule_uses_no_processor(host: Host, capsys: pytest.CaptureFixture[str]) -> None:
    """All sensors are read every few seconds, so that tasks go on soon."""
    node = joined(host, "normal")
    begin(host, node.home.root)
    wait_for(lambda: is_busy(node.pid), 60.0, "a task that computes")
    away = (time.localtime().tm_hour + 12) % 24
    rules = {"hours": f"{away:02}:00-{away:02}:01", "programs": "none-of-this-name", "others_max": "100"}
    node.ask(
        "policy_set", {"rules": {**rules, "untouched_s": "1", "charge_min": "1", "temperature_max": "120"}}
    )
    wait_for(lambda: is_still(node.pid), what="the standstill")
    ratio = cost_over_idle(node)
    say(capsys, f"with a frozen task that waits for a broken rule, CPU over idle is {ratio:.2f}")
    assert ratio < OVER_IDLE_MAX


def test_a_quarter_of_the_time_is_a_quarter(host: Host, capsys: pytest.CaptureFixture[str]) -> None:
    node = joined(host, "normal")
    node.ask("policy_set", {"rules": {"cpu": "25"}})
    begin(host, node.home.root)
    wait_for(lambda: is_busy(node.pid), 60.0, "a task that computes")
    pids = executors_below(node.pid)
    before_s, begun_at = wanted_by(pids), time.monotonic()
    time.sleep(60.0)  # the time over which is counted
    share = (wanted_by(pids) - before_s) / (time.monotonic() - begun_at)
    say(capsys, f"with cpu=25 a task runs for {100 * share:.1f} % of 60 s")
    assert 0.22 <= share <= 0.28


def test_tasks_stop_soon_after_the_charger_is_pulled(host: Host, capsys: pytest.CaptureFixture[str]) -> None:
    first = joined(host, "normal")
    first.ask("pause", {})
    machine = Machine(host.folder / "machine", {**LAPTOP, "sys/power_supply/BAT0/status": "Charging"})
    process, home = start_on(host, machine, first.ask("invite")["invitation"])
    laptop = Node(host, "laptop", (), {})
    try:
        laptop.ask("policy_set", {"rules": {"battery": "no"}})
        begin(host, home.root)
        wait_for(lambda: is_busy(process.pid), 60.0, "a task that computes")
        took: list[float] = []
        for _ in range(3):
            begun_at = time.monotonic()
            machine.write("sys/power_supply/BAT0/status", "Discharging")
            wait_for(lambda: is_still(process.pid), what="the standstill")
            took.append(time.monotonic() - begun_at)
            machine.write("sys/power_supply/BAT0/status", "Charging")
            wait_for(lambda: not is_still(process.pid), 30.0, "the going on")
    finally:
        process.terminate()
        process.wait(timeout=20)
    say(
        capsys,
        f"tasks stop {', '.join([f'{seconds:.1f}' for seconds in took])} s after the charger is pulled",
    )
    assert max(took) <= 10.0
