"""A seccomp filter that stops each open of a task until a watcher in another process has answered.

It needs Linux 5.5, and no privileges. Source: seccomp_unotify(2); for the numbers of system calls
`arch/*/syscall*.tbl` and `include/uapi/asm-generic/unistd.h`.
"""

from __future__ import annotations

import contextlib
import ctypes
import errno
import fcntl
import os
import re
import struct
import sys
from collections.abc import Callable
from typing import Any, Final, NamedTuple, final

WATCH_VARIABLE: Final = "SWARM_WATCH_OPENS"
"""``0`` in the environment of a node or task does without the filter."""

OPEN: Final = 0
RUN: Final = 1
REMOVE: Final = 2
LOOK: Final = 3


class _Call(NamedTuple):
    """What a system call does, and which of its arguments say to what; -1 for none."""

    action: int
    folder: int
    path: int
    flags: int = -1
    fixed_flags: int = 0


_OPENAT2: Final = 437
_NUMBERS: Final[Any] = (  # on x86_64, x86, arm, and both aarch64 and riscv64
    (_Call(OPEN, -1, 0, 1), 2, 5, 5, None),  # open
    (_Call(OPEN, 0, 1, 2), 257, 295, 322, 56),  # openat
    (_Call(OPEN, 0, 1, 2), *[_OPENAT2] * 4),
    (_Call(OPEN, -1, 0, -1, os.O_WRONLY | os.O_TRUNC), 85, 8, 8, None),  # creat
    (_Call(OPEN, -1, 0, -1, os.O_RDWR), 76, 92, 92, 45),  # truncate
    (_Call(OPEN, -1, 0, -1, os.O_RDWR), None, 193, 193, None),  # truncate64
    (_Call(RUN, -1, 0), 59, 11, 11, 221),  # execve
    (_Call(RUN, 0, 1), 322, 358, 387, 281),  # execveat
    (_Call(REMOVE, -1, 0), 87, 10, 10, None),  # unlink
    (_Call(REMOVE, 0, 1), 263, 301, 328, 35),  # unlinkat
    (_Call(REMOVE, -1, 1), 82, 38, 38, None),  # rename, which removes its target
    (_Call(REMOVE, 2, 3), 264, 302, 329, 38),  # renameat
    (_Call(REMOVE, 2, 3), 316, 353, 382, 276),  # renameat2
    (_Call(LOOK, -1, 0), 4, 106, 106, None),  # stat
    (_Call(LOOK, -1, 0), 6, 107, 107, None),  # lstat
    (_Call(LOOK, -1, 0), None, 195, 195, None),  # stat64
    (_Call(LOOK, -1, 0), None, 196, 196, None),  # lstat64
    (_Call(LOOK, 0, 1), 262, 300, 327, 79),  # fstatat
    (_Call(LOOK, 0, 1), 332, 383, 397, 291),  # statx
    (_Call(LOOK, -1, 0), 21, 33, 33, None),  # access
    (_Call(LOOK, 0, 1), 269, 307, 334, 48),  # faccessat
    (_Call(LOOK, 0, 1), *[439] * 4),  # faccessat2
)
_COLUMNS: Final = {0xC000003E: 0, 0x40000003: 1, 0x40000028: 2, 0xC00000B7: 3, 0xC00000F3: 3}
_CALLS: Final[dict[int, dict[int, _Call]]] = {
    machine: {number: call for call, *numbers in _NUMBERS if (number := numbers[column])}
    for machine, column in _COLUMNS.items()
}
_SECCOMP: Final = {
    "x86": (354, 317),
    "i68": (354, 317),
    "arm": (383, 277),
    "aar": (383, 277),
    "ris": (0, 277),
}
"""Its own number for a Python of 32 and of 64 bits, by the start of the machine's name."""

