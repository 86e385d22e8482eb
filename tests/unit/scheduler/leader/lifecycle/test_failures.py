"""What becomes of a task whose attempts fail: by its own code, with its executor, or because of the node."""

from __future__ import annotations

import pytest

from swarm.core.effects import Persist
from swarm.core.ids import NodeId
from swarm.core.resources import PROCESS_TAG
from swarm.gossip.table.rumours import LEFT, make_verdict
from swarm.node.members import tell_scheduler
from swarm.scheduler.leader.core import Scheduler
from swarm.scheduler.leader.lifecycle.outcomes import BACKOFF_MAX_S
from swarm.scheduler.placement.node_deaths import FREE_DEATHS, HEALTHY_S, PAUSE_MAX_S
from swarm.scheduler.records.core import JobRecords
from swarm.scheduler.records.failure_details import DETAILS_BYTES_MAX, LEFT_OUT, LINE_SIZE_MAX
from swarm.scheduler.recovery.death_counts import SUSPECTS_MAX
from swarm.wire.facts import Failure
from swarm.wire.job_part import TaskOptions
from swarm.wire.levels import LEVEL
from swarm.wire.messages import ASSIGN, ERROR_EXECUTOR_DIED, ERROR_NODE, ERROR_TASK, RUMOURS
from swarm.wire.processes import BEGIN, META_KEY
from tests.unit.gossip import gossip_builder
from tests.unit.scheduler.scheduler_builder import JOB, ME, ONE, OTHER_JOB, bag, failure_of, part, task
from tests.unit.scheduler.scheduler_env import CONFIG, NODES, SchedulerEnv


def test_a_task_that_kills_its_executors_is_given_up() -> None:
    env = SchedulerEnv()
    env.submit(bag(1, options=TaskOptions(retries=50)))
    for _ in range(3):
        (given,) = env.take_given(1)
        env.fail(given, failure_of("killed by signal 9", ERROR_EXECUTOR_DIED))
    assert env.job().end.verdict == "failed"
    failure = env.task(0).failure
    assert failure is not None
    assert failure.kind == ERROR_EXECUTOR_DIED
    assert failure.message == "given up: 3 executors that ran it died, the last one: killed by signal 9"


def test_the_executors_that_a_task_kills_are_on_different_nodes_where_there_are_some() -> None:
    env = SchedulerEnv(3)
    env.submit(bag(1))
    nodes: list[NodeId] = []
    for _ in range(3):
        (given,) = env.take_given(1)
        nodes.append(given.node)
        env.fail(given, failure_of("killed by signal 9", ERROR_EXECUTOR_DIED))
    assert len(set(nodes)) == 3
    assert env.job().end.reason.startswith("task t failed: given up: 3 executors that ran it died")


def test_what_fails_because_of_a_node_runs_elsewhere_and_is_no_retry() -> None:
    env = SchedulerEnv(3)
    env.submit(bag(1))
    (first,) = env.take_given(1)
    env.fail(first, failure_of("the node could not store an output: No space left", ERROR_NODE))
    env.wait(CONFIG.retry_backoff_s + 0.01)
    (second,) = env.take_given(1)
    assert second.node != first.node
    env.done(second)
    assert env.job().end.verdict == "done"


def test_where_every_node_is_at_fault_the_task_is_given_up_with_the_reason() -> None:
    env = SchedulerEnv(2)
    env.submit(bag(1))
    for _ in range(CONFIG.node_faults_max):
        assert env.job().end.verdict == ""
        env.wait(BACKOFF_MAX_S)
        env.fail(env.take_given(1)[0], failure_of("No space left", ERROR_NODE))
    failure = env.task(0).failure
    assert failure is not None
    assert failure.message == (
        "given up: 10 attempts failed because of their nodes, the last one: No space left"
    )


NO_WHEEL = Failure(ERROR_TASK, "EnvironmentFailed", "no wheel of numpy", "", b"")
NUMPY = TaskOptions(environment=b"numpy")


def test_tasks_leave_a_node_that_cannot_build_their_environment_and_wait_for_a_busy_one() -> None:
    env = SchedulerEnv(2)
    env.submit(bag(20, options=NUMPY))
    waiting = env.take_given()
    on_phone = [given for given in waiting if given.node == ONE]
    assert on_phone
    for given in on_phone:
        env.fail(given, NO_WHEEL)
    waiting = [given for given in waiting if given.node != ONE]
    while waiting:
        env.done(waiting.pop(0))
        waiting += env.take_given()
        assert ONE not in [given.node for given in waiting]
    assert env.job().end.verdict == "done"
    assert not env.core.dispatcher.workers[ONE].quarantine


