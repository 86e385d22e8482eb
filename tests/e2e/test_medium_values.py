"""Values a little too large for messages travel in batches, on a mesh of two nodes."""

from __future__ import annotations

import random
import time

import swarm

COUNT = 30


def test_medium_values_travel_together_and_arrive_right():
    def make(number):
        return random.Random(number).randbytes(70_000 + number), number

    expected = [make(number) for number in range(COUNT)]
    with swarm.local(nodes=2, cores=1) as mesh:
        transport = mesh.engine._transport.objects
        requests = []
        for name in ("put_object", "put_batch", "fetch_object", "fetch_batch"):
            method = getattr(transport, name)
            setattr(
                transport,
                name,
                lambda *args, name=name, method=method: requests.append(name) or method(*args),
            )
        made = mesh.map(make, range(COUNT))
        swarm.wait(made, 120)
        assert [future.result() for future in reversed(made)] == expected[::-1]
        assert requests in (["fetch_batch"], ["fetch_batch"] * 2), "one for each holder"
        requests.clear()
        assert mesh.gather(mesh.map(lambda pair: sum(pair[0]), expected), 120) == [
            sum(data) for data, _ in expected
        ]
        assert requests == ["put_batch"]


def test_gather_fetches_results_while_it_waits_for_others(tmp_path):
    def wait_for(path):
        while not path.exists():
            time.sleep(0.01)

    with swarm.local(nodes=1, cores=2) as mesh:
        fetch = mesh.engine.results.fetch
        mesh.engine.results.fetch = lambda *args: (tmp_path / "go").touch() or fetch(*args)
        last = mesh.options(timeout_s=120).submit(wait_for, tmp_path / "go")
        made = mesh.map(lambda number: bytes([number]) * 900_000, range(6))
        assert mesh.gather([last, *made]) == [None, *[bytes([number]) * 900_000 for number in range(6)]]
