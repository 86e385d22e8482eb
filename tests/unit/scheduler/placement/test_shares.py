"""Fair shares: the leader with nodes that run their queues in order, as real ones do."""

from __future__ import annotations

import random
from collections import Counter

import pytest

from swarm.core.ids import JobId, short
from swarm.wire.codec import Body
from swarm.wire.facts import Completion
from swarm.wire.job_part import TaskOptions
from swarm.wire.messages import COMPLETIONS, RETRACT
from tests.unit.scheduler.scheduler_builder import ME, ONE, bag
from tests.unit.scheduler.scheduler_env import CONFIG, NODES, Given, SchedulerEnv


class Mesh:
    """Runs what is given out. A job is named by a letter, and all its tasks take equally long."""

    def __init__(self, nodes: int, cores: int) -> None:
        self.env = SchedulerEnv(nodes, float(cores))
        self.cores = cores
        self.seconds: dict[JobId, float] = {}
        self.queues: dict[bytes, list[Given]] = {node: [] for node in NODES[:nodes]}
        self.running: list[tuple[float, Given]] = []
        self.starts: list[str] = []
        self.used: Counter[str] = Counter()
        self.recalled = 0

    def submit(
        self, letter: str, count: int, seconds: float, options: TaskOptions | None = None, **meta: object
    ) -> None:
        job = letter.encode() * 10
        self.seconds[job] = seconds
        self.env.submit(bag(count, name=letter, options=options or TaskOptions(), **meta), job)
        self._obey()

    def run(self, seconds: float) -> None:
        """Let time pass; `starts` and `used` tell of this time alone."""
        self.starts, self.used = [], Counter()
        end = self.env.now + seconds
        while self.env.now < end:
            step = min([end, self.env.now + 0.5, *[at for at, _ in self.running]]) - self.env.now
            for _, given in self.running:
                self.used[given.order.name] += step * given.order.cpus / seconds
            self.env.wait(step)
            for entry in [entry for entry in self.running if entry[0] <= self.env.now + 1e-9]:
                self.running.remove(entry)
                self._start()
                self._report(entry[1])
                self._obey()
            self.env.pump()
            self._obey()

    def _report(self, given: Given) -> None:
        made, job = self.env.completion_of(given), given.order.job
        timed = Completion(made.task, made.attempt, made.node, b"", self.seconds[job], made.outputs, None)
        self.env.receive(given.node, COMPLETIONS, [[[job, timed.to_wire()]]])

    def _obey(self) -> None:
        for _ in range(10):
            for given in self.env.take_given():
                self.queues[given.node].append(given)
            self._start()
            asked = [(node, body) for node in self.queues for body in self.env.take(RETRACT, node)]
            if not asked:
                self.env.outbox.clear()
                return
            for node, body in asked:
                rows = Body(body).take_list()
                back = [one for one in self.queues[node] if [one.order.job, *one.key[1:]] in rows]
                self.queues[node] = [one for one in self.queues[node] if one not in back]
                self.recalled += len(back)
                self.env.retracted(node, [(one.order.job, *one.key[1:]) for one in back])
        raise AssertionError("tasks go to and fro")

    def _start(self) -> None:
        for node, queue in self.queues.items():
            used = sum(given.order.cpus for _, given in self.running if given.node == node)
            while queue and used + queue[0].order.cpus <= self.cores:
                given = queue.pop(0)
                used += given.order.cpus
                self.starts.append(given.order.name)
                # No two end at the same instant.
                ends_at = self.env.now + self.seconds[given.order.job] * (1 + given.order.task % 7 / 100)
                self.running.append((ends_at, given))


@pytest.mark.parametrize(("nodes", "cores"), [(1, 1), (1, 4), (3, 1), (3, 2)])
@pytest.mark.parametrize("priority", [0, 9])
@pytest.mark.parametrize("after_s", [0.1, 15.0])
def test_a_second_user_takes_the_next_free_slot(
    nodes: int, cores: int, priority: int, after_s: float
) -> None:
    mesh = Mesh(nodes, cores)
    mesh.submit("a", 40, 10.0, submitter="ann", priority=priority)
    assert all(mesh.queues.values()), "the nodes hold queued tasks"
    mesh.run(after_s)
    mesh.submit("b", 1, 10.0, submitter="bob")
    mesh.run(11.0)
    assert mesh.starts[0] == "b"


