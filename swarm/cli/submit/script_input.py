"""The standard input of a submitted script, which may only have inherited it from ssh, cron or a loop.

So the wait for it is bounded, and where the system allows, the input stays for the next reader.
"""

from __future__ import annotations

import contextlib
import os
import select
import stat
import sys
import threading
import time
from typing import Final

TIMEOUTS_S: Final = {True: (5.0, 20.0), False: (0.2, 2.0)}
"""For the first byte and for the end, by whether the script seems to read its input."""
_ENDLESS_S: Final = (1e6, 2e6)
BYTES_MAX: Final = 256 * 1024 * 1024
_PIPE_BYTES: Final = 1024 * 1024
_SILENT: Final = "has not arrived"


class InputNotSent(Exception):
    """There is input, but the script does not get it; the message says why."""


def script_input(is_expected: bool, is_patient: bool = False) -> bytes:
    """Return all of standard input, however long it takes if this `is_patient`; raises InputNotSent."""
    try:
        descriptor = sys.stdin.fileno()
        mode = os.fstat(descriptor).st_mode
        if stat.S_ISREG(mode):
            data = sys.stdin.buffer.read()
            os.lseek(descriptor, -len(data), os.SEEK_CUR)
            return data
    except (AttributeError, OSError, ValueError):  # there is none
        return b""
    if stat.S_ISCHR(mode):
        return b""
    first_s, end_s = _ENDLESS_S if is_patient else TIMEOUTS_S[is_expected]
    if os.name == "posix":
        if not select.select([descriptor], [], [], first_s)[0]:
            raise InputNotSent(_SILENT)
        if sys.platform == "linux" and stat.S_ISFIFO(mode):
            with contextlib.suppress(OSError):
                if (copy := _peek(descriptor, end_s)) is not None:
                    return copy
        elif not is_expected and _waiting_bytes(descriptor):
            raise InputNotSent("may be meant for another program")
        first_s = end_s
    return _consume(descriptor, first_s, end_s)


def _waiting_bytes(descriptor: int) -> int:
    import fcntl
    import termios

    return int.from_bytes(fcntl.ioctl(descriptor, termios.FIONREAD, bytes(4)), sys.byteorder)


def _peek(pipe: int, timeout_s: float) -> bytes | None:
    """Return a copy of a pipe's content once its writers have ended; None if it has no room for all."""
    import ctypes
    import fcntl

    with contextlib.suppress(PermissionError):
        fcntl.fcntl(pipe, fcntl.F_SETPIPE_SZ, _PIPE_BYTES)
    room, deadline, ended = fcntl.fcntl(pipe, fcntl.F_GETPIPE_SZ), time.monotonic() + timeout_s, select.poll()
    ended.register(pipe, select.POLLHUP)
    while not ended.poll(10):
        if _waiting_bytes(pipe) >= room // 2:  # pages that are half empty fill it too
            return None
        if time.monotonic() > deadline:
            raise InputNotSent(f"did not end within {timeout_s:g} s")
    size, (source, sink) = _waiting_bytes(pipe), os.pipe()
    with os.fdopen(source, "rb") as copy, os.fdopen(sink, "wb"):
        fcntl.fcntl(sink, fcntl.F_SETPIPE_SZ, room)
        return (
            copy.read(size) if ctypes.CDLL(None).tee(pipe, sink, ctypes.c_size_t(size), 0) == size else None
        )


def _consume(descriptor: int, first_s: float, end_s: float) -> bytes:
    data, given_up = bytearray(), threading.Event()

    def read() -> None:
        with contextlib.suppress(OSError):
            while (
                len(data) <= BYTES_MAX
                and not given_up.is_set()
                and (piece := os.read(descriptor, _PIPE_BYTES))
            ):
                data.extend(piece)

    reader = threading.Thread(target=read, name="swarm stdin", daemon=True)  # Windows cannot poll a pipe
    reader.start()
    reader.join(first_s)
    reader.join(end_s - first_s if data else 0)
    if reader.is_alive():
        given_up.set()
        raise InputNotSent(f"did not end within {end_s:g} s" if data else _SILENT)
    if len(data) > BYTES_MAX:
        raise InputNotSent(f"has more than {BYTES_MAX >> 20} MiB")
    return bytes(data)
