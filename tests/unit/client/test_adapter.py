"""`swarm.adapter`: its limits are the engine's, it loads little, and its future needs no mesh."""

import concurrent.futures
import pickle
import subprocess
import sys

import pytest

import swarm
from swarm import adapter
from swarm.adapter import serialization
from swarm.client.specs.options import RETRIES_MAX
from swarm.compat.ray import options as ray_options
from swarm.wire.processes import RESTARTS_MAX


def test_every_name_exists_and_the_limits_are_the_engines():
    assert all([getattr(adapter, name) for name in adapter.__all__])
    assert ray_options.RETRIES_MAX == RETRIES_MAX == RESTARTS_MAX


def test_it_does_not_load_the_client():
    code = "import sys, swarm.adapter.serialization, swarm.errors\n"
    code += "print({'trio', 'swarm.client.mesh'} & set(sys.modules))"
    assert subprocess.check_output([sys.executable, "-c", code], text=True) == "set()\n"


def test_a_settable_future_keeps_its_first_result_and_its_bytes():
    future, called = adapter.SettableFuture(), concurrent.futures.Future()
    future.add_done_callback(called.set_result)
    with pytest.raises(TimeoutError, match="has not been set"):
        future.result(0)
    future.set_result([0] * 100_000)
    future.set_result(None)
    assert swarm.gather([future]) == [[0] * 100_000]
    assert serialization.load_result(*future.fetched()) == [0] * 100_000
    assert called.result(60) is future


def test_a_settable_future_fails_or_is_cancelled():
    failed, cancelled = adapter.SettableFuture(), adapter.SettableFuture()
    failed.set_exception(KeyError("k"))
    with pytest.raises(KeyError), adapter.original_errors():
        failed.result()
    assert cancelled.cancel()
    cancelled.set_result(1)
    assert isinstance(cancelled.exception(), swarm.TaskCancelled)


def test_references_in_an_argument_become_numbers():
    data, python = serialization.dump_argument({"key": [serialization.Reference()]}, lambda _: 7)
    assert (serialization.load_argument(data, str), python) == ({"key": ["7"]}, "")
    assert pickle.loads(serialization.dump_function(abs)[0]) is abs
