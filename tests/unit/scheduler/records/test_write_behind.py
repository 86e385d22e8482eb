"""Further parts of a job are written while the node goes on, and confirmed only when they are synced."""

import pytest

from swarm.core.effects import Erase, Message, Persist, Sync
from swarm.scheduler.records.job_facts import NEWS_HOLDER, NEWS_PART, TABLE_PARTS
from swarm.scheduler.records.write_path import PartRefused
from swarm.wire.messages import RECORD_OFFER, RECORD_STORE, RECORD_STORED
from tests.unit.scheduler.records_env import RecordsEnv
from tests.unit.scheduler.scheduler_builder import JOB, ME, ONE, part, task


def begun(leader=ME):
    env = RecordsEnv(leader=leader)
    env.accept(total=0)
    env.take(), env.take_news(), env.take_accepted()
    return env


def row(number, durable=False):
    return Persist(TABLE_PARTS, JOB + number.to_bytes(4), part(task(), first=number).to_wire(), durable)


def submit(env, number, total=0, may_run_first=True):
    env.accept(part(task(), first=number), number=number, total=total, may_run_first=may_run_first)


def test_a_part_runs_at_once_and_is_accepted_after_its_own_sync():
    env = begun()
    submit(env, 1)
    submit(env, 2)
    assert env.take() == [row(1), Sync(1), row(2), Sync(2)]
    assert (env.take_news(), env.take_accepted()) == ([NEWS_PART, NEWS_PART], [])
    env.core.on_synced(1, 0.0)
    assert (env.take(), env.take_news(), env.take_accepted()) == ([], [NEWS_HOLDER], [(1, JOB, 1, [ME])])
    assert list(env.core.record(JOB).kept) == [0, 1]


@pytest.mark.parametrize("how", [{"total": 2}, {"may_run_first": False}])
def test_other_parts_hold_back_what_follows(how):
    env = begun()
    submit(env, 1, **how)
    assert env.take()[-1] == row(1, durable=True)


def test_a_part_that_comes_again_is_not_accepted_by_an_unfinished_sync():
    env = begun()
    submit(env, 1)
    submit(env, 1, may_run_first=False)
    assert env.take()[-1] == row(1, durable=True)


def test_a_keeper_confirms_a_group_after_one_sync_and_offers_it_once():
    env = begun(leader=ONE)
    for number in (1, 2):
        env.receive(RECORD_STORE, [number, JOB, number, 0, row(number).value])
    assert env.take() == [row(1), row(2), Sync(1)]
    env.core.on_synced(1, 0.0)
    *confirmations, offer = env.take()
    assert confirmations == [Message(ONE, RECORD_STORED, [number, JOB, number, True]) for number in (1, 2)]
    assert offer.kind == RECORD_OFFER


def test_a_part_of_a_job_that_is_forgotten_meanwhile_is_refused_and_erased():
    env = begun()
    submit(env, 1)
    env.core.forget(JOB, "cancelled", 0.0)
    env.core.on_synced(1, 0.0)
    effects = env.take()
    assert effects.index(row(1)) < effects.index(Erase(TABLE_PARTS, JOB))
    assert isinstance(effects[-1], PartRefused)
    assert env.take_accepted() == []