@pytest.mark.parametrize("nodes", [1, 3])
def test_an_environment_that_no_node_can_build_fails_the_task_with_the_reason(nodes: int) -> None:
    env = SchedulerEnv(nodes)
    env.submit(bag(1, options=NUMPY))
    tried = []
    for _ in range(nodes + 1):
        (given,) = env.take_given(1)
        tried.append(given.node)
        env.fail(given, NO_WHEEL)
    assert len(set(tried)) == nodes
    assert (env.job().end.verdict, env.task(0).failure) == ("failed", NO_WHEEL)


@pytest.mark.parametrize("is_built_there", [False, True])
def test_tasks_that_no_node_can_build_wait_for_a_lost_one_that_has_run_their_job(is_built_there):
    env = SchedulerEnv(2)
    env.submit(bag(1, options=NUMPY))
    env.fail(env.take_given(1)[0], NO_WHEEL)
    (other,) = env.take_given(1)
    assert other.node == ONE
    env.lose(ONE)
    env.wait(PAUSE_MAX_S)
    assert not env.take_given()
    assert "is away" in env.job().pause.reason
    env.join(ONE)
    env.wait(5.0)
    (given,) = env.take_given(1)
    if is_built_there:
        env.done(given)
    else:
        env.fail(given, NO_WHEEL)
        env.fail(env.take_given(1)[0], NO_WHEEL)
    assert env.job().end.verdict == ("done" if is_built_there else "failed")


def test_a_task_for_one_node_waits_for_no_other():
    env = SchedulerEnv(2)
    env.join(ME, tags=["node=me"])
    env.submit(part(task(options=TaskOptions(environment=b"numpy", tags=("node=me",))), task()))
    own = next(given for given in env.take_given(2) if given.node == ME)
    env.lose(ONE)
    env.fail(own, NO_WHEEL)
    env.fail(next(given for given in env.take_given() if given.order.task == 0), NO_WHEEL)
    assert env.job().end.verdict == "failed"


@pytest.mark.parametrize("has_started", [False, True])
def test_only_a_process_that_has_started_spends_restarts_on_its_environment(has_started):
    env = SchedulerEnv(2)
    for node in NODES[:2]:
        env.join(node, level=LEVEL)
    options = TaskOptions(environment=b"numpy", retries=2**30, tags=(PROCESS_TAG,))
    env.submit(bag(1, options=options, **{META_KEY: {"kind": "actor", "max_restarts": -1}}))
    if has_started:
        env.ask(BEGIN, env.task(0).running[1], pid=JOB, token=1)
    for _ in range(3):
        (given,) = env.take_given(1)
        env.fail(given, NO_WHEEL)
    assert (env.job().end.verdict, env.task(0).failure) == (
        ("", None) if has_started else ("failed", NO_WHEEL)
    )


def test_the_death_of_nodes_never_fails_a_task() -> None:
    env = SchedulerEnv(1)
    env.submit(bag(1))
    env.take_given(1)
    for number in range(1, 8):
        env.join(NODES[number])
        env.lose(NODES[number - 1])
        env.wait(PAUSE_MAX_S)
        env.take_given(1, NODES[number])
    assert env.states() == ["running"]


def test_a_task_that_takes_its_nodes_down_does_so_ever_more_rarely() -> None:
    env = SchedulerEnv(4)
    env.submit(bag(1))
    pauses_s: list[float] = []
    lost: list[NodeId] = []
    for _ in range(15):
        began = env.now
        while not any([message.kind == ASSIGN for message in env.outbox]):
            env.wait(0.5)
        (given,) = env.take_given(1)
        pauses_s.append(env.now - began)
        lost.append(given.node)
        env.lose(given.node)
        if len(pauses_s) == 5:
            assert env.job().told_reason().startswith("waiting: 5 nodes were lost while they ran 't'")
        env.join(given.node)
    assert pauses_s[:4] == [0, 0, 0, 0]
    assert [int(pause_s).bit_length() for pause_s in pauses_s[4:9]] == [1, 2, 3, 4, 5]
    assert pauses_s[-1] == PAUSE_MAX_S
    assert len(set(lost[1:4])) == 3, "on others first"
    env.wait(PAUSE_MAX_S)
    env.done(*env.take_given(1))
    assert env.job().end.verdict == "done"
    assert env.job().told_reason() == ""


