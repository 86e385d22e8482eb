"""Jobs that functions submit: they end with the run of the function that waits for them."""

from __future__ import annotations

import pytest

from swarm.core.ids import short
from swarm.scheduler.jobs.parentage import caller_of
from swarm.scheduler.leader.lost_clients import SIGNAL_FIRST_S
from swarm.wire.facts import Completion
from swarm.wire.job_part import JobPart, TaskOptions
from swarm.wire.messages import COMPLETIONS, INVENTORY, JOB_FORGET, REPORT_WANTED, RETRACTED, TASKS_BESIDE
from tests.unit.scheduler.scheduler_builder import JOB, ME, ONE, OTHER_JOB, bag, failure_of
from tests.unit.scheduler.scheduler_env import CONFIG, SchedulerEnv, new_leader


def called(count: int = 1, task: int = 0, attempt: int = 1) -> JobPart:
    return bag(count, name="child", session=True, parent=short(JOB), caller=[task, attempt])


def calling(nodes: int = 2) -> SchedulerEnv:
    """A function runs on the first node, and a task that it submitted on the next."""
    env = SchedulerEnv(nodes=nodes)
    env.submit(bag(1, name="parent"))
    env.submit(called(), OTHER_JOB)
    return env


def test_what_a_function_submitted_ends_with_its_run() -> None:
    env = calling()
    parent, child = env.take_given(2)
    env.wait(1.0)
    assert env.states(OTHER_JOB) == ["running"]
    env.fail(parent)
    assert env.take_cancelled(child.node) == [(0, 1)]
    assert env.states(OTHER_JOB) == ["cancelled"]
    assert "session_orphaned" in env.notices


def test_what_a_function_submitted_ends_with_its_job() -> None:
    env = calling()
    _, child = env.take_given(2)
    env.ask("cancel", job=JOB)
    assert (0, 1) in env.take_cancelled(child.node)
    assert env.states(OTHER_JOB) == ["cancelled"]


def test_what_a_function_submitted_ends_with_its_node() -> None:
    env = calling(nodes=3)
    parent, child = env.take_given(2)
    assert (parent.node, child.node) == (ME, ONE)
    env.core.on_member(ME, "", {}, False, env.now)
    env.pump()
    assert env.take_cancelled(ONE) == [(0, 1)]


def test_a_new_leader_waits_for_all_reports_before_it_ends_what_functions_submitted() -> None:
    env = calling()
    env.take_given(2)
    new_leader(env)
    env.submit(bag(1, name="parent"))
    env.report(ONE, running=[(OTHER_JOB, 0, 1)])
    assert env.take_cancelled(ONE) == []
    env.report(ME, running=[(JOB, 0, 1)])
    assert env.take_cancelled(ONE) == []
    assert env.states(OTHER_JOB) == ["running"]


def test_who_begins_to_wait_for_a_job_that_is_gone_is_ignored() -> None:
    """In one batch the job fails, a tombstone of it comes, and the other task says that it waits."""
    env = SchedulerEnv(2)
    env.submit(bag(2))
    failing, waiting = env.take_given(2)
    failure = Completion(failing.order.task, 1, failing.node, b"", 0.01, None, failure_of())
    env.core.receive_message(failing.node, COMPLETIONS, [[[JOB, failure.to_wire()]]], env.now)
    env.records.receive_message(ONE, JOB_FORGET, [[[JOB, "done"]]], env.now)
    env.core.on_news(env.records.take_news(), env.now)
    env.receive(waiting.node, TASKS_BESIDE, [[[JOB, waiting.order.task, 1]]])
    assert env.take_cancelled(waiting.node) == [(waiting.order.task, 1)]
    assert env.core.dispatcher.workers[waiting.node].given == {}


def test_a_function_that_waits_leaves_its_core_to_what_it_submitted() -> None:
    env = calling(nodes=1)
    env.take_given(2)  # the second waits at the node
    env.submit(called(2), b"job-222222")
    assert env.take_given() == []
    env.receive(ME, TASKS_BESIDE, [[[JOB, 0, 1], [JOB, 5, 1]]])
    assert env.core.dispatcher.workers[ME].cpus == 2.0
    assert len(env.take_given()) == 1


def test_a_new_leader_counts_the_units_that_adopted_attempts_hold() -> None:
    options = TaskOptions(resources=(("gpu", 1),))
    env = SchedulerEnv(1)
    env.take(REPORT_WANTED)
    env.lead()
    env.join(ME, is_reporting=False, cores=4.0, resources=["gpu=1"])
    env.submit(bag(2, options=options))
    env.report(ME, running=[(JOB, 1, 1)])
    assert env.take_given() == []
    env.receive(ME, RETRACTED, [[[JOB, 1, 1]]])
    env.take_given(1)


