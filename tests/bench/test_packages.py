"""What it costs to send scikit-learn to the household's boards, in a first run and in the next ones."""

from __future__ import annotations

import json
import shutil
import statistics
import time

import pytest

from tests.e2e.test_late_imports import install
from tests.mesh_processes import finished
from tests.netns.household import Household, needs_household
from tests.netns.household_cache import wheels_of
from tests.netns.test_household_packages import SEARCH
from tests.release.recorded import LATEST, environment_of

pytestmark = [pytest.mark.bench, *needs_household()[1:]]

JOB = """
import swarm
from sklearn.datasets import load_iris
from sklearn.tree import DecisionTreeClassifier
def score(depth):
    data = load_iris(return_X_y=True)
    return DecisionTreeClassifier(max_depth=depth, random_state={seed}).fit(*data).score(*data)
with swarm.connect() as mesh:
    print(mesh.gather([mesh.submit(score, 2, tags=[f"node=n{{number}}"]) for number in (0, 1)]))
"""


def run(house, seed, setting=""):
    """Return the seconds of a run, and the bytes that each board has received."""
    house.write("job.py", JOB.format(seed=seed))
    before, began = [board.received_bytes() for board in house], time.monotonic()
    assert house.sh(f"{setting} python job.py", seconds=600)[0] == "[0.96, 0.96]\n"
    seconds = time.monotonic() - began
    return seconds, [board.received_bytes() - then for board, then in zip(house, before, strict=True)]


def test_bytes_and_time():
    needed = [wheels_of(["scikit-learn"], "3.13")] * 2
    with household(2) as house, household(2) as by_hand:
        house.start()
        by_hand.start()
        for board, wheels in zip(by_hand, needed, strict=True):
            copies = [shutil.copy(wheel, board.host.folder) for wheel in wheels]
            words = ("-m", "pip", "install", "--no-index", "--no-compile", *copies)
            code, _, errors = finished(board.host.spawn(board.host.python, *words), 600)
            assert code == 0, errors
        sizes = [sum(wheel.stat().st_size for wheel in wheels) for wheels in needed]
        first = max(got / size for got, size in zip(run(house, 0)[1], sizes, strict=True))
        run(by_hand, 0, "SWARM_SEND_PACKAGES=0")
        pairs = [(run(house, seed), run(by_hand, seed, "SWARM_SEND_PACKAGES=0")) for seed in range(1, 10)]
    second = max(pairs[0][0][1])
    ratios = sorted(round(sent[0] / plain[0], 2) for sent, plain in pairs)
    print(f"\nfirst run: {first:.3f} of {sizes} bytes; second: {second} bytes; time over by hand: {ratios}")
    assert first <= 1.2
    assert second <= 1_000_000
    assert statistics.median(ratios) <= 1.3


SUBMITTING = """
import time, swarm, numpy
def plain(number): return number
def known(number): return numpy.pi
with swarm.connect() as mesh:
    for function in (plain, known):
        mesh.submit(function, 0).result()
        began = time.thread_time()
        futures = [mesh.submit(function, number) for number in range(2000)]
        print((time.thread_time() - began) / 2000 * 1e6)
        mesh.gather(futures)
"""


def household(boards=1):
    return Household(pythons=["3.13"] * boards, packages=["scikit-learn"])


def search(house):
    """Return the seconds of a grid search, and the bytes that the board has received."""
    house.write("search.py", SEARCH)
    before, began = house[0].received_bytes(), time.monotonic()
    here, there = house.sh("python search.py", seconds=600)[0].splitlines()
    assert here == there
    return time.monotonic() - began, house[0].received_bytes() - before


def test_imports_against_the_last_release():
    with household() as new, household() as old:
        for host in (old.client, old[0].host):
            environment_of(LATEST.name, host.folder / ".host")
        for house in (new, old):
            house.start()
            house.write("submitting.py", SUBMITTING)
            search(house)
        assert LATEST.name in {row["version"] for row in json.loads(old.sh("swarm nodes --json")[0])}
        pairs = [(search(new), search(old)) for _ in range(5)]
        rounds = [[one.sh("python submitting.py")[0].split() for one in (new, old)] for _ in range(3)]
    ratio = statistics.median(ours[0] / theirs[0] for ours, theirs in pairs)
    costs = [[min(float(one[side][kind]) for one in rounds) for side in (0, 1)] for kind in (0, 1)]
    print(f"\nsecond search over {LATEST.name}: {ratio:.2f} of {pairs}")
    print(f"microseconds of CPU for a submit, now and in {LATEST.name}, without and with NumPy: {costs}")
    assert pairs[0][0][1] <= 100_000


def test_imports_beside_300_other_distributions():
    about = "".join(f"Classifier: Topic :: {number}\n" for number in range(30))
    with household() as full, household() as bare:
        (site,) = full.client.folder.glob("venv/lib/*/site-packages")
        for name in [f"other{number}" for number in range(300)]:
            files = {f"{name}/{file}.py": "" for file in ("__init__", *(f"part{one}" for one in range(50)))}
            install(
                site,
                name,
                {**files, "INFO/entry_points.txt": f"[console_scripts]\n{name} = {name}:main"},
                about=about,
            )
        for house in (full, bare):
            house.start()
        seconds, size = [ours / theirs for ours, theirs in zip(search(full), search(bare), strict=True)]
    print(f"\nfirst search with 300 other distributions, over none: time {seconds:.2f}, bytes {size:.4f}")
    assert size <= 1.1
