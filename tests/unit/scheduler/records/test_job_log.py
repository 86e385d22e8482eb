"""A log merges by union, keeps its newest rows, and is appended to the disk."""

from __future__ import annotations

import random

import pytest

from sims.mesh.disk import Disk
from swarm.core.effects import Persist
from swarm.core.errors import DecodeError
from swarm.scheduler.records.job_log import CUT, TABLE_LOGS, JobLog, log_rows
from swarm.wire.codec import pack

JOB, LIMIT = b"j" * 10, 100


def rows(first, end):
    return [[0, 1, 1, 5 * number, b"%04d\n" % number, b"node"] for number in range(first, end)]


def restored(disk):
    log = JobLog()
    disk.sync()
    for _, key, value in sorted(disk.load()):
        log.restore(key[len(JOB) :], value, LIMIT)
    return log


@pytest.mark.parametrize("seed", range(5))
def test_gaps_repeats_stale_copies_and_restarts_leave_the_newest_rows_in_order(seed):
    rng, disk, end = random.Random(seed), Disk(), 30
    disk.write(Persist(TABLE_LOGS, JOB, pack(rows(0, end)), False))  # as release 0.3.0 stored it
    log = restored(disk)
    for _ in range(100):
        end += rng.randrange(1, 8)
        log.add(rows(end - 2, end), LIMIT)
        log.add(rows(end - 20, end), LIMIT)
        old = rng.randrange(20, end)
        assert log.add(rows(old - 20, old), LIMIT, True) == 0
        note, *kept = log_rows(log.packed())
        assert (note[4], kept) == (CUT, rows(end - 20, end))
        if rng.random() < 0.6:
            for effect in log.save(JOB):
                disk.write(effect)
            assert restored(disk).packed() == log.packed()
            assert sum(len(log_rows(value)) - 1 for _, _, value in disk.load()) < 40
        if rng.random() < 0.2:
            log = restored(disk)


def test_only_new_rows_are_written():
    log = JobLog()
    log.add(rows(0, 30), LIMIT)
    log.save(JOB)
    assert log.add(rows(5, 32), LIMIT) == 2
    (written,) = log.save(JOB)
    assert log_rows(written.value)[1:] == rows(30, 32)
    assert log.save(JOB) == []


@pytest.mark.parametrize("bad", [None, [], [0, 1, 1, -1, b"", b""], [0, 1, 1, 0, "text", b""]])
def test_a_malformed_row_changes_nothing(bad):
    log = JobLog()
    with pytest.raises(DecodeError):
        log.add([*rows(0, 2), bad], LIMIT)
    assert log.is_empty()
