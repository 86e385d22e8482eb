"""`swarm map` beside GNU parallel: trivial commands on the same cores, from the command line to its exit.

``MAP_COMMANDS`` sets how many commands there are. Rounds are interleaved, and only the ratio is asserted.
"""

from __future__ import annotations

import os
import shutil
import statistics
import time

import pytest

from tests.leaks import without_leaks
from tests.mesh_processes import Host, finished_well

COMMANDS = int(os.environ.get("MAP_COMMANDS", "2000"))
ROUNDS = 3
CORES = "2"

pytestmark = [pytest.mark.bench, pytest.mark.skipif(not shutil.which("parallel"), reason="no GNU parallel")]


@pytest.mark.timeout(900)
def test_map_is_no_slower_than_gnu_parallel(capsys):
    expected = "".join(f"{number}\n" for number in range(1, COMMANDS + 1))
    with without_leaks(Host()) as host:
        node = host.node("node", "--no-multicast", "--listen", "127.0.0.1", "--cores", CORES)
        node.join("--new")
        (host.folder / "lines").write_text(expected)
        starts = {
            "swarm map": lambda: host.swarm(
                "map", "--home", str(node.home.root), "--lines", "lines", "--", "echo"
            ),
            "parallel": lambda: host.spawn("parallel", "--plain", "-k", "-j", CORES, "-a", "lines", "echo"),
        }
        seconds = {name: [] for name in starts}
        for _ in range(ROUNDS):
            for name, start in starts.items():
                began = time.perf_counter()
                assert finished_well(start()) == expected
                seconds[name].append(time.perf_counter() - began)
    ours, theirs = [statistics.median(values) for values in seconds.values()]
    with capsys.disabled():
        print(
            f"\n{COMMANDS} commands: swarm {ours:.2f} s, parallel {theirs:.2f} s, ratio {ours / theirs:.2f}"
        )
    assert ours <= theirs
