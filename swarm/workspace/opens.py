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
import stat
import struct
import sys
from collections.abc import Callable, Container, Sequence
from typing import Any, Final, NamedTuple, final

WATCH_VARIABLE: Final = "SWARM_WATCH_OPENS"
"""``0`` in the environment of a node or task does without the filter."""

OPEN: Final = 0
RUN: Final = 1
REMOVE: Final = 2
LOOK: Final = 3
LIST: Final = 4
READ_LINK: Final = 5
ATTRIBUTES: Final = 6
USE: Final = 7
TREE_ACTIONS: Final = (OPEN, RUN, REMOVE, LOOK)
ALL_ACTIONS: Final = range(8)
"""Where files have no placeholders, every use of a name has to be seen."""


class _Call(NamedTuple):
    """What a system call does, and which of its arguments say to what; -1 for none."""

    action: int
    folder: int
    path: int
    flags: int = -1
    fixed_flags: int = 0
    at_flags: int = -1
    status: int = -1
    renames: bool = False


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
    (_Call(REMOVE, -1, 0), 84, 40, 40, None),  # rmdir
    (_Call(REMOVE, -1, 1, renames=True), 82, 38, 38, None),  # rename, which removes its target
    (_Call(REMOVE, 2, 3, renames=True), 264, 302, 329, 38),  # renameat
    (_Call(REMOVE, 2, 3, renames=True), 316, 353, 382, 276),  # renameat2
    (_Call(LOOK, -1, 0, status=1), 4, 106, 106, None),  # stat
    (_Call(LOOK, -1, 0, -1, os.O_NOFOLLOW, status=1), 6, 107, 107, None),  # lstat
    (_Call(LOOK, -1, 0, status=1), None, 195, 195, None),  # stat64
    (_Call(LOOK, -1, 0, -1, os.O_NOFOLLOW, status=1), None, 196, 196, None),  # lstat64
    (_Call(LOOK, 0, 1, at_flags=3, status=2), 262, 300, 327, 79),  # fstatat
    (_Call(LOOK, 0, 1, at_flags=2, status=4), 332, 383, 397, 291),  # statx
    (_Call(LOOK, -1, 0), 21, 33, 33, None),  # access
    (_Call(LOOK, 0, 1), 269, 307, 334, 48),  # faccessat
    (_Call(LOOK, 0, 1, at_flags=3), *[439] * 4),  # faccessat2
    (_Call(LIST, 0, -1), 217, 220, 217, 61),  # getdents64
    (_Call(READ_LINK, -1, 0), 89, 85, 85, None),  # readlink
    (_Call(READ_LINK, 0, 1), 267, 305, 332, 78),  # readlinkat
    (_Call(ATTRIBUTES, -1, 0), 191, 229, 229, 8),  # getxattr
    (_Call(ATTRIBUTES, -1, 0), 192, 230, 230, 9),  # lgetxattr
    (_Call(ATTRIBUTES, -1, 0), 194, 232, 232, 11),  # listxattr
    (_Call(ATTRIBUTES, -1, 0), 195, 233, 233, 12),  # llistxattr
    (_Call(USE, -1, 0), 80, 12, 12, 49),  # chdir
    (_Call(USE, -1, 0, -1, os.O_CREAT | os.O_EXCL), 83, 39, 39, None),  # mkdir
    (_Call(USE, 0, 1, -1, os.O_CREAT | os.O_EXCL), 258, 296, 323, 34),  # mkdirat
    (_Call(USE, -1, 0), 86, 9, 9, None),  # link
    (_Call(USE, 0, 1), 265, 303, 330, 37),  # linkat
    (_Call(USE, -1, 0), 90, 15, 15, None),  # chmod
    (_Call(USE, 0, 1), 268, 306, 333, 53),  # fchmodat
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
_LOAD, _IS_EQUAL, _IS_AT_LEAST, _HAS_BITS, _RETURN = 0x20, 0x15, 0x35, 0x45, 0x06
_ALLOW, _NOTIFY, _UNKNOWN = 0x7FFF0000, 0x7FC00000, 0x00050000 | errno.ENOSYS
_SPEC_ALLOW, _NEW_LISTENER, _WAIT_KILLABLE = 4, 8, 32
_RECEIVE, _SEND, _IS_VALID, _ADD_FD, _SET_FLAGS = 0xC0502100, 0xC0182101, 0x80082102, 0x40182103, 0x40082104
_PR_CAPBSET_DROP, _PR_SET_NO_NEW_PRIVS, _PR_GET_NO_NEW_PRIVS, _PR_SET_PTRACER = 24, 38, 39, 0x59616D61
_AT_FDCWD, _AT_NOFOLLOW, _AT_EMPTY_PATH = -100, 0x100, 0x1000
_IS_64_BITS: Final = 0x80000000
_NOTICE: Final = struct.Struct("=QIIiIQ6Q")
_OWN: Final = re.compile(r"/(?:proc/(?:thread-)?self|dev(?=/fd/))(/.*)", re.DOTALL)


