"""How fast 100 MB get from a node to a node on another host, beside TCP, TLS, dask.distributed and Ray.

Hosts are network namespaces, so two cores serve both ends. The rounds of all are interleaved, and only ratios
are asserted. Once the links are as fast as the machine, once they carry 1 Gbit/s, which is what people have.
The other two send plain bytes, so on fast links they can leave every TLS connection behind.
"""

from __future__ import annotations

import contextlib
import importlib.util
import json
import statistics
import sys

import pytest

pytest.importorskip("numpy", reason="arrays are moved, and numpy is not installed")

from swarm.net.security.invitation import new_secret
from tests.bench.real_ray import HAS_RAY, RAY_PATH, RAY_PYTHON, ray_environment
from tests.bench.transfer.arrays import PLACES
from tests.bench.transfer.raw import BLOCKING_TLS, TRIO_TLS
from tests.mesh_processes import finished_json, new_invitation
from tests.netns.lab import Lab, NamespaceHost, needs_lab, start_together

SIZE = 100_000_000
PER_TRIO_MIN = 0.7
RAW_PORT = 7300
DASK_PORT = 8786
RAY_PORT = 6379

pytestmark = [pytest.mark.bench, needs_lab("tc")]


def start_dask(hosts: list[NamespaceHost], environment: dict[str, str]) -> str:
    """Start a scheduler on the first host and a worker on each; return where it is, "" when not installed."""
    if importlib.util.find_spec("distributed") is None:
        return ""
    where = f"{hosts[0].address}:{DASK_PORT}"
    command = [sys.executable, "-m", "distributed.cli.dask_scheduler", "--no-dashboard"]
    hosts[0].spawn(*command, "--host", hosts[0].address, "--port", str(DASK_PORT), environment=environment)
    for host in hosts:
        command = [sys.executable, "-m", "distributed.cli.dask_worker", f"tcp://{where}", "--no-dashboard"]
        host.spawn(*command, "--nthreads", "1", "--host", host.address, environment=environment)
    return where


def start_ray(hosts: list[NamespaceHost], environment: dict[str, str]) -> str:
    """Start a node on each host, the head on the first; return where that is, "" when not installed."""
    if not HAS_RAY:
        return ""
    where = f"{hosts[0].address}:{RAY_PORT}"
    head = [
        "--head",
        "--port",
        str(RAY_PORT),
        "--include-dashboard",
        "false",
        "--temp-dir",
        str(hosts[0].folder),
    ]
    for host, place, role in zip(hosts, PLACES, [head, ["--address", where]], strict=True):
        command = [RAY_PYTHON, "-m", "ray.scripts.scripts", "start", "--block", "--num-cpus", "1", *role]
        command += ["--node-ip-address", host.address, "--resources", json.dumps({place: 1})]
        started = host.spawn(
            *command, "--object-store-memory", "500000000", environment=environment | RAY_PATH
        )
        assert started.stdout is not None
        assert any("will now block forever" in line for line in started.stdout), "Ray did not start"
    return where


@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    ("link", "rounds", "per_blocking_min", "per_dask_min"),
    [("", 9, 0.4, 0.2), ("1gbit", 5, 0.7, 0.75)],
    ids=["full speed", "1 Gbit/s"],
)
def test_an_array_moves_between_hosts(
    link: str, rounds: int, per_blocking_min: float, per_dask_min: float, capsys: pytest.CaptureFixture[str]
) -> None:
    secret = new_secret()
    with contextlib.closing(Lab()) as lab:
        nodes = [lab.host().node(place, "--cores", "1", "--tag", f"place={place}") for place in PLACES]
        start_together(nodes, new_invitation("between", secret=secret))
        if link:
            lab.limit(link)
        invitation = new_invitation("between", [node.address for node in nodes], secret)
        environment = {"SWARM_MESH": invitation, "PYTHONPATH": ":".join(sys.path), "PYTHONWARNINGS": "ignore"}
        environment.update(ray_environment(lab.hosts[0].folder, on_loopback=False), PYTHONUNBUFFERED="1")
        environment["SWARM_RAY_PYTHON"] = RAY_PYTHON
        raw = lab.hosts[1].address, str(RAW_PORT)
        command = [sys.executable, "-m", "tests.bench.transfer.raw", *raw]
        giver = lab.hosts[1].spawn(*command, environment=environment)
        assert giver.stdout is not None
        assert giver.stdout.readline()
        dask, ray = start_dask(lab.hosts, environment), start_ray(lab.hosts, environment)
        command = [sys.executable, "-m", "tests.bench.transfer.between", ":".join(map(str, nodes[0].address))]
        words = [*command, ":".join(raw), dask, ray, str(SIZE), str(rounds)]
        found = finished_json(lab.hosts[0].spawn(*words, environment=environment), 600.0)
    rates = {name: SIZE / 1e6 / statistics.median(seconds) for name, seconds in found.items()}
    lines = [f"{link or 'full speed':<20}{'MB/s':>7}{'most':>7}{'x trio':>8}{'x blocking':>12}"]
    for name, rate in rates.items():
        shares = f"{rate / rates[TRIO_TLS]:>8.2f}{rate / rates[BLOCKING_TLS]:>12.2f}"
        lines.append(f"{name:<20}{rate:>7.0f}{SIZE / 1e6 / min(found[name]):>7.0f}{shares}")
    with capsys.disabled():
        print("\n" + "\n".join(lines))
    assert rates["swarm"] > PER_TRIO_MIN * rates[TRIO_TLS]
    assert rates["swarm"] > per_blocking_min * rates[BLOCKING_TLS]
    assert rates["swarm"] > per_dask_min * rates.get("dask.distributed", 0.0)
