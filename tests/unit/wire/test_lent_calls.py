"""What a client keeps of its lent calls."""

import pytest

from swarm.core.spans import Spans
from swarm.wire.checkpoint import Scope
from swarm.wire.facts import Completion, Output, digest_of, without_data
from swarm.wire.job_part import JobPart, TaskOptions, TaskSpec
from swarm.wire.lent_calls import LENT_SIZES, LentCalls, is_stub, lent_sizes, stub_of

DATA = bytes(2000)


def success(task, data=DATA):
    return Completion(task, 1, bytes(16), b"", 0.5, [Output(digest_of(data), len(data), 0, data)], None)


@pytest.fixture
def calls():
    made = LentCalls()
    made.add({1: b"one", 2: b"two"})
    return made


def test_a_call_is_released_when_its_outcome_is_here_or_in_a_checkpoint(calls):
    assert calls.releasable([0, 1, 2]) == [0]
    calls.take_update_untrusted([success(1).to_wire()])
    assert calls.releasable([]) == [1]
    calls.trim(Scope(2, 3, Spans(), Spans(), Spans()))
    assert (calls.releasable([]), calls.size, calls.awaited, calls.payloads) == ([2], 0, {}, {})


def test_a_result_is_returned_whole_however_it_came(calls):
    bare = [without_data(success(task)).to_wire() for task in (1, 2)]
    calls.take_update_untrusted([success(1).to_wire(), *bare])
    calls.take_fetched(2, DATA)
    rows = [[1, b"one", success(1).to_wire()], [2, b"two", success(2).to_wire()]]
    assert calls.bodies(b"job", [0, 1, 2]) == [[b"job", rows]]


def test_an_empty_result_is_no_stub():
    assert is_stub(stub_of(success(1)).outputs)
    assert not is_stub(without_data(success(1, b"")).outputs)


@pytest.mark.parametrize("flat", [None, 7, [5], [4, 9], [6, 9], [5, -1], ["5", 9], [5, [9]]])
def test_malformed_sizes_do_not_count(flat):
    task = TaskSpec(1, "f", -1, b"", [], 1, TaskOptions(), True)
    assert lent_sizes(JobPart(5, {LENT_SIZES: flat}, [task])) == {}
