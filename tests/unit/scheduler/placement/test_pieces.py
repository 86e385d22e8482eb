"""How the leader cuts the orders for a node into pieces."""

import pytest

from swarm.scheduler.config import SchedulerConfig
from swarm.wire.facts import Completion, Failure, digest_of_inputs
from swarm.wire.job_part import TaskOptions
from swarm.wire.messages import ASSIGN, COMPLETIONS, ERROR_TASK
from tests.unit.scheduler.scheduler_builder import JOB, OTHER_JOB, bag, chain, part, task
from tests.unit.scheduler.scheduler_env import SchedulerEnv

CONFIG = SchedulerConfig(replicas=1, window_s=0.101, overhead_s=1e-9)


def node(cores=1.0, **seconds):
    env = SchedulerEnv(1, cores=cores, config=CONFIG)
    for name, duration_s in seconds.items():
        env.core.dispatcher.estimates.observe(name, duration_s, 1.0)
    return env


def pieces(env):
    """Return the tasks of each piece that has been ordered."""
    found = []
    for rows, *rest in env.take(ASSIGN):
        for position, row in enumerate(rows):
            if len(rest) < 4 or position in rest[3]:
                found.append([])
            found[-1].append(row[1])
    return found


@pytest.mark.parametrize(
    ("cores", "duration_s", "count", "sizes"),
    [
        (1.0, 0.01, 100, [10, 10]),
        (2.0, 0.01, 100, [10, 10, 10, 10]),
        (1.0, 0.001, 8, [4, 4]),
        (4.0, 0.01, 4, [1, 1, 1, 1]),
        (2.0, 0.06, 100, [1, 1, 1]),
    ],
    ids=["two for a slot", "two slots", "the end of a job", "one task for each slot", "long tasks"],
)
def test_similar_tasks_share_pieces(cores, duration_s, count, sizes):
    env = node(cores, t=duration_s)
    env.submit(bag(count))
    assert [len(piece) for piece in pieces(env)] == sizes


@pytest.mark.parametrize(
    "options", [TaskOptions(cpus=2.0), TaskOptions(cpus=0.0)], ids=["several cores", "no core"]
)
def test_only_tasks_of_one_slot_share_a_piece(options):
    env = node(2.0, t=0.001)
    env.submit(bag(20, options=options))
    assert {len(piece) for piece in pieces(env)} == {1}


def test_a_task_of_unknown_length_is_a_piece_of_one():
    env = node()
    env.submit(bag(20))
    assert pieces(env) == [[0], [1]]


def test_a_chain_is_one_piece():
    env = node(4.0, t=0.01)
    env.submit(chain(6))
    assert pieces(env) == [[0, 1, 2, 3, 4, 5]]


def test_a_piece_ends_at_a_result_that_others_wait_for():
    env = node(4.0, t=0.01)
    env.submit(part(task(), task(0), task(1), task(2), task(1)))
    assert pieces(env) == [[0, 1], [2, 3]]


def test_idle_slots_are_not_left_for_a_piece_beside_a_long_task():
    env = node(4.0, t=0.02, long=100.0)
    env.submit(part(task(name="long")), OTHER_JOB)
    env.take_given(1)
    env.submit(bag(3))
    assert pieces(env) == [[0], [1], [2]]


@pytest.mark.parametrize(("is_same", "state"), [(True, "failed"), (False, "running")])
def test_an_error_counts_only_on_the_inputs_of_the_winners(is_same, state):
    env = node(t=0.01)
    env.submit(chain(2))
    first, second = env.take_given(2)
    env.done(first)
    digest = digest_of_inputs([env.made[JOB, 0, 0] if is_same else bytes(16)])
    failed = Completion(1, 1, second.node, digest, 0.01, None, Failure(ERROR_TASK, "OSError", "no file"))
    env.receive(second.node, COMPLETIONS, [[[JOB, failed.to_wire()]]])
    assert env.states() == ["done", state]
