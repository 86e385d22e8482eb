"""Prints what happens in a run: for people, or as Constellation's JSON events."""

from __future__ import annotations

import contextlib
import json
import sys
import threading
from typing import Final, final

from swarm.processes import ExitStatus

FORMATS: Final = ("human", "json")
FORMAT_VARIABLE: Final = "CONSTELLATION_FORMAT"
PID_SIZE: Final = 7
"""Letters of a pid in front of a line; `swarm logs` and `swarm actors stop` take these."""
LINE_SIZE_MAX: Final = 65_536


@final
class Printer:
    """Takes the events of a run, from any thread. Bytes that processes print are passed on unchanged."""

    def __init__(self, as_json: bool) -> None:
        self._as_json = as_json
        self._lock = threading.Lock()
        self._rest: dict[tuple[str, int], bytes] = {}

    def spawn(self, parent: str, child: str) -> None:
        """Take that a process has started another."""
        if self._as_json:
            self._event("spawn", parent, child)

    def output(self, pid: str, stream: int, data: bytes) -> None:
        """Take bytes that a process has written to descriptor 1 or 2."""
        if self._as_json:
            self._event("output", pid, stream, list(data))
            return
        *lines, rest = (self._rest.pop((pid, stream), b"") + data).split(b"\n")
        if len(rest) >= LINE_SIZE_MAX:
            lines.append(rest)
        elif rest:
            self._rest[pid, stream] = rest
        self._lines(pid, stream, lines)

    def exit(self, pid: str, status: ExitStatus) -> None:
        """Take that a process has ended; all its output has come."""
        if self._as_json:
            for stream in (1, 2):
                self._event("output", pid, stream, [])  # the end of the stream
            how = (
                {"Status": status.code} if status.code is not None else {"Signal": status.signal or "SIGKILL"}
            )
            if status.code is None and not status.signal:  # the event has no place for the reason
                self._lines(pid, 2, [status.error.encode()])
            self._event("exit", pid, "Success" if status.ok else {"Error": {"Unix": how}})
            return
        for stream in (1, 2):
            rest = self._rest.pop((pid, stream), None)
            self._lines(pid, stream, [] if rest is None else [rest])
        ending = status.code if status.code is not None else status.signal or status.error
        self._lines(pid, 2, [f"exited: {ending}".encode()])

    def _event(self, kind: str, *fields: object) -> None:
        self._write(1, json.dumps({kind: fields}, separators=(",", ":")).encode() + b"\n")

    def _lines(self, pid: str, stream: int, lines: list[bytes]) -> None:
        self._write(stream, b"".join([f"{pid[:PID_SIZE]}: ".encode() + line + b"\n" for line in lines]))

    def _write(self, stream: int, data: bytes) -> None:
        file = sys.stdout if stream == 1 else sys.stderr
        with self._lock, contextlib.suppress(OSError, ValueError):  # whoever reads has had enough
            if hasattr(file, "buffer"):
                file.flush()
                file.buffer.write(data)
            else:  # a notebook
                file.write(data.decode("utf-8", "replace"))
            file.flush()
