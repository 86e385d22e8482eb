"""A replica holder is not sent the arguments and results that it has."""

from __future__ import annotations

import pytest

from swarm.exec.worker.config import ExecConfig
from swarm.exec.worker.core import ExecCore
from swarm.node.exchange import Brought, fill_in_results
from swarm.node.orders import obey
from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.records.core import JobRecords
from swarm.scheduler.records.replica_selection import Keeper
from swarm.wire.codec import Body
from swarm.wire.job_part import Hints, TaskOptions, TaskSpec
from swarm.wire.messages import ASSIGN, FACTS, JOB_UPDATE, KIND_PROGRAM, RECORD_OFFER, RECORD_STORE
from swarm.wire.orders import PAYLOAD_AT
from tests.unit.scheduler.records_env import RecordsEnv
from tests.unit.scheduler.scheduler_builder import JOB, ME, ONE, OTHER_JOB, THREE, TWO, bag, data, part
from tests.unit.scheduler.scheduler_env import SchedulerEnv

CONFIG = SchedulerConfig(replicas=3)
LONG = part(TaskSpec(KIND_PROGRAM, "t", -1, bytes(10_000), [], 1, TaskOptions(), True))


def kept_by_two(work):
    env = SchedulerEnv(1, cores=0.0, config=CONFIG)
    env.submit(work)
    for node in (ONE, TWO):
        env.join(node)
        env.receive(node, RECORD_OFFER, [[[JOB, [0], 1, False, 0, [], 0]]])
    env.wait(1.0)
    env.join(ONE, cores=1.0)
    return env


def test_a_holder_finds_the_payload_in_its_part_or_gives_the_task_back():
    env = kept_by_two(LONG)
    (body,) = env.take(ASSIGN, ONE)
    assert not isinstance(body[0][0][PAYLOAD_AT], bytes)
    for blob, is_found in [(LONG.to_wire(), True), (bag(1).to_wire(), False), (b"", False)]:
        core, records = ExecCore(ExecConfig(), ONE, 1.0, 1 << 30), JobRecords(CONFIG, ONE)
        records.receive_message(ME, RECORD_STORE, [1, JOB, 0, 1, blob], 0.0)
        obey(core, records, Brought(lambda _: False), ME, (1, ME), ASSIGN, Body(body), 0.0)
        assert core.inventory()[0] == ([(JOB, 0, 1)] if is_found else [])
        assert core.take_reports().returned == ([] if is_found else [(JOB, 0, 1)])
    env.retracted(ONE, [(JOB, 0, 1)])
    assert env.take_given(1)[0].order.payload == bytes(10_000)


def test_a_result_goes_to_the_holders_that_did_not_make_it():
    env = kept_by_two(bag(2))
    env.done(env.take_given()[0])
    env.wait(1.0)
    assert (len(env.take(FACTS, ONE)), len(env.take(FACTS, TWO))) == (0, 1)


def test_the_holder_at_which_a_client_waits_gets_a_result_once():
    env, text = kept_by_two(bag(2)), "x" * 5000
    env.watch(TWO)
    env.take(JOB_UPDATE)
    env.done(env.take_given()[0], text=text)
    (facts,), (update,) = env.take(FACTS, TWO), env.take(JOB_UPDATE, TWO)
    assert text not in repr(update)
    records = JobRecords(CONFIG, TWO)
    assert fill_in_results(records, update) == update, "without the fact, the client has to fetch it"
    records.receive_message(ME, FACTS, facts, 0.0)
    assert fill_in_results(records, update)[4] == facts[1]


def test_an_order_follows_the_copy_of_its_part_and_refers_to_it():
    env = SchedulerEnv(1, cores=0.0, config=CONFIG)
    env.join(ONE, cores=1.0)
    env.records.acceptances.on_keepers(Keeper(ME, ME, 0), [Keeper(ONE, ONE, 0)], 0.0)
    env.submit(part(data(), session=True), total=0)
    env.outbox.clear()
    later = part(*LONG.tasks, first=1)
    env.records.accept(9, JOB, 1, 0, later.to_wire(), later, 0.0, True)
    env.pump()
    assert [one.kind for one in env.outbox if one.kind in (ASSIGN, RECORD_STORE)] == [RECORD_STORE, ASSIGN]
    assert not isinstance(env.take(ASSIGN)[0][0][0][PAYLOAD_AT], bytes)


def test_parts_that_are_still_arriving_are_copied_only_once_they_stop():
    env = SchedulerEnv(3, cores=0.0, config=CONFIG)
    for number in range(4):
        env.submit(part(data(str(number)), first=number, session=True), number=number, total=0)
    for node, held in [(ONE, [0]), (TWO, [0]), (ONE, [0, 1]), (TWO, [0, 2])]:
        env.receive(node, RECORD_OFFER, [[[JOB, held, 0, False, 0, [], 0]]])
    env.outbox.clear()

    def copied(node):
        return [body[2] for body in env.take(RECORD_STORE, node)]

    env.wait(CONFIG.recopy_delay_s + 1)
    assert (copied(ONE), copied(TWO)) == ([], [1, 3]), "a gap is repaired in any case"
    env.wait(CONFIG.recopy_delay_s)
    assert copied(ONE) == [2, 3]


def test_a_part_that_has_just_left_is_not_sent_again_by_an_early_look():
    env = SchedulerEnv(3, cores=0.0, config=CONFIG)
    env.records.acceptances.on_keepers(Keeper(ME, ME, 0), [Keeper(one, one, 0) for one in (ONE, TWO)], 0.0)
    env.submit(bag(1), OTHER_JOB)
    env.wait(CONFIG.recopy_delay_s - 0.5)
    env.submit(LONG)
    env.wait(1.0)
    assert [body[1] for body in env.take(RECORD_STORE, ONE)].count(JOB) == 1


@pytest.mark.parametrize(("duration_s", "nodes"), [(0.001, {ONE}), (0.05, {ONE, THREE})])
def test_a_node_without_the_part_gets_only_tasks_that_outlast_their_transfer(duration_s, nodes):
    hints = Hints(duration_s, ())
    spec = TaskSpec(KIND_PROGRAM, "t", -1, bytes(60_000), [], 1, TaskOptions(), True, hints)
    env = SchedulerEnv(1, cores=0.0, config=CONFIG)
    env.submit(part(*[spec] * 6))
    for node in (ONE, THREE):
        env.join(node, cores=1.0, held="paused")
    env.receive(ONE, RECORD_OFFER, [[[JOB, [0], 1, False, 0, [], 0]]])
    for node in (ONE, THREE):
        env.join(node, cores=1.0)
    assert {message.peer for message in env.outbox if message.kind == ASSIGN} == nodes


@pytest.mark.parametrize("leader", [ONE, TWO, THREE])
def test_large_parts_go_to_the_leader_and_one_more_who_have_time_for_all(leader):
    env = RecordsEnv(leader, config=CONFIG)
    env.core.acceptances.on_keepers(
        Keeper(ME, ME, 0), [Keeper(one, one, 0) for one in (ONE, TWO, THREE)], 0.0
    )
    for number in range(8):
        env.accept(part(*LONG.tasks * 100, first=100 * number), number=number, total=8)
    env.core.handle_deadline(CONFIG.record_retry_s + 1)
    asked = {node for node, _ in env.take_messages(RECORD_STORE)}
    assert len(asked) == 2
    assert leader in asked
    env.core.handle_deadline(10.0)
    assert {node for node, _ in env.take_messages(RECORD_STORE)} == {ONE, TWO, THREE} - asked
