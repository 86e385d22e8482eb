"""What the calls of a batch print and log. It is shown when the batch is committed."""

from __future__ import annotations

import contextlib
import ctypes
import io
import logging
import os
import sys
import tempfile
import threading
from collections.abc import Iterator
from typing import Any, Final, TypeAlias, final

from swarm.adapter.workers import paths_for_client
from swarm.state.loggers import HANDLER, Proxies, handle_record

Output: TypeAlias = list[tuple[int, Any]]
"""Bytes for the descriptor 1 or 2, or 0 and the fields of a log record."""


@final
class Capture:
    """Collects the output of this process and its children."""

    def __init__(self) -> None:
        import fcntl  # a Windows client has none

        self._files = {number: tempfile.TemporaryFile("w+b", 0) for number in (1, 2)}  # noqa: SIM115 - they last
        for file in self._files.values():  # /dev/stdout has an offset of its own
            fcntl.fcntl(file, fcntl.F_SETFL, os.O_APPEND)
        self._streams = [open(one, "w", 1, "utf-8", "surrogateescape", closefd=False) for one in (1, 2)]  # noqa: SIM115
        self._flush_c_streams = ctypes.CDLL(None).fflush
        self._offsets = {1: 0, 2: 0}
        self._output: Output = []
        self._collecting = threading.RLock()
        self.proxies: Final = Proxies(self._forward)

    @contextlib.contextmanager
    def capturing(self) -> Iterator[Output]:
        """Give the list that has the block's output when it ends."""
        saved, streams = {number: os.dup(number) for number in self._files}, (sys.stdout, sys.stderr)
        for number, file in self._files.items():
            if self._offsets[number]:
                self._offsets[number] = file.truncate(file.seek(0))
            os.dup2(file.fileno(), number)
        sys.stdout, sys.stderr = self._streams
        self._output = []
        try:
            yield self._output
        finally:
            self._streams = [sys.stdout, sys.stderr]  # an initializer may have replaced them
            for stream in (*self._streams, sys.__stdout__):
                with contextlib.suppress(Exception):
                    stream.flush()  # type: ignore[union-attr]
            self._flush_c_streams(None)
            self.proxies.relay(is_last=True)
            sys.stdout, sys.stderr = streams
            for number, copy in saved.items():
                os.dup2(copy, number)
                os.close(copy)
            with self._collecting:
                self._collect()

    def position(self) -> int:
        """Return how many entries the block's output has so far."""
        self.proxies.relay()
        with self._collecting:
            self._collect()
            return len(self._output)

    def _forward(self, fields: dict[str, Any]) -> None:
        """Keep a record for one of the program's own handlers."""
        with self._collecting:
            self._collect()
            self._output.append((0, fields))

    def _collect(self) -> None:
        for number, file in self._files.items():
            offset = self._offsets[number]
            if data := os.pread(file.fileno(), max(os.fstat(file.fileno()).st_size - offset, 0), offset):
                self._offsets[number] += len(data)
                self._output.append((number, paths_for_client(data, is_pickle=False)))


def has_handlers(output: Output, handlers: dict[str, list[logging.Handler]]) -> bool:
    """Return whether all records are for some handlers. A spawned worker may have others than the program."""
    places = [content[HANDLER] for number, content in output if not number]
    return all([at < len(handlers.get(name, ())) for name, at in places])


def show(output: Output, redirected: dict[int, Any], handlers: dict[str, list[logging.Handler]]) -> None:
    """Write output as a worker of this process would.

    `redirected` has the streams that a forked worker would have in place of the standard ones.
    """
    for number, content in output:
        if number in redirected:
            with contextlib.suppress(OSError, ValueError):
                if not isinstance(redirected[number], io.StringIO):  # of which it would fill its own copy
                    redirected[number].write(content.decode(errors="replace"))
        elif number:
            with contextlib.suppress(OSError), open(number, "wb", closefd=False) as stream:
                stream.write(content)
        else:
            handle_record(content, lambda name: handlers.get(name, []))
