"""What the calls of a chunk print and log. It travels with their results, and ahead if they take long."""

from __future__ import annotations

import contextlib
import ctypes
import io
import logging
import os
import pickle
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from typing import Any, Final, TypeAlias, final

from swarm.adapter import emit_item
from swarm.adapter.workers import paths_for_client

Output: TypeAlias = list[tuple[int, Any]]
"""Bytes for the descriptor 1 or 2, or 0 and the fields of a log record."""

AHEAD_S: Final = 1.0


@final
class Capture(logging.Handler):
    """Collects the output of this process and its children."""

    def __init__(self) -> None:
        super().__init__()
        self._files = {number: tempfile.TemporaryFile("w+b", 0) for number in (1, 2)}  # noqa: SIM115 - they last
        self._streams = [open(one, "w", 1, "utf-8", "surrogateescape", closefd=False) for one in (1, 2)]  # noqa: SIM115
        self._flush_c_streams = ctypes.CDLL(None).fflush
        self._offsets = {1: 0, 2: 0}
        self._output: Output = []
        self._told_count, self._due_s = 0, 0.0
        self._is_on, self._collecting = threading.Event(), threading.RLock()
        threading.Thread(target=self._send_ahead, name="swarm pool output", daemon=True).start()

    @contextlib.contextmanager
    def capturing(self) -> Iterator[Output]:
        """Give the list that has the block's output when it ends."""
        saved, streams = {number: os.dup(number) for number in self._files}, (sys.stdout, sys.stderr)
        for number, file in self._files.items():
            if self._offsets[number]:
                self._offsets[number] = file.truncate(file.seek(0))
            os.dup2(file.fileno(), number)
        sys.stdout, sys.stderr = self._streams
        self._output, self._told_count, self._due_s = [], 0, time.monotonic() + AHEAD_S
        self._is_on.set()
        try:
            yield self._output
        finally:
            self._streams = [sys.stdout, sys.stderr]  # an initializer may have replaced them
            for stream in (*self._streams, sys.__stdout__):
                with contextlib.suppress(Exception):
                    stream.flush()  # type: ignore[union-attr]
            self._flush_c_streams(None)
            sys.stdout, sys.stderr = streams
            for number, copy in saved.items():
                os.dup2(copy, number)
                os.close(copy)
            with self._collecting:
                self._is_on.clear()
                self._collect()

    def announce(self) -> None:
        """Tell the client that this worker is ready, by empty output."""
        with self._collecting:
            self._output.append((1, b""))
            self._tell()

    def emit(self, record: logging.LogRecord) -> None:
        """Keep a record for the program's own handlers."""
        try:
            self.format(record)
        except Exception:
            self.handleError(record)
            return
        fields = {**vars(record), "msg": record.message, "args": None, "exc_info": None}
        plain = (str, int, float, bool, type(None))
        with self._collecting:
            self._collect()
            self._output.append(
                (0, {key: one if type(one) in plain else str(one) for key, one in fields.items()})
            )

    def _collect(self) -> None:
        for number, file in self._files.items():
            offset = self._offsets[number]
            if data := os.pread(file.fileno(), max(os.fstat(file.fileno()).st_size - offset, 0), offset):
                self._offsets[number] += len(data)
                self._output.append((number, paths_for_client(data, is_pickle=False)))

    def _send_ahead(self) -> None:
        while self._is_on.wait():
            time.sleep(AHEAD_S / 2)
            with self._collecting:
                if self._is_on.is_set() and time.monotonic() >= self._due_s:
                    self._collect()
                    self._tell()

    def _tell(self) -> None:
        for piece in self._output[self._told_count :]:
            emit_item(self._told_count, paths_for_client(pickle.dumps(piece, 5)))
            self._told_count += 1


def show(output: Output, redirected: dict[int, Any], shown: Output | tuple[()] = ()) -> None:
    """Write output as a worker of this process would, except as much of each stream as was `shown` ahead.

    `redirected` has the streams that a forked worker would have in place of the standard ones.
    """
    skipped = [0, 0, 0]
    for number, content in shown:
        skipped[number] += len(content) if number else 1
    for number, content in output:
        skip = skipped[number]
        skipped[number] = max(skip - (len(content) if number else 1), 0)
        if number in redirected:
            with contextlib.suppress(OSError, ValueError):
                if not isinstance(redirected[number], io.StringIO):  # of which it would fill its own copy
                    redirected[number].write(content[skip:].decode(errors="replace"))
        elif number:
            with contextlib.suppress(OSError), open(number, "wb", closefd=False) as stream:
                stream.write(content[skip:])
        elif not skip:
            logging.getLogger(content["name"]).handle(logging.makeLogRecord(content))
