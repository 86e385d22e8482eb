"""Ended jobs are archived on disk, answer as before, outlive restarts and lost nodes, and expire."""

from __future__ import annotations

from datetime import UTC, datetime

import pytest

from sims.client import SimulatedClient, simulated_task
from sims.cluster import simple_cluster
from sims.mesh.disk import DESTROYED
from sims.mesh.settings import NodeSettings
from swarm.core.ids import NO_BALLOT, short
from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.records.archived_jobs import ARCHIVE_TASK, SAVE_S, utc_text
from swarm.scheduler.records.job_log import SAVE_PAUSE_MAX_S
from swarm.wire.codec import Stamp, pack_frame, unpack_frame_untrusted
from swarm.wire.job_part import JobPart
from swarm.wire.messages import CLIENT_CALL, CLIENT_REPLY
from tests.audit import check_node
from tests.simulation.test_printed_output import say

LARGE = 200_000


class Mesh:
    def __init__(self, count=3, **settings):
        config = SchedulerConfig(**{"keep_s": 7 * 86400.0, "archive_s": 10.0, **settings})
        self.cluster = simple_cluster(count, "retention", settings=NodeSettings(scheduler=config))
        self.start(range(count))

    def start(self, indexes):
        for index in indexes:
            self.cluster.start(index)
        assert self.cluster.wait_converged(60.0) >= 0
        self.wait(3.0)

    def restart(self, lost=None):
        self.wait(2.0)
        running = [host.index for host in self.hosts()]
        for index in running:
            self.cluster.kill(index, **({"disk": DESTROYED} if index == lost else {}))
        self.start([index for index in running if index != lost])

    def wait(self, seconds):
        self.cluster.run_until(self.cluster.engine.now + seconds)
        for node in self.cluster.running():
            check_node(node)

    def hosts(self):
        return [host for host in self.cluster.hosts if host.node is not None]

    def submit(self, name, seconds=1.0, **meta):
        tasks = [
            simulated_task("first", seconds, [8], []),
            simulated_task("large", 0.1, [LARGE, 8], [0, 0], True),
            simulated_task("fails", 0.2, [8], [0, 0], True, fails=True),
        ]
        part = JobPart(0, {"name": name, "on_error": "continue", **meta}, tasks)
        client = SimulatedClient(self.cluster, name, part, self.hosts()[0].index)
        client.poll()
        self.wait(0.5)
        for host in self.hosts():
            say(self.cluster, host.index, b"hello\n")
        return client

    def run(self, name, **meta):
        client = self.submit(name, **meta)
        assert client.wait_final(30.0)
        client.close()
        return client.job

    def ask(self, op, job, **args):
        index, name = self.hosts()[-1].index, job if isinstance(job, str) else short(job)
        session = self.cluster.attach(index)
        call = pack_frame(CLIENT_CALL, Stamp(b"", NO_BALLOT, 0), [1, op, {"job": name, **args}])
        self.cluster.send_from_client(index, session, call)
        while True:
            self.wait(0.1)
            for frame in map(unpack_frame_untrusted, self.cluster.take_client_frames(index, session)):
                if frame.kind == CLIENT_REPLY:
                    self.cluster.detach(index, session)
                    self.gaps = frame.body[3] if len(frame.body) > 3 else {}
                    return frame.body[2] if frame.body[1] else frame.body[2]["message"]

    def answers(self, job):
        found = {op: self.ask(op, job) for op in ("logs", "results", "again", "job")}
        found["job"] = [(row["name"], row["state"], row["error"]) for row in found["job"]["tasks_detail"]]
        return found

    def holders(self, job, task):
        return [host.index for host in self.hosts() if any(name[:2] == (job, task) for name in host.store)]

    def is_in_memory(self, job):
        return any(node.records.record(job) or job in node.scheduler.jobs for node in self.cluster.running())


