"""Observes the local side of a check in a real worker: its output, its programs and its files.

The worker is not traced, so this is what Python sees, and the files that the commands name.
"""

from __future__ import annotations

import contextlib
import functools
import multiprocessing
import os
import re
import shlex
import stat
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from traceback import walk_stack
from typing import Any, Final, final

from swarm.pools.acceptance.audit import listen, other_threads

MADE, WRITTEN, REMOVED = range(3)
OUTPUT_BYTES_MAX: Final = 1024 * 1024
_TEE_S: Final = 5.0
"""If the copy has not ended by then, a child that the calls have left still has the pipe."""
_TEE: Final = f"""
import os, sys
room = {OUTPUT_BYTES_MAX}
while data := os.read(0, 65536):
    sys.stdout.buffer.write(data)
    sys.stdout.buffer.flush()
    room -= sys.stderr.buffer.write(data[:room])
"""
_PATH_COUNTS: Final = {
    "open": 1,
    "os.remove": 1,
    "os.truncate": 1,
    "os.rename": 2,
    "os.link": 2,
    "os.symlink": 2,
}
_NOT_THE_CALL: Final = ("importlib._bootstrap", "_frozen_importlib", "logging")
_observers: Final[list[_Observer]] = []


@final
class Sample:
    """What some local calls have done.

    Attributes:
        is_first: they were their worker's first of the function, and may have loaded something.
        output: the standard output, None if it is not known.
        statuses: the name and the exit status of each program that they have started themselves.
        words: of the commands.
        files: `MADE`, `WRITTEN` or `REMOVED`, by absolute path.
        streams: the inodes of the files to which its own output goes.
        began_at, ended_at: by `time.time`.
    """

    def __init__(self, is_first: bool = False) -> None:
        self.is_first = is_first
        self.output: bytes | None = None
        self.statuses: list[tuple[str, int]] = []
        self.words: set[str] = set()
        self.files: dict[str, int] = {}
        self.streams: list[int] = []
        self.began_at = self.ended_at = time.time()


@contextlib.contextmanager
def sampling(is_first: bool) -> Iterator[Sample]:
    """Give the sample of a block, which is complete when that has ended."""
    listen([*_PATH_COUNTS, "os.system", "subprocess.Popen"], _on_event)
    sample, system = Sample(is_first), os.system

    @functools.wraps(system)
    def observed_system(command: Any) -> int:  # no audit event has its result
        status = system(command)
        if status != -1 and observer in _observers and observer.is_of_call():
            code = status if os.name == "nt" else os.waitstatus_to_exitcode(status)
            sample.statuses.append((_program_of(["sh", "-c", os.fsdecode(command)]), code))
        return status

    with _copying_output(sample):
        _observers.append(observer := _Observer(sample))
        os.system = observed_system
        try:
            yield sample
        finally:
            os.system = system if os.system is observed_system else os.system
            _observers.remove(observer)
            observer.finish()


@final
class _Observer:
    def __init__(self, sample: Sample) -> None:
        self._sample, self._before = sample, dict[str, object]()
        self._children: list[tuple[str, Any]] = []
        self._others = other_threads()

    def is_of_call(self) -> bool:
        modules = [str(frame.f_globals.get("__name__")) for frame, _ in walk_stack(sys._getframe())]
        return threading.get_ident() not in self._others and not any(
            [one.startswith(_NOT_THE_CALL) for one in modules]
        )

    def on_event(self, event: str, args: tuple[Any, ...], caller: Any) -> None:
        if event in _PATH_COUNTS:
            if (event != "open" or args[2] & (os.O_WRONLY | os.O_RDWR)) and self.is_of_call():
                for path in args[: _PATH_COUNTS[event]]:
                    self._watch(os.fsdecode(path))
        elif event == "os.system" and self.is_of_call():
            self._note_command([os.fsdecode(args[0])], ".")
        elif event == "subprocess.Popen" and self.is_of_call():
            command = list(map(os.fsdecode, [args[1]] if isinstance(args[1], str) else args[1]))
            self._collect()
            self._children.append((_program_of(command), caller.f_locals["self"]))
            self._note_command(command, os.fsdecode(args[2] or "."))

    def finish(self) -> None:
        self._collect()
        self._children.clear()
        for path, before in self._before.items():
            if (after := _version(path)) != before:
                self._sample.files[path] = REMOVED if after is None else MADE if before is None else WRITTEN
        self._sample.ended_at = time.time()

    def _collect(self) -> None:
        for child in [one for one in self._children if one[1].returncode is not None]:
            self._children.remove(child)
            self._sample.statuses.append((child[0], child[1].returncode))

    def _note_command(self, command: list[str], folder: str) -> None:
        words = {*command, *[word for one in command for word in _words_of(one)]}
        words |= {one.partition("=")[2] for one in words}
        for word in filter(None, words):
            self._sample.words.add(word)
            self._watch(str(Path(folder, word)))

    def _watch(self, path: str) -> None:
        folder, name = os.path.split(path)
        if (path := str(Path(os.path.realpath(folder), name))) not in self._before:
            self._before[path] = _version(path)


def _on_event(event: str, args: tuple[Any, ...], caller: Any) -> None:
    if _observers:
        _observers[-1].on_event(event, args, caller)


def _version(path: str) -> object:
    with contextlib.suppress(OSError, ValueError):
        if not stat.S_ISDIR((status := os.lstat(path)).st_mode):
            return status.st_ino, status.st_size, status.st_mtime_ns
    return None


def _words_of(line: str) -> list[str]:
    lexer = shlex.shlex(line, posix=os.name != "nt", punctuation_chars=True)
    lexer.whitespace_split = True
    with contextlib.suppress(ValueError):
        return list(lexer)
    return line.split()


def _program_of(command: list[str]) -> str:
    """Return the name of the program whose status a command has."""
    line = "".join(command[2:3]) if command[0].endswith("sh") and command[1:2] == ["-c"] else ""
    return Path((([] if re.search(r"[|;&\n]", line) else _words_of(line)) or command)[0]).name


@contextlib.contextmanager
def _copying_output(sample: Sample) -> Iterator[None]:
    """Let a process copy the output. A thread would hang while C code holds the interpreter's lock."""
    with contextlib.ExitStack() as stack:
        # The program's own process also writes what other calls have printed.
        if sys.stdout is sys.__stdout__ and multiprocessing.current_process().name != "MainProcess":
            with contextlib.suppress(OSError):
                stack.callback(os.close, saved := os.dup(1))
                copy = stack.enter_context(tempfile.TemporaryFile())
                command = [sys.executable, "-ISc", _TEE]
                tee: Any = subprocess.Popen(
                    command, stdin=subprocess.PIPE, stdout=saved, stderr=copy, start_new_session=True
                )
                _flush()
                with tee.stdin:
                    os.dup2(tee.stdin.fileno(), 1)
                stack.callback(_end_copy, sample, saved, tee, copy)
        yield


def _end_copy(sample: Sample, saved: int, tee: subprocess.Popen[bytes], copy: Any) -> None:
    _flush()
    os.dup2(saved, 1)
    with contextlib.suppress(subprocess.TimeoutExpired):
        if tee.wait(_TEE_S) == 0:
            copy.seek(0)
            sample.output = copy.read()


def _flush() -> None:
    with contextlib.suppress(Exception):
        sys.stdout.flush()
        import ctypes  # some builds lack it

        ctypes.CDLL(None).fflush(None)