def test_a_new_leader_learns_who_waits_from_the_inventory() -> None:
    env = calling(nodes=1)
    env.take_given(2)
    env.take(REPORT_WANTED)
    env.lead()
    env.join(ME, is_reporting=False)
    env.submit(bag(1, name="parent"))
    (body,) = env.take(REPORT_WANTED, ME)
    env.receive(ME, INVENTORY, [body[0], [[JOB, 0, 1, True], [OTHER_JOB, 0, 1]], []])
    assert list(env.core.dispatcher.workers[ME].beside) == [(JOB, 0, 1)]


def test_who_begins_to_wait_while_a_new_leader_collects_is_known_to_it() -> None:
    env = SchedulerEnv(2)
    env.submit(bag(1, name="parent"))
    env.take_given(1)
    env.lead()
    for node in (ME, ONE):
        env.join(node, is_reporting=False)
    env.submit(bag(1, name="parent"))
    env.report(ME, running=[(JOB, 0, 1)])
    env.receive(ME, TASKS_BESIDE, [[[JOB, 0, 1]]])
    env.report(ONE)
    worker = env.core.dispatcher.workers[ME]
    assert (list(worker.beside), worker.cpus) == ([(JOB, 0, 1)], 0.0)


def test_who_begins_to_wait_before_its_job_is_known_has_given_its_core_back() -> None:
    """Its record comes late: what it waits for would find no core, and it would wait for ever."""
    env = SchedulerEnv(1)
    env.lead()
    env.join(ME, is_reporting=False)
    env.report(ME, running=[(JOB, 0, 1)])
    env.receive(ME, TASKS_BESIDE, [[[JOB, 0, 1]]])
    env.submit(bag(1, name="parent"))
    worker = env.core.dispatcher.workers[ME]
    assert (list(worker.beside), worker.cpus) == ([(JOB, 0, 1)], 0.0)


@pytest.mark.parametrize("cpus", [0.0, 1.0])
def test_no_node_is_kept_free_of_what_a_task_there_waits_for(cpus: float) -> None:
    env = SchedulerEnv(1, cores=2.0)
    quarter, whole = TaskOptions(cpus=cpus, memory_bytes=1 << 28), TaskOptions(memory_bytes=1 << 30)
    env.submit(bag(1, name="parent", options=quarter))
    env.take_given(1)
    if cpus:
        env.receive(ME, TASKS_BESIDE, [[[JOB, 0, 1]]])
    env.submit(bag(1, name="whole", options=whole), b"job-whole0")
    env.wait(CONFIG.reserve_s)
    env.pump()
    env.submit(called(1), OTHER_JOB)
    assert [given.order.job for given in env.take_given()] == [OTHER_JOB]


@pytest.mark.parametrize(
    "meta",
    [
        {},
        {"parent": "x", "caller": [0, 1]},
        {"parent": short(JOB)},
        {"parent": short(JOB), "caller": [0]},
        {"parent": short(JOB), "caller": [-1, 1]},
        {"parent": short(JOB), "caller": [0, "1"]},
        {"parent": 7, "caller": [0, 1]},
    ],
)
def test_a_caller_that_is_none_is_ignored(meta: dict[str, object]) -> None:
    assert caller_of(meta) is None


def owned() -> SchedulerEnv:
    """As `calling`, but the session that the function runs in owns what the function submits."""
    env = SchedulerEnv(nodes=2)
    env.submit(bag(1, name="parent", session=True), total=0)
    env.watch()
    env.submit(bag(1, session=True, parent=short(JOB), caller=[0, 1], owner=JOB), OTHER_JOB, total=0)
    return env


@pytest.mark.parametrize("end", [SchedulerEnv.done, SchedulerEnv.fail])
def test_a_job_with_an_owner_outlives_its_function_and_ends_with_the_owner(end) -> None:
    env = owned()
    parent, _ = env.take_given(2)
    end(env, parent)
    env.wait(3 * CONFIG.orphan_s)
    assert env.states(OTHER_JOB) == ["running"]
    env.ask("cancel", job=JOB)
    env.wait(1.0)
    assert env.states(OTHER_JOB) == ["cancelled"]


def test_a_job_with_an_owner_is_cancelled_with_its_function() -> None:
    env = owned()
    env.take_given(2)
    env.ask("cancel", job=JOB, task=0)
    assert env.states(OTHER_JOB) == ["cancelled"]


@pytest.mark.parametrize(("is_session", "state"), [(True, "cancelled"), (False, "running")])
def test_the_pool_of_a_script_is_cancelled_with_it_but_no_detached_job(is_session: bool, state: str) -> None:
    env = SchedulerEnv(nodes=2)
    env.submit(bag(1))
    env.submit(bag(1, session=is_session, parent=short(JOB)), OTHER_JOB, total=int(not is_session))
    env.ask("cancel", job=JOB)
    env.wait(1.0)
    env.wait(SIGNAL_FIRST_S)
    assert env.states(OTHER_JOB) == [state]
