"""A script's checkpoints and result survive any one machine, power cuts and partitions."""

from __future__ import annotations

import random

import pytest

from sims.client import SimulatedClient, simulated_task
from sims.cluster import simple_cluster
from sims.mesh.disk import DESTROYED
from sims.mesh.settings import NodeSettings
from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.replication.snapshots import GRACE_S, result_head
from swarm.wire.executor_frames import DONE, SNAPSHOT
from swarm.wire.facts import Output, digest_of
from swarm.wire.job_part import JobPart
from swarm.wire.messages import ENCODING_RAW, ENCODING_SNAPSHOT
from swarm.wire.snapshots import Head, is_segment, pack_head, segment_name

HOSTS = range(4)
STEPS = 24
SETTINGS = NodeSettings(scheduler=SchedulerConfig(keep_s=86400.0, archive_s=150.0))


class Night:
    """Acts as the executors of a detached script. Each second it adds a frame and replaces its state."""

    def __init__(self, seed):
        self.dice, self.cluster = (
            random.Random(seed),
            simple_cluster(len(HOSTS), f"night {seed}", settings=SETTINGS),
        )
        self.attempts, self.resumed_at, self.runner = {}, [], None
        for index in HOSTS:
            self.cluster.start(index)
        assert self.cluster.wait_converged(20.0) >= 0
        part = JobPart(0, {"name": "night"}, [simulated_task("script", 1e6, [10], [], True)])
        client = SimulatedClient(self.cluster, "night", part, 0)
        assert not client.wait_final(1.0)
        self.job = client.job
        self.cluster.detach(0, client._session)

    def run(self, seconds):
        for _ in range(int(seconds)):
            self.cluster.run_until(self.cluster.engine.now + 1.0)
            for host in self.cluster.hosts:
                for number, executor in list(host.executors.items()):
                    if host.node and executor.queue:
                        self.cluster.send_from_executor(host.index, number, self._step(host, executor))

    def _step(self, host, executor):
        task = executor.queue[0]
        if (key := (host.index, host.epoch, task.handle)) not in self.attempts:
            self.attempts[key] = Head(task.restored).stored if task.restored else []
            self.resumed_at.append(len(self.attempts[key][:-1]))
            return [[SNAPSHOT, task.handle, self.job, [], task.restored, False]] * bool(task.restored)
        if not all(host.index in self.holders(one) for one in self.attempts[key]):
            return []
        new = [Output(self.dice.randbytes(16), 100_000, ENCODING_RAW, None) for _ in ("frame", "state")]
        host.store.update({segment_name(self.job, one.digest): (one.digest, one.size) for one in new})
        segments = self.attempts[key] = self.attempts[key][:-1] + new
        head, is_last, self.runner = pack_head(segments, [], 1, 0), len(segments) > STEPS, host.index
        frames = [[SNAPSHOT, task.handle, self.job, [one.to_wire() for one in new], head, not is_last]]
        if is_last:
            executor.queue.pop(0)
            frames.append([DONE, task.handle, [[digest_of(head), len(head), ENCODING_SNAPSHOT, head]], 1.0])
        return frames

    def holders(self, segment):
        name = segment_name(self.job, segment.digest)
        return [host.index for host in self.cluster.hosts if host.node and name in host.store]

    def leader(self):
        (index,) = self.cluster.leaders()
        return self.cluster.hosts[index].node.scheduler

    def result(self):
        """Run until the job is done, and return the segments of its result."""
        for _ in range(400):
            job = self.leader().jobs.get(self.job) if len(self.cluster.leaders()) == 1 else None
            if job and job.end.verdict:
                assert (job.end.verdict, len(result_head(job).stored)) == ("done", STEPS + 1)
                return result_head(job).stored
            self.run(1)
        raise AssertionError(f"no end; attempts began at {self.resumed_at}")

    def copies(self, segments):
        return {len(self.holders(one)) for one in segments}

    def stored(self):
        return {
            name for host in self.cluster.hosts if host.node for name in host.store if is_segment(name[1])
        }

    def power_cut(self, gap_s):
        running = [host.index for host in self.cluster.hosts if host.node]
        for index in running:
            self.cluster.kill(index, power=True)
        for index in self.dice.sample(running, len(running)):
            self.cluster.start(index)
            self.run(gap_s)

    def cut_off(self, index, seconds):
        self.cluster.network.partition([[one for one in HOSTS if one != index], [index]])
        self.run(seconds)
        self.cluster.network.heal()


