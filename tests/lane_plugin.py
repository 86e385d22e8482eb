"""The pytest plugin of one lane: it chooses the lane's tests, and measures each file."""

import json
import os
import time
from pathlib import Path

import pytest

from tests.cpu_time import tree_seconds
from tests.lanes import GATE_TARGETS, MEASURED, TARGETS, duration, has_gate_tests, lanes_of


class Lane:
    def __init__(self, config, folder):
        self.folder, self.target = folder, config.getoption("target")
        # A run of tests that were chosen by name says nothing about a whole file.
        self.is_filtered = bool(config.option.keyword or config.option.deselect or "::" in str(config.args))
        files = [path.relative_to(folder).as_posix() for path in folder.glob("tests/**/test_*.py")]
        if only := config.getoption("only"):
            files = Path(only).read_text().split()
        if self.target in GATE_TARGETS:
            files = [file for file in files if has_gate_tests(folder, file)]
        number, count = map(int, config.getoption("part").split("/"))
        rows = json.loads((folder / "tests/durations.json").read_text())
        seconds = {file: duration(row, self.target) for file, row in rows.items()}
        self.own = {
            folder / file for file, lane in lanes_of(files, seconds, count).items() if lane == number - 1
        }
        self.measured = {}

    def pytest_ignore_collect(self, collection_path):
        """Leave out the files of other lanes unread: collecting all of them takes a minute."""
        return (collection_path.match("test_*.py") and collection_path.resolve() not in self.own) or None

    def pytest_collection_finish(self):
        self.began = self.clocks()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item, nextitem):
        result = yield
        if nextitem is None or nextitem.path != item.path:
            file, before, self.began = item.nodeid.partition("::")[0], self.began, self.clocks()
            spans = zip(self.measured.get(file, [0, 0]), before, self.began, strict=True)
            self.measured[file] = [spent + round(max(0, end - start)) for spent, start, end in spans]
        return result

    def pytest_sessionfinish(self, session, exitstatus):
        is_complete = exitstatus <= pytest.ExitCode.TESTS_FAILED and not session.shouldfail
        if self.target in TARGETS and is_complete and not self.is_filtered:
            rows = {file: {self.target: seconds} for file, seconds in self.measured.items()}
            (self.folder / MEASURED).write_text(json.dumps(rows))

    def clocks(self):
        return time.monotonic(), tree_seconds(os.getppid())
