"""`swarm python` beside a local pool and beside Ray's pool. Each figure is a ratio within one run."""

from __future__ import annotations

import contextlib
import importlib.util
import json
import os
import subprocess
import sys
import time

import pytest

from tests.apart import mesh_apart
from tests.bench.real_ray import ray_environment
from tests.mesh_processes import EXAMPLES
from tests.netns.groups import Group
from tests.netns.household import Household, needs_household
from tests.netns.pool_programs import PHOTOS, PROGRAMS

pytestmark = [pytest.mark.bench, *needs_household()]

LAPTOP, BOARDS = 0.6, (0.3, 0.2, 0.15)
"""CPU quotas, in cores. The laptop's covers the program and its node."""
TIMED = """
    import multiprocessing, sys, time
    def long(_):
        end = time.process_time() + 0.5
        while time.process_time() < end: sum(range(10_000))
    def short(n): return n + sum(range({size}))
    if __name__ == "__main__":
        function, count = globals()[sys.argv[1]], int(sys.argv[2])
        began = time.monotonic()
        with multiprocessing.Pool() as pool:
            times = []
            for _ in range(int(sys.argv[3])):
                assert len(pool.map(function, range(count))) == count
                times.append(time.monotonic() - began - sum(times))
        print(times)
"""


@pytest.fixture(scope="module")
def house():
    with contextlib.ExitStack() as stack:
        laptop = stack.enter_context(contextlib.closing(Group(f"laptop-{os.getpid()}", "cpu")))
        made = Household(
            "--cores", "1", laptop="3.11", pythons=["3.11"] * 3, packages=["pillow"], memory_mib=512
        )
        stack.enter_context(made).client.prefix[:0] = laptop.prefix
        made.start(laptop_node=True)
        made.lab.share("40mbit")
        laptop.limit_cpu(LAPTOP)
        for board, quota in zip(made, BOARDS, strict=True):
            board.throttle(quota)
        timer = "import time, timeit; print(timeit.timeit('sum(range(250))', '', time.process_time, 10**5))"
        made.write(
            "timed.py", TIMED.format(size=round(250 * 0.5 / float(made.sh(f'python -c "{timer}"')[0])))
        )
        yield made


def timed(house, line):
    output, errors = house.sh(line)
    print(line, output, errors)
    assert "on this computer" not in errors
    return json.loads(output)


def test_calls_of_half_a_second(house):
    (seconds,) = timed(house, "swarm python timed.py long 150 1")
    share = 150 * 0.5 / seconds / (LAPTOP + sum(BOARDS))
    print(f"speed-up over the sum of the quotas: {share:.2f}")
    assert share >= 0.8


def test_a_million_short_calls(house):
    local, spread = [
        timed(house, f"{python} timed.py short 1000000 2") for python in ("python", "swarm python")
    ]
    print(f"over the local pool: {spread[0] / local[0]:.2f}; the second map {spread[1] / local[1]:.2f}")
    assert spread[0] / local[0] <= 1.2


def test_the_example(house):
    house.write("primes.py", (EXAMPLES / "primes.py").read_text())
    for python in ("python", "swarm python") * 3:
        began = time.monotonic()
        output, errors = house.sh(f"{python} primes.py")
        print(f"{python}: {time.monotonic() - began:.1f} s", output, errors)
        assert output == "148933 primes\n"


def test_bytes_for_thumbnails(house):
    house.command("leave")
    house.command("login", house.leader().node.ask("invite")["invitation"])
    house.write("photos.py", PHOTOS)
    house.write("job.py", PROGRAMS["thumbnails"])
    house.sh("python photos.py; swarm python job.py; rm -r photos out")  # the boards get Pillow
    house.write("photos.py", PHOTOS.replace("Random(number)", "Random(number + 100)"))
    house.sh("python photos.py")
    before = house.lab.shared_bytes()
    assert "on this computer" not in house.sh("swarm python job.py")[1]
    ratio = (house.lab.shared_bytes() - before) / sum(
        path.stat().st_size for path in house.work.glob("*/*.jpg")
    )
    print(f"bytes on the channel over those read and written: {ratio:.2f}")
    assert ratio <= 1.3


ON_LOOPBACK = {
    "map": "def f(n): return n * n\nwith Pool() as p: print(sum(p.map(f, range(200_000))))",
    "imap": "def f(n): return sum(range(n, 10**6))\n"
    "with Pool() as p: print(sum(p.imap_unordered(f, range(100))))",
    "apply_async": "with Pool() as p: "
    "print(sum(r.get() for r in [p.apply_async(abs, (n,)) for n in range(1000)]))",
}
RAY = """import ray
from ray.util.multiprocessing import Pool
ray.init("local", num_cpus=2, include_dashboard=False, object_store_memory=10**8,
         _node_ip_address="127.0.0.1")
"""


@pytest.mark.skipif(not importlib.util.find_spec("ray"), reason="needs ray")
def test_beside_rays_pool(tmp_path):
    def run(words, source, variables):
        (tmp_path / "job.py").write_text(source)
        began = time.monotonic()
        output = subprocess.check_output(
            [sys.executable, *words, "job.py"], cwd=tmp_path, env=os.environ | variables
        )
        return time.monotonic() - began, output.split()[-1]

    began = time.monotonic()
    with mesh_apart(tmp_path):
        start_s, ratios = time.monotonic() - began, []
        run([], f"{RAY}print(0)", ray_environment(tmp_path))  # it compiles its modules
        for name, source in ON_LOOPBACK.items():
            ray_s, right = run([], RAY + source, ray_environment(tmp_path))
            own_s, seen = run(["-m", "swarm", "python"], f"from multiprocessing import Pool\n{source}", {})
            assert seen == right
            ratios.append((start_s + own_s) / ray_s)
            print(f"{name}: {ratios[-1]:.2f} with the nodes' start, {own_s / ray_s:.2f} without")
    assert max(ratios) <= 0.8
