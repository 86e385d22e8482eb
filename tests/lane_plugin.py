"""The pytest plugin of one lane: it chooses the lane's tests, and measures each file."""

import json
import os
import time
from pathlib import Path

import pytest

from tests import components
from tests.cpu_time import tree_seconds
from tests.lanes import MEASURED, TARGETS, duration, lanes_of


class Lane:
    def __init__(self, config, folder):
        root = Path(os.environ.get("SWARM_REPOSITORY", folder))
        self.folder, self.target = folder, config.getoption("target")
        self.digests, self.journeys = components.digests(root), components.journeys(root)
        rows = json.loads((folder / "tests/durations.json").read_text())
        # Whoever asks for tests by name gets them, and such a run says nothing about a whole file.
        self.is_filtered = bool(config.option.keyword or config.option.deselect or "::" in str(config.args))
        self.unchanged = {
            file
            for file, digest in self.digests.items()
            if config.getoption("journeys") and not self.is_filtered
            if rows.get(file, {}).get("passed") == digest
        }
        files = [path.relative_to(folder).as_posix() for path in folder.glob("tests/**/test_*.py")]
        if only := config.getoption("only"):
            files = Path(only).read_text().split()
        number, count = map(int, config.getoption("part").split("/"))
        seconds = {file: duration(row, self.target, file in self.unchanged) for file, row in rows.items()}
        self.own = {
            folder / file for file, lane in lanes_of(files, seconds, count).items() if lane == number - 1
        }
        self.measured, self.failed, self.passed = {}, set(), set()

    def pytest_ignore_collect(self, collection_path):
        """Leave out the files of other lanes unread: collecting all of them takes a minute."""
        return (collection_path.match("test_*.py") and collection_path.resolve() not in self.own) or None

    def pytest_collection_modifyitems(self, config, items):
        omitted = {
            item
            for item in items
            if item.nodeid.partition("::")[0] in self.unchanged
            if item.nodeid.partition("[")[0] not in self.journeys
        }
        config.hook.pytest_deselected(items=list(omitted))
        items[:] = [item for item in items if item not in omitted]
        self.began = self.clocks()

    def pytest_runtest_logreport(self, report):
        if report.failed:
            self.failed.add(report.fspath)
        elif report.passed and report.when == "call":
            self.passed.add(report.fspath)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item, nextitem):
        result = yield
        if nextitem is None or nextitem.path != item.path:
            file, before, self.began = item.nodeid.partition("::")[0], self.began, self.clocks()
            key = "journeys" if file in self.unchanged else self.target
            earlier = self.measured.get(file, {}).get(key, [0, 0])
            spans = zip(earlier, before, self.began, strict=True)
            self.measured[file] = {key: [spent + round(max(0, end - start)) for spent, start, end in spans]}
        return result

    def pytest_sessionfinish(self, session, exitstatus):
        is_complete = exitstatus <= pytest.ExitCode.TESTS_FAILED and not session.shouldfail
        if self.target in TARGETS and is_complete and not self.is_filtered:
            for file in self.measured.keys() & self.digests.keys():
                if file in self.failed:
                    self.measured[file]["passed"] = ""
                elif file in self.passed and self.target in ("e2e", "netns", "household"):
                    self.measured[file]["passed"] = self.digests[file]
            (self.folder / MEASURED).write_text(json.dumps(self.measured))

    def clocks(self):
        return time.monotonic(), tree_seconds(os.getppid())
