"""Records on their way to keepers: many at a time, with all completions and intents, whatever happens."""

from __future__ import annotations

from swarm.core.ids import JOB_ID_SIZE, JobId
from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.records.pending_writes import FETCH_BYTES_S
from swarm.scheduler.replication.record_replicas import COPYINGS_MAX, FACTS_FLUSH_S, OWN_FLUSH_S
from swarm.wire.codec import Body
from swarm.wire.facts import Completion, Output, digest_of
from swarm.wire.job_part import TaskSpec, data_payload
from swarm.wire.messages import (
    COMPLETIONS,
    ENCODING_RAW,
    FACTS,
    INTENT_CANCEL,
    INTENT_CLOSE,
    JOB_ENDED,
    JOB_INTENT,
    JOB_UPDATE,
    KIND_DATA,
    RECORD_OFFER,
    RECORD_STORE,
)
from tests.unit.scheduler.replication.test_record_replicas import (
    CONFIG,
    DELAY_S,
    kinds_to,
    leader,
    offer,
    tasks_told,
)
from tests.unit.scheduler.scheduler_builder import (
    JOB,
    ME,
    ONE,
    OPTIONS,
    THREE,
    TWO,
    bag,
    output_of,
    part,
    task,
)
from tests.unit.scheduler.scheduler_env import Given, SchedulerEnv


def test_the_copies_of_many_jobs_do_not_wait_for_each_other_long() -> None:
    env = SchedulerEnv(3, config=CONFIG)
    jobs = [bytes([number]) * 10 for number in range(4 * COPYINGS_MAX)]
    for job in jobs:
        env.submit(bag(1), job)
        for node in (ONE, TWO):
            env.receive(node, RECORD_OFFER, [[[job, [0], 1, False, 0, [], 0]]])
    env.lose(TWO)
    env.join(THREE)
    env.outbox.clear()
    env.wait(DELAY_S + 0.1)
    copied: list[JobId] = []
    for _ in range(3):
        env.wait(0.2)
        for message in [one for one in env.outbox if one.kind == RECORD_STORE and one.peer == THREE]:
            env.outbox.remove(message)
            job = Body(message.body[1:]).take_id(JOB_ID_SIZE)
            copied.append(job)
            env.receive(THREE, RECORD_OFFER, [[[job, [0], 1, False, 0, [], 0]]])
    env.wait(0.2)
    copied += [Body(one.body[1:]).take_id(JOB_ID_SIZE) for one in env.outbox if one.kind == RECORD_STORE]
    assert sorted(copied) == jobs


def test_a_keeper_that_lacks_parts_and_completions_gets_both() -> None:
    tasks = 5000
    env = SchedulerEnv(3, cores=float(tasks), config=SchedulerConfig(replicas=3, recopy_bytes_s=50_000.0))
    env.submit(bag(tasks), total=2)
    env.submit(part(task(), first=tasks), number=1, total=2)
    env.wait(0.01)  # so large a part is added in slices
    offer(env, ONE, [0, 1])
    env.done(*[one for one in env.take_given(tasks + 1) if one.order.task < tasks])
    env.wait(1.0)
    env.outbox.clear()
    offer(env, TWO, [0])
    env.wait(60.0)
    kinds = kinds_to(env, TWO)
    assert FACTS in kinds
    assert RECORD_STORE in kinds
    assert tasks_told(env, TWO) == list(range(tasks))


def test_a_new_keeper_has_time_to_fetch_large_arguments() -> None:
    env = SchedulerEnv(5, config=CONFIG)
    large = Output(digest_of(b""), 60 * FETCH_BYTES_S, ENCODING_RAW, None)
    env.submit(part(TaskSpec(KIND_DATA, "data", -1, data_payload(large), [], 1, OPTIONS, False)))
    offer(env, ONE, [0])
    offer(env, TWO, [0])
    env.lose(TWO)
    env.wait(DELAY_S + 50.0)
    assert len([one for one in env.outbox if one.kind == RECORD_STORE]) == 1


def with_a_copy_under_way() -> tuple[SchedulerEnv, Given]:
    """THREE is sent the record of a job, slowly: a completion so far; and the attempt that still runs."""
    config = SchedulerConfig(replicas=3, recopy_bytes_s=500.0)
    env = SchedulerEnv(4, config=config)
    env.submit(bag(2))
    offer(env, ONE, [0])
    offer(env, TWO, [0])
    first, second = env.take_given(2)
    env.done(first)
    env.wait(1.0)
    env.lose(TWO)
    env.outbox.clear()
    while not kinds_to(env, THREE):
        env.wait(0.1)
    assert kinds_to(env, THREE) == [FACTS]
    return env, second


