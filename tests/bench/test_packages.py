"""What it costs to send scikit-learn to the household's boards, in a first run and in the next ones."""

from __future__ import annotations

import shutil
import statistics
import time

import pytest

from tests.mesh_processes import finished
from tests.netns.household import Household, needs_household
from tests.netns.household_cache import wheels_of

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
    needed = [wheels_of(["scikit-learn"], version) for version in ("3.11", "3.13")]
    with Household(packages=["scikit-learn"]) as house, Household(packages=["scikit-learn"]) as by_hand:
        house.start()
        by_hand.start()
        for board, wheels in zip(by_hand, needed, strict=True):
            copies = [shutil.copy(wheel, board.host.folder) for wheel in wheels]
            install = ("-m", "pip", "install", "--no-index", "--no-compile", *copies)
            code, _, errors = finished(board.host.spawn(board.host.python, *install), 600)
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