def test_a_long_task_gets_a_slot_within_a_window_of_short_ones() -> None:
    mesh = Mesh(2, 1)
    mesh.submit("b", 1, 5.0, submitter="bob")
    mesh.run(6.0)
    mesh.submit("a", 150, 0.02, submitter="ann")
    mesh.run(0.2)
    mesh.seconds[b"c" * 10] = 5.0
    mesh.env.submit(bag(1, name="b", submitter="bob"), b"c" * 10)
    mesh.run(CONFIG.window_s + 0.03)
    assert "b" in mesh.starts


def test_a_queue_behind_tasks_that_were_thought_short_is_taken_back() -> None:
    mesh = Mesh(2, 1)
    mesh.submit("a", 1, 0.001, submitter="ann")
    mesh.run(0.1)
    mesh.seconds[b"c" * 10] = 10.0
    mesh.env.submit(bag(50, name="a", submitter="ann"), b"c" * 10)
    mesh.run(0.1)
    mesh.submit("b", 1, 1.0, submitter="bob")
    mesh.run(11.0)
    assert mesh.starts[0] == "b"


def test_submitters_share_equally_and_each_one_between_its_jobs() -> None:
    mesh = Mesh(2, 4)
    mesh.submit("a", 60, 3.0, submitter="ann")
    mesh.submit("b", 60, 7.0, submitter="ann")
    mesh.submit("c", 120, 2.0, submitter="bob")
    mesh.run(10.0)
    mesh.run(20.0)
    assert mesh.used == pytest.approx({"a": 2.0, "b": 2.0, "c": 4.0}, abs=0.1)


def test_short_tasks_get_their_share_beside_long_ones() -> None:
    mesh = Mesh(2, 1)
    mesh.submit("a", 20, 1.0, submitter="ann")
    mesh.submit("b", 200, 0.04, submitter="bob")
    mesh.run(1.5)
    mesh.run(4.0)
    assert mesh.used == pytest.approx({"a": 1.0, "b": 1.0}, abs=0.2)


def test_two_jobs_of_short_tasks_keep_the_queues_full() -> None:
    mesh = Mesh(1, 2)
    mesh.submit("a", 150, 0.01, submitter="ann")
    mesh.submit("b", 150, 0.01, submitter="bob")
    mesh.run(0.2)
    mesh.recalled = 0
    mesh.run(0.8)
    assert len(mesh.queues[ME]) > 10
    assert mesh.recalled == 0
    assert mesh.used == pytest.approx({"a": 1.0, "b": 1.0}, abs=0.2)


def test_more_submitters_than_slots_take_turns() -> None:
    mesh = Mesh(1, 1)
    for letter in "abc":
        mesh.submit(letter, 10, 2.0, submitter=letter)
    mesh.run(19.0)
    assert "".join(mesh.starts) == "bcabcabca"


def test_many_jobs_buy_no_larger_share() -> None:
    mesh = Mesh(1, 1)
    for letter in "acdef":
        mesh.submit(letter, 1, 2.0, submitter=f"--id {letter}")
    mesh.submit("b", 5, 2.0, submitter="bob")
    mesh.run(11.0)
    assert "".join(mesh.starts) == "bcbdb"


@pytest.mark.parametrize(("submitter", "left"), [("ann", 0.0), ("bob", 1.0)])
def test_a_higher_priority_takes_all_but_one_slot_for_each_other_user(submitter: str, left: float) -> None:
    mesh = Mesh(2, 2)
    mesh.submit("a", 50, 2.0, submitter="ann")
    mesh.submit("b", 50, 2.0, submitter=submitter, priority=1)
    mesh.run(3.0)
    mesh.run(10.0)
    assert (mesh.used["a"], mesh.used["b"]) == pytest.approx((left, 4 - left), abs=0.01)


def test_what_a_script_submits_has_its_submitter_and_priority() -> None:
    mesh = Mesh(2, 2)
    mesh.submit("a", 50, 2.0, submitter="ann")
    mesh.submit("s", 1, 100.0, TaskOptions(cpus=0.0), submitter="ann", priority=1)
    mesh.submit("b", 50, 2.0, submitter="pi@node", parent=short(b"s" * 10))
    mesh.run(3.0)
    mesh.run(10.0)
    assert mesh.used["b"] == pytest.approx(4.0)


