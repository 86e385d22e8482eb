"""A seccomp filter that stops a task at each use of a path, until `swarm.workspace.tracer` has answered.

It lets the calls of `swarm.workspace.tracing.system_calls` pass, and reports any that neither file lists.
It needs Linux 5.3, and no privileges. Source: seccomp(2); for the numbers of system calls
`arch/*/syscall*.tbl` and `include/uapi/asm-generic/unistd.h`.
"""

from __future__ import annotations

import contextlib
import ctypes
import errno
import functools
import os
import re
import socket
import stat
import struct
import sys
import weakref
from collections.abc import Container, Iterable
from typing import Any, Final, NamedTuple, final

from swarm.workspace.paths import OWN_USE
from swarm.workspace.tracing.support import why_untraceable
from swarm.workspace.tracing.system_calls import COLUMNS, harmless, reported_name

OPEN: Final = 0
RUN: Final = 1
REMOVE: Final = 2
LOOK: Final = 3
LIST: Final = 4
READ_LINK: Final = 5
ATTRIBUTES: Final = 6
USE: Final = 7
TRACE: Final = 8
"""The task wants to be a tracer itself, as debuggers and leak checkers do. A thread can have only one."""
NETWORK: Final = 9
CHANGE: Final = 10
"""Of a name or its attributes, for which no content is needed."""
LOCK: Final = 11
SIGNAL: Final = 12
WHERE: Final = 13
"""The task asks for its current directory."""
OTHER: Final = 14
"""A use of a path that matters only where paths are translated."""
UNKNOWN: Final = 15
"""Any call that is neither harmless nor one of the above."""
_NEW: Final = os.O_CREAT | os.O_EXCL
CHANGING_FLAGS: Final = os.O_ACCMODE | os.O_CREAT | os.O_TRUNC
_FOLLOWED: Final = (OPEN, RUN, REMOVE, LOOK, LIST, READ_LINK, USE, TRACE, NETWORK, CHANGE, LOCK, SIGNAL)
TREE_ACTIONS: Final = (*_FOLLOWED, UNKNOWN)
VIEW_ACTIONS: Final = (ATTRIBUTES, WHERE, OTHER)
"""What a `ClientView` has to see as well."""
ALL_ACTIONS: Final = range(9)
"""Where files have no placeholders, every use of a name has to be seen."""


class _Call(NamedTuple):
    """What a system call does, and which of its arguments say to what; -1 for none."""

    action: int
    folder: int
    path: int
    flags: int = -1
    fixed_flags: int = 0
    at_flags: int = -1
    renames: bool = False
    name: str = ""


