"""Seccomp: a process gives up, for itself and all it will start, talking to programs by Unix sockets.

Before Linux 7.1, Landlock hides files, and not the sockets among them: a session bus, an agent with keys, the
user's systemd would do for a task what they do for the user. The kernel cannot tell a filter to which socket
a process wants to connect, so no Unix socket can be made at all, except pairs that are connected with each
other for good: those are what `asyncio`, `trio`, `subprocess` and the pipes of `multiprocessing` use.

Source: seccomp(2), and the kernel's `Documentation/userspace-api/seccomp_filter.rst`; for the numbers of
system calls `arch/*/syscall*.tbl` and `include/uapi/asm-generic/unistd.h`. They go by the machine for which
the calling program was made, and a 64-bit kernel runs programs of 32 bits too, so one filter knows them all.
"""

from __future__ import annotations

import ctypes
import errno
import platform
import struct
import sys
from typing import Any, Final, NamedTuple


class _Calls(NamedTuple):
    """A kind of machine as the kernel numbers it, and its system calls; -1 for none."""

    machine: int
    socket: int
    socketpair: int
    any_socket: int = -1
    """One call for all that can be done with sockets, whose arguments no filter can see."""


_CALLS: Final = (
    _Calls(0xC000003E, 41, 53),  # x86_64
    _Calls(0x40000003, 359, 360, 102),  # x86 of 32 bits
    _Calls(0xC00000B7, 198, 199),  # aarch64
    _Calls(0x40000028, 281, 288),  # arm of 32 bits
    _Calls(0xC00000F3, 198, 199),  # riscv64
)
MACHINES: Final = ("x86_64", "i686", "aarch64", "armv8l", "armv7l", "armv6l", "riscv64")
"""Where Python itself runs under the filter."""

_IO_URING_SETUP: Final = 425
"""Opens another way to all system calls, which no filter sees; the same number everywhere."""
_X32: Final = 0x40000000
"""From here on x86_64 numbers the calls of programs with short pointers."""
_AF_UNIX: Final = 1
_KIND_MASK: Final = 0xF
_SOCK_STREAM: Final = 1
_SOCK_SEQPACKET: Final = 5

_LOAD: Final = 0x20
_AND: Final = 0x54
_IS_EQUAL: Final = 0x15
_IS_AT_LEAST: Final = 0x35
_RETURN: Final = 0x06
_NUMBER_AT: Final = 0
_MACHINE_AT: Final = 4
_FIRST_AT: Final = 16
_SECOND_AT: Final = 24
"""Places in `struct seccomp_data`; of the arguments the lower half, which is all that the kernel looks at."""

_ALLOW: Final = 0x7FFF0000
_KILL: Final = 0x80000000
_REFUSE: Final = 0x00050000

_OPERATION_SIZE: Final = 8
_PR_SET_SECCOMP: Final = 22
_MODE_FILTER: Final = 2
_PR_SET_NO_NEW_PRIVS: Final = 38


class _Program(ctypes.Structure):
    _fields_ = (("length", ctypes.c_ushort), ("filter", ctypes.c_void_p))


def refusal() -> str:
    """Return why this machine has no such filter, "" when it has."""
    if not sys.platform.startswith("linux") or platform.machine() not in MACHINES:
        return f"nothing is known of the system calls of {platform.machine()}"
    library = _library()
    if library.prctl(_PR_SET_SECCOMP, ctypes.c_ulong(_MODE_FILTER), None, *_nothing(2)) == 0:
        return ""  # cannot be: there is no program at that address
    return "" if ctypes.get_errno() == errno.EFAULT else "this kernel filters no system calls (seccomp)"


def forbid_unix_sockets() -> None:
    """Let this thread, and all that it will start, make no Unix sockets for good; forbid new privileges.

    Raises:
        OSError: the kernel refuses; nothing may run then.
    """
    code = filter_code()
    text = ctypes.create_string_buffer(code, len(code))
    program = _Program(len(code) // _OPERATION_SIZE, ctypes.addressof(text))
    forbid_new_privileges()
    mode = ctypes.c_ulong(_MODE_FILTER)
    if _library().prctl(_PR_SET_SECCOMP, mode, ctypes.byref(program), *_nothing(2)) != 0:
        raise OSError(ctypes.get_errno(), "the kernel takes no filter of system calls")


def forbid_new_privileges() -> None:
    """Keep this process and all it starts from gaining rights, as seccomp and Landlock require."""
    if _library().prctl(_PR_SET_NO_NEW_PRIVS, ctypes.c_ulong(1), *_nothing(3)) != 0:
        raise OSError(ctypes.get_errno(), "cannot give up new privileges")


def filter_code() -> bytes:
    """Return the filter as the kernel takes it; programs of machines that it does not know are killed."""
    code = _operation(_LOAD, _MACHINE_AT)
    for calls in _CALLS:
        rules = _rules_of(calls)
        code += _operation(_IS_EQUAL, calls.machine, 0, len(rules) // _OPERATION_SIZE) + rules
    return code + _operation(_RETURN, _KILL)


def _rules_of(calls: _Calls) -> bytes:
    """Return what is checked for the programs of one kind of machine."""
    steps = {  # operation, value, where to go on when a comparison holds and when not ("": the next step)
        "number": (_LOAD, _NUMBER_AT, "", ""),
        "short pointers": (_IS_AT_LEAST, _X32, "unknown", ""),
        "ring": (_IS_EQUAL, _IO_URING_SETUP, "unknown", ""),
        "anything": (_IS_EQUAL, calls.any_socket & 0xFFFFFFFF, "refuse", ""),
        "pair": (_IS_EQUAL, calls.socketpair, "kind", ""),
        "socket": (_IS_EQUAL, calls.socket, "", "allow"),
        "family": (_LOAD, _FIRST_AT, "", ""),
        "Unix": (_IS_EQUAL, _AF_UNIX, "refuse", "allow"),
        "kind": (_LOAD, _SECOND_AT, "", ""),
        "without flags": (_AND, _KIND_MASK, "", ""),
        "stream": (_IS_EQUAL, _SOCK_STREAM, "allow", ""),
        "packets": (_IS_EQUAL, _SOCK_SEQPACKET, "allow", "refuse"),  # datagrams could be sent to others
        "allow": (_RETURN, _ALLOW, "", ""),
        "unknown": (_RETURN, _REFUSE | errno.ENOSYS, "", ""),
        "refuse": (_RETURN, _REFUSE | errno.EAFNOSUPPORT, "", ""),
    }
    places = list(steps)
    code = b""
    for number, (operation, value, *ways) in enumerate(steps.values(), 1):
        skipped = [places.index(way) - number if way else 0 for way in ways]
        code += _operation(operation, value, *skipped)
    return code


def _operation(operation: int, value: int, if_so: int = 0, if_not: int = 0) -> bytes:
    """Return a `struct sock_filter`; the last two are how many operations are skipped."""
    return struct.pack("<HBBI", operation, if_so, if_not, value)


def _library() -> Any:
    return ctypes.CDLL(None, use_errno=True)


def _nothing(count: int) -> list[ctypes.c_ulong]:
    return [ctypes.c_ulong(0)] * count
