"""The client of the transfer between two hosts: runs on one of them, prints seconds of each round as JSON.

``python -m tests.bench.transfer.between NODE RAW DASK RAY SIZE ROUNDS``, the first four as HOST:PORT: a node
of the mesh whose invitation is in `SWARM_MESH`, a giver of `tests.bench.transfer.raw` on the other host, the
scheduler of dask.distributed and the head of Ray, these two on this host or "" for none.
"""

from __future__ import annotations

import contextlib
import json
import sys
import time

import swarm
from swarm.wire.facts import digest_of
from tests.bench.transfer.engines import DaskMover, Mover, RayMover, SwarmMover
from tests.bench.transfer.raw import WAYS, RawCopy, invited


class Digest:
    """Moves nothing: no verified transfer is faster than its digest, which one core takes in order."""

    name = "the digest alone"

    def copy_s(self, size: int, seed: int) -> float:
        """See Mover."""
        data = bytes([seed]) * size
        began_s = time.perf_counter()
        digest_of(data)
        return time.perf_counter() - began_s


def others(stack: contextlib.ExitStack, dask: str, head: str) -> list[Mover]:
    """Return the systems that are there besides swarm."""
    movers: list[Mover] = []
    if dask:
        from distributed import Client

        client = stack.enter_context(Client(f"tcp://{dask}", timeout=60))
        client.wait_for_workers(2, timeout=60)
        movers.append(DaskMover(client))
    if head:
        movers.append(RayMover(stack, head))
    return movers


def main() -> None:
    """Measure and print."""
    node, raw, dask, head, size, rounds = sys.argv[1:]
    host, _, port = raw.rpartition(":")
    copies = [RawCopy(way, invited(), int(port) + number, host) for number, way in enumerate(WAYS)]
    found: dict[str, list[float]] = {}
    with contextlib.ExitStack() as stack:
        for copy in copies:
            stack.callback(copy.close)
        movers: list[Mover] = [Digest(), SwarmMover(stack.enter_context(swarm.connect(node)))]
        movers += others(stack, dask, head)
        for number in range(int(rounds)):
            for copy in copies:
                found.setdefault(copy.name, []).append(copy.copy_s(int(size)))
            for mover in movers:
                found.setdefault(mover.name, []).append(mover.copy_s(int(size), number))
    print(json.dumps(found))


if __name__ == "__main__":
    main()
