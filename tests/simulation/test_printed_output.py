"""What a task prints while its leader dies: whoever reads it, then or later, reads it whole and once."""

from __future__ import annotations

import pytest

from sims.client import SimulatedClient, simulated_task
from sims.cluster import Cluster, simple_cluster
from sims.network import NetworkConfig
from swarm.client.jobs.job import Printed
from swarm.core.ids import NO_BALLOT
from swarm.wire.codec import Body, Stamp, pack_frame, unpack_frame_untrusted
from swarm.wire.job_part import JobPart, TaskOptions
from swarm.wire.messages import CLIENT_OUTPUT, CLIENT_WATCH

COUNT = 4
LINES = 600
PAUSE_S = 0.01


class Follower:
    """Reads what the tasks of a job print, as `swarm logs -f` does, at one node."""

    def __init__(self, cluster: Cluster, index: int, job: bytes) -> None:
        self._cluster, self._index = cluster, index
        self._session = cluster.attach(index)
        payload = pack_frame(CLIENT_WATCH, Stamp(b"", NO_BALLOT, 0), [1, job, True])
        cluster.send_from_client(index, self._session, payload)
        self._printed = Printed()
        self.text = b""

    def read(self) -> None:
        for payload in self._cluster.take_client_frames(self._index, self._session):
            frame = unpack_frame_untrusted(payload)
            if frame.kind == CLIENT_OUTPUT:
                for row in Body(frame.body[1:]).take_list():
                    entry = Body([row]).take_body()
                    offset, data = [entry.take_any() for _ in range(5)][3:]
                    assert isinstance(offset, int)
                    assert isinstance(data, bytes)
                    self.text += self._printed.take(offset, data)


def say(cluster: Cluster, index: int, line: bytes) -> None:
    """Let the task that runs on a host print a line."""
    cluster.print_line(index, line)


def kept(cluster: Cluster, job: bytes) -> bytes:
    """Return what `swarm logs` shows."""
    node = cluster.hosts[cluster.leaders()[0]].node
    assert node is not None
    texts = [Body([row]).take_list()[4] for row in node.scheduler.watches.output_rows(job)]
    return b"".join([text for text in texts if isinstance(text, bytes)])


@pytest.mark.parametrize("seed", ["d", "e", "h"])
def test_a_task_prints_throughout_a_change_of_leader(seed: str) -> None:
    cluster = simple_cluster(COUNT, seed, NetworkConfig())
    for index in range(COUNT):
        cluster.start(index)
    assert cluster.wait_converged(20.0) >= 0
    (leader,) = cluster.leaders()
    runner, reader = (leader + 1) % COUNT, (leader + 2) % COUNT
    task = simulated_task("talks", 60.0, [8], [], True, TaskOptions(tags=(f"node=n{runner}",)))
    client = SimulatedClient(cluster, "talks", JobPart(0, {"name": "talks"}, [task]), reader)
    client.poll()
    cluster.run_until(cluster.engine.now + 1.0)
    follower = Follower(cluster, reader, client.job)
    lines = [b"line %d\n" % number for number in range(LINES)]
    for number, line in enumerate(lines):
        if number == LINES // 6:
            cluster.kill(leader)
        say(cluster, runner, line)
        cluster.run_until(cluster.engine.now + PAUSE_S)
        follower.read()
    cluster.run_until(cluster.engine.now + 1.0)
    follower.read()
    assert cluster.leaders() != [leader]
    assert kept(cluster, client.job) == b"".join(lines)
    assert follower.text == b"".join(lines)