@pytest.mark.parametrize("lost", [0, 1, 2])
@pytest.mark.parametrize("after_s", [0.0, 30.0])
def test_a_job_answers_the_same_after_all_nodes_restart_and_one_is_lost(lost, after_s):
    mesh = Mesh()
    job = mesh.run("job")
    before = mesh.answers(job)
    assert [row["data"] for row in before["logs"]] == [b"hello\n"]
    mesh.wait(after_s)
    assert mesh.is_in_memory(job) == (after_s == 0)
    mesh.restart(lost)
    assert mesh.answers(job) == before
    mesh.wait(30.0)
    assert not mesh.is_in_memory(job)
    assert mesh.answers(job) == before
    assert mesh.ask("fetch", job, task=1)["size"] == LARGE
    assert [(row["name"], row["state"]) for row in mesh.ask("jobs", job)] == [("job", "failed")]
    again = mesh.submit("job")
    assert again.wait_final(10.0)
    assert (again.state, sorted(again.results), again.refused) == ("failed", [1, 2], "")


@pytest.mark.parametrize("count", [1, 120])
def test_ended_jobs_do_not_pile_up_although_no_leader_lasts_for_their_time_in_memory(count):
    mesh = Mesh(archive_s=3000.0)
    jobs = [mesh.run(f"job {number}") for number in range(count)]
    before = mesh.answers(jobs[-1])
    assert mesh.is_in_memory(jobs[0])
    mesh.restart()
    mesh.wait(130.0)
    in_memory = sum(map(mesh.is_in_memory, jobs))
    assert in_memory == 1 if count == 1 else in_memory <= 100
    assert mesh.answers(jobs[-1]) == before


def test_what_a_running_job_printed_outlives_a_restart_of_all_nodes():
    mesh = Mesh()
    job = mesh.submit("job", seconds=100.0).job
    mesh.wait(3.0)
    mesh.restart(mesh.cluster.leaders()[0])
    assert [row["data"] for row in mesh.ask("logs", job)] == [b"hello\n"]


@pytest.mark.parametrize("end", ["stop", "power cut"])
def test_a_keeper_that_crashed_with_unsaved_lines_gets_them_again(end):
    mesh = Mesh()
    cluster, job, lines = mesh.cluster, mesh.submit("job", seconds=1000.0).job, [b"hello\n"]
    (worker,) = [host.index for host in mesh.hosts() if host.node.exec.attempts]
    keeper = min({0, 1, 2} - {worker, *cluster.leaders()})
    for number in range(12):
        lines.append(b"%d\n" % number)
        say(cluster, worker, lines[-1])
        mesh.wait(3.0)
        if number == 4:
            cluster.kill(keeper)
            mesh.start([keeper])
    if end == "stop":
        cluster.leave(keeper)
        cluster.hosts[keeper].disk.sync()
    else:
        mesh.wait(SAVE_PAUSE_MAX_S)
    for index in range(3):
        cluster.kill(index, power=True)
    mesh.start([keeper])
    assert [row["data"] for row in mesh.ask("logs", job)] == lines


def test_replicas_are_made_again_until_none_of_the_first_nodes_is_left():
    mesh = Mesh(6)
    for index in (3, 4, 5):
        mesh.cluster.kill(index, disk=DESTROYED)
    mesh.wait(30.0)
    job = mesh.run("job")
    before = mesh.answers(job)
    mesh.wait(20.0)
    for index in range(3):
        mesh.cluster.start(index + 3)
        mesh.cluster.kill(index, disk=DESTROYED)
        mesh.wait(40.0)
        assert (len(mesh.holders(job, ARCHIVE_TASK)), len(mesh.holders(job, 1))) == (3, 2)
    assert mesh.answers(job) == before


def test_a_node_that_leaves_hands_on_what_only_it_has():
    mesh = Mesh(result_copies=1)
    job = mesh.run("job")
    mesh.wait(20.0)
    (index,) = mesh.holders(job, 1)
    node = mesh.cluster.hosts[index].node_id
    assert mesh.ask("only_on", b"", node=node)["results"] == 1
    mesh.cluster.hold_back(index, "draining", 0.0)
    mesh.wait(10.0)
    assert mesh.ask("only_on", b"", node=node)["results"] == 0


