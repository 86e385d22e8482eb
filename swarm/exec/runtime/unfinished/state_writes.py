"""Notes where in its standard output a program writes its state, and mends that output when it resumes."""

from __future__ import annotations

import contextlib
import dataclasses
import math
import re
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any, Final, final

from swarm.exec.runtime.unfinished.resumed_output import (
    STEPS_MAX,
    WINDOW_BYTES,
    Joint,
    Mark,
    doubt_about,
    join,
)
from swarm.exec.runtime.unfinished.stdout_file import StdoutFile
from swarm.exec.runtime.unfinished.task_files import PAUSE_FACTOR

_WRITE_S: Final = 1.0
"""After so long an announced write counts as done, although the state's version is the same."""
_UNBUFFERED: Final = re.compile(r"(a|ba|da|k|z)?sh|cat|cp|env|flock|mv|node|sleep|sync|tee|time|timeout")


@final
class StateWrites:
    """Stands between the pipe of a task and its `StdoutFile`, whose lock `reading` its callers hold.

    Args:
        stdout: has the output of the checkpoint, if there is one.
        version: returns what changes with the state.
        saved: the `note` of that checkpoint, else empty.

    Attributes:
        buffering: as for `Joint`, of the next checkpoint.
    """

    def __init__(self, stdout: StdoutFile, version: Callable[[], object], saved: dict[str, Any]) -> None:
        self._stdout, self._version, self._seen = stdout, version, version()
        self._marks: list[Mark] = saved.get("marks", [])
        self._joints = [Joint(**one) for one in saved.get("joints", ())]
        stdout.edits = saved.get("edits", [])
        self._opening_bytes: int = saved.get("opening_bytes", 0)
        self.buffering: str = saved.get("buffering", "")
        self._is_first, self._is_announced = True, False
        self._unsure_bytes = 0  # printed since the state was last seen unchanged
        self._look_at, self._announced_at = 0.0, -math.inf
        self._old, self._new = b"", bytearray()  # both sides of the joint, until it is made
        self._is_joining = False

    def note(self) -> dict[str, object]:
        """Return what the next attempt needs to know."""
        joints = list(map(dataclasses.asdict, self._joints))
        return {
            "marks": list(self._marks),
            "joints": joints,
            "edits": list(self._stdout.edits),
            "opening_bytes": self._opening_bytes,
            "buffering": self.buffering,
        }

    def begin(self) -> None:
        """Take back what was printed after the state, until the new attempt shows whether it repeats it."""
        if self._marks:
            size, self._is_joining = self._stdout.size, True
            self._joints.append(Joint(size, list(self._marks), self._opening_bytes, self.buffering))
            self._old = self._stdout.cut(max(self._marks[-1][0], size - WINDOW_BYTES))

    def take(self, data: bytes) -> None:
        """Take a piece of output."""
        self._unsure_bytes += len(data)
        if self._is_joining:
            self._new += data
        else:
            self._stdout.append(data)
        if self._is_announced or time.monotonic() >= self._look_at:
            self.look()
        self._is_announced = False
        if self._is_joining and (len(self._new) > WINDOW_BYTES or not (self._old or self._is_header())):
            self._join()

    def look(self) -> None:
        """See whether the state has changed."""
        began_s, version = time.thread_time(), self._version()
        self._look_at = time.monotonic() + PAUSE_FACTOR * (time.thread_time() - began_s)
        if version != self._seen:
            if not self._is_announced:
                if not self._stdout.is_drained():
                    return
                self._mark()
            self._announced_at = -math.inf
        self._seen, self._unsure_bytes = version, 0

    def on_load(self) -> None:
        """The task is about to read its state, so it has done no new work yet."""
        if self._is_joining and self._is_header():
            self._joints[-1].header_bytes += len(self._new)
            self._new.clear()
            self._unsure_bytes = 0

    def on_write(self) -> None:
        """The task is about to replace its state, and all its output is here."""
        self.look()
        self._mark()
        self._is_announced, self._announced_at = True, time.monotonic()

    def is_writing(self) -> bool:
        """Return whether the state is still the one from before the last announced write."""
        return time.monotonic() < self._announced_at + _WRITE_S

    def finish(self) -> str:
        """Pass on the rest after the task's end; return why its output may be wrong, "" if it is not."""
        self.look()
        self._join()
        for joint in self._joints:
            if doubt := doubt_about(joint, self._read):
                return f"the job resumed from a checkpoint, and at byte {joint.offset} its output {doubt}"
        return ""

    def _is_header(self) -> bool:
        start = self._joints[-1].header_bytes
        return self._read(start, start + len(self._new)) == self._new

    def _read(self, start: int, end: int) -> bytes:
        size = self._stdout.size
        return self._stdout.between(start, end) + self._old[max(start - size, 0) : max(end - size, 0)]

    def _join(self) -> None:
        if self._is_joining:
            joint = self._joints[-1]
            new = join(joint, self._read, bytes(self._new), self._unsure_bytes)
            kept_bytes = joint.offset - self._stdout.size
            dropped = (self._old[kept_bytes:], self._read(0, joint.header_bytes))
            self._stdout.edits.append([joint.offset, *[text.decode("latin-1") for text in dropped]])
            self._stdout.append(self._old[:kept_bytes] + new)
            self._marks[-1], self._opening_bytes = joint.before[-1], min(self._opening_bytes, joint.offset)
            self._old, self._new, self._is_joining = b"", bytearray(), False
            self._unsure_bytes = min(self._unsure_bytes, len(new))

    def _mark(self) -> None:
        self._join()
        size = self._stdout.size
        mark, self._is_first = (size - self._unsure_bytes, size, self._is_first), False
        self._opening_bytes = self._opening_bytes if self._marks else size
        self._marks, self._unsure_bytes = [*self._marks[-STEPS_MAX:], mark], 0
        for joint in self._joints:
            joint.after += [mark] * (len(joint.after) <= STEPS_MAX)


def buffering_among(pids: Iterable[int]) -> str:
    """Return the program of a process that writes to a pipe and is not known to do so at once, else ""."""
    for process in [Path(f"/proc/{pid}") for pid in pids]:
        with contextlib.suppress(OSError):  # it has ended
            name = (process / "exe").readlink().name
            if name.startswith("python"):
                is_told = b"PYTHONUNBUFFERED=1" in (process / "environ").read_bytes().split(b"\0")
                if is_told and not re.match(
                    rb"[^\0]*(\0-\w+)*\0-\w*[EI]", (process / "cmdline").read_bytes()
                ):
                    continue
            if (process / "fd/1").is_fifo() and not _UNBUFFERED.fullmatch(name):
                return name
    return ""
