"""Runs one function or command in this process, and gives its outputs as a node would."""

from __future__ import annotations

import contextlib
import os
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from types import AsyncGeneratorType, CoroutineType
from typing import Any, Final

from swarm.client.in_script.values import Value, value_of
from swarm.client.specs.tasks import Call, Preset, Program
from swarm.exec.ipc.environment import described
from swarm.exec.runtime.attempt import Attempt
from swarm.exec.runtime.failures import AttemptFailed, failure_of, wrong_result
from swarm.exec.runtime.resolve_result import FOLDED, unfold
from swarm.exec.runtime.staging import Staged
from swarm.exec.runtime.this_task import IN_SCRIPT
from swarm.serialization.iterators import Items
from swarm.serialization.labels import in_order
from swarm.wire.facts import Failure
from swarm.wire.messages import ENCODING_RAW, ERROR_TASK

_OF_THE_USER: Final = ("KeyboardInterrupt", "BdbQuit")
"""These end the script, and not only its task."""


def run_work(work: Call | Program, name: str, scratch: Callable[[object], Path]) -> list[Value]:
    """Run a task whose references are replaced, as often as its option `retries` allows.

    `scratch` makes a temporary file with some content.

    Raises:
        AttemptFailed: its last attempt has failed.
    """
    for number in range(1, work.options.retries + 1):
        with contextlib.suppress(AttemptFailed):
            return _attempt(work, name, number, scratch)
    return _attempt(work, name, work.options.retries + 1, scratch)


def _attempt(work: Call | Program, name: str, number: int, scratch: Callable[[object], Path]) -> list[Value]:
    attempt = Attempt(name=name)
    attempt.number = number
    token = IN_SCRIPT.set(attempt)
    try:
        with _variables(described(work.options.environment).variables), contextlib.chdir("."):
            return _call(work, name) if isinstance(work, Call) else _command(work, scratch)
    finally:
        IN_SCRIPT.reset(token)


@contextlib.contextmanager
def _variables(variables: Mapping[str, str]) -> Iterator[None]:
    before = {name: os.environ.get(name) for name in variables}
    os.environ.update(variables)
    try:
        yield
    finally:
        for name, value in before.items():
            os.environ.pop(name, None)
            os.environ.update({} if value is None else {name: value})


def _call(call: Call, name: str) -> list[Value]:
    function = call.function.function if isinstance(call.function, Preset) else call.function
    count = len(call.outputs)
    try:
        result = function(*call.args, **call.kwargs)
        if (kind := type(result)) in FOLDED:
            result = unfold(result, name, (lambda *_item: None) if count < 2 else None)
            result = (
                result if count > 1 or kind is CoroutineType else Items(result, kind is AsyncGeneratorType)
            )
        named = in_order(result, call.outputs) if count and isinstance(result, Mapping) else None
        is_one = count < 2 or isinstance(result, str | bytes | Mapping) or not hasattr(result, "__iter__")
        parts = named or ([result] if is_one else list(result))
    except BaseException as error:
        if type(error).__name__ in _OF_THE_USER:
            raise
        frames = error.__traceback__ and error.__traceback__.tb_next
        raise AttemptFailed(failure_of(error.with_traceback(frames))) from None
    if len(parts) != max(count, 1):
        raise wrong_result(f"{name!r} should return {count} outputs, got {len(parts)}")
    return [_value_at(part.path) if isinstance(part, Staged) else value_of(part) for part in parts]


def _value_at(path: Path) -> Value:
    """Return a file or a folder as a result."""
    if path.is_dir():
        files = sorted([file for file in path.rglob("*") if file.is_file()])
        return value_of({file.relative_to(path).as_posix(): file.read_bytes() for file in files})
    try:
        return Value((path.read_bytes(), ENCODING_RAW))
    except OSError as error:
        raise wrong_result(f"its output {str(path)!r} cannot be read: {error.strerror}") from None


def _command(program: Program, scratch: Callable[[object], Path]) -> list[Value]:
    if program.executor is not None or program.variants or "." in program.outputs.values():
        raise wrong_result("an external executor, variants and the output '.' need a node")
    words = [word if isinstance(word, str) else str(scratch(word)) for word in program.argv]
    words[0] = sys.executable if words[0] in ("python", "python3") else words[0]
    stdin = b"" if program.stdin is None else scratch(program.stdin).read_bytes()
    with contextlib.ExitStack() as stack:
        for path, content in program.inputs.items():
            stack.enter_context(_placed(Path(path), scratch(content)))
        try:
            done = subprocess.run(
                ["sh", "-c", *words] if program.shell else words,
                input=stdin,
                stdout=None if program.is_streamed else subprocess.PIPE,
                env=os.environ | program.env,
                check=False,
            )
        except OSError as error:
            raise AttemptFailed(failure_of(error.with_traceback(None))) from None
    if code := done.returncode:
        text = f"exited with code {code}" if code > 0 else f"was killed by signal {-code}"
        raise AttemptFailed(Failure(ERROR_TASK, "", f"{program.name} {text}", status=str(max(code, 0) or "")))
    files = [_value_at(Path(path)) for path in program.outputs.values()]
    return files if program.is_streamed and files else [Value((done.stdout or b"", ENCODING_RAW)), *files]


@contextlib.contextmanager
def _placed(path: Path, content: Path) -> Iterator[None]:
    """Give a command an input while it runs. No file of the user's is replaced."""
    if path.is_file() and content.is_file() and path.read_bytes() == content.read_bytes():
        yield
        return
    if os.path.lexists(path):
        raise wrong_result(f"its input {str(path)!r} would replace your file; give the input another name")
    path.parent.mkdir(parents=True, exist_ok=True)
    content.chmod(0o700)
    path.symlink_to(content)
    try:
        yield
    finally:
        if path.is_symlink():
            path.unlink()


class Scratch:
    """The temporary files of one task."""

    def __init__(self) -> None:
        self._folder: tempfile.TemporaryDirectory[str] | None = None
        self._count = 0

    def __call__(self, content: Any) -> Path:
        """Return a file with bytes or a text, or a folder with those of a mapping; raises AttemptFailed."""
        from swarm.serialization.folders.directories import write_mapping  # few tasks have files

        self._folder = self._folder or tempfile.TemporaryDirectory(prefix="swarm-")
        self._count += 1
        path = Path(self._folder.name, f"input-{self._count}")
        if isinstance(content, Mapping):
            path.mkdir()
            write_mapping(content, path)
        elif isinstance(content, str | bytes | bytearray):
            path.write_bytes(content.encode() if isinstance(content, str) else content)
        else:
            raise wrong_result(f"a file holds bytes or text, not a {type(content).__name__}")
        return path

    def close(self) -> None:
        """Delete them."""
        if self._folder is not None:
            self._folder.cleanup()