def restart(env: SchedulerEnv) -> None:
    """Cut the power of a lone leader: of its rows, those up to the last durable one are left."""
    durable = [at for at, row in enumerate(env.rows) if isinstance(row, Persist) and row.durable]
    env.rows = env.rows[: durable[-1] + 1]
    table = {(row.table, row.key): row.value for row in env.rows if isinstance(row, Persist)}
    env.records = JobRecords(CONFIG, ME)
    env.records.restore([(*key, value) for key, value in table.items()])
    env.core, env.outbox = Scheduler(CONFIG, ME, env.records), []
    env.lead()
    env.join(ME, level=LEVEL)


def test_a_task_that_takes_its_leaders_down_backs_off_too() -> None:
    env = SchedulerEnv(0)
    env.join(ME, level=LEVEL)
    env.submit(bag(1))
    for _ in range(8):
        while not any([message.kind == ASSIGN for message in env.outbox]):
            env.wait(0.5)
        restart(env)
    assert env.job().told_reason().startswith("waiting: 7 nodes were lost while they ran 't'")
    env.wait(7.5)
    env.take_given(0)
    env.submit(bag(1), OTHER_JOB)
    env.done(*env.take_given(1))
    env.wait(3.0)
    env.done(*env.take_given(1))
    assert env.job().end.verdict == "done"


def service(created=1.0, namespace="service"):
    about = {"kind": "process", "max_restarts": -1, "namespace": namespace, "name": "web", "created": created}
    return bag(1, options=TaskOptions(cpus=0, retries=2**30, tags=(PROCESS_TAG,)), **{META_KEY: about})


@pytest.mark.parametrize("is_healthy", [False, True])
def test_a_healthy_run_clears_the_count_of_a_process(is_healthy):
    env = SchedulerEnv(0)
    env.join(ME, level=LEVEL)
    env.submit(service())
    for _ in range(8):
        while not any([message.kind == ASSIGN for message in env.outbox]):
            env.wait(0.5)
        env.wait(HEALTHY_S + 1 if is_healthy else HEALTHY_S / 2)
        restart(env)
    assert (env.task(0).node_deaths <= FREE_DEATHS) == is_healthy
    env.take_given(int(is_healthy))


@pytest.mark.parametrize("namespace", ["service", "cron", "actors"])
@pytest.mark.parametrize("second_created", [0.5, 2.0])
def test_the_later_of_two_services_with_one_name_stays(namespace, second_created):
    env = SchedulerEnv(0)
    env.join(ME, level=LEVEL)
    env.submit(service(1.0, namespace))
    env.submit(service(second_created, namespace), OTHER_JOB)
    env.wait(1.0)
    living = {job for job in (JOB, OTHER_JOB) if not env.core.jobs[job].end.verdict}
    assert living == (
        {JOB, OTHER_JOB} if namespace == "actors" else {OTHER_JOB if second_created > 1 else JOB}
    )


def test_a_new_leader_still_says_why_a_job_failed() -> None:
    env = SchedulerEnv(1)
    env.submit(part(task(), on_error="continue"))
    env.fail(env.take_given(1)[0])
    env.lead()
    env.join(ME)
    env.ask("job", job=JOB)
    assert (env.job().end.verdict, env.job().end.reason) == ("failed", "task t failed: it broke")


def test_a_new_leader_goes_on_counting() -> None:
    env = SchedulerEnv(0)
    env.join(ME, level=LEVEL, held="at home")
    env.submit(bag(1))
    for _ in range(3):
        env.join(ONE, level=LEVEL)
        env.lose(env.take_given(1)[0].node)
    env.lead()
    env.join(ME, level=LEVEL, held="at home")
    assert env.task(0).node_deaths == 3


def test_what_leaders_counted_apart_adds_up() -> None:
    """Nodes that crash in turn may each lead alone, and meet only later."""
    env, apart = SchedulerEnv(0), SchedulerEnv(0)
    for one, node in ((env, NODES[1]), (apart, NODES[2])):
        one.join(ME, level=LEVEL, held="at home")
        one.submit(bag(1))
        for _ in range(2):
            one.join(node, level=LEVEL)
            one.lose(one.take_given(1)[0].node)
    for fact in apart.records.facts_of(JOB).values():
        env.records.add_completion(JOB, fact)
    env.lead()
    env.join(ME, level=LEVEL, held="at home")
    assert env.task(0).node_deaths == 4


