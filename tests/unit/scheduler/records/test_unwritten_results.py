"""The results of a session's short tasks reach the disk only if the session lasts."""

import pytest

from swarm.scheduler.records.unwritten_results import WAIT_S
from swarm.wire.facts import Completion
from swarm.wire.lent_calls import is_stub
from swarm.wire.messages import INTENT_END
from tests.unit.scheduler.records_env import RecordsEnv, rows_of
from tests.unit.scheduler.scheduler_builder import JOB, ME, ONE, output_of, part, task

RESULT = output_of("x" * 3000)


def with_result(duration_s=0.01, output=RESULT, **meta):
    env = RecordsEnv(leader=ME)
    env.accept(part(task(kept=True), **{"session": True, **meta}), total=0)
    env.core.add_completion(JOB, Completion(0, 1, ONE, b"", duration_s, [output], None))
    return env


def after_a_crash(env):
    again = RecordsEnv()
    again.core.restore(rows_of(env.take()))
    return [fact.outputs for fact in again.core.facts_of(JOB).values()]


def test_a_fresh_result_is_only_in_memory():
    env = with_result()
    assert env.core.facts_of(JOB).of_task(0)[0].outputs == [RESULT]
    assert after_a_crash(env) == []


@pytest.mark.parametrize(
    "how", [{"session": False}, {"process": {}}, {"duration_s": 1.0}, {"output": output_of("x")}]
)
def test_other_results_are_written_at_once(how):
    assert after_a_crash(with_result(**how)) == [[how.get("output", RESULT)]]


def test_it_is_written_after_a_while_or_when_the_node_stops():
    env = with_result()
    assert env.core.next_deadline() == WAIT_S
    env.core.handle_deadline(WAIT_S)
    assert after_a_crash(env) == [[RESULT]]
    env = with_result()
    env.core.save(1.0)
    assert after_a_crash(env) == [[RESULT]]


def test_a_session_that_ends_leaves_only_the_fact_that_the_task_has_succeeded():
    env = with_result()
    env.core.intend(JOB, INTENT_END, 1, 1.0)
    env.core.handle_deadline(WAIT_S)
    assert env.core.facts_of(JOB).of_task(0)[0].outputs == [RESULT]
    (outputs,) = after_a_crash(env)
    assert is_stub(outputs)
    assert outputs[0].digest == RESULT.digest
