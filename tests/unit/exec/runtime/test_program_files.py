"""Inputs and outputs of programs: read-only unless asked, files and directories."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any

import pytest

import swarm
from swarm.client.jobs.job import ClientJob
from swarm.client.specs.parts import Data
from swarm.core.errors import ConfigError
from swarm.exec.runtime.attempt import Attempt
from swarm.exec.runtime.data.task_data import OutputWriter, TaskInput
from swarm.exec.runtime.failures import AttemptFailed
from swarm.exec.runtime.folders.plain_folder import PlainFolder
from swarm.exec.runtime.programs.commands import run_program
from swarm.exec.runtime.programs.context import TaskContext
from swarm.serialization.serialize import dump_value, load_value
from swarm.wire.codec import pack, unpack_untrusted
from swarm.wire.facts import Output, digest_of
from swarm.wire.messages import ENCODING_DIRECTORY, ENCODING_PICKLE, ENCODING_RAW
from tests.unit.client.client_harness import FakeOwner, take


class Shell:
    """Runs lines of shell in folders of their own, with one input at the path ``x``."""

    def __init__(self, folder: Path) -> None:
        self.store = folder / "store"
        self.store.mkdir()
        self._folder = folder
        self._count = 0

    def run(self, line: str, given: TaskInput, **order: object) -> Output:
        self._count += 1
        folder = self._folder / str(self._count)
        folder.mkdir()
        payload = pack({"argv": [line], "shell": True, "inputs": {"x": 0}, **order})
        writer = OutputWriter(self.store, f"job.{self._count}")
        context = TaskContext(Attempt(), PlainFolder(self._folder), folder, writer)
        (output,) = run_program(context, payload, [given], 1, lambda _stream, _data: None)
        return output

    def stored(self, data: bytes) -> TaskInput:
        """Return an input that is a file of the store."""
        path = self.store / "job.0.0"
        path.write_bytes(data)
        path.chmod(0o444)
        os.utime(path, (1, 1))  # clocks of files tick slowly
        return TaskInput([digest_of(data), ENCODING_RAW, None, path.name], self.store)


@pytest.fixture
def shell(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Shell:
    monkeypatch.setenv("SWARM_WATCH_OPENS", "0")  # a tracer would stay with the process of the tests
    return Shell(tmp_path)


def brought(data: bytes, encoding: int = ENCODING_RAW) -> TaskInput:
    return TaskInput([digest_of(data), encoding, data, None], Path())


def test_inputs_are_read_only_unless_asked(shell: Shell) -> None:
    for given in (brought(b"small"), shell.stored(b"s" * 100_000)):
        before = given.read()
        expected = "read-only" if os.geteuid() == 0 else "exited with"
        with pytest.raises(AttemptFailed, match=expected):
            shell.run("ls > x", given)
        assert given.read() == before
        assert shell.run("echo more >> x; tail -c 5 x", given, write=["x"]).data == b"more\n"
        assert given.read() == before, "the program had a copy of its own"
    assert shell.run("rm -f x; cat < /dev/null > x; echo fine", brought(b"small")).data == b"fine\n"


@pytest.mark.parametrize(("end", "reason"), [("true", "wrote into its input 'x'"), ("exit 3", "exited with")])
def test_an_object_that_was_written_into_is_dropped(
    shell: Shell, monkeypatch: pytest.MonkeyPatch, end: str, reason: str
) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: 1000)  # others than root get links to the node's objects
    given = shell.stored(b"s" * 100_000)
    with pytest.raises(AttemptFailed, match=reason):
        shell.run(f"chmod u+w x; printf CHANGED | dd of=x conv=notrunc status=none; {end}", given)
    assert given.path is not None
    assert not given.path.exists()


def test_an_object_that_nodes_of_one_host_share_is_copied(
    shell: Shell, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    given = shell.stored(b"s" * 100_000)
    (shell.store / "job.0.0 of the other").hardlink_to(shell.store / "job.0.0")
    line = "chmod u+w x; printf CHANGED | dd of=x conv=notrunc status=none; head -c 7 x"
    assert shell.run(line, given).data == b"CHANGED"
    assert given.read() == b"s" * 100_000


def test_directories_go_in_and_come_out(shell: Shell) -> None:
    line = "mkdir -p out/in && echo 1 > out/in/a && echo 2 > out/b && chmod +x out/b"
    made = shell.run(line, brought(b""), outputs={"out": 0})
    assert made.encoding == ENCODING_DIRECTORY
    assert made.data is not None
    files = {"in/a": b"1\n", "b": b"2\n"}
    assert load_value(made.data, made.encoding) == files
    mapping, _, _ = dump_value(files)
    for given in (brought(made.data, ENCODING_DIRECTORY), brought(mapping, ENCODING_PICKLE)):
        assert shell.run("cat x/in/a x/b", given).data == b"1\n2\n"
        assert shell.run("echo 3 > x/in/a && cat x/in/a", given, write=["x"]).data == b"3\n"
    assert shell.run("test -x x/b && echo yes", brought(made.data, ENCODING_DIRECTORY)).data == b"yes\n"


def payload_of(program: object) -> dict[str, object]:
    """Return what is sent of a program."""
    job = ClientJob(b"j" * 10, {"name": "test", "session": True}, FakeOwner())
    future = job.builder.add_task(program)  # type: ignore[arg-type] # a program, as the callers say
    payload = unpack_untrusted(take(job).tasks[future.task].payload)
    assert isinstance(payload, dict)
    return payload


def test_descriptions() -> None:
    assert payload_of(swarm.program("grep -c 'two words' x"))["argv"] == ["grep", "-c", "two words", "x"]
    with pytest.raises(ConfigError, match="cannot be split"):
        swarm.program("echo 'open")
    tree = swarm.program(["ls"], inputs={"src": {"a": "1", "in": {"b": b"2"}}}, write=["src/a"])
    payload = payload_of(tree)
    assert payload["inputs"] == {"src/a": 0, "src/in/b": 1}
    assert payload["write"] == ["src/a"]
    with pytest.raises(ConfigError, match="write names 'y', which is no input; there are x"):
        swarm.program(["ls"], inputs={"x": ""}, write=["y"])


def test_an_empty_mapping_is_an_empty_directory(shell: Shell) -> None:
    template = swarm.program("ls", inputs={"x": {}, "y": {"z": {}}})
    assert list(template.inputs) == ["x", "y/z"]
    assert template(x={"a": "1"}).inputs["x/a"] == b"1"
    for data, line in ((template.inputs["x"], "rmdir x"), (swarm.as_file({"y": {}}).source, "rmdir x/y")):
        assert isinstance(data, Data)
        shell.run(line, brought(data.data, data.encoding))


def test_two_outputs_have_two_paths() -> None:
    with pytest.raises(ConfigError, match="two outputs have the path 'f'"):
        swarm.program("make", outputs={"a": "f", "b": "f"})


def test_a_program_is_a_template() -> None:
    count = swarm.program(["wc", "text"], inputs={"text": "", "a.c": ""}, name="count")
    other = count(**{"text": "one", "a.c": "two"})
    assert (other.inputs, other.name, count.inputs["text"]) == ({"text": b"one", "a.c": b"two"}, "count", b"")
    with pytest.raises(TypeError, match=r"'count' has no input 'words'; it has text, a\.c"):
        count(words="x")


def test_standard_input_and_directories_of_a_template() -> None:
    build = swarm.program("make", inputs={"src": {"a.c": "1", "in/b.c": "2"}, "src.txt": "3"}, stdin="4")
    other = build(src={"c.c": bytearray(b"5")}, stdin="6")
    assert (other.inputs, other.stdin) == ({"src.txt": b"3", "src/c.c": b"5"}, b"6")
    assert (len(build.inputs), build.stdin) == (3, b"4"), "the template stays as it was"
    made = swarm.program("unpack", outputs=["src"])["src"]
    assert build(src=made).inputs == {"src.txt": b"3", "src": made}
    assert build(**{"src/in": {"b.c": "7"}}).inputs["src/in/b.c"] == b"7"
    assert swarm.program("cat", inputs={"stdin": "", "self": ""})(stdin="8", self="9").inputs["stdin"] == b"8"
    with pytest.raises(ConfigError, match=r"'src/\.\./x' must be relative"):
        build(src={"../x": ""})
    with pytest.raises(ConfigError, match="write names 'src/a', which is no input"):
        swarm.program("make", inputs={"src": {"a": ""}}, write=["src/a"])(src={"b": ""})
    with pytest.raises(TypeError, match="has no input 'stdin'"):
        swarm.executor("images").call("shrink")(stdin="")


def test_content_of_a_wrong_type() -> None:
    wrong: Any = 5
    with pytest.raises(TypeError, match=r"the input 'a/b' is bytes, text, or a future .* not 5"):
        swarm.program("cat", inputs={"a": {"b": wrong}})
    template = swarm.program("cat", inputs={"a": ""})
    with pytest.raises(TypeError, match="the input 'a' is bytes, text"):
        template(a=wrong)
    with pytest.raises(TypeError, match=r"stdin is bytes, text, .* not \{'a': ''\}"):
        template(stdin={"a": ""})


def test_decorated_functions_check_their_arguments_at_once() -> None:
    @swarm.remote
    def area(width: int, height: int) -> int:
        return width * height

    with pytest.raises(TypeError, match=r"area\(\): missing a required argument: 'height'"):
        area(1)  # type: ignore[call-arg] # what is wrong is the point
    with pytest.raises(TypeError, match=r"area\(\): got an unexpected keyword argument 'depth'"):
        area.submit(1, 2, depth=3)  # type: ignore[call-arg] # likewise
    assert area(1, height=2).kwargs == {"height": 2}


def test_calls_of_own_executors() -> None:
    images = swarm.executor("images", retries=2)
    call = images.call("shrink", b"photo", "50%", outputs=2, tags=["a=b"])
    assert (call.options.tags, call.options.retries) == (("a=b", "executor=images"), 2)
    assert payload_of(call) == {"executor": "images", "method": "shrink", "args": [{"input": 0}, "50%"]}
    with pytest.raises(ConfigError, match="is text, bytes or a future, not 3"):
        images.call("shrink", 3)  # type: ignore[arg-type] # likewise
    with pytest.raises(ConfigError, match="a name in swarm"):
        swarm.executor("")
    with pytest.raises(ConfigError, match="unknown option 'colour'"):
        swarm.executor("images", colour=1)


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("cat x", b""),
        ("mkdir -p d/__pycache__; echo 1 > d/a; echo 2 > d/__pycache__/b.pyc", {"d/a": b"1\n"}),
        ("printf other > x", {"x": b"other"}),
        ("mv x y", {"y": b"given"}),
        ("mkfifo pipe; ln -s /etc far; echo 1 > a; ln -s a near", {"a": b"1\n", "near": b"1\n"}),
    ],
)
def test_created_and_changed_files_are_one_output(shell: Shell, line: str, expected: object) -> None:
    output = shell.run(line, brought(b"given"), created=0, write=["x"])
    assert load_value(output.data, output.encoding) == expected
