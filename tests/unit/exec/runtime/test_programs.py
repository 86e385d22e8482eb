"""Programs run without an executor: payloads, files, exits, what is streamed."""

from __future__ import annotations

import errno
import os
import select
import signal
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from swarm.daemon.sensors import host
from swarm.exec.isolation.scratch_removal import remove_folder
from swarm.exec.runtime import external_executors
from swarm.exec.runtime.attempt import Attempt
from swarm.exec.runtime.calls.work_folder import WorkFolder
from swarm.exec.runtime.data.task_data import OutputWriter, TaskInput
from swarm.exec.runtime.failures import AttemptFailed
from swarm.exec.runtime.folders.plain_folder import PlainFolder
from swarm.exec.runtime.programs.commands import run_program
from swarm.exec.runtime.programs.context import TaskContext
from swarm.exec.runtime.programs.process import Command, ProgramProcess
from swarm.exec.runtime.programs.scripts import run_script
from swarm.exec.runtime.start_errors import is_first_step, reported_missing, why_not_started
from swarm.wire.codec import pack
from swarm.wire.facts import Failure, Output, digest_of
from swarm.wire.messages import ENCODING_DIRECTORY, ENCODING_RAW, ERROR_NODE
from tests.unit.exec.exec_harness import elf_head

Run = Callable[..., list[Output]]
FOLDER = PlainFolder(Path("executor"))


class Stage:
    """A store, a scratch folder, and what was streamed."""

    def __init__(self, folder: Path) -> None:
        self.store = folder / "store"
        self.folder = folder / "scratch"
        self.store.mkdir()
        self.folder.mkdir()
        self.said: list[tuple[int, bytes]] = []

    def run(self, data: list[bytes] | None = None, count: int = 1, **order: Any) -> list[Output]:
        given = [TaskInput([digest_of(item), ENCODING_RAW, item, None], self.store) for item in data or []]
        return run_program(self.context(Attempt()), pack(order), given, count, self._say)

    def fail(self, **order: Any) -> Failure:
        with pytest.raises(AttemptFailed) as caught:
            self.run(**order)
        return caught.value.failure

    def script(self, **order: Any) -> list[Output]:
        return run_script(self.context(Attempt(payload=pack(order), stem="jobid.1")), [], self._say)

    def context(self, attempt: Attempt) -> TaskContext:
        FOLDER.home = self.folder.parent
        return TaskContext(attempt, FOLDER, self.folder, OutputWriter(self.store, "job.1"))

    def _say(self, stream: int, data: bytes) -> None:
        self.said.append((stream, data))


@pytest.fixture
def stage(tmp_path: Path) -> Stage:
    return Stage(tmp_path)


def test_stdout_is_the_output(stage: Stage) -> None:
    (output,) = stage.run(argv=["printf", "%s", "word"])
    assert (output.data, output.digest, output.size) == (b"word", digest_of(b"word"), 4)
    assert stage.said == []


def test_the_folder_has_the_programs_files_only(stage: Stage) -> None:
    (output,) = stage.run(argv=["ls", "-a"], inputs={"a": 0}, data=[b"1"])
    assert output.data == b".\n..\na\n"
    (large,) = stage.run(argv=["head", "-c", "100000", "/dev/zero"])
    assert large.size == 100_000
    stage.fail(argv=["false"])
    assert sorted(path.name for path in stage.folder.parent.iterdir()) == [".swarm-claim", "scratch", "store"]


def test_files(stage: Stage) -> None:
    outputs = stage.run(
        [b"one", b"two"],
        2,
        argv=["sh", "-c", "cat in/a in/b > out/ab; cat in/b > b"],
        inputs={"in/a": 0, "in/b": 1},
        outputs={"out/ab": 1, "b": 0},
    )
    assert [output.data for output in outputs] == [b"two", b"onetwo"]


def test_large_output_is_published_read_only(stage: Stage) -> None:
    (output,) = stage.run(argv=["head", "-c", "100000", "/dev/zero"])
    assert output.data is None
    assert output.digest == digest_of(bytes(100_000))
    (file,) = stage.store.iterdir()
    assert (file.name, file.stat().st_mode & 0o777) == ("job.1.0", 0o444)


