"""An actor on another node beside Ray's, in the same run: neither kind of small call may be slower."""

from __future__ import annotations

import json
import shutil
import statistics
import subprocess
import sys

import pytest

from swarm.version import is_compiled
from tests.bench.real_ray import HAS_RAY, NO_RAY

pytestmark = pytest.mark.bench

NAMESPACE = ["unshare", "-rn", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
"""Ray listens on all interfaces, so it gets a network of its own."""


@pytest.mark.skipif(not HAS_RAY, reason=NO_RAY)
@pytest.mark.timeout(900)
def test_calls_of_an_actor_are_no_slower_than_rays(capsys: pytest.CaptureFixture[str]) -> None:
    if not shutil.which("unshare") or subprocess.run([*NAMESPACE, "true"], check=False).returncode:
        pytest.skip("this machine gives users no network namespace")
    command = [*NAMESPACE, sys.executable, "-m", "tests.bench.actor_calls"]
    figures = json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout.splitlines()[-1])
    ratios = {}
    with capsys.disabled():
        print(f"\nswarm is {'compiled' if is_compiled() else 'pure'}; medians, µs per call")
        for shape, engines in figures.items():
            ours, theirs = statistics.median(engines["swarm"]), statistics.median(engines["ray"])
            ratios[shape] = ours / theirs
            print(f"{shape:<24} swarm {ours * 1e6:8.0f}  Ray {theirs * 1e6:8.0f}  ratio {ratios[shape]:.2f}")
    assert ratios["one awaited call"] <= 1
    assert ratios["10,000 pipelined calls"] <= 1