def install_filter(watcher: int, actions: Container[int] = TREE_ACTIONS) -> int:
    """Have the opens of this thread, and of all that it starts, reported; return the listener's descriptor.

    Args:
        watcher: the process that is to read the paths from this one's memory.
        actions: the kinds of system calls to report.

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
    code = filter_code(actions)
    text = ctypes.create_string_buffer(code, len(code))
    program = struct.pack("HP", len(code) // 8, ctypes.addressof(text))
    _prctl(_PR_SET_PTRACER, watcher)
    _prctl(_PR_SET_NO_NEW_PRIVS, 1)
    flags = _NEW_LISTENER | _SPEC_ALLOW | _WAIT_KILLABLE * (release >= [5, 19])
    listener: int = ctypes.CDLL(None, use_errno=True).syscall(number, 1, flags, program)
    if listener < 0:
        raise OSError(ctypes.get_errno(), f"seccomp is refused: {os.strerror(ctypes.get_errno())}")
    return listener


def filter_code(actions: Container[int]) -> bytes:
    """Return the filter as the kernel takes it. It refuses io_uring, which opens files unseen."""
    rows = [(_LOAD, 0, 0, 4)]
    for machine, known in _CALLS.items():
        calls = {number: call for number, call in known.items() if call.action in actions}
        count, rules = len(calls), [(_LOAD, 0, 0, 0)]
        for number, call in calls.items():
            if call.at_flags >= 0:  # C libraries use it for `fstat` too, which has no path
                rules += [(_IS_EQUAL, 0, 4, number), (_LOAD, 0, 0, 16 + 8 * call.at_flags)]
                rules += [
                    (_HAS_BITS, 0, 1, _AT_EMPTY_PATH),
                    (_RETURN, 0, 0, _ALLOW),
                    (_RETURN, 0, 0, _NOTIFY),
                ]
        rules += [(_IS_AT_LEAST, count + 3, 0, _X32), (_IS_EQUAL, count + 2, 0, _IO_URING_SETUP)]
        rules += [(_IS_EQUAL, count - at, 0, number) for at, number in enumerate(calls)]
        rules += [(_RETURN, 0, 0, verdict) for verdict in (_ALLOW, _NOTIFY, _UNKNOWN)]
        rows += [(_IS_EQUAL, 0, len(rules), machine), *rules]
    return b"".join([struct.pack("<HBBI", *row) for row in [*rows, (_RETURN, 0, 0, _UNKNOWN)]])


def may_gain_privileges() -> bool:
    """Return whether a setuid program would give this thread rights that it lacks; Linux only."""
    return os.geteuid() != 0 and _prctl(_PR_GET_NO_NEW_PRIVS, 0) == 0


def needs_privileges(program: str) -> bool:
    """Return whether a program would get rights, by its mode or capabilities, that the filter denies it."""
    with contextlib.suppress(OSError):
        is_setuid = os.stat(program).st_mode & (stat.S_ISUID | stat.S_ISGID)
        return bool(is_setuid or os.getxattr(program, "security.capability")) and may_gain_privileges()
    return False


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


@final
class Request:
    """A system call that waits. It raises OSError where the memory of the caller is out of reach.

    Attributes:
        action: `OPEN`, `RUN` and so on.
        given: its path as the task wrote it.
        path: the same file for the watcher.
        source: likewise, the file that is renamed to it; else "".
        flags: as for `os.open`.
        pid, arguments: of the calling thread.
    """

    def __init__(self, listener: int, notice: Sequence[int], read: Callable[[int, int], bytes]) -> None:
        self._serial, self.pid, _, self._number, self._machine, _, *self.arguments = notice
        call = self._call = _CALLS[self._machine][self._number]
        self._listener, self._read, self.action = listener, read, call.action
        self.given, self.path = self._path(call.folder, call.path)
        self.source = self._path(call.folder - 2, call.path // 2)[1] if call.renames else ""
        self.flags = call.fixed_flags if call.flags < 0 else self.arguments[call.flags]
        if self._number == _OPENAT2:
            self.flags = int.from_bytes(read(self.pid, self.flags)[:8], "little")

    @property
    def follows_links(self) -> bool:
        """Whether it means the target of a link at the end of its path."""
        at_flags = 0 if self._call.at_flags < 0 else self.arguments[self._call.at_flags]
        return not (
            self.flags & os.O_NOFOLLOW or at_flags & _AT_NOFOLLOW or self.action in (REMOVE, READ_LINK)
        )

    def look_at(self, path: str) -> int:
        """Perform a `LOOK` on another absolute path, and return its result."""
        if bool(self._machine & _IS_64_BITS) != (sys.maxsize > 2**32):
            raise OSError(errno.ENOSYS, "the program and the node's Python differ in their word size")
        call, status = self._call, ctypes.create_string_buffer(b"\xff" * 512, 512)
        arguments: list[object] = list(map(ctypes.c_long, self.arguments))
        arguments[call.path] = os.fsencode(path)
        if call.status >= 0:
            arguments[call.status] = status
        if ctypes.CDLL(None, use_errno=True).syscall(self._number, *arguments) < 0:
            return -ctypes.get_errno()
        if call.status >= 0:  # the structure's size depends on the machine, and is a multiple of 8
            self.write(self.arguments[call.status], status.raw[: (len(status.raw.rstrip(b"\xff")) + 7) & ~7])
        return 0

    def open_at(self, path: str) -> int:
        """Perform an `OPEN` on another absolute path, and return its result; it needs Linux 5.9."""
        try:
            descriptor = os.open(path, ctypes.c_int(self.flags).value)
        except OSError as error:
            return -(error.errno or errno.EIO)
        try:
            order = struct.pack("=Q4I", self._serial, 0, descriptor, 0, self.flags & os.O_CLOEXEC)
            return int(fcntl.ioctl(self._listener, _ADD_FD, bytearray(order)))
        finally:
            os.close(descriptor)

    def write(self, address: int, data: bytes) -> None:
        """Write into the caller's memory; FileNotFoundError if it does not wait any more."""
        own, one = ctypes.create_string_buffer(data), ctypes.c_ulong(1)
        places = [struct.pack("PN", at, len(data)) for at in (ctypes.addressof(own), address % 2**56)]
        copy = ctypes.CDLL(None, use_errno=True).process_vm_writev
        fcntl.ioctl(self._listener, _IS_VALID, struct.pack("=Q", self._serial))
        if copy(self.pid, places[0], one, places[1], one, ctypes.c_ulong(0)) != len(data):
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))

    def _path(self, folder_at: int, path_at: int) -> tuple[str, str]:
        memory = b"" if path_at < 0 else self._read(self.pid, self.arguments[path_at])
        if (given := os.fsdecode(memory.partition(b"\0")[0])).startswith("/"):
            rest = own[1] if (own := _OWN.match(given)) else f"/root{given}"
        else:
            folder = _AT_FDCWD if folder_at < 0 else ctypes.c_int(self.arguments[folder_at]).value
            rest = f"/cwd/{given}" if folder == _AT_FDCWD else f"/fd/{folder}/{given}"
        return given, f"/proc/{self.pid}{rest}"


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

    def answer(self, judge: Callable[[Request | None], int | None]) -> None:
        """Answer a call.

        Args:
            judge: gets it, or None if it is unreadable. Returns its result, which is minus the errno for a
                failure, or None to let it go on.
        """
        try:
            notice = _NOTICE.unpack(fcntl.ioctl(self.descriptor, _RECEIVE, bytes(_NOTICE.size)))
        except (FileNotFoundError, InterruptedError):  # a signal has ended the call
            return
        serial, pid, _, number, machine = notice[:5]
        try:
            request = Request(self.descriptor, notice, self._read)
        except OSError as failure:
            is_void = failure.errno in (errno.EIO, errno.ESRCH)  # a bad pointer, or the caller has died
            if _CALLS[machine][number].action == LOOK:  # it reads no content, and may lack a path
                result = None
            else:
                result = -errno.EFAULT if is_void or not _exists(pid) else judge(None)
        else:
            result = judge(request)
        reply = (0, 0, 1) if result is None else (max(result, 0), min(result, 0), 0)
        try:  # noqa: SIM105 - quicker
            fcntl.ioctl(self.descriptor, _SEND, struct.pack("=QqiI", serial, *reply))
        except FileNotFoundError:
            pass


def _exists(pid: int) -> bool:
    try:
        os.getpgid(pid)
    except OSError as error:
        return error.errno != errno.ESRCH
    return True


def _prctl(option: int, value: int) -> int:
    return int(ctypes.CDLL(None).prctl(option, *map(ctypes.c_ulong, (value, 0, 0, 0))))