def test_a_program_without_outputs_has_an_empty_one(stage: Stage) -> None:
    (output,) = stage.run(argv=["true"], stdout=None)
    assert output.data == b""


def test_last_words_are_the_end_of_stderr(stage: Stage) -> None:
    failure = stage.fail(argv=["sh", "-c", "head -c 9000 /dev/zero | tr '\\0' x >&2; echo end >&2; exit 3"])
    assert failure.message == "program 'sh' exited with 3"
    assert failure.traceback.endswith("xend\n")
    assert len(failure.traceback) == 4096


def test_a_background_child_that_holds_the_pipe_does_not_hold_the_task(stage: Stage) -> None:
    (output,) = stage.run(argv=["sh", "-c", "sleep 1000 & echo $!"])
    assert output.data is not None
    os.kill(int(output.data), signal.SIGKILL)  # it had been killed in an executor, which adopts orphans


def test_missing_input_file_is_the_nodes_fault(stage: Stage) -> None:
    given = TaskInput([b"d" * 16, ENCODING_RAW, None, "job.9.0"], stage.store)
    with pytest.raises(AttemptFailed) as caught:
        run_program(stage.context(Attempt()), pack({"argv": ["cat"], "stdin": 0}), [given], 1, stage._say)
    assert caught.value.failure.kind == ERROR_NODE


def test_script_is_streamed(stage: Stage) -> None:
    (output,) = stage.script(name="a.py", source="print('hi')", args=[])
    assert output.data == b""
    assert b"".join(data for _, data in stage.said) == b"hi\n"


@pytest.mark.parametrize(
    ("order", "message"),
    [
        ({"name": 3}, "'name' of a script is text"),
        ({"name": "/x.py", "source": ""}, "leads out of the task's folder"),
        ({"name": "", "source": ""}, "leads out of the task's folder"),
        ({"name": "x.py", "source": "", "files": [1]}, "is a map with text keys"),
    ],
)
def test_wrong_scripts(stage: Stage, order: dict[str, Any], message: str) -> None:
    with pytest.raises(AttemptFailed, match=message):
        stage.script(**order)


def test_scratch_folders_go_away_whatever_is_in_them(tmp_path: Path) -> None:
    folder = tmp_path / "f"
    (folder / "locked" / "deep").mkdir(parents=True)
    (folder / "locked" / "deep" / "file").write_bytes(b"x")
    (folder / "locked").chmod(0o500)
    remove_folder(folder)
    assert not folder.exists()
    remove_folder(folder)


