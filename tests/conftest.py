"""Settings of every test: deterministic property tests, and marks that follow from the folder."""

from __future__ import annotations

import contextlib
import gc
import math
import os
import signal
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
import pytest_timeout
from hypothesis import HealthCheck, settings

from tests.effort import examples
from tests.lane_plugin import Lane
from tests.lanes import GATE_PATHS

TESTS = Path(__file__).resolve().parent
MARKED_FOLDERS = ("bench", "e2e", "integration", "netns", "simulation")

# With the default, the collector scans syntax trees and simulated meshes again and again while they grow.
gc.set_threshold(50_000)

# `fixed` runs the same examples every time; HYPOTHESIS_PROFILE=search looks for new ones.
settings.register_profile(
    "fixed",
    max_examples=examples(100),
    derandomize=True,
    database=None,
    deadline=None,
    print_blob=True,
    suppress_health_check=[HealthCheck.too_slow],
)
settings.register_profile(
    "search", parent=settings.get_profile("fixed"), derandomize=False, max_examples=2000
)
settings.load_profile(os.environ.get("HYPOTHESIS_PROFILE", "fixed"))

# As in an activated environment: `swarm python` names any other `python` on PATH.
os.environ["PATH"] = os.pathsep.join([str(Path(sys.executable).parent), *os.get_exec_path()])

# The usual temporary folder of a Mac leaves too little of the 104 bytes that the path of a socket may have.
if sys.platform == "darwin":
    os.environ.setdefault("PYTEST_DEBUG_TEMPROOT", "/tmp")

# A shell without job control starts what it puts into the background with interrupts ignored, and processes
# started by tests would inherit that; a handler of our own is not inherited.
if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    signal.signal(signal.SIGINT, signal.default_int_handler)


@pytest.fixture(scope="session", autouse=True)
def _empty_current_folder(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Keep the checkout from being the workspace of the meshes that tests open, in which tasks save files."""
    with contextlib.chdir(tmp_path_factory.mktemp("current")):
        yield


@pytest.fixture(params=["untimed", pytest.param("timed", marks=pytest.mark.bench)])
def time_limit(request: pytest.FixtureRequest):
    """Return what makes a bound on wall-clock time hold under `make bench` only, on a quiet machine."""
    return lambda limit: limit if request.param == "timed" else math.inf


@pytest.hookimpl(trylast=True)
@pytest.fixture(scope="session", autouse=True)
def _own_exit_code() -> Iterator[None]:
    """Keep the failed futures and unclosed files of tests from deciding the exit code of pytest."""
    yield
    if program_end := sys.modules.get("swarm.client.program_end"):
        program_end.fail_at_exit = lambda: None


def pytest_exception_interact(
    node: pytest.Item | pytest.Collector, call: pytest.CallInfo, report: pytest.TestReport
) -> None:
    """Show a failure at once, and limit the teardown after it: pytest-timeout has stopped its timer."""
    if isinstance(node, pytest.Item) and not node.config.getoption("usepdb"):
        reason = " ".join(call.excinfo.exconly().split())[:250]  # for the summary of .ci/run
        heading = f"FAILED {node.nodeid} - {report.when}: {reason}"
        node.config.get_terminal_writer().line(f"\n{heading}\n{report.longreprtext[-1500:]}")
        limits = pytest_timeout.get_env_settings(node.config)
        if limits.timeout and report.when != "teardown":
            node.config.hook.pytest_timeout_set_timer(item=node, settings=limits)


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the choice of a part of the files."""
    parser.addoption("--part", default="1/1", help="k/n: the k-th of n parts of equal duration")
    parser.addoption("--target", default="", help="the target of `make`, whose durations count")
    parser.addoption("--only", default="", help="a file that lists the test files to divide; by default all")


def pytest_collection_finish() -> None:
    """Spare the collector what thousands of tests have imported: simulations collect after each test."""
    gc.freeze()


def pytest_configure(config: pytest.Config) -> None:
    """Make a run by `make` a lane."""
    if config.getoption("target"):
        config.pluginmanager.register(Lane(config, TESTS.parent))


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Give every test below tests/<folder> the mark of that name, and those in `GATE_PATHS` `gate`."""
    for item in items:
        path = item.path.resolve().relative_to(TESTS.parent)
        if path.parts[1] in MARKED_FOLDERS:
            item.add_marker(path.parts[1])
        if path.as_posix().startswith(GATE_PATHS):
            item.add_marker("gate")