def test_a_result_has_two_copies_from_its_end_on_and_old_states_go():
    night = Night(0)
    segments = night.result()
    assert night.copies(segments) == {2}
    night.run(GRACE_S + 2)
    assert len(night.stored()) == len(segments) + 1, "only the last checkpoint's state is left besides"
    night.cluster.kill(night.runner, power=True, disk=DESTROYED)
    night.run(200)
    assert night.job not in night.leader().jobs, "it is archived"
    assert (night.copies(segments), len(night.stored())) == ({2}, len(segments))
    night.power_cut(0)
    night.cluster.kill(night.holders(segments[0])[0], power=True, disk=DESTROYED)
    night.run(60)
    assert night.copies(segments) == {2}


@pytest.mark.parametrize("victim", HOSTS)
@pytest.mark.parametrize("steps", [12, STEPS])
def test_any_machine_may_be_destroyed_also_just_as_the_script_ends(victim, steps):
    night = Night(1)
    night.run(steps + 1)
    is_runner = victim == night.runner
    night.cluster.run_until(night.cluster.engine.now + 0.002)
    night.cluster.kill(victim, power=True, disk=DESTROYED)
    segments = night.result()
    night.run(30)
    assert min(night.copies(segments)) == 2
    assert night.resumed_at == [0, steps - 1][: 1 + is_runner]


@pytest.mark.parametrize("gap_s", [0, 12, 20])
def test_it_resumes_after_a_power_cut_however_the_boards_boot(gap_s):
    night = Night(gap_s)
    night.run(16)
    night.power_cut(gap_s)
    segments = night.result()
    night.run(GRACE_S + 10)
    assert min(night.copies(segments)) >= 1
    assert len(night.stored()) <= len(segments) + 2, "the states from before the cut are gone"
    assert set(night.resumed_at[1:]) == {14}


@pytest.mark.parametrize("seconds", [10, 60])
def test_a_partition_starts_a_second_attempt_and_one_whole_result_counts(seconds):
    night = Night(seconds)
    night.run(11)
    night.cut_off(night.runner, seconds)
    assert night.resumed_at == [0, 9]
    night.run(2 * GRACE_S + 20)
    assert min(night.copies(night.result())) >= 2


def test_without_room_the_job_ends_and_says_so_until_there_is_some():
    night = Night(2)
    for host in night.cluster.hosts:
        host.is_full = True
    segments = night.result()
    assert (night.copies(segments), night.leader().replicator.without_room()) == ({1}, [night.job])
    night.cluster.hosts[night.runner - 1].is_full = False
    night.run(130)
    assert (night.copies(segments), night.leader().replicator.without_room()) == ({2}, [])


@pytest.mark.parametrize("seed", range(4))
def test_random_faults_lose_no_segment(seed):
    night = Night(f"faults {seed}")
    for _ in range(3):
        night.run(night.dice.randrange(2, 10))
        victim, seconds = night.dice.choice([night.runner or 0, *HOSTS]), night.dice.choice([2, 12, 45])
        match night.dice.randrange(3):
            case 0:
                night.cut_off(victim, seconds)
            case 1:
                night.power_cut(seconds // 4)
            case _:
                night.cluster.kill(victim, power=True)
                night.run(seconds)
                night.cluster.start(victim)
    night.run(2 * GRACE_S + 20)
    assert min(night.copies(night.result())) >= 2