def test_who_is_about_to_keep_a_job_that_ends_is_not_told_to_forget_it() -> None:
    env, running = with_a_copy_under_way()
    env.done(running)
    assert env.job().end.verdict == "done"
    assert env.take(JOB_ENDED, THREE) == []
    env.wait(1.0)
    assert kinds_to(env, THREE)[-1] == RECORD_STORE


def test_a_new_keeper_that_forgot_completions_is_sent_them_again() -> None:
    env, _ = with_a_copy_under_way()
    assert tasks_told(env, THREE) == [0]
    env.wait(5.0)
    assert kinds_to(env, THREE)[-1] == RECORD_STORE
    offer(env, THREE, [0])
    env.wait(5.0)
    assert tasks_told(env, THREE) == [0]


def test_a_keeper_that_missed_how_many_parts_there_are_is_told() -> None:
    """Else it brings back a job that never ends, when it is the only one left."""
    env = SchedulerEnv(2, config=CONFIG)
    env.submit(bag(1), total=0)
    env.receive(ONE, RECORD_OFFER, [[[JOB, [0], 0, False, 0, [], 0]]])
    env.wait(1.0)
    env.records.intend(JOB, INTENT_CLOSE, 1, env.now)
    env.pump()
    assert env.take(JOB_INTENT, ONE) == [[JOB, INTENT_CLOSE, 1]]
    env.core.on_link_lost(ONE, env.now)  # and that was lost with the stream
    env.wait(0.5)
    env.receive(ONE, RECORD_OFFER, [[[JOB, [0], 0, False, 0, [], 0]]])
    env.report(ONE)
    env.wait(1.0)
    assert env.take(JOB_INTENT, ONE) == [[JOB, INTENT_CLOSE, 1]]


def test_who_is_about_to_keep_a_job_hears_that_it_is_cancelled() -> None:
    """Its copy is on the way, and its own word that it has it: the cancel comes between them."""
    env = SchedulerEnv(4, config=CONFIG)
    env.submit(bag(1))
    offer(env, ONE, [0])
    offer(env, TWO, [0])
    env.lose(TWO)
    env.wait(DELAY_S + 0.1)
    assert kinds_to(env, THREE)[-1] == RECORD_STORE
    env.records.intend(JOB, INTENT_CANCEL, 0, env.now)
    env.pump()
    offer(env, THREE, [0])
    env.wait(60.0)
    assert [JOB, INTENT_CANCEL, 0] in env.take(JOB_INTENT, THREE)


def test_what_the_leaders_own_node_computed_leaves_it_at_once() -> None:
    """It would be lost with the leader, and computed again; others keep theirs until a leader has it."""
    env = leader(4, ONE, TWO, tasks=8)
    given = env.take_given(8)
    env.wait(1.0)
    own = [one for one in given if one.node == ME]
    others = [one for one in given if one.node != ME]
    env.done(own[0])
    env.wait(0.0)
    assert tasks_told(env, ONE) == [own[0].order.task]
    env.done(own[1])
    env.wait(OWN_FLUSH_S / 2)
    assert tasks_told(env, ONE) == [], "many at a time where they are tiny"
    env.wait(OWN_FLUSH_S)
    assert tasks_told(env, ONE) == [own[1].order.task]
    env.done(others[0])
    env.wait(OWN_FLUSH_S)
    assert tasks_told(env, ONE) == []


def test_a_large_intermediate_result_of_the_leaders_own_node_leaves_with_those_of_others() -> None:
    env = leader(4, ONE, TWO, tasks=8)
    own = next(one for one in env.take_given(8) if one.node == ME)
    env.task(own.order.task).is_kept = False
    env.wait(1.0)
    env.done(own, is_large=True)
    env.wait(2 * OWN_FLUSH_S)
    assert tasks_told(env, ONE) == []
    env.wait(FACTS_FLUSH_S)
    assert tasks_told(env, ONE) == [own.order.task]


def test_keepers_are_sent_the_leaders_own_result_before_a_client_is() -> None:
    env = leader(4, ONE, TWO, tasks=8)
    env.watch(THREE)
    own = next(one for one in env.take_given(8) if one.node == ME)
    env.wait(1.0)
    env.outbox.clear()
    success = Completion(own.order.task, 1, ME, b"", 2 * OWN_FLUSH_S, [output_of("x")], None)
    env.receive(ME, COMPLETIONS, [[[JOB, success.to_wire()]]])
    assert [one.kind for one in env.outbox] == [FACTS, FACTS, JOB_UPDATE]
