"""A child process for a `Tracer`, and the messages that it exchanges with its parent.

A process cannot trace its own threads, and one that waits for its children would take their stops for ends.
"""

from __future__ import annotations

import gc
import os
import pickle
import signal
import socket
import struct
import sys
import traceback
from collections.abc import Callable
from typing import Any, Final

_LENGTH: Final = struct.Struct("<I")


def send(line: socket.socket, value: object) -> None:
    """Send a value to the other process."""
    data = pickle.dumps(value)
    line.sendall(_LENGTH.pack(len(data)) + data)


def receive(line: socket.socket) -> Any:
    """Return the next value from the other process; EOFError if that has ended."""

    def exactly(size: int) -> bytearray:
        data = bytearray()
        while len(data) < size:
            if not (piece := line.recv(size - len(data))):
                raise EOFError
            data += piece
        return data

    return pickle.loads(exactly(_LENGTH.unpack(exactly(_LENGTH.size))[0]))


def fork_server(serve: Callable[..., object], *lines: socket.socket) -> int:
    """Call `serve` with some sockets in a child, which takes them over and closes all else; return its id."""
    if pid := os.fork():
        for line in lines:
            line.close()
        return pid
    try:
        gc.freeze()  # the parent's garbage would close descriptors whose numbers are used again
        signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())  # a task may signal its group
        for descriptor in {*map(int, os.listdir("/proc/self/fd"))} - {
            0,
            1,
            2,
            *[one.fileno() for one in lines],
        }:
            os.closerange(descriptor, descriptor + 1)
        serve(*lines)
    except (EOFError, ConnectionError):
        pass
    except BaseException:  # noqa: BLE001 - a fork must not return to its parent's code
        traceback.print_exc(file=sys.__stderr__)
    finally:
        os._exit(1)