_NUMBERS: Final[Any] = (  # on x86_64, x86, arm, and both aarch64 and riscv64
    (_Call(OPEN, -1, 0, 1), 2, 5, 5, None),  # open
    (_Call(OPEN, 0, 1, 2), 257, 295, 322, 56),  # openat
    (_Call(OPEN, 0, 1, 2, name="openat2"), *[437] * 4),
    (_Call(OPEN, -1, 0, -1, os.O_WRONLY | os.O_CREAT | os.O_TRUNC), 85, 8, 8, None),  # creat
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
    (_Call(LOOK, -1, 0), 4, 106, 106, None),  # stat
    (_Call(LOOK, -1, 0, -1, os.O_NOFOLLOW), 6, 107, 107, None),  # lstat
    (_Call(LOOK, -1, 0), None, 195, 195, None),  # stat64
    (_Call(LOOK, -1, 0, -1, os.O_NOFOLLOW), None, 196, 196, None),  # lstat64
    (_Call(LOOK, 0, 1, at_flags=3), 262, 300, 327, 79),  # fstatat
    (_Call(LOOK, 0, 1, at_flags=2), 332, 383, 397, 291),  # statx
    (_Call(LOOK, -1, 0, name="access"), 21, 33, 33, None),
    (_Call(LOOK, 0, 1, name="access"), 269, 307, 334, 48),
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
    (_Call(USE, -1, 0, name="link"), 86, 9, 9, None),
    (_Call(USE, 0, 1, name="link"), 265, 303, 330, 37),
    (_Call(USE, -1, 0, name="chmod"), 90, 15, 15, None),
    (_Call(USE, 0, 1, name="chmod"), 268, 306, 333, 53),
    (_Call(CHANGE, 0, 1), *[452] * 4),  # fchmodat2
    (_Call(CHANGE, -1, 1, -1, _NEW, name="symlink"), 88, 83, 83, None),
    (_Call(CHANGE, 1, 2, -1, _NEW, name="symlink"), 266, 304, 331, 36),
    (_Call(CHANGE, -1, 0, -1, _NEW), 133, 14, 14, None),  # mknod
    (_Call(CHANGE, 0, 1, -1, _NEW), 259, 297, 324, 33),  # mknodat
    (_Call(CHANGE, 0, 1), 280, 320, 348, 88),  # utimensat
    (_Call(CHANGE, 0, 1), None, 412, 412, None),  # utimensat_time64
    (_Call(CHANGE, -1, 0), 92, 212, 212, None),  # chown
    (_Call(CHANGE, -1, 0), 94, 198, 198, None),  # lchown
    (_Call(CHANGE, 0, 1), 260, 298, 325, 54),  # fchownat
    (_Call(CHANGE, -1, 0), 188, 226, 226, 5),  # setxattr
    (_Call(CHANGE, -1, 0), 197, 235, 235, 14),  # removexattr
    (_Call(WHERE, -1, -1), 79, 183, 183, 17),  # getcwd
    (_Call(OTHER, -1, 0), 137, 99, 99, 43),  # statfs
    (_Call(OTHER, -1, 0), None, 268, 266, None),  # statfs64
    (_Call(CHANGE, -1, 0), 132, 30, None, None),  # utime
    (_Call(CHANGE, -1, 0), 235, 271, 269, None),  # utimes
    (_Call(CHANGE, 0, 1), 261, 299, 326, None),  # futimesat
    (_Call(CHANGE, -1, 0), 189, 227, 227, 6),  # lsetxattr
    (_Call(CHANGE, -1, 0), 198, 236, 236, 15),  # lremovexattr
    (_Call(OTHER, -1, 1), 254, 292, 317, 27),  # inotify_add_watch
    (_Call(LOCK, 0, -1), 73, 143, 143, 32),  # flock
    (_Call(LOCK, 0, -1, name="fcntl"), 72, 221, 221, 25),
    (_Call(SIGNAL, -1, -1), 62, 37, 37, 129),  # kill
    (_Call(SIGNAL, -1, -1), *[434] * 4),  # pidfd_open
    (_Call(TRACE, -1, -1), 101, 26, 26, 117),  # ptrace
    (_Call(TRACE, -1, -1, name="clone"), 56, 120, 120, 220),
    (_Call(NETWORK, -1, -1, name="socket"), 41, 359, 281, 198),
    (_Call(NETWORK, -1, -1, name="connect"), 42, 362, 283, 203),
    (_Call(NETWORK, -1, -1, name="bind"), 49, 361, 282, 200),
    (_Call(NETWORK, -1, -1, name="socketcall"), None, 102, None, None),
    (_Call(UNKNOWN, -1, -1, name="shmget"), 29, 395, 307, 194),
    (_Call(UNKNOWN, -1, -1, name="semget"), 64, 393, 299, 190),
)
_CALLS: Final[dict[int, dict[int, _Call]]] = {
    machine: {number: call for call, *numbers in _NUMBERS if (number := numbers[column])}
    for machine, column in COLUMNS.items()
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
_JUMP: Final = 0x05
_ALLOW, _STOP, _REFUSE = 0x7FFF0000, 0x7FF00000, 0x00050000 | errno.ENOSYS
_SPEC_ALLOW, _CLONE_UNTRACED, _SYS_CONNECT = 4, 0x800000, 3
_PR_CAPBSET_DROP, _PR_SET_NO_NEW_PRIVS, _PR_GET_NO_NEW_PRIVS, _PR_SET_PTRACER = 24, 38, 39, 0x59616D61
_AT_FDCWD, _AT_NOFOLLOW, _AT_EMPTY_PATH = -100, 0x100, 0x1000
_SET_LOCK: Final = (6, 7, 13, 14, 37, 38)
"""F_SETLK and F_SETLKW, also with offsets of 64 bits and for open file descriptions."""
_LOCK_EX, _F_WRLCK, _O_TMPFILE = 2, 1, 0x400000
_IS_64_BITS: Final = 0x80000000
_PAGE_BYTES: Final = 4096
_RED_ZONE: Final = 128
_ARGUMENTS_FIELD: Final = 45
"""The place of ``arg_start`` in /proc/PID/stat, counted from the state."""
_PATH_BYTES_MAX: Final = 256
"""Of a path that is put below the caller's stack pointer. A goroutine has little more room there."""
_OWN: Final = re.compile(r"/(?:proc/(?:thread-)?self|dev(?=/fd/))(/.*)", re.DOTALL)


def call_of(machine: int, number: int) -> _Call | None:
    """Return what a system call does, None if the filter does not stop it."""
    call = _CALLS[machine].get(number)
    if call is None and number not in harmless(machine):
        return _Call(UNKNOWN, -1, -1, name=reported_name(machine, number))
    return call


def check_support() -> None:
    """Raise OSError if this thread is known not to be traceable; `strerror` says why."""
    if why := why_untraceable():
        raise OSError(errno.EPERM, why)
    if not _seccomp_number():
        raise OSError(errno.ENOSYS, "this processor is not supported")
    with open("/proc/thread-self/status", "rb") as status:
        if b"\nTracerPid:\t0\n" not in status.read():
            raise OSError(errno.EBUSY, "another program traces the node")


def allow_tracer(pid: int) -> None:
    """Let a process trace this one, also under Yama."""
    _prctl(_PR_SET_PTRACER, pid)


def install_filter(actions: Iterable[int] = TREE_ACTIONS, is_strict: bool = True) -> None:
    """Stop this thread, which must have a tracer, and all that it starts at some kinds of system calls.

    Args:
        actions: those kinds.
        is_strict: refuse io_uring, which opens files unseen.

    Raises:
        OSError: this node cannot; `strerror` says why.
    """
    code = filter_code(frozenset(actions), is_strict)
    text = ctypes.create_string_buffer(code, len(code))
    program = struct.pack("HP", len(code) // 8, ctypes.addressof(text))
    _prctl(_PR_SET_NO_NEW_PRIVS, 1)
    if ctypes.CDLL(None, use_errno=True).syscall(_seccomp_number(), 1, _SPEC_ALLOW, program) < 0:
        raise OSError(ctypes.get_errno(), f"seccomp is refused: {os.strerror(ctypes.get_errno())}")


@functools.cache
def filter_code(actions: Container[int], is_strict: bool = True) -> bytes:
    """Return the filter as the kernel takes it."""
    rows = [(_LOAD, 0, 0, 4)]
    for machine, known in _CALLS.items():
        calls = {number: call for number, call in known.items() if call.action in actions}
        rules = [(_LOAD, 0, 0, 0)]
        for number, call in calls.items():
            if exemption := _exemption(call):
                at = 1 if call.name == "fcntl" else max(call.at_flags, 0)
                rules += [(_IS_EQUAL, 0, 3 + len(exemption), number), (_LOAD, 0, 0, 16 + 8 * at), *exemption]
                rules += [(_RETURN, 0, 0, _ALLOW), (_RETURN, 0, 0, _STOP)]
        rules += _by_number(machine, calls, _STOP if UNKNOWN in actions else _ALLOW, is_strict)
        rows += [(_IS_EQUAL, 1, 0, machine), (_JUMP, 0, 0, len(rules)), *rules]
    return b"".join([struct.pack("<HBBI", *row) for row in [*rows, (_RETURN, 0, 0, _REFUSE)]])


def _by_number(
    machine: int, stopped: Iterable[int], otherwise: int, is_strict: bool
) -> list[tuple[int, int, int, int]]:
    """Return rows that answer each range of numbers, in ascending order."""
    verdicts = dict.fromkeys([*harmless(machine), *_CALLS[machine]], _ALLOW) | dict.fromkeys(stopped, _STOP)
    verdicts |= {_IO_URING_SETUP: _REFUSE} if is_strict else {}
    starts = dict.fromkeys([0, *[number + 1 for number in verdicts]], otherwise) | verdicts
    starts[_X32] = _REFUSE if is_strict else otherwise
    rows, current = [], starts[0]
    for start, verdict in sorted(starts.items()):
        if verdict != current:
            rows += [(_IS_AT_LEAST, 1, 0, start), (_RETURN, 0, 0, current)]
            current = verdict
    return [*rows, (_RETURN, 0, 0, current)]


def _exemption(call: _Call) -> list[tuple[int, int, int, int]]:
    """Return tests of one argument of a call, which skip the row behind them if the call is to stop."""
    if call.at_flags >= 0:  # C libraries use it for `fstat` too, which has no path
        return [(_HAS_BITS, 0, 1, _AT_EMPTY_PATH)]
    if call.name == "fcntl":
        return [(_IS_EQUAL, len(_SET_LOCK) - at, 0, command) for at, command in enumerate(_SET_LOCK)]
    if call.action == UNKNOWN:  # with the key IPC_PRIVATE, no other program can find the object
        return [(_IS_EQUAL, 0, 1, 0)]
    if call.action in (OPEN, REMOVE, READ_LINK) and call.folder >= 0:
        return [(_IS_EQUAL, 0, 1, OWN_USE)]
    if call.name == "clone":
        return [(_HAS_BITS, 1, 0, _CLONE_UNTRACED)]
    return [(_IS_AT_LEAST, 0, 1, _SYS_CONNECT + 1)] if call.name == "socketcall" else []


def may_gain_privileges() -> bool:
    """Return whether a setuid program would give this thread rights that it lacks; Linux only."""
    return os.geteuid() != 0 and _prctl(_PR_GET_NO_NEW_PRIVS, 0) == 0


def needs_privileges(program: str) -> bool:
    """Return whether a program would get rights, by its mode or capabilities, that the filter denies it."""
    with contextlib.suppress(OSError, AttributeError):  # Termux builds Python without extended attributes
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


@final
class _Memory:
    """Copies from and to traced processes, for one thread. Its methods raise OSError."""

    def __init__(self) -> None:
        self._library, self._buffer = (
            ctypes.PyDLL(None, use_errno=True),
            ctypes.create_string_buffer(_PAGE_BYTES),
        )
        self._own = (ctypes.c_size_t * 2)(ctypes.addressof(self._buffer), _PAGE_BYTES)
        self._other = (ctypes.c_size_t * 2)()
        self._vectors = (self._own, ctypes.c_ulong(1), self._other, ctypes.c_ulong(1), ctypes.c_ulong(0))

    def read(self, pid: int, address: int, size: int) -> bytes:
        """Return at most a page."""
        self._copy(pid, address, size, False)
        return ctypes.string_at(self._buffer, size)

    def text(self, pid: int, address: int) -> bytes:
        """Return a C string, of which the kernel takes no more than a page."""
        self._copy(pid, address, size := _PAGE_BYTES - address % _PAGE_BYTES, False)  # the next may not exist
        if len(start := self._buffer.value) < size:
            return start
        self._copy(pid, address + size, _PAGE_BYTES, False)
        return start[:size] + self._buffer.value

    def write(self, pid: int, address: int, data: bytes) -> None:
        """Write any number of bytes."""
        for at in range(0, len(data), _PAGE_BYTES):
            self._buffer.raw = piece = data[at : at + _PAGE_BYTES]
            self._copy(pid, address + at, len(piece), True)

    def _copy(self, pid: int, address: int, size: int, is_write: bool) -> None:
        address &= 2**56 - 1  # arm64 keeps a tag in the top byte
        if address <= 2 * sys.maxsize:
            self._other[0], self._other[1] = address, size
            copy = self._library.process_vm_writev if is_write else self._library.process_vm_readv
            if (count := copy(pid, *self._vectors)) == size:
                return
            if (code := ctypes.get_errno() if count < 0 else errno.EFAULT) in (errno.EFAULT, errno.ESRCH):
                raise OSError(code, os.strerror(code))
        # Some kernels and containers lack those calls, and a Python of 32 bits cannot pass every address.
        with open(f"/proc/{pid}/mem", "r+b" if is_write else "rb", buffering=0) as file:
            file.seek(address)
            view = memoryview(self._buffer)[:size]
            if (file.write(view) if is_write else file.readinto(view)) != size:
                raise OSError(errno.EFAULT, os.strerror(errno.EFAULT))


_memory: Final = functools.cache(_Memory)


def given_path(pid: int, machine: int, call: _Call, arguments: list[int]) -> bytes:
    """Return the path of a call as the task wrote it; OSError where its memory is out of reach."""
    mask = -1 if machine & _IS_64_BITS else 0xFFFFFFFF
    return b"" if call.path < 0 else _memory().text(pid, arguments[call.path] & mask)


def complaint_in(pid: int, machine: int, number: int, arguments: list[int]) -> bytes:
    """Return the beginning of what a call writes to standard error, else b""."""
    name, is_wide = harmless(machine).get(number), machine & _IS_64_BITS
    descriptor, address, count = [one if is_wide else one & 0xFFFFFFFF for one in arguments[:3]]
    if descriptor != 2 or name not in ("write", "writev"):
        return b""
    pieces, vector = [(address, count)], struct.Struct("<QQ" if is_wide else "<II")
    try:
        if name == "writev":
            pieces = list(vector.iter_unpack(_memory().read(pid, address, vector.size * min(count, 8))))
        return b"".join([_memory().read(pid, at, min(size, _PAGE_BYTES)) for at, size in pieces if size])
    except OSError:
        return b""


def starts_at_cwd(call: _Call, arguments: list[int]) -> bool:
    """Return whether a relative path of a call is one in the current directory."""
    return call.folder < 0 or ctypes.c_int(arguments[call.folder]).value == _AT_FDCWD


def only_reads(call: _Call, arguments: list[int]) -> bool:
    """Return whether its registers show that a call changes and starts nothing."""
    if call.flags >= 0 and not call.name:
        return not arguments[call.flags] & CHANGING_FLAGS
    return call.action in (LOOK, READ_LINK)


@final
class Request:
    """A system call that waits. It raises OSError where the memory of the caller is out of reach.

    Attributes:
        action: `OPEN`, `RUN` and so on.
        given: its path as the task wrote it.
        path: the same file for the watcher.
        given_source, source: likewise, the file that is renamed to it; else "".
        flags: as for `os.open`.
        pid, arguments: of the calling thread.
        changed: the arguments that it is to get instead, by position.
        keeps_name: whether :meth:`restore_script_name` is due when it has started a program.
    """

    given_source = source = _other = ""
    _passed = b""
    changed: dict[int, int] | None = None
    keeps_name = False
    _peer: tuple[str, int | None] | None = None

    def __init__(
        self, pid: int, machine: int, stack: int, call: _Call, arguments: list[int], given: bytes
    ) -> None:
        if not machine & _IS_64_BITS:
            arguments = [one & 0xFFFFFFFF for one in arguments]
        self.pid, self.arguments, self.action = pid, arguments, call.action
        self._call, self._stack, self._machine = call, stack, machine
        self.given, self.path = self._path(call.folder, given)
        if call.renames:
            source = _memory().text(pid, arguments[call.path // 2])
            self.given_source, self.source = self._path(call.folder - 2, source)
        self.flags = call.fixed_flags if call.flags < 0 else arguments[call.flags]
        if call.name == "openat2":
            self.flags = int.from_bytes(_memory().read(pid, self.flags, 8), "little")

    @classmethod
    def of_python(
        cls,
        action: int,
        path: str,
        flags: int = 0,
        source: str = "",
        is_private: bool = False,
        peer: tuple[str, int | None] | None = None,
    ) -> Request:
        """Return a call that no tracer has stopped, given absolute paths."""
        mode = 0o600 if is_private else 0o666
        request = cls(0, _IS_64_BITS, 0, _Call(action, -1, 0, -1, flags), [0, mode], b"")
        request.given = request.path = path
        request.given_source = request.source = source
        request._peer = peer
        return request

    @property
    def name(self) -> str:
        """Of an `UNKNOWN` or `NETWORK` call, or "link"."""
        return self._call.name

    @property
    def used(self) -> str:
        """Its path as the kernel gets it: `given`, unless it was redirected."""
        return self.path if self.changed and self._call.path in self.changed else self.given

    @property
    def is_change(self) -> bool:
        """Whether it may create, change or remove something that has a name."""
        is_write = self.flags & CHANGING_FLAGS and not self.flags & _O_TMPFILE
        return bool(is_write) or self.action in (REMOVE, CHANGE) or self._call.name == "chmod"

    @property
    def makes_folder(self) -> bool:
        """Whether it is ``mkdir``."""
        return self.action == USE and self.flags == _NEW

    @property
    def tests_program(self) -> bool:
        """Whether it asks only if a file may be run."""
        return self._call.name == "access" and self.arguments[self._call.path + 1] & 7 == os.X_OK

    @property
    def is_private(self) -> bool:
        """Whether only the owner may use what it creates, as with ``mkstemp`` and ``mkdtemp``."""
        mode = self.arguments[max(self._call.path, self._call.flags) + 1]
        return self.action != CHANGE and not mode & 0o077

    def new_link(self) -> Request | None:
        """Return the creation of the second name, if it makes a hard link."""
        if self._call.name != "link":
            return None
        path = self._other or (self.other_path() or ("", ""))[1]
        return Request.of_python(CHANGE, os.path.realpath(path), _NEW, os.path.realpath(self.path))

    def other_path(self) -> tuple[str, str] | None:
        """Return, like `given` and `path`, what it renames, a new hard link, or a link's absolute target."""
        if self._call.renames:
            return (self.given_source, self.source) if self.given_source else None
        if self._call.name not in ("link", "symlink"):
            return None
        text = _memory().text(self.pid, self.arguments[at := self._other_at()])
        return self._path(at - 1 if at > 1 else -1, text) if text and (at or text[:1] == b"/") else None

    def _other_at(self) -> int:
        call = self._call
        return call.path // 2 if call.renames else 2 * call.path + 1 if call.name == "link" else 0

    def locks_exclusively(self) -> bool:
        """Return whether a `LOCK` call asks for a lock that no other process may share."""
        if self._call.name == "fcntl":
            return _memory().read(self.pid, self.arguments[2], 1)[0] == _F_WRLCK
        return not self.pid or bool(self.arguments[1] & _LOCK_EX)

    def program_arguments(self) -> list[str]:
        """Return the arguments that a `RUN` call gives its program, [] if they cannot be read."""
        size, words = 8 if self._machine & _IS_64_BITS else 4, list[str]()
        at = self.arguments[self._call.path + 1]
        try:
            while address := int.from_bytes(_memory().read(self.pid, at + size * len(words), size), "little"):
                words.append(os.fsdecode(_memory().text(self.pid, address)))
        except OSError:
            return []
        return words[1:]

    def signalled(self) -> int:
        """Return the process or group that a `SIGNAL` call means."""
        return abs(ctypes.c_int(self.arguments[0]).value)

    @property
    def follows_links(self) -> bool:
        """Whether it means the target of a link at the end of its path."""
        at_flags = 0 if self._call.at_flags < 0 else self.arguments[self._call.at_flags]
        return not (
            self.flags & os.O_NOFOLLOW or at_flags & _AT_NOFOLLOW or self.action in (REMOVE, READ_LINK)
        )

    def obstacle(self) -> str:
        """Return why the caller cannot go on while it is traced, "" if it can."""
        if self.action == RUN and needs_privileges(self.path):
            return f"{self.given} is setuid"
        return "a program uses ptrace" if self.action == TRACE else ""

    def reaches_network(self) -> bool:
        """Return whether a `NETWORK` call connects by IP, takes a fixed port, or makes a datagram socket."""
        if self._peer is not None:
            return self._peer[1] is not None
        name, first, second, _ = self._socket_call()
        if name == "bind":
            return bool(self._address("bind")[1])
        if name == "connect":
            first = int.from_bytes(_memory().read(self.pid, second, 2), "little")
        elif not name or second & 0xF == socket.SOCK_STREAM:
            return False
        return first not in (socket.AF_UNSPEC, socket.AF_UNIX, socket.AF_NETLINK)

    def makes_local_datagram_socket(self) -> bool:
        """Return whether a traced `NETWORK` call makes a Unix socket that can send without connecting."""
        name, family, kind, _ = self._socket_call()
        return name == "socket" and family == socket.AF_UNIX and kind & 0xF == socket.SOCK_DGRAM

    def peer(self) -> tuple[str, int | None]:
        """Return the host and port to which a `NETWORK` call connects, a socket's path and None, or ""."""
        return self._address("connect") if self._peer is None else self._peer

    def new_socket(self) -> Request | None:
        """Return the creation of a file, if a `NETWORK` call binds a socket to a path."""
        name, port = self._address("bind") if self.pid else ("", None)
        if port is not None or not name or _memory().read(self.pid, self._socket_call()[2] + 2, 1) == b"\0":
            return None
        return Request.of_python(CHANGE, os.path.realpath(self._path(-1, os.fsencode(name))[1]), _NEW)

    def _address(self, call: str) -> tuple[str, int | None]:
        name, _, address, size = self._socket_call()
        data = _memory().read(self.pid, address, min(size, 128)) if name == call else b""
        family, data = int.from_bytes(data[:2], "little"), data.ljust(24, b"\0")
        if family in (socket.AF_INET, socket.AF_INET6):
            host = data[4:8] if family == socket.AF_INET else data[8:24]
            return socket.inet_ntop(family, host), int.from_bytes(data[2:4], "big")
        path = data[2:].lstrip(b"\0").partition(b"\0")[0]
        return os.fsdecode(path) if family == socket.AF_UNIX else "", None

    def _socket_call(self) -> tuple[str, int, int, int]:
        name, (first, second, third) = self._call.name, self.arguments[:3]
        if name == "socketcall":
            name = {1: "socket", 2: "bind", _SYS_CONNECT: "connect"}.get(first, "")
            first, second, third = struct.unpack("<III", _memory().read(self.pid, second, 12))
        return name, first, second, third

    def socket_path(self) -> str:
        """Return the path to which a `NETWORK` call binds or connects a Unix socket, else ""."""
        name, _, address, _ = self._socket_call()
        if name not in ("bind", "connect") or name != self._call.name:
            return ""
        path, port = self._address(name)
        return path if path and port is None and _memory().read(self.pid, address + 2, 1) != b"\0" else ""

    def redirect_socket(self, path: str) -> None:
        """Let such a call use another path. One that is too long for a socket makes it fail."""
        address = struct.pack("H", socket.AF_UNIX) + os.fsencode(path) + b"\0"
        self.changed = {1: self._push(address), 2: len(address)}
        self.arguments = [self.arguments[0], self.changed[1], self.changed[2], *self.arguments[3:]]

    def buffer(self) -> tuple[int, int]:
        """Return the address and the size in bytes of the buffer that a `READ_LINK` call fills."""
        return self.arguments[self._call.path + 1], self.arguments[self._call.path + 2] & 0xFFFFFFFF

    def redirect(self, path: str, keeps_name: bool = False) -> None:
        """Let a call use another absolute path when it goes on; a script may keep `given` as its name."""
        self.keeps_name = keeps_name and self.action == RUN
        self._passed = self._pass(self._call.path, path)
        self.path = path

    def restore_script_name(self, pid: int) -> None:
        """Undo a redirection in the arguments of a new process; raises OSError.

        The kernel has given the interpreter of a script the path that was passed to `execve`.
        """
        with open(f"/proc/{pid}/cmdline", "rb") as file:
            offset = file.read().find(b"\0" + self._passed + b"\0")
        if offset >= 0:
            with open(f"/proc/{pid}/stat", "rb") as file:
                start = int(file.read().rpartition(b")")[2].split()[_ARGUMENTS_FIELD])
            _memory().write(pid, start + offset + 1, os.fsencode(self.given).ljust(len(self._passed), b"\0"))

    def redirect_other(self, path: str) -> None:
        """Do the same for :meth:`other_path`."""
        self._pass(self._other_at(), path, may_shorten=self._call.name != "symlink")
        self._other = path
        if self._call.renames:
            self.given_source = self.source = path

    def _pass(self, at: int, path: str, may_shorten: bool = True) -> bytes:
        if may_shorten and len(os.fsencode(path)) > _PATH_BYTES_MAX:
            above = os.path.dirname(path.rstrip("/"))
            while not os.path.isdir(above):
                above = os.path.dirname(above)
            weakref.finalize(self, os.close, folder := os.open(above, os.O_PATH))
            path = f"/proc/{os.getpid()}/fd/{folder}/{path[len(above) :].lstrip('/')}"
        data = os.fsencode(path)
        if self.keeps_name:  # further slashes make room for `given`
            data = data.rjust(len(os.fsencode(self.given)), b"/")
        self.changed = {**(self.changed or {}), at: self._push(data + b"\0")}
        return data

    def _push(self, data: bytes) -> int:
        """Write below the caller's stack pointer, and return the address."""
        self._stack -= len(data)
        self.write(address := self._stack - _RED_ZONE, data)
        return address

    def write(self, address: int, data: bytes) -> None:
        """Write into the caller's memory."""
        _memory().write(self.pid, address, data)

    def _path(self, folder_at: int, text: bytes) -> tuple[str, str]:
        given = os.fsdecode(text)
        if given.startswith("/"):
            rest = own[1] if (own := _OWN.match(given)) else f"/root{given}"
        else:
            folder = _AT_FDCWD if folder_at < 0 else ctypes.c_int(self.arguments[folder_at]).value
            rest = f"/cwd/{given}" if folder == _AT_FDCWD else f"/fd/{folder}/{given}"
        return given, f"/proc/{self.pid}{rest}"


def _seccomp_number() -> int:
    return _SECCOMP.get(os.uname().machine[:3], (0, 0))[sys.maxsize > 2**32]


def _prctl(option: int, value: int) -> int:
    return int(ctypes.CDLL(None).prctl(option, *map(ctypes.c_ulong, (value, 0, 0, 0))))