def test_only_the_first_tasks_after_a_takeover_cost_a_sync() -> None:
    env = SchedulerEnv(0)
    env.join(ME, level=LEVEL)
    env.submit(bag(3 * SUSPECTS_MAX))
    env.done(*env.take_given())
    assert not [row for row in env.rows if row.table == "node_deaths"]
    restart(env)
    while given := env.take_given():
        env.done(*given)
    assert env.job().end.verdict == "done"
    assert 0 < len([row for row in env.rows if row.table == "node_deaths"]) <= SUSPECTS_MAX
    assert len(env.records.facts_of(JOB)) == 4 * SUSPECTS_MAX


def test_nodes_that_are_stopped_are_not_held_against_their_tasks() -> None:
    env = SchedulerEnv(2)
    env.submit(bag(1))
    for _ in range(6):
        (given,) = env.take_given(1)
        env.core.on_goodbye(given.node)
        env.lose(given.node)
        env.join(given.node)
    assert env.task(0).node_deaths == 0


def test_the_scheduler_hears_who_was_stopped() -> None:
    env = SchedulerEnv(0)
    gossip, leaver = gossip_builder.acquainted(), gossip_builder.ONE
    tell_scheduler(env.core, gossip, None, {}, 1.0)
    worker = env.core.dispatcher.workers[leaver]
    goodbye = make_verdict(LEFT, leaver, 1, leaver).packed
    gossip.receive_packet(leaver, RUMOURS, [[goodbye]], gossip_builder.PLACE_ONE, 1.0)
    tell_scheduler(env.core, gossip, [leaver], {}, 1.0)
    assert leaver not in env.core.dispatcher.workers
    assert worker.has_left


def test_a_task_that_took_nodes_down_goes_to_the_leader_last() -> None:
    """Else it would take down who knows of it, and the next leader would begin anew."""
    env = SchedulerEnv(4)
    env.join(ME, held="at home")
    env.submit(bag(1))
    for _ in range(2):
        env.lose(env.take_given(1)[0].node)
        env.join(ME, held="")
    assert env.take_given(1)[0].node == NODES[3]


def test_what_waited_on_a_lost_node_is_not_suspected() -> None:
    env = SchedulerEnv(1)
    env.core.dispatcher.estimates.observe("t", 0.001, 1.0)
    env.submit(bag(4))
    env.take_given(4)
    env.join(ONE)
    env.lose(ME)
    assert [task.node_deaths for task in env.job().tasks.values()] == [1, 0, 0, 0]


def test_deaths_and_errors_are_counted_apart() -> None:
    env = SchedulerEnv()
    env.submit(bag(1, options=TaskOptions(retries=1)))
    env.fail(env.take_given(1)[0], failure_of("died", ERROR_EXECUTOR_DIED))
    env.fail(env.take_given(1)[0])
    env.wait(0.1)
    env.fail(env.take_given(1)[0], failure_of("died", ERROR_EXECUTOR_DIED))
    env.done(*env.take_given(1))
    assert env.job().end.verdict == "done"


def test_a_failure_told_twice_counts_once() -> None:
    env = SchedulerEnv()
    env.submit(bag(1, options=TaskOptions(retries=1)))
    (given,) = env.take_given(1)
    env.fail(given)
    env.fail(given)
    assert env.core.counts["duplicates"] == 1
    assert env.task(0).failures == 1


def test_of_more_failures_than_there_is_room_for_the_later_ones_are_kept_as_a_line() -> None:
    env = SchedulerEnv()
    env.submit(bag(2, on_error="continue"))
    long = Failure(ERROR_TASK, "ValueError", "it broke " * 100, "x" * DETAILS_BYTES_MAX, b"error")
    first, second = env.take_given(2)
    env.fail(first, long)
    env.fail(second, long)
    line = Failure(ERROR_TASK, "ValueError", long.message[:LINE_SIZE_MAX], LEFT_OUT, b"")
    assert [env.task(index).failure == wanted for index, wanted in enumerate((long, line))] == [True, True]
    facts = env.records.facts_of(JOB).values()
    assert [fact.failure == wanted for fact, wanted in zip(facts, (long, line), strict=True)] == [True, True]
