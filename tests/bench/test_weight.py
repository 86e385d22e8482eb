"""What a node costs while it has nothing to do: memory before and after work, idle schedules, wake-ups.

SWARM_BENCH_PYTHON names the interpreter of another installation to measure.
"""

import contextlib
import os
import sys
import time

import psutil
import pytest

from tests.bench.idle_nodes import ALONE
from tests.mesh_processes import Host, agreed_leader, descendants, finished_well, proportional_bytes, wait_for

pytestmark = [pytest.mark.bench, pytest.mark.timeout(600)]

PYTHON = os.environ.get("SWARM_BENCH_PYTHON", sys.executable)
SETTLE_S, IDLE_S, AFTER_S = 15.0, 30.0, 90.0
MIB = 2**20

WORD_COUNT = """
import collections, random, swarm
random.seed(1)
words = [random.randbytes(4).hex()[:7] for _ in range(30_000)]
texts = [" ".join(random.choices(words, k=2090)) for _ in range(1435)]  # 24 MB
with swarm.connect() as mesh:
    count = lambda text: collections.Counter(text.split())
    futures = [mesh.submit(count, text) for text in texts]
    assert sum([future.result().total() for future in futures]) == 1435 * 2090
"""


def start_mesh(stack, count):
    host, invitation = stack.enter_context(contextlib.closing(Host(python=PYTHON))), "--new"
    (host.folder / "project").mkdir()
    # A daemon that has to compile its modules stays larger; pip does that at installation.
    finished_well(host.spawn(PYTHON, "-c", "import swarm.daemon.daemon", environment={"PYTHONPATH": ""}))
    for name in "abc"[:count]:
        node = host.node(name, *ALONE)
        node.begin(invitation, environment={"PYTHONPATH": ""})
        invitation = node.wait_ready().get("invitation", invitation)
    leader = wait_for(lambda: agreed_leader(host.nodes))
    return sorted(host.nodes, key=lambda node: node.name != leader)


def run_client(node, *words):
    environment = {"SWARM_HOME": str(node.home.root), "PYTHONPATH": ""}
    finished_well(node.host.spawn("env", "-C", "project", PYTHON, *words, environment=environment), 200)


def resident_mib(*pids):
    return sum([psutil.Process(pid).memory_info().rss for pid in pids]) / MIB


def whole_pss_mib(node):
    return sum(map(proportional_bytes, [node.pid, *descendants(node.pid)])) / MIB


def wake_ups(node):
    threads = psutil.Process(node.pid).threads()
    return {one.id: psutil.Process(one.id).num_ctx_switches().voluntary for one in threads}


def test_weight_of_a_node(capsys):
    with contextlib.ExitStack() as stack:
        nodes, (lone,) = start_mesh(stack, 3), start_mesh(stack, 1)
        time.sleep(SETTLE_S)
        before = [wake_ups(node) for node in nodes]
        time.sleep(IDLE_S)
        rates = [
            sum([count - was.get(thread, 0) for thread, count in wake_ups(node).items()]) / IDLE_S
            for node, was in zip(nodes, before, strict=True)
        ]
        idle = [resident_mib(node.pid, *descendants(node.pid)) for node in nodes]
        without = whole_pss_mib(lone)
        tomorrow = time.strftime("%M %H * * *", time.gmtime(time.time() - 3600))
        for number in range(5):
            run_client(lone, "-m", "swarm", "cron", "add", f"daily-{number}", tomorrow, "--", "true")
        run_client(nodes[0], "-c", WORD_COUNT)
        time.sleep(AFTER_S)
        journals = [sum([one.stat().st_size for one in node.home.root.glob("journal.db*")]) for node in nodes]
        figures = [
            ("RSS of a daemon 90 s after a session, MiB", [resident_mib(node.pid) for node in nodes], 70),
            ("its journal, MiB", [size / MIB for size in journals], 6),
            ("RSS of a whole idle node, MiB", idle, 56),
            ("PSS of five idle schedules, MiB", [whole_pss_mib(lone) - without], 50),
            ("wake-ups a second of an idle daemon", rates, 13),
        ]
    with capsys.disabled():
        print("\nthe leader comes first")
        for name, values, bound in figures:
            print(f"{name}: {', '.join([f'{value:.1f}' for value in values])} (at most {bound})")
    assert [name for name, values, bound in figures if max(values) > bound] == []
