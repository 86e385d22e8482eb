"""The items of a long map in the client, with reports made by hand."""

from __future__ import annotations

import contextlib
import sys
import threading
from unittest.mock import Mock

import pytest

from swarm.client.jobs.job import ClientJob
from swarm.client.jobs.maps.ranges import ArrayTask
from swarm.client.specs.options import make_options
from swarm.client.specs.parts import Data
from swarm.wire.facts import Failure
from swarm.wire.job_part import job_part_untrusted
from swarm.wire.messages import ENCODING_RAW, ERROR_TASK
from swarm.wire.ranges import STOP_APART, STOP_END, STOP_STALLED, RangeReport


def new_array():
    mesh = Mock(
        environment=b"",
        following=None,
        shell_settings=None,
        signing_key=None,
        digest_key=b"",
        wake=lambda: None,
    )
    mesh._own_folder = None
    mesh.in_session = lambda _function: None
    job = ClientJob(bytes(10), {"session": True}, mesh)
    return job, ArrayTask(job, mesh, Data(b"function", ENCODING_RAW), "item", make_options())


def add(array, count):
    futures = []
    array.add_all(futures, [()] * count, lambda _args: b"call", None, None)
    return futures


def report(count, stop, failure=None):
    return RangeReport([b"%d" % n for n in range(count)], bytes([ENCODING_RAW]) * count, stop, failure)


@pytest.mark.parametrize("stop", [STOP_STALLED, STOP_APART])
def test_a_range_that_runs_again_gives_no_item_the_outcome_of_another(stop):
    _, array = new_array()
    futures = add(array, 10)
    one = array._send_range(10)
    array._take(one, report(5, STOP_STALLED))
    if stop == STOP_STALLED:
        array._take(one, report(2, STOP_STALLED))
        array._take(one, report(3, STOP_END))
    else:
        array._take(one, report(2, STOP_APART, Failure(ERROR_TASK, "KeyError", "2", "", b"")))
    assert [future.result(0) for future in futures[:5]] == [b"0", b"1", b"2", b"3", b"4"]
    assert array.unsettled() == futures[5:]


def test_items_leave_while_another_thread_adds_more():
    job, array = new_array()
    adder, interval_s = threading.Thread(target=add, args=(array, 15_000)), sys.getswitchinterval()
    with contextlib.ExitStack() as stack:
        stack.callback(sys.setswitchinterval, interval_s)
        sys.setswitchinterval(1e-6)
        adder.start()
        while adder.is_alive() or array.unsettled():
            array._send_singles(100)
    assert job.builder.run_count == 15_000


def test_an_item_in_a_range_becomes_an_argument_without_keeping_back_a_task():
    job, array = new_array()
    futures = add(array, 10)
    one = array._send_range(10)
    job.builder.add_call(abs, (futures[7],), {}, make_options(), "abs")
    tasks = job_part_untrusted(job.builder.take_part().blob).tasks
    assert tasks[futures[7].index].inputs == [one.future.index, 0, one.future.index, 1]
    assert not job.builder.pending.tasks
    array._take(one, report(5, STOP_END))
    assert array._send_range(10).items == [*futures[5:7], *futures[8:]], "its sequel makes the call"
