"""Flushes a script's open files before it writes its checkpoint. It loads nothing of swarm.

A script that resumes skips the work that its state counts, so rows that were still buffered would be lost.
The executor is also told when the script first reads its state and when it replaces it, to place its output.
"""

from __future__ import annotations

import contextlib
import gc
import io
import os
import stat
import sys
import weakref
from pathlib import Path
from typing import Any


def flush_before_writes(checkpoint: str) -> None:
    """Watch for this process to write at or below an absolute path in its current folder."""
    given, pid = Path(checkpoint), os.getpid()
    # In a workspace with added folders, the current folder also has the client's path.
    names = [given.relative_to(one) for one in given.parents if one.exists() and one.samefile(".")]
    tops = tuple([f"{one.absolute()}{os.sep}" for one in (given, *names)])
    known: dict[tuple[int, int], list[weakref.ref[Any]]] = {}
    is_untouched = True

    def on_event(event: str, args: tuple[Any, ...]) -> None:
        nonlocal is_untouched
        is_write = event == "os.rename" or (event == "open" and args[2] & (os.O_WRONLY | os.O_RDWR))
        if is_write or (is_untouched and event in ("open", "sqlite3.connect")):
            with contextlib.suppress(OSError, TypeError):  # a descriptor has no path
                path = os.path.abspath(os.fsdecode(args[event == "os.rename"])) + os.sep  # noqa: PTH100 - no I/O
                if path.startswith(tops) and os.getpid() == pid:  # a fork would write the buffers again
                    is_untouched = False
                    _flush(known) if is_write else _announce(b"<")
                    if is_write and path in tops and (event == "os.rename" or args[2] & os.O_TRUNC):
                        _announce(b">")

    sys.addaudithook(on_event)


def _announce(word: bytes) -> None:
    """Send `LOAD` or `WRITE` of `swarm.exec.ipc.script_checkpoints`, and wait for its echo."""
    _flush_stdout()
    descriptor, inode = map(int, os.environ.get("SWARM_STATE_LINE", "-1:0").split(":"))
    if os.fstat(descriptor).st_ino == inode:
        os.write(descriptor, word)
        os.read(descriptor, 1)


def _flush_stdout() -> None:
    """The script may have wrapped it in a buffer."""
    with contextlib.suppress(AttributeError, OSError, ValueError, RuntimeError):
        sys.stdout.flush()


def _flush(known: dict[tuple[int, int], list[weakref.ref[Any]]]) -> None:
    """Flush all plain files. Their objects are `known` by descriptor and inode, since a search is slow."""
    _flush_stdout()
    present = {key: known.get(key) for key in _open_files()}
    known.clear()
    for key, references in present.items():
        files: list[Any] = [one() for one in references or ()]
        if references is None or any([_descriptor_of(one) != key[0] for one in files]):
            files = _objects_of(key[0])
        known[key] = [weakref.ref(one) for one in files]
        for file in files:
            with contextlib.suppress(OSError, ValueError, RuntimeError):  # the script meets that itself
                file.flush()


def _open_files() -> list[tuple[int, int]]:
    try:
        numbers = [int(one.name) for one in Path("/dev/fd").iterdir()]
    except OSError:
        numbers = list(range(1024))
    found = []
    for number in numbers:
        with contextlib.suppress(OSError):
            if stat.S_ISREG((status := os.fstat(number)).st_mode) and status.st_nlink:
                found.append((number, status.st_ino))
    return found


def _objects_of(descriptor: int) -> list[Any]:
    """Search the youngest objects first: a text file is never older than its buffer."""
    found: list[Any] = []
    kinds = {id(io.TextIOWrapper), id(io.BufferedWriter), id(io.BufferedRandom), id(io.BufferedReader)}
    for generation in (0, 1, None):
        files = [one for one in gc.get_objects(generation) if id(type(one)) in kinds]
        found += [one for one in files if _descriptor_of(one) == descriptor]
        if any([type(one) is not io.TextIOWrapper for one in found]):
            break
    return found


def _descriptor_of(file: Any) -> int:
    """Return -1 unless a file is open and plain: flushing a compressor would change its output."""
    with contextlib.suppress(AttributeError, ValueError):
        if type(raw := getattr(file, "buffer", file).raw) is io.FileIO:
            return raw.fileno()
    return -1
