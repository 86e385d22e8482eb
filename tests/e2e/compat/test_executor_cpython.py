"""CPython's own tests of executors, from the `test` package of this Python, run against `MeshExecutor`.

Taken are the four classes that CPython runs against every kind of executor. Its other tests are about the
insides of one pool, or about `initializer`, which is no part of `Executor`.
"""

from __future__ import annotations

import importlib
import unittest

import pytest

import swarm

PACKAGE = "test.test_concurrent_futures"
util = pytest.importorskip(f"{PACKAGE}.util", reason="this Python was installed without these tests")
BY_NAME = "it imports the class from concurrent.futures by name; test_executor.py has its like"

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module", autouse=True)
def _mesh():
    with swarm.local(nodes=1, cores=util.ExecutorMixin.worker_count):
        yield


def suite(module, name):
    class Case(
        getattr(importlib.import_module(f"{PACKAGE}.{module}"), name), util.ExecutorMixin, unittest.TestCase
    ):
        executor_type = swarm.MeshExecutor

    return Case


class TestExecutor(suite("executor", "ExecutorTest")):
    pass


class TestWait(suite("test_wait", "WaitTests")):
    pass


class TestAsCompleted(suite("test_as_completed", "AsCompletedTests")):
    pass


class TestShutdown(suite("test_shutdown", "ExecutorShutdownTest")):
    test_interpreter_shutdown = unittest.skip(BY_NAME)(lambda _: None)
    test_submit_after_interpreter_shutdown = unittest.skip(BY_NAME)(lambda _: None)
    test_hang_gh83386 = unittest.skip(BY_NAME)(lambda _: None)
