"""A leader pulls only the parts and pages that it lacks, a window at a time."""

from __future__ import annotations

from swarm.core.effects import Message
from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.records.core import PUSHED_PAGES, JobRecords
from swarm.scheduler.records.pulls import FIRST_ITEMS, PATIENCE_S
from swarm.wire.messages import FACTS, RECORD_WANT
from tests.unit.scheduler.records_env import BLOB, PART, success
from tests.unit.scheduler.scheduler_builder import JOB, ME, ONE, OTHER_JOB, TWO

TASKS = 256 * 20


def node(node_id, tasks, parts=1):
    records = JobRecords(SchedulerConfig(replicas=1), node_id)
    for number in range(parts):
        records.accept(1, JOB, number, 0, BLOB, PART, 0.0)
    for task in tasks:
        records.add_completion(JOB, success(task))
    records.on_leader(ME)
    records.take_effects()
    return records


def talk(nodes, rounds=100):
    """Deliver messages among nodes; return them."""
    sent = []
    for _ in range(rounds):
        for sender, records in nodes.items():
            for effect in records.take_effects():
                if isinstance(effect, Message):
                    sent.append(effect)
                    if effect.peer in nodes:
                        nodes[effect.peer].receive_message(sender, effect.kind, effect.body, 0.0)
    return sent


def facts_in(sent):
    return sum(len(message.body[1]) for message in sent if message.kind == FACTS)


def test_only_the_newest_pages_and_those_that_differ_are_sent():
    leader, replica = node(ME, [*range(1, TASKS), TASKS + 1]), node(ONE, range(TASKS))
    replica.offer(ME)
    assert facts_in(talk({ME: leader, ONE: replica})) == 256 * (PUSHED_PAGES + 1)
    assert len(leader.facts_of(JOB)) == TASKS + 1
    assert not leader.pulls.is_awaited(JOB)
    assert leader.pulls.take_lacking(ONE, JOB, TASKS) == [20]


def test_a_leader_without_the_record_gets_each_item_once_and_jobs_take_turns():
    nodes = {ME: node(ME, [], 0), ONE: node(ONE, range(TASKS), 30), TWO: node(TWO, range(TASKS), 30)}
    nodes[ONE].accept(1, OTHER_JOB, 0, 1, BLOB, PART, 0.0)
    nodes[ONE].take_effects()
    for replica in (ONE, TWO):
        nodes[replica].offer(ME)
    wants = [message.body[0] for message in talk(nodes) if message.kind == RECORD_WANT]
    items = [(job, item) for rows in wants for job, numbers in rows for item in numbers]
    assert len(items) == len(set(items)) == 30 + 1 + 20 - PUSHED_PAGES
    assert items.index((OTHER_JOB, 0)) < len(items) // 2
    assert sum(len(numbers) for _, numbers in wants[0]) == FIRST_ITEMS
    assert (len(nodes[ME].facts_of(JOB)), len(nodes[ME].record(JOB).parts)) == (TASKS, 30)


def test_what_a_silent_node_was_asked_for_comes_from_another():
    leader, silent, other = node(ME, [], 0), node(ONE, [], 5), node(TWO, [], 5)
    silent.offer(ME)
    for effect in silent.take_effects():
        leader.receive_message(ONE, effect.kind, effect.body, 0.0)
    other.offer(ME)
    talk({ME: leader, TWO: other})
    assert leader.pulls.is_awaited(JOB)
    leader.handle_deadline(PATIENCE_S)
    talk({ME: leader, TWO: other})
    assert sorted(leader.record(JOB).parts) == [0, 1, 2, 3, 4]
    assert not leader.pulls.is_awaited(JOB)
