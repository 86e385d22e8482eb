"""Answers the system calls that the filter of `swarm.workspace.opens` stops. Source: ptrace(2).

A thread that is stopped for its tracer keeps its signals pending, so no signal can end the call. A tracer
may also read the memory of all that it traces, which Yama otherwise allows only to ancestors.
"""

from __future__ import annotations

import contextlib
import ctypes
import errno
import os
import signal
import struct
import sys
import threading
import traceback
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor, wait
from typing import Final, NamedTuple, TypeVar, final

from swarm.workspace.opens import (
    CHANGE,
    LOOK,
    NETWORK,
    OPEN,
    RUN,
    Request,
    call_of,
    complaint_in,
    given_path,
    only_reads,
)
from swarm.workspace.paths import BASE_PREFIXES
from swarm.workspace.recorder import IMPORT_MARKS, Recorder

T = TypeVar("T")

_CONT, _SYSCALL, _GETREGSET, _SETREGSET = 7, 24, 0x4204, 0x4205
_GETEVENTMSG, _SEIZE, _LISTEN, _GET_SYSCALL_INFO = 0x4201, 0x4206, 0x4208, 0x420E
_OPTIONS: Final = 0x1 | 0x2 | 0x4 | 0x8 | 0x10 | 0x80 | 0x100000
"""TRACESYSGOOD, TRACEFORK, TRACEVFORK, TRACECLONE, TRACEEXEC, TRACESECCOMP and EXITKILL."""
_EVENT_SECCOMP, _EVENT_STOP, _CALL_ENDED = 7, 128, signal.SIGTRAP | 0x80
_EVENTS_OF_FORK, _EVENT_EXEC, _AT_ENTRY = (1, 2, 3), 4, b"\1"
_OWN_TRACEES: Final = 0x40000000 | 0x20000000
"""__WALL and __WNOTHREAD."""
_INFO: Final = struct.Struct("=4xIQQQ6Q")
_POLL_S: Final = 0.02
ADOPT_MARK: Final = b"/dev/null/adopt/"
"""The executor tests this path, followed by the id of a process to be traced. Only the tracing thread can
seize that, and it hears nothing but system calls."""


class _Layout(NamedTuple):
    """The type of a machine's registers, and the places of a call's result and first arguments."""

    word: type[ctypes.c_uint32 | ctypes.c_uint64]
    result: int
    arguments: tuple[int, ...]


_LAYOUTS: Final = {  # by the machine of the call and the size of NT_PRSTATUS
    (0xC000003E, 216): _Layout(ctypes.c_uint64, 10, (14, 13, 12, 7)),
    (0x40000003, 68): _Layout(ctypes.c_uint32, 6, (0, 1, 2, 3)),
    (0x40000003, 216): _Layout(ctypes.c_uint64, 10, (5, 11, 12, 13)),  # int 0x80 in a program of 64 bits
    (0x40000028, 72): _Layout(ctypes.c_uint32, 0, (0, 1, 2, 3)),
    (0xC00000B7, 272): _Layout(ctypes.c_uint64, 0, (0, 1, 2, 3)),
    (0xC00000F3, 256): _Layout(ctypes.c_uint64, 10, (10, 11, 12, 13)),
}


class _Altered(NamedTuple):
    """A call that runs with other arguments. At its end it gets back its own, and `result` unless None."""

    machine: int
    arguments: dict[int, int]
    result: int | None
    request: Request | None  # keeps open what its new path leads through