_IO_URING_SETUP: Final = 425
_X32: Final = 0x40000000
_LOAD, _IS_EQUAL, _IS_AT_LEAST, _RETURN = 0x20, 0x15, 0x35, 0x06
_ALLOW, _NOTIFY, _UNKNOWN = 0x7FFF0000, 0x7FC00000, 0x00050000 | errno.ENOSYS
_SPEC_ALLOW, _NEW_LISTENER, _WAIT_KILLABLE = 4, 8, 32
_RECEIVE, _SEND, _SET_FLAGS = 0xC0502100, 0xC0182101, 0x40082104
_PR_CAPBSET_DROP, _PR_SET_NO_NEW_PRIVS, _PR_GET_NO_NEW_PRIVS, _PR_SET_PTRACER = 24, 38, 39, 0x59616D61
_AT_FDCWD: Final = -100
_NOTICE: Final = struct.Struct("=QIIiIQ6Q")
_OWN: Final = re.compile(r"/(?:proc/(?:thread-)?self|dev(?=/fd/))(/.*)", re.DOTALL)


def install_filter(watcher: int, with_lookups: bool = False) -> int:
    """Have the opens of this thread, and of all that it starts, reported; return the listener's descriptor.

    Args:
        watcher: the process that is to read the paths from this one's memory.
        with_lookups: report `stat` and `access` too, which are far more frequent.

    Raises:
        OSError: this node cannot; `strerror` says why.
    """
    system = os.uname()
    number = _SECCOMP.get(system.machine[:3], (0, 0))[sys.maxsize > 2**32]
    release = [int(part) for part in re.findall(r"\d+", system.release)[:2]]
    if os.environ.get(WATCH_VARIABLE) == "0":
        raise OSError(errno.EPERM, f"{WATCH_VARIABLE} is 0")
    if system.sysname != "Linux" or release < [5, 5] or not number:
        raise OSError(errno.ENOSYS, "that needs Linux 5.5 or later")
    code = filter_code(with_lookups)
    text = ctypes.create_string_buffer(code, len(code))
    program = struct.pack("HP", len(code) // 8, ctypes.addressof(text))
    _prctl(_PR_SET_PTRACER, watcher)
    _prctl(_PR_SET_NO_NEW_PRIVS, 1)
    flags = _NEW_LISTENER | _SPEC_ALLOW | _WAIT_KILLABLE * (release >= [5, 19])
    listener: int = ctypes.CDLL(None, use_errno=True).syscall(number, 1, flags, program)
    if listener < 0:
        raise OSError(ctypes.get_errno(), f"seccomp is refused: {os.strerror(ctypes.get_errno())}")
    return listener


def filter_code(with_lookups: bool = False) -> bytes:
    """Return the filter as the kernel takes it. It refuses io_uring, which opens files unseen."""
    rows = [(_LOAD, 0, 0, 4)]
    for machine, known in _CALLS.items():
        calls = [number for number, call in known.items() if with_lookups or call.action != LOOK]
        count = len(calls)
        rules = [
            (_LOAD, 0, 0, 0),
            (_IS_AT_LEAST, count + 3, 0, _X32),
            (_IS_EQUAL, count + 2, 0, _IO_URING_SETUP),
        ]
        rules += [(_IS_EQUAL, count - at, 0, number) for at, number in enumerate(calls)]
        rules += [(_RETURN, 0, 0, verdict) for verdict in (_ALLOW, _NOTIFY, _UNKNOWN)]
        rows += [(_IS_EQUAL, 0, len(rules), machine), *rules]
    return b"".join([struct.pack("<HBBI", *row) for row in [*rows, (_RETURN, 0, 0, _UNKNOWN)]])


def may_gain_privileges() -> bool:
    """Return whether a setuid program would give this thread rights that it lacks; Linux only."""
    return os.geteuid() != 0 and _prctl(_PR_GET_NO_NEW_PRIVS, 0) == 0


def obey_modes() -> bool:
    """Let the modes of files bind this thread and all that it starts, as root too; False if they cannot."""
    if os.geteuid() != 0 or os.uname().sysname != "Linux":
        return os.geteuid() != 0
    library, header, sets = ctypes.CDLL(None), (ctypes.c_uint32 * 2)(0x20080522, 0), (ctypes.c_uint32 * 6)()
    library.capget(header, sets)
    for which in range(3):
        sets[which] &= ~0b110  # CAP_DAC_OVERRIDE and CAP_DAC_READ_SEARCH
    if _prctl(_PR_CAPBSET_DROP, 1) or _prctl(_PR_CAPBSET_DROP, 2):
        _prctl(_PR_SET_NO_NEW_PRIVS, 1)
    return bool(library.capset(header, sets) == 0)


def read_memory(pid: int, address: int) -> bytes:
    """Return enough of a process's memory for a path; raises OSError."""
    descriptor = os.open(f"/proc/{pid}/mem", os.O_RDONLY)
    try:
        return os.pread(descriptor, 4096, address & (2**56 - 1))  # arm64 keeps a tag in the top byte
    finally:
        os.close(descriptor)


class Request(NamedTuple):
    """A system call that waits.

    Attributes:
        action: `OPEN`, `RUN`, `REMOVE` or `LOOK`.
        given: its path as the task wrote it.
        path: the same file for the watcher.
        flags: as for `os.open`.
    """

    action: int
    given: str
    path: str
    flags: int


@final
class Listener:
    """The watcher's end of a filter. Once it is closed, all opens of the task fail.

    Args:
        descriptor: from :func:`install_filter`.
        read: does what :func:`read_memory` does.
    """

    def __init__(self, descriptor: int, read: Callable[[int, int], bytes]) -> None:
        self.descriptor: Final = descriptor
        self._read = read
        with contextlib.suppress(OSError):  # Linux 6.6 can switch to the watcher and back on one core
            fcntl.ioctl(descriptor, _SET_FLAGS, 1)

    def answer(self, judge: Callable[[Request | None], int]) -> None:
        """Answer a call with the errno from `judge`, or let it go on for 0. None is an unreadable call."""
        try:
            notice = fcntl.ioctl(self.descriptor, _RECEIVE, bytes(_NOTICE.size))
        except (FileNotFoundError, InterruptedError):  # a signal has ended the call
            return
        serial, pid, _, number, machine, _, *arguments = _NOTICE.unpack(notice)
        try:
            request = self._request(pid, number, _CALLS[machine][number], arguments)
        except OSError as failure:
            is_void = failure.errno in (errno.EIO, errno.ESRCH)  # a bad pointer, or the caller has died
            if _CALLS[machine][number].action == LOOK:  # it reads no content, and may lack a path
                error = 0
            else:
                error = errno.EFAULT if is_void or not _exists(pid) else judge(None)
        else:
            error = judge(request)
        with contextlib.suppress(FileNotFoundError):
            fcntl.ioctl(self.descriptor, _SEND, struct.pack("=QqiI", serial, 0, -error, not error))

    def _request(self, pid: int, number: int, call: _Call, arguments: list[int]) -> Request:
        given = os.fsdecode(self._read(pid, arguments[call.path]).partition(b"\0")[0])
        flags = call.fixed_flags if call.flags < 0 else arguments[call.flags]
        if number == _OPENAT2:
            flags = int.from_bytes(self._read(pid, flags)[:8], "little")
        if given.startswith("/"):
            rest = own[1] if (own := _OWN.match(given)) else f"/root{given}"
        else:
            folder = _AT_FDCWD if call.folder < 0 else ctypes.c_int(arguments[call.folder]).value
            rest = f"/cwd/{given}" if folder == _AT_FDCWD else f"/fd/{folder}/{given}"
        return Request(call.action, given, f"/proc/{pid}{rest}", flags)


def _exists(pid: int) -> bool:
    try:
        os.getpgid(pid)
    except OSError as error:
        return error.errno != errno.ESRCH
    return True


def _prctl(option: int, value: int) -> int:
    return int(ctypes.CDLL(None).prctl(option, *map(ctypes.c_ulong, (value, 0, 0, 0))))
