"""Reading and saving files inside the user's program leaves its locks alone."""

import fcntl
import os
import subprocess
import sys
from pathlib import Path

import pytest

from swarm.client.specs.source_files import SourceFile
from swarm.results.appending import append
from swarm.trees.descriptors import inode_of, open_descriptors, open_inodes, read_bytes
from swarm.trees.writer import is_equal
from swarm.workspace.project import Workspace

TRY_LOCK = "import fcntl; fcntl.lockf(open('held', 'a'), fcntl.LOCK_EX | fcntl.LOCK_NB)"


def is_locked():
    return (
        b"BlockingIOError"
        in subprocess.run([sys.executable, "-c", TRY_LOCK], capture_output=True, check=False).stderr
    )


def on_demand():
    workspace = Workspace()
    assert workspace.source.chunk(workspace.recipe("held", *workspace.entries()["held"][1:4])) == b"abc"


USES = {
    "recent": lambda: Workspace(live=True).entries(),
    "named": lambda: Workspace().scan(["sh", "held"]),
    "on demand": on_demand,
    "input": lambda: SourceFile.at(Path("held")).read(),
    "compared": lambda: is_equal(Path("other"), Path("held")),
    "appended": lambda: append("other", 0, "held"),
}


@pytest.fixture(params=["linux", "darwin"])
def held(request, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    if request.param == "darwin":
        monkeypatch.delattr(fcntl, "F_OFD_GETLK", raising=False)
    for name in ("held", "other"):
        Path(name).write_text("abc")
    open_inodes()
    with Path("held").open("a") as file:
        fcntl.lockf(file, fcntl.LOCK_EX)
        yield file
    open_inodes()


@pytest.mark.parametrize("use", USES)
def test_a_lock_stays_until_the_program_closes_its_file(held, use):
    USES[use]()
    assert is_locked()
    held.close()
    assert not is_locked()


def test_one_descriptor_is_kept_while_the_program_has_the_file_open(held):
    def count():
        return [os.path.realpath(f"/dev/fd/{one}") for one in open_descriptors()].count(
            os.path.realpath("held")
        )

    assert {read_bytes("held") for _ in range(20)} == {b"abc"}
    assert count() == 2
    held.close()
    assert inode_of(Path("held").stat()) not in open_inodes()
    assert count() == 0