@final
class Tracer:
    """Traces a thread of another process and all that it starts. They are killed when this process ends.

    Args:
        judge: gets each call, or None if it is unreadable. Returns its result, which is minus the errno for a
            failure, or None to let it go on.

    Attributes:
        lock: is held while `judge` runs, which it does in a thread of its own.
        recorder: is told of all processes, and of the calls that were judged.
    """

    def __init__(self, judge: Callable[[Request | None], int | None]) -> None:
        self.lock: Final = threading.Lock()
        self.recorder: Final = Recorder()
        self._access = ctypes.PyDLL(None, use_errno=True).access
        self._judge = judge
        self._thread = 0
        self._ptrace = ctypes.PyDLL(None, use_errno=True).ptrace
        self._ptrace.argtypes = (ctypes.c_int, ctypes.c_int, ctypes.c_void_p, ctypes.c_void_p)
        self._info = ctypes.create_string_buffer(_INFO.size)
        self._stopped: deque[int] = deque()
        self._altered: dict[int, _Altered] = {}
        self._starting: dict[int, Request] = {}  # redirected calls of `execve`
        self._libraries: tuple[bytes, ...] = ()
        self._helper = ThreadPoolExecutor(1)

    def attach(self, thread: int) -> None:
        """Begin to trace a thread that has called `allow_tracer`; OSError if the system refuses."""
        attached: Future[int] = Future()
        threading.Thread(target=self._run, args=(thread, attached), name="swarm-tracer", daemon=True).start()
        if code := attached.result():
            raise OSError(code, f"ptrace is refused: {os.strerror(code)}")

    def pass_libraries(self, *roots: str, packages: str = "/lib") -> None:
        """Let reads of libraries and in `packages`, which are most calls, pass, except around `roots`."""
        places = {
            "/etc/",
            "/lib/",
            f"{packages}/",
            "/usr/lib/",
            "/usr/share/",
            f"{sys.prefix}/lib/",
            *[f"{prefix}/lib/" for prefix in BASE_PREFIXES],
        }
        apart = [one for one in places if not any([f"{root}/".startswith(one) for root in roots])]
        self._libraries = tuple(map(os.fsencode, apart))

    def run_blocking(self, work: Callable[[], T]) -> T:
        """Return the result of a long wait, during which other threads get signals, start and end."""
        if threading.get_ident() != self._thread:
            return work()
        future = self._helper.submit(work)
        while not wait([future], _POLL_S).done:
            self._poll()
        return future.result()

    def _run(self, thread: int, attached: Future[int]) -> None:
        if self._ptrace(_SEIZE, thread, 0, _OPTIONS):
            attached.set_result(ctypes.get_errno())
            return
        self._thread = threading.get_ident()
        attached.set_result(0)
        try:
            while True:
                self._on_event(*os.waitpid(-1, _OWN_TRACEES))
                while self._stopped:
                    self._answer(self._stopped.popleft())
        except ChildProcessError:  # all have ended
            self._thread = 0
        except BaseException:  # noqa: BLE001 - without this thread, tasks would wait for ever
            traceback.print_exc(file=sys.__stderr__)
            os._exit(1)

    def _poll(self) -> None:
        while (event := os.waitpid(-1, _OWN_TRACEES | os.WNOHANG))[0]:
            self._on_event(*event)

    def _on_event(self, pid: int, status: int) -> None:
        event, number = status >> 16, status >> 8 & 0xFF
        if (altered := self._altered.pop(pid, None)) and number == _CALL_ENDED:
            self._set_registers(pid, altered.machine, altered.arguments, True, altered.result)
        started = self._starting.pop(self._other_thread(pid) if event == _EVENT_EXEC else pid, None)
        if started and event == _EVENT_EXEC:
            with contextlib.suppress(OSError):  # it was killed
                started.restore_script_name(pid)
        if event == _EVENT_SECCOMP:
            self._stopped.append(pid)
            return
        with self.recorder.lock:
            self._record(pid, status)
        if event == _EVENT_STOP and number != signal.SIGTRAP:  # it stays stopped until SIGCONT
            self._ptrace(_LISTEN, pid, 0, 0)
        elif os.WIFSTOPPED(status):
            self._resume(pid, 0 if event or number == _CALL_ENDED else number)

    def _resume(self, pid: int, number: int = 0) -> None:
        self._ptrace(
            _SYSCALL if pid in self._altered or self.recorder.follows(pid) else _CONT, pid, 0, number
        )

    def _record(self, pid: int, status: int) -> None:
        event, recorder = status >> 16, self.recorder
        if not os.WIFSTOPPED(status):
            recorder.on_end(pid, os.waitstatus_to_exitcode(status))
        elif event == _EVENT_STOP:
            recorder.on_thread(pid)
        elif event in _EVENTS_OF_FORK:
            recorder.on_thread(self._other_thread(pid))
        elif event == _EVENT_EXEC:
            recorder.on_program(pid, self._other_thread(pid))
        elif status >> 8 == _CALL_ENDED and self._ptrace(_GET_SYSCALL_INFO, pid, _INFO.size, self._info) > 0:
            machine, _, _, value, *arguments = _INFO.unpack(self._info)
            if self._info[0] == _AT_ENTRY:
                recorder.on_step(pid, complaint_in(pid, machine, value, arguments))
            else:
                recorder.on_result(pid, ctypes.c_int32(value).value)

    def _other_thread(self, pid: int) -> int:
        """Return the thread that an event is about, or `pid` itself if that was killed."""
        other = ctypes.c_ulong(pid)
        self._ptrace(_GETEVENTMSG, pid, 0, ctypes.addressof(other))
        return other.value

    def _answer(self, pid: int) -> None:
        if self._ptrace(_GET_SYSCALL_INFO, pid, _INFO.size, self._info) < 0:
            if ctypes.get_errno() != errno.ESRCH:
                raise OSError(ctypes.get_errno(), "ptrace does not show system calls")
            return
        machine, _, stack, number, *arguments = _INFO.unpack(self._info)
        request, result = self._verdict(pid, machine, stack, number, arguments)
        if request is not None:
            with self.recorder.lock:
                self.recorder.on_call(request)
            if request.keeps_name:
                self._starting[pid] = request
        # Skipping a call differs between machines and kernels. With these arguments it fails on all.
        changed = {0: -1, 1: -1, 2: -1} if result is not None else request and request.changed
        if changed:
            self._set_registers(pid, machine, changed)
            if result is not None or (
                request and request.action != RUN
            ):  # a new program has its own registers
                self._altered[pid] = _Altered(machine, {at: arguments[at] for at in changed}, result, request)
        self._resume(pid)

    def _verdict(
        self, pid: int, machine: int, stack: int, number: int, arguments: list[int]
    ) -> tuple[Request | None, int | None]:
        if (call := call_of(machine, number)) is None:  # stopped by a filter of the task's own
            return None, -errno.ENOSYS
        try:
            given = given_path(pid, machine, call, arguments)
            if given.startswith(ADOPT_MARK) and self.recorder.is_of_executor(pid):
                return None, self._adopt(given.removeprefix(ADOPT_MARK))
            if given.startswith(self._libraries) and only_reads(call, arguments) and b".." not in given:
                if (
                    call.action != OPEN
                    or not self._access(given, os.R_OK)
                    or ctypes.get_errno() != errno.EACCES
                ):
                    return None, None
            request = Request(pid, machine, stack, call, arguments, given)
            if request.given in IMPORT_MARKS:
                return request, None
        except OSError as error:
            # The kernel refuses a bad pointer too, and a LOOK reads no content.
            if error.errno in (errno.EFAULT, errno.EIO, errno.ESRCH) or call.action in (
                LOOK,
                NETWORK,
                CHANGE,
            ):
                return None, None
            request = None
        while not self.lock.acquire(True, _POLL_S):
            self._poll()
        try:
            return request, self._judge(request)
        finally:
            self.lock.release()

    def _adopt(self, digits: bytes) -> int | None:
        """Trace a process as if the executor had just started its program; return 0, or None on failure."""
        if not digits.isdigit() or self._ptrace(_SEIZE, pid := int(digits), 0, _OPTIONS):
            return None
        with self.recorder.lock:
            self.recorder.on_thread(pid)
            self.recorder.on_program(pid, pid)
        return 0

    def _set_registers(
        self,
        pid: int,
        machine: int,
        values: dict[int, int],
        has_ended: bool = False,
        result: int | None = None,
    ) -> None:
        data = ctypes.create_string_buffer(512)
        vector = (ctypes.c_size_t * 2)(ctypes.addressof(data), len(data))
        if self._ptrace(_GETREGSET, pid, 1, vector):  # it was killed
            return
        layout = _LAYOUTS[machine, vector[1]]
        registers = (layout.word * 64).from_buffer(data)
        own_result = registers[layout.result]
        for at, value in values.items():
            registers[layout.arguments[at]] = value
        if has_ended:  # on ARM the first argument and the result share a register
            registers[layout.result] = own_result if result is None else result
        if self._ptrace(_SETREGSET, pid, 1, vector) and ctypes.get_errno() != errno.ESRCH:
            raise OSError(ctypes.get_errno(), "ptrace cannot set registers")
