"""Completions in pages and chunks: found again, restored, trimmed, moved from old rows, and small."""

from __future__ import annotations

import random

from swarm.core.spans import Spans
from swarm.scheduler.records.fact_table import FactTable
from swarm.scheduler.records.job_facts import TABLE_CHUNKS, TABLE_FACTS
from swarm.wire.checkpoint import Scope
from swarm.wire.codec import pack
from swarm.wire.facts import Completion, Output, digest_of
from tests.unit.scheduler.records_env import RecordsEnv, rows_of, success
from tests.unit.scheduler.scheduler_builder import JOB, ONE, TWO, failed


def made(task, data):
    return Completion(task, 1, ONE, b"", 0.1, [Output(digest_of(data), len(data), 0, data)], None)


def mixed():
    completions = [made(task, bytes(5000 if task % 97 == 0 else task % 300)) for task in range(700)]
    return [*completions, failed(3), success(3, 2, TWO), success(100_000)]


def filled(completions):
    table = FactTable()
    return table, dict(table.add(completion) for completion in completions)


def restored(rows):
    table = FactTable()
    for key, value in sorted(rows.items()):
        if value:
            table.restore(key, value)
    return table


def ordered(completions):
    return sorted(completions, key=lambda one: (one.task, one.attempt, one.node, one.failure is None))


def test_any_order_gives_the_same_table_and_so_does_a_restart():
    completions = [one for one in mixed() if one != made(3, bytes(3))]
    first, _ = filled(completions)
    random.Random(1).shuffle(completions)
    second, rows = filled(completions[:400])
    second = restored(rows)
    rows.update(second.add(completion) for completion in completions[400:])
    assert rows == dict(second.rows())
    for table in (first, second, restored(rows)):
        assert ordered(table.values()) == ordered(completions)
        assert (len(table), table.digest) == (len(completions), first.digest)
        assert len(table.of_task(3)) == 2
        assert (3, 2, TWO) in table
        assert (3, 2, ONE) not in table
        assert table.of_task(701) == []


def test_pages_differ_when_two_nodes_swap_tasks():
    first, _ = filled([success(0, 1, ONE), success(1, 1, TWO), success(256)])
    second, _ = filled([success(0, 1, TWO), success(1, 1, ONE), success(256)])
    assert [first.digest_of(page) == second.digest_of(page) for page in (0, 1)] == [False, True]


def test_a_checkpoint_leaves_the_completions_of_open_tasks():
    table, rows = filled(mixed())
    staying = Spans()
    for task in (3, 97, 300):
        staying.add(task)
    rows.update(table.trim(Scope(1, 690, Spans(), staying, Spans())))
    expected, _ = filled([one for one in mixed() if one.task in (3, 97, 300) or one.task >= 690])
    for one in (table, restored(rows)):
        assert ordered(one.values()) == ordered(expected.values())
        assert (len(one), one.digest) == (len(expected), expected.digest)


def test_a_small_result_takes_under_50_bytes_and_a_large_one_is_not_copied():
    _, rows = filled([made(task, pack(task * task)) for task in range(2560)])
    assert (len(rows), sum(map(len, rows.values())) < 50 * 2560) == (40, True)
    large = made(0, bytes(2000))
    assert filled([large])[0].of_task(0)[0] is large


def test_rows_of_release_0_2_move_into_chunks():
    before = RecordsEnv()
    before.accept()
    kept = before.take()
    old = [(TABLE_FACTS, JOB + bytes([task]), pack(success(task).to_wire())) for task in range(100)]
    after = RecordsEnv()
    after.core.restore(sorted(rows_of(kept) + old))
    rows = rows_of(kept + after.take())
    assert [table for table, _, _ in rows].count(TABLE_CHUNKS) == 2
    for journal in (rows, rows + old):  # the second: a power cut came before the old rows were erased
        again = RecordsEnv()
        again.core.restore(sorted(journal))
        assert again.core.facts_of(JOB).values() == [success(task) for task in range(100)]
