"""Records stay within the memory of the smallest node."""

from __future__ import annotations

from swarm.core.effects import Persist
from swarm.daemon.storage.journal import Journal
from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.records.budget import MEMORY_MIN, Budget
from swarm.scheduler.records.job_facts import TABLE_PARTS
from swarm.wire.job_part import JobPart
from swarm.wire.messages import RECORD_GIVE, RECORD_STORE, RECORD_STORED
from tests.records_audit import check_records
from tests.unit.scheduler.records_env import RecordsEnv

MIB = 2**20
LARGE, SMALL = b"large-job0", b"small-job0"
PART = JobPart(0, {"ballast": bytes(300_000)}, [])


def small_node():
    return RecordsEnv(config=SchedulerConfig(memory_bytes=4 * MIB))


def test_a_job_beyond_the_budget_is_refused_and_cancelled_and_small_ones_go_on():
    env = small_node()
    refusals = [env.accept(PART, job=LARGE, number=number, total=0) for number in range(4)]
    assert [bool(one) for one in refusals] == [False, False, False, True]
    assert env.core.record(LARGE).is_cancelled
    assert not env.accept(PART, job=LARGE, number=2, total=0), "a part that is sent again takes no room"
    assert not env.accept(job=SMALL)
    env.core.forget(LARGE, "cancelled", 0.0)
    assert not env.accept(PART, job=b"later-job0")


def test_the_budget_follows_the_smallest_member_and_the_fullest():
    budget = Budget(16_384 * MIB)
    assert not budget.why_refused(None, 200 * MIB)
    budget.note_members("laptop", [(512 * MIB, "pi"), (4096 * MIB, "desk")], 0)
    assert "pi has 128 MiB" in budget.why_refused(None, 200 * MIB)
    assert not budget.why_refused(None, 100 * MIB)
    assert budget.memory_free() < 512 * MIB
    budget.note_members("laptop", [(512 * MIB, "pi")], 64)
    assert budget.why_refused(None, 100 * MIB)
    budget.note_members("laptop", [(MIB, "limited")], 0)
    assert budget.bytes_max == MEMORY_MIN // 4


def test_a_node_takes_no_more_of_a_record_than_it_can_hold():
    for kind, head in ((RECORD_STORE, [7]), (RECORD_GIVE, [])):
        env = small_node()
        for number in range(10):
            env.receive(kind, [*head, LARGE, number, 0, PART.to_wire()])
        assert len(env.core.record(LARGE).parts) == 6
        assert env.core.record(LARGE).is_oversized
        assert sum(not body[3] for _, body in env.take_messages(RECORD_STORED)) == (4 if head else 0)


def test_an_oversized_record_stays_on_disk_unread(tmp_path):
    def restored(*limit):
        journal, env = Journal(tmp_path / "journal.db", *limit), small_node()
        env.core.restore(journal.open().rows)
        journal.close()
        check_records(env.core)
        return [(len(one.parts), one.is_oversized) for one in map(env.core.record, (LARGE, SMALL))]

    journal = Journal(tmp_path / "journal.db")
    journal.open()
    keys = [job + at.to_bytes(4, "big") for job, count in ((LARGE, 5), (SMALL, 2)) for at in range(count)]
    journal.commit([Persist(TABLE_PARTS, key, PART.to_wire(), False) for key in keys], False)
    journal.close()
    assert restored(MIB) == [(1, True), (2, False)]
    assert restored() == [(5, False), (2, False)]


def test_logs_are_bounded_in_sum_and_the_longest_give_way():
    env, jobs = small_node(), [b"service-%02d" % number for number in range(8)]
    for job, count in zip([SMALL, *jobs], [3] + [500] * 8, strict=True):
        env.accept(job=job)
        env.core.add_log(job, [[0, 1, 1, at, b"\n", b""] for at in range(count)], 0.0)
    check_records(env.core)
    assert env.core.budget.log_bytes <= 4 * MIB // 32
    assert len(env.core.with_log(SMALL, [])) == 3
    assert all(env.core.record(job).log.is_cut for job in jobs)
    assert [env.core.with_log(job, [])[-1][3] for job in jobs] == [499] * 8