def test_a_restart_does_not_renew_the_period_and_a_retry_holds_its_job():
    mesh = Mesh(1, keep_s=SAVE_S + 300.0)
    job, retried = mesh.run("job"), mesh.run("retried", keep_s=60)
    retry = mesh.run("retry", retry_of=retried, shift=0, keep_s=200)
    mesh.wait(150.0)
    assert mesh.ask("results", retried)["results"]
    assert f"of its retry {short(retry)}" in mesh.ask("remove", retried)
    mesh.wait(SAVE_S - 100.0)
    assert mesh.ask("results", retried).endswith("expired: they were kept for 1 minute")
    mesh.restart()
    mesh.wait(200.0)
    assert mesh.ask("results", job)["results"]
    mesh.wait(110.0)
    mesh.restart()
    assert mesh.ask("logs", job).endswith("(failed) and its results expired: they were kept for 15 minutes")
    assert not mesh.hosts()[0].store


@pytest.mark.parametrize("after_s", [0.0, 30.0])
def test_a_removed_job_goes_from_all_stores_also_of_a_node_that_was_away(after_s):
    mesh = Mesh()
    client = mesh.submit("job")
    assert "has not ended" in mesh.ask("remove", client.job)
    assert client.wait_final(30.0)
    mesh.wait(after_s)
    away = mesh.holders(client.job, 1)[0]
    mesh.cluster.kill(away)
    mesh.wait(8.0)
    assert mesh.ask("remove", client.job) == {"job": short(client.job)}
    mesh.start([away])
    mesh.wait(10.0)
    assert "removed with `swarm rm`" in mesh.ask("results", client.job)
    assert [host.store for host in mesh.hosts()] == [{}, {}, {}]


@pytest.mark.parametrize("letters", [5, 16])
def test_a_leader_that_was_away_for_the_whole_life_of_a_job_knows_that_it_has_expired(letters):
    mesh = Mesh(keep_s=20.0)
    (away,) = mesh.cluster.leaders()
    mesh.cluster.kill(away)
    mesh.wait(10.0)
    job = mesh.run("job")
    mesh.wait(90.0)
    others = [host.index for host in mesh.hosts()]
    for index in others:
        mesh.cluster.kill(index)
    mesh.start([away])
    mesh.start(others)
    assert mesh.cluster.leaders() == [away]
    assert "its results expired" in mesh.ask("job", short(job)[:letters])
    assert "is known" in mesh.ask("job", bytes(10))


def test_only_fetched_jobs_make_room_the_oldest_first():
    mesh = Mesh(jobs_max=4)
    jobs = []
    for number in range(4):
        jobs.append(mesh.run(f"job {number}"))
        if number == 2:
            mesh.ask("fetched", jobs[2])
        mesh.wait(15.0)
    for number in (3, 1):
        mesh.ask("fetched", jobs[number])
    mesh.restart()
    for host in mesh.hosts():  # each job's objects are on two of the three
        held = [job for job in jobs[1:] if any(name[0] == job for name in host.store)]
        assert [job for job, _ in host.node.fetched_jobs()] == held
    followers = [host for host in mesh.hosts() if host.index not in mesh.cluster.leaders()]
    host = next(host for host in followers if host.index in mesh.holders(jobs[3], 1))
    host.node.evict(jobs[3], host.now(mesh.cluster.engine.now))
    mesh.wait(2.0)
    assert f"the store of n{host.index} was full" in mesh.ask("results", jobs[3])
    assert not mesh.holders(jobs[3], 1)
    mesh.run("fifth")
    mesh.run("sixth")
    mesh.wait(15.0)
    assert [row["name"] for row in mesh.ask("jobs", b"")] == ["job 0", "job 2", "fifth", "sixth"]


def test_dates_are_those_of_the_calendar():
    for unix_s in range(0, 5_000_000_000, 1_234_567):
        assert utc_text(unix_s) == f"{datetime.fromtimestamp(unix_s, UTC):%Y-%m-%d %H:%M} UTC"
