"""No step of a leader reads a whole job, and pages add up to the answer that comes in one piece."""

from dataclasses import replace

import pytest

from swarm.core.work import WORK
from swarm.scheduler.jobs import checkpoints
from swarm.scheduler.leader.status.subscriptions import Watches
from swarm.wire.batches import ROWS_MAX
from swarm.wire.job_part import job_part_untrusted
from swarm.wire.levels import LEVEL
from swarm.wire.messages import ANSWER, ASK, CLIENT_REPLY, JOB_RELEASE, sending_reason
from tests.unit.scheduler.gateway.test_core import GatewayEnv
from tests.unit.scheduler.scheduler_builder import JOB, ME, ONE, JobBuilder, bag, part, task
from tests.unit.scheduler.scheduler_env import CONFIG, SchedulerEnv, Update, new_leader

pytestmark = pytest.mark.slow

COUNT, SLICE = 150, 5
STEP_MAX = 12 * SLICE


class MeteredEnv(SchedulerEnv):
    """Notes the most work that one input or deadline has caused."""

    most = 0

    def pump(self):
        self.core.on_news(self.records.take_news(), self.now)
        self.core.run_pass(self.now)
        self.most = max(self.most, WORK.units - getattr(self, "units", WORK.units))
        super().pump()  # the audit reads everything
        self.units = WORK.units


def leader_of(specs, is_closed=True, **meta):
    env = MeteredEnv(
        2, config=replace(CONFIG, unpacked_tasks_max=4, slice_tasks=SLICE, keep_s=3600.0, checkpoint_bytes=0)
    )
    firsts = range(0, len(specs), 25)
    for number, first in enumerate(firsts):
        blob = part(*specs[first : first + 25], first=first, **meta).to_wire()
        env.submit(job_part_untrusted(blob), number=number, total=len(firsts) if is_closed else 0)
    while env.core.background.has(JOB):
        env.wait(0.001)
    env.most = 0
    return env


def run(env, failing=()):
    while given := env.take_given():
        env.done(*[one for one in given if one.order.task not in failing])
        for one in given:
            if one.order.task in failing:
                env.fail(one)


@pytest.fixture(scope="module")
def ended():
    specs = [task(name=f"t{index}", kept=True) for index in range(COUNT)]
    env = leader_of(specs, on_error="continue")
    run(env, failing=[7, 140])
    env.wait(0.5)
    assert (env.job().end.verdict, env.job().tasks.packed_count) == ("failed", COUNT)
    return env


def through_gateway(env, op, **args):
    """Return the reply that a client gets, and the number of pages."""
    gateway, pages = GatewayEnv(), 0
    gateway.call(op, job=JOB, **args)
    while asked := gateway.take_told(ASK):
        env.receive(ONE, ASK, asked[0])
        gateway.receive(ANSWER, *env.take(ANSWER))
        gateway.wait(0.01)
        pages += 1
    ((_, ok, value),) = gateway.take_frames(CLIENT_REPLY)
    assert ok
    return value, pages


@pytest.mark.parametrize(
    ("op", "args"),
    [
        ("job", {}),
        ("job", {"named": "t149"}),
        ("job", {"named": "t75#75"}),
        ("job", {"named": "123"}),
        ("results", {}),
        ("outcomes", {"tasks": [3], "names": ["t140"], "first": 0}),
        ("calls", {}),
    ],
)
def test_pages_add_up_to_the_whole_answer(ended, op, args):
    ended.ask(op, job=JOB, **args)
    ((_, _, whole),) = ended.take(ANSWER)
    ended.most = 0
    value, pages = through_gateway(ended, op, **args)
    assert value == whole
    assert ended.most <= STEP_MAX
    assert ended.job().tasks.packed_count >= COUNT - 1
    if "named" in args:
        assert len(value["tasks_detail"]) == 1
        assert pages <= 7  # parts without that name are skipped


