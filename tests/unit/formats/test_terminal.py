"""Text from tasks stays text in swarm's own messages."""

from swarm.client.jobs.notices.unretrieved import UnretrievedErrors
from swarm.core.errors import TaskFailed
from swarm.exec.runtime.calls.outside_writes import OutsideWrites

NAME = "a\x1b[2Jb"


def test_an_error_that_nobody_retrieves(capsys):
    errors = UnretrievedErrors()
    errors.add(1, TaskFailed(NAME, remote_traceback="one\n\ttwo"))
    errors.report(1)
    assert capsys.readouterr().err.endswith("a\\x1b[2Jb\n\none\n\ttwo\n")


def test_files_written_outside_the_folder(tmp_path):
    folder = tmp_path / "executor/task"
    folder.mkdir(parents=True)
    writes = OutsideWrites(folder, [])
    (folder.parent / NAME).write_text("x")
    assert [line.isprintable() and "a\\x1b[2Jb" in line for line in writes.collect()] == [True]