def test_a_job_that_fits_one_node_leaves_the_queues_of_others_alone() -> None:
    mesh = Mesh(2, 1)
    mesh.env.join(ONE, tags=["camera"])
    mesh.submit("a", 10, 10.0, submitter="ann")
    mesh.submit("b", 1, 1.0, TaskOptions(tags=("camera",)), submitter="bob")
    assert [one.order.name for one in mesh.queues[ME]] == ["a"]
    assert "a" not in [one.order.name for one in mesh.queues[ONE]]


def test_a_task_that_is_taken_back_for_others_is_not_held_to_blame() -> None:
    mesh = Mesh(2, 1)
    mesh.submit("a", 4, 10.0, submitter="ann")
    mesh.submit("b", 1, 1.0, submitter="bob")
    assert mesh.recalled == 2
    assert [one.retractions for one in mesh.env.job(b"a" * 10).tasks.values()] == [0] * 4


@pytest.mark.parametrize("narrow_s", [0.7, 3.0])
@pytest.mark.parametrize(("submitter", "priority"), [("ann", 0), ("bob", 0), ("bob", -1)])
def test_a_wide_task_does_not_starve(narrow_s: float, submitter: str, priority: int) -> None:
    mesh = Mesh(2, 4)
    mesh.submit("a", 120, narrow_s, submitter="ann")
    mesh.run(1.0)
    mesh.submit("w", 1, 1.0, TaskOptions(cpus=4.0), submitter=submitter, priority=priority)
    mesh.run(CONFIG.reserve_s + 2 * narrow_s + 1.0)
    assert "w" in mesh.starts


@pytest.mark.parametrize("nodes", [1, 2])
def test_wide_tasks_and_narrow_ones_both_get_on(nodes: int) -> None:
    mesh = Mesh(nodes, 4)
    mesh.submit("w", 40, 4.0, TaskOptions(cpus=4.0), submitter="ann")
    mesh.run(2.0)
    mesh.submit("b", 100, 3.0, submitter="bob")
    mesh.run(3.0)
    assert mesh.starts[0] == "b"
    mesh.run(40.0)
    assert min(mesh.used["w"], mesh.used["b"]) > 1.2 * nodes


def test_a_job_of_higher_priority_that_fits_nowhere_does_not_starve_a_wide_task() -> None:
    mesh = Mesh(1, 4)
    mesh.submit("a", 120, 0.7, submitter="ann")
    mesh.submit("c", 1, 1.0, TaskOptions(tags=("camera",)), submitter="ann", priority=1)
    mesh.run(0.72)
    mesh.submit("w", 1, 1.0, TaskOptions(cpus=4.0), submitter="ann")
    mesh.run(3.5)
    assert "w" in mesh.starts


@pytest.mark.parametrize("seed", range(12))
def test_any_mix_of_jobs_ends_and_no_task_goes_to_and_fro(seed: int) -> None:
    rng = random.Random(seed)
    mesh = Mesh(rng.choice([1, 2, 3]), rng.choice([1, 2, 4]))
    for letter in "abcde":
        options = TaskOptions(cpus=float(rng.choice([1, 1, mesh.cores])))
        meta = {"submitter": rng.choice("xyz"), "priority": rng.choice([0, 0, 1])}
        mesh.submit(letter, rng.randrange(1, 12), rng.choice([0.01, 0.08, 0.6, 2.5]), options, **meta)
        mesh.run(rng.choice([0.01, 0.3, 2.0]))
    for _ in range(40):
        if mesh.running:
            mesh.run(4.0)
    jobs = mesh.env.core.jobs.values()
    assert [job.end.verdict for job in jobs] == ["done"] * 5
    assert mesh.recalled <= sum(job.counters.done for job in jobs)


@pytest.mark.parametrize("count", [3, 5, 40])
def test_a_second_user_whose_task_is_known_to_be_long_takes_the_next_free_slot_too(count: int) -> None:
    mesh = Mesh(3, 1)
    mesh.env.core.dispatcher.estimates.observe("b", 10.0, 1.0)
    mesh.submit("a", count, 10.0, submitter="ann")
    mesh.run(1.0)
    mesh.submit("b", 1, 10.0, submitter="bob")
    mesh.run(9.05)
    assert mesh.starts == ["b"]