def test_a_retry_is_planned_in_slices(ended):
    value, pages = through_gateway(ended, "again", first=0, split=True)
    assert (value["again"], value["tasks"], pages) == (2, COUNT, COUNT // SLICE)


def test_a_new_watcher_is_told_all_in_slices_and_the_end_last():
    build, watches, count = JobBuilder(bag(2 * ROWS_MAX + 1)), Watches(1000), 2 * ROWS_MAX + 1
    build.job.slice_tasks = ROWS_MAX
    for index in range(count):
        build.accept(index, build.success(index))
    watches.watch(JOB, ONE)
    watches.tell_whole(build.job, ONE)
    build.job.end.verdict, build.job.outbox.updates = "done", []
    watches.tell_news(build.job, 0.0)
    for now in (0.0, 0.0, 1.0):
        watches.tell_owed({}, now)
    updates = [Update(message.body) for message in watches.take_effects()]
    assert [index for update in updates for index in update.tasks] == list(range(count))
    assert [(one.is_whole, one.state) for one in updates] == [
        (True, "running"),
        (False, "running"),
        (False, "running"),
        (False, "done"),
    ]
    assert [one.reason for one in updates[1:]] == [sending_reason("done"), sending_reason("done"), ""]


@pytest.mark.parametrize("shape", ["fan", "chain"])
def test_a_failure_spreads_in_slices(shape):
    specs = [task(), *[task(0 if shape == "fan" else index, kept=True) for index in range(COUNT)]]
    env = leader_of(specs, on_error="continue")
    env.fail(env.take_given()[0])
    env.wait(1.0)
    assert (env.job().end.verdict, env.job().counters.failed) == ("failed", COUNT + 1)
    assert env.most <= STEP_MAX


def test_dependents_become_ready_in_slices_and_wait_again_when_their_input_is_lost():
    env = leader_of([task(), *[task(0, kept=True) for _ in range(COUNT)]])
    (first,) = env.take_given()
    env.done(first, is_large=True)
    env.wait(0.05)
    assert 0 < env.job().counters.ready + env.job().counters.running < COUNT // 2
    env.lose(first.node)
    for one in env.take_given():
        env.retracted(one.node, [(JOB, *one.key[1:])])
    env.wait(1.0)
    assert env.task(COUNT).waiting_count == 1
    assert "ready" not in env.states()[1:]
    env.done(next(one for one in env.take_given() if one.order.task == 0), is_large=True)
    env.wait(1.0)
    assert env.job().counters.ready + env.job().counters.running == COUNT


def test_a_cancel_reads_neither_the_finished_nor_the_waiting_tasks():
    env = leader_of([*[task() for _ in range(100)], *[task(index, 99) for index in range(99)]])
    while env.job().counters.done < 99:
        env.done(*[one for one in env.take_given() if one.order.task < 99])
    env.most = 0
    env.ask("cancel", job=JOB)
    env.wait(1.0)
    assert (env.job().end.verdict, env.job().counters.done, env.job().counters.cancelled) == (
        "cancelled",
        99,
        100,
    )
    assert env.most <= STEP_MAX


def test_a_new_leader_reads_failures_page_by_page():
    env = leader_of([task(kept=True) for _ in range(20)], is_closed=False, on_error="continue")
    run(env, failing=range(20))
    new_leader(env)
    for node in (ME, ONE):
        env.report(node)
    while env.job().pause.is_loading:
        assert not env.core.pending.has(JOB)
        env.wait(0.001)
    assert env.job().counters.failed == 20


def test_waiting_tasks_are_released_unread():
    env = leader_of([task(kept=True) for _ in range(COUNT)], is_closed=False, session=True)
    env.receive(ONE, JOB_RELEASE, [JOB, list(range(COUNT)), 1])
    assert env.most <= STEP_MAX
    assert not any(one.is_kept for one in env.job().tasks.values())


def test_a_checkpoint_reads_only_the_tasks_that_stay():
    env = leader_of([task(kept=index == 3) for index in range(COUNT)], is_closed=False, session=True)
    run(env, failing=[7])
    for worker in env.core.dispatcher.workers.values():
        worker.level = LEVEL
    counts, attempts, env.most = env.job().counts(), env.job().counters.attempts, 0
    env.ask("checkpoint", session=JOB, after=-1)
    ((_, _, answer),) = env.take(ANSWER)
    env.submit(part(first=COUNT, checkpoint=answer["checkpoint"]), number=COUNT // 25, total=0)
    assert env.job().tasks.indexes() == [3]
    assert (env.job().counts(), env.job().counters.attempts) == (counts, attempts)
    assert env.most <= STEP_MAX


def test_no_checkpoint_unpacks_a_long_backlog():
    staying = checkpoints.STAYING_MAX + 1
    build = JobBuilder(part(*[task() for _ in range(2 * staying)], session=True), total=0)
    for index in range(staying):
        build.accept(index, build.success(index))
    assert checkpoints.propose(build.job, -1, CONFIG)["checkpoint"] is None
    build.accept(staying, build.success(staying))
    assert checkpoints.propose(build.job, -1, CONFIG)["checkpoint"] is not None
