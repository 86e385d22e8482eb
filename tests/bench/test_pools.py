"""`swarm python` with tiny calls, with files and beside Ray's pool; `tests.bench.gain` has whole programs."""

from __future__ import annotations

import os
import subprocess
import sys
import time

import pytest

from tests.apart import mesh_apart
from tests.bench.houses import House
from tests.bench.real_ray import HAS_RAY, NO_RAY, RAY_PATH, RAY_PYTHON, ray_environment
from tests.mesh_processes import EXAMPLES
from tests.netns.household import needs_household
from tests.netns.pool_programs import PHOTOS, PROGRAMS

pytestmark = [pytest.mark.bench, *needs_household()]

TIMED = """
    import multiprocessing
    def short(n): return n + sum(range(250))
    if __name__ == "__main__":
        with multiprocessing.Pool() as pool:
            print(sum(pool.map(short, range(1_000_000))))
"""


@pytest.fixture(scope="module")
def house():
    with House("hobby", ["pillow"]) as made:
        made.start()
        yield made


def test_a_million_short_calls(house):
    house.write("timed.py", TIMED)
    local, spread = [house.timed(f"{python} timed.py") for python in ("python", "swarm python")]
    print(f"over the local pool: {spread.seconds / local.seconds:.2f}", spread.errors)
    assert (spread.code, spread.output) == (0, local.output)
    assert spread.seconds <= 1.1 * local.seconds + 0.3


def test_the_example(house):
    house.write("primes.py", (EXAMPLES / "primes.py").read_text())
    for python in ("python", "swarm python") * 3:
        began = time.monotonic()
        output, errors = house.sh(f"{python} primes.py")
        print(f"{python}: {time.monotonic() - began:.1f} s", output, errors)
        assert output == "348513 primes\n"


def test_bytes_for_thumbnails(house):
    house.write("photos.py", PHOTOS)
    house.write("job.py", PROGRAMS["thumbnails"])
    house.sh("python photos.py; swarm python --remote job.py; rm -r photos out")  # the boards get Pillow
    house.write("photos.py", PHOTOS.replace("Random(number)", "Random(number + 100)"))
    house.sh("python photos.py")
    before = house.lab.shared_bytes()
    with house.boards_work():
        house.sh("swarm python --remote job.py")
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


@pytest.mark.skipif(not HAS_RAY, reason=NO_RAY)
def test_beside_rays_pool(tmp_path):
    def run(words, source, variables):
        (tmp_path / "job.py").write_text(source)
        began = time.monotonic()
        output = subprocess.check_output([*words, "job.py"], cwd=tmp_path, env=os.environ | variables)
        return time.monotonic() - began, output.split()[-1]

    began = time.monotonic()
    with mesh_apart(tmp_path):
        start_s, ratios = time.monotonic() - began, []
        run([RAY_PYTHON], f"{RAY}print(0)", ray_environment(tmp_path) | RAY_PATH)  # it compiles its modules
        for name, source in ON_LOOPBACK.items():
            ray_s, right = run([RAY_PYTHON], RAY + source, ray_environment(tmp_path) | RAY_PATH)
            own_s, seen = run(
                [sys.executable, "-m", "swarm", "python", "--remote"],
                f"from multiprocessing import Pool\n{source}",
                {},
            )
            assert seen == right
            ratios.append((start_s + own_s) / ray_s)
            print(f"{name}: {ratios[-1]:.2f} with the nodes' start, {own_s / ray_s:.2f} without")
    assert max(ratios) <= 0.8