def test_scratch_folders_go_away_however_deep_they_are(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    for _ in range(sys.getrecursionlimit() + 10):
        os.mkdir("deep")  # noqa: PTH102 - a thousand times
        os.chdir("deep")
    Path("file").touch()
    os.chdir(tmp_path)
    remove_folder(tmp_path / "deep")
    assert list(tmp_path.iterdir()) == []


def test_a_directory_is_packed_outside_of_the_tasks_folder(stage: Stage) -> None:
    """There it would count as the task's, which may have little left of its disk."""
    (output,) = stage.run(argv=["sh", "-c", "mkdir out; echo x > out/file"], outputs={"out": 0})
    assert output.encoding == ENCODING_DIRECTORY
    assert sorted(path.name for path in stage.folder.iterdir()) == ["out"]
    assert list(stage.store.iterdir()) == []


def test_python_tasks_find_their_folder_empty(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)  # back to where it was, afterwards
    work = WorkFolder(tmp_path / "in" / "work")
    for _ in range(3):
        work.enter()
        assert list(Path().iterdir()) == []
        assert Path.cwd() == tmp_path / "in" / "work"
        Path("left").write_text("x")
        assert work.leave() == "left"
    for change in (lambda: remove_folder(Path.cwd()), Path("made").mkdir):
        work.enter()
        change()
        assert work.leave() == ""
    assert not (tmp_path / "in" / "work").exists()


def test_a_program_for_another_architecture_names_both(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("swarm.exec.runtime.start_errors.own_architecture", lambda: "armv7l")
    foreign = elf_head(64, 22) + bytes(100)  # s390x: nothing that runs these tests
    with pytest.raises(AttemptFailed) as caught:
        stage.run([foreign], argv=["./tool"], inputs={"tool": 0})
    message = caught.value.failure.message
    assert message.startswith("program './tool' cannot be started: [Errno 8] Exec format error")
    assert message.endswith("it is made for s390x, and this node is armv7l: ask for the tag arch=s390x")


def test_a_program_for_which_there_is_no_process_is_no_fault_of_its_task(
    stage: Stage, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: object, **__: object) -> None:
        raise BlockingIOError(errno.EAGAIN, "Resource temporarily unavailable")

    monkeypatch.setattr(subprocess, "Popen", refuse)
    with pytest.raises(BlockingIOError):  # the executor tells it as a fault of the node
        stage.run(argv=["true"])


def test_who_prints_for_ever_holds_up_nobody(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    pieces: list[bytes] = []
    printing: list[int] = []

    def say(_stream: int, data: bytes) -> None:
        pieces.append(data)
        assert len(pieces) < 2000, "it goes on for ever"
        select.select(printing[-1:], [], [])  # until there is more

    run = ProgramProcess(
        Stage(tmp_path).context(Attempt()), Command("left", ["sh", "-c", "yes >&2 &"], tmp_path, None), say
    )
    assert run._process.stderr is not None
    printing.append(run._process.stderr.fileno())
    run.finish()
    monkeypatch.setattr(external_executors, "HELLO_PATIENCE_S", 0.01)
    child = external_executors._Child("it", ["sh", "-c", "exec yes >&2"], tmp_path)
    printing += child._printed
    with pytest.raises(AttemptFailed, match="it did not say hello"):
        child.wait_for_hello(say)
    child.end()


def test_a_missing_interpreter_is_named(stage: Stage) -> None:
    with pytest.raises(AttemptFailed, match=r"program '/.*' was not found on this node"):
        stage.run([b"#!/no/such/shell\n"], argv=["./tool"], inputs={"tool": 0})


def test_line_ends_of_windows_are_named(stage: Stage) -> None:
    with pytest.raises(AttemptFailed, match="its lines end in CRLF"):
        stage.run([b"#!/bin/sh\r\necho\r\n"], argv=["./tool"], inputs={"tool": 0})


def test_a_file_that_is_no_program_is_said_to_be_none(tmp_path: Path) -> None:
    (tmp_path / "tool").write_text("echo")
    refused = OSError(errno.ENOEXEC, "Exec format error")
    assert "it is neither a program for " in why_not_started(refused, "./tool", tmp_path)


def test_a_system_of_32_bits_on_a_kernel_of_64_is_what_nodes_tell(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("platform.machine", lambda: "aarch64")
    monkeypatch.setattr("sys.maxsize", 2**31 - 1)
    assert host.facts([])["arch"] == "armv7l"


def never_begun(argv, folder):
    done = subprocess.run(argv, cwd=folder, capture_output=True, text=True, check=False)
    names = reported_missing(done.stderr, done.returncode, folder, None)
    return next((name for name in names if is_first_step(name, argv, folder, done.returncode)), "")


@pytest.mark.parametrize("shell", ["sh", "bash"])
@pytest.mark.parametrize(
    ("line", "missing"),
    [
        ("absent 'a;b' > out", "absent"),
        ("absent | cat", "absent"),
        ("cat absent | cat", ""),
        ("echo a | LANG=C absent && echo done", "absent"),
        ("exec absent", "absent"),
        ("echo a | xargs -n 1 absent", "absent"),
        ("echo 'a | absent'", ""),
        ("touch a && absent", ""),
        ("absent; touch a; absent", ""),
        ("absent || touch a", ""),
        ("exit 127", ""),
        ("printf 'look: %s: not found' absent >&2 | cat", ""),
    ],
)
def test_a_shell_moves_on_only_if_it_has_done_nothing_else(tmp_path, shell, line, missing):
    assert never_begun([shell, "-c", line], tmp_path) == missing


@pytest.mark.parametrize(
    ("first", "missing"), [("/usr/bin/env absent", "absent"), ("/bin/sh -e", ""), ("/bin/sh\nabsent", "")]
)
def test_a_script_lacks_its_interpreter(tmp_path, first, missing):
    (tmp_path / "go").write_text(f"#!{first}\n")
    (tmp_path / "go").chmod(0o755)
    assert never_begun(["./go"], tmp_path) == missing
