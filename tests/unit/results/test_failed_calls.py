"""A call that fails because of its node changes nothing, and any other failed call destroys nothing."""

import random
from pathlib import Path

import pytest

from swarm.client.specs.workspaces import SessionFiles
from swarm.wire.codec import pack
from swarm.wire.facts import PROGRAM_NOT_FOUND, Failure
from swarm.wire.messages import ERROR_EXECUTOR_DIED, ERROR_TASK, ERROR_TIMEOUT
from swarm.workspace.project import Workspace
from swarm.workspace.source import WRITES
from tests.saving.kinds import Node
from tests.saving.operations import state


@pytest.mark.parametrize(
    ("failure", "is_saved"),
    [
        (Failure(ERROR_TASK, "ValueError", "", "Traceback"), True),
        (Failure(ERROR_TASK, "", "it has exited with 1", status="1"), True),
        (Failure(ERROR_TASK, PROGRAM_NOT_FOUND, ""), False),
        (Failure(ERROR_TASK, "", "a program was not found"), False),
        (Failure(ERROR_TASK, "FileUnavailable", "", "Traceback", is_of_node=True), False),
        (Failure(ERROR_TASK, "ModuleNotFoundError", "", "Traceback"), False),
        (Failure(ERROR_TIMEOUT, "", ""), False),
        (Failure(ERROR_EXECUTOR_DIED, "", ""), False),
    ],
)
def test_the_file_that_a_failed_call_has_emptied_is_not_lost(tmp_path, monkeypatch, failure, is_saved):
    (tmp_path / "project").mkdir()
    monkeypatch.chdir(tmp_path / "project")
    monkeypatch.setenv("SWARM_HOME", str(tmp_path / "home"))
    Path("names").write_text("Ada")
    files = SessionFiles(handlers := {}, list)
    files.expect("job", 0, Workspace(in_place=True), None, [], None)
    data = Node(tmp_path, random.Random(0)).archive([("write", "names", "-", "")])
    handlers[WRITES](pack(["job", 0, 1, "board", False, 0, 0, len(data), data]))
    assert files.on_ended("job", 0, 1, "board", failure, "tidy") is None
    texts = {name: value[0] for name, value in state(Path()).items() if value}
    assert texts == ({"names": "", "swarm-job/originals/names": "Ada"} if is_saved else {"names": "Ada"})
