"""Runs a setuid program for a traced task, whose filter would deny it its rights and cannot be removed.

The tracer turns the task's `execve` into one of this file. That *proxy* hands its arguments, variables and
descriptors to the tracer's process, which has no filter and starts the program. The proxy passes signals on,
and ends as the program does. It runs without `site`, so this file uses only the standard library.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import shlex
import signal
import socket
import struct
import sys
import threading
from pathlib import Path
from typing import Final, final

_DESCRIPTORS_MAX: Final = 250
_NOT_STARTED: Final = 126


@final
class SetuidPrograms:
    """The tracer's side; OSError if the system has no means for it."""

    def __init__(self) -> None:
        self._listener = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._listener.bind("\0" + (address := f"swarm-{os.urandom(8).hex()}"))
        self._listener.listen()
        self._expected: dict[int, tuple[str, str]] = {}
        self._starting = threading.Lock()
        if not hasattr(os, "memfd_create") or not hasattr(os, "posix_spawn"):
            raise OSError("this Python cannot start a proxy")
        line = shlex.join([sys.executable, "-ISB", __file__, address])
        with open(os.memfd_create("proxy"), "wb") as script:  # noqa: PTH123 - a descriptor
            script.write(os.fsencode(f'#!/bin/sh\nexec {line} "$@"\n'))
            self._proxy = f"/proc/{os.getpid()}/fd/{os.open(f'/proc/self/fd/{script.fileno()}', os.O_RDONLY)}"
        threading.Thread(target=self._accept, daemon=True).start()

    def proxy_for(self, thread: int, program: str, name: str) -> str:
        """Return what a thread is to run in place of a program; OSError if it has isolated itself."""
        shared = ("root", "ns/mnt", "ns/net", "ns/pid", "ns/user")
        is_beside = all([Path(f"/proc/{thread}/{one}").samefile(f"/proc/self/{one}") for one in shared])
        if not (is_beside and os.access(self._proxy, os.X_OK)):
            raise OSError("the proxy cannot serve this process")
        self._expected[int(_status(thread, "Tgid"))] = (os.path.realpath(program), name)
        return self._proxy

    def _accept(self) -> None:
        while True:
            threading.Thread(target=self._serve, args=self._listener.accept()[:1], daemon=True).start()

    def _serve(self, line: socket.socket) -> None:
        with line, contextlib.suppress(OSError):
            proxy, user, _ = struct.unpack("iII", line.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))
            if user == os.geteuid() and proxy in self._expected:
                with self._starting:
                    pid = self._start(line, proxy, *self._expected.pop(proxy))
                threading.Thread(target=_tell_end, args=(line, pid), daemon=True).start()
                # The program is reaped last, so that its id cannot be another's.
                with contextlib.suppress(OSError):
                    while number := line.recv(1):
                        with contextlib.suppress(PermissionError):
                            os.kill(pid, number[0])
                with contextlib.suppress(PermissionError):
                    os.kill(pid, signal.SIGKILL)
                os.waitpid(pid, 0)

    def _start(self, line: socket.socket, proxy: int, program: str, name: str) -> int:
        text, received, *_ = socket.recv_fds(line, 4096, _DESCRIPTORS_MAX)
        numbers = list(map(int, text.split()))
        with contextlib.ExitStack() as stack:
            actions = []
            for descriptor, number in zip(received, numbers, strict=True):
                stack.callback(
                    os.close, high := fcntl.fcntl(descriptor, fcntl.F_DUPFD_CLOEXEC, max(numbers) + 1)
                )
                os.close(descriptor)
                actions.append((os.POSIX_SPAWN_DUP2, high, number))
            words, variables = [
                Path(f"/proc/{proxy}/{one}").read_bytes().split(b"\0")[:-1] for one in ("cmdline", "environ")
            ]
            os.chdir(f"/proc/{proxy}/cwd")
            stack.callback(os.chdir, "/")
            os.umask(int(_status(proxy, "Umask"), 8))
            return os.posix_spawn(
                program,
                [os.fsencode(name), *words[4:]],
                dict([one.partition(b"=")[::2] for one in variables]),
                file_actions=actions,
                setsigmask=(),
                setsigdef=(signal.SIGPIPE, signal.SIGXFSZ),
            )


def _status(pid: int, field: str) -> str:
    return Path(f"/proc/{pid}/status").read_text("latin-1").partition(f"\n{field}:")[2].split()[0]


def _tell_end(line: socket.socket, pid: int) -> None:
    with contextlib.suppress(OSError):
        if ended := os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT):
            line.send(b"%d" % (ended.si_status if ended.si_code == os.CLD_EXITED else -ended.si_status))


def _be_proxy(address: str) -> None:
    numbers = [int(one.name) for one in list(Path("/proc/self/fd").iterdir()) if one.is_symlink()]
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as line:
        line.connect(f"\0{address}")
        socket.send_fds(line, [" ".join(map(str, numbers)).encode() + b" "], numbers)
        for number in numbers:  # a pipe ends when the program closes it
            os.close(number)
        for name in ("HUP", "INT", "QUIT", "TERM", "USR1", "USR2", "ALRM"):
            signal.signal(signal.Signals[f"SIG{name}"], lambda number, _: line.send(bytes([number])))
        code = int(line.recv(16) or _NOT_STARTED)
    if code < 0:
        with contextlib.suppress(OSError):  # SIGKILL has no handler
            signal.signal(-code, signal.SIG_DFL)
        signal.raise_signal(-code)
    os._exit(code)


if __name__ == "__main__":
    _be_proxy(sys.argv[1])
