"""Follows the system calls of a template while it imports, and kills it before one that is not allowed.

Imports may read the installation, write bytecode, and look for files that do not exist. The tracer stops at
every call, since the template's forks could not get rid of a seccomp filter. Nine in ten calls only find and
read installed modules, and for those the template has it pause. Source: ptrace(2).
"""

# ruff: noqa: PTH119, PTH120 - pathlib would cost more than the stops
from __future__ import annotations

import contextlib
import ctypes
import os
import signal
import socket
import struct
import sys
from collections.abc import Iterator
from importlib.machinery import FileFinder, SourceFileLoader
from importlib.util import cache_from_source
from typing import Any, Final, NoReturn, final

from swarm.exec.isolation import priority
from swarm.exec.isolation.freezing import signal_thread
from swarm.exec.isolation.usage import is_ending
from swarm.exec.runtime.templates.registry import Status
from swarm.workspace import opens
from swarm.workspace.tracer_process import fork_server, receive, send
from swarm.workspace.tracing.system_calls import harmless
from swarm.workspace.tracing.termux import SEMAPHORES

PROJECT: Final = "/dev/null/project"
"""Stands for the project's folders in a template's `sys.path`."""
ENTROPY, DIRECTORY, SCAN = signal.SIGVTALRM, signal.SIGXCPU, signal.SIGIO
"""Tell the template that it has asked for random bytes or its process id, or for its current directory,
or has looked at `PROJECT`. Only it can see who has done so."""

_END, _PAUSE = "/dev/null/end", "/dev/null/pause"
_OF_THE_KERNEL: Final = ("/proc/", "/sys/")
_WRITABLE: Final = ("/dev/null", "/dev/shm/sem.", SEMAPHORES)  # noqa: S108 - joblib tries out a semaphore
_PROBES: Final = ("ldconfig", "lscpu", "uname")
"""Programs that only describe the machine."""
_NOT_INHERITED: Final = ("alarm", "setitimer", "timer_create", "umask", "fchdir", "setsid", "setpgid")
"""Calls that are harmless for a task, but whose effect a new executor would lack."""
_LIMIT_S: Final = 900
_CONT, _DETACH, _SYSCALL = 7, 17, 24
_SEIZE, _INTERRUPT, _LISTEN, _GET_SYSCALL_INFO = 0x4206, 0x4207, 0x4208, 0x420E
_OPTIONS: Final = 0x1 | 0x2 | 0x4 | 0x8 | 0x10
"""TRACESYSGOOD, TRACEFORK, TRACEVFORK, TRACECLONE and TRACEEXEC."""
_AT_CALL, _EVENT_STOP, _ALL_THREADS, _FOR_HASHES = signal.SIGTRAP | 0x80, 128, 0x40000000, 4
_ENTRY: Final = 1
_INFO: Final = struct.Struct("=B3xI8xQQ6Q")


@contextlib.contextmanager
def traced(roots: tuple[str, ...], status: Status, used: set[str], absent: set[str]) -> Iterator[None]:
    """Trace a block; raises OSError or EOFError if that fails.

    Args:
        roots: the folders of the installation, each with a final slash.
        status: gets the reason if this process is killed.
        used, absent: get the paths that the block has used in those folders, and has missed elsewhere.
    """
    opens.check_support()
    # Whatever has started the node may have blocked one, as `perf` does.
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGWINCH, ENTROPY, DIRECTORY, SCAN])
    line, theirs = socket.socketpair()
    with line:
        pid = fork_server(_Tracer(roots, status).serve, theirs)
        opens.allow_tracer(pid)
        send(line, None)
        receive(line)
        with (
            _pausing(FileFinder, "find_spec", roots, used),
            _pausing(SourceFileLoader, "get_code", roots, used),
        ):
            yield
        os.access(_END, os.F_OK)
        inside, outside = receive(line)
    os.waitpid(pid, 0)
    used.update(inside)
    absent.update(outside)


@contextlib.contextmanager
def _pausing(kind: type, name: str, roots: tuple[str, ...], used: set[str]) -> Iterator[None]:
    """Have a method of the import system run untraced where the `path` of its object is installed."""
    method = getattr(kind, name)

    def untraced(self: Any, *arguments: object, **keywords: object) -> object:
        if not f"{self.path}/".startswith(roots):
            return method(self, *arguments, **keywords)
        used.add(str(self.path))
        os.access(f"{_PAUSE}{self.path}", os.F_OK)
        try:
            return method(self, *arguments, **keywords)
        finally:
            signal.raise_signal(signal.SIGWINCH)  # which only the tracer notices

    setattr(kind, name, untraced)
    yield
    setattr(kind, name, method)


def _compile(path: str) -> None:
    """Write a module's missing bytecode. In the template, the compiler's garbage would stay for good."""
    if path.endswith(".py") and not (sys.dont_write_bytecode or os.path.lexists(cache_from_source(path))):
        with contextlib.suppress(Exception):  # the import reports it
            if os.access(os.path.dirname(path), os.W_OK):
                SourceFileLoader("", path).get_code("")


@final
class _Tracer:
    def __init__(self, roots: tuple[str, ...], status: Status) -> None:
        self._roots, self._status, self._template = roots, status, os.getpid()
        self._used, self._absent, self._probes = set[str](), set[str](), set[int]()
        self._passed, self._next = set[int](), _SYSCALL
        self._ptrace = ctypes.PyDLL(None).ptrace
        self._ptrace.argtypes = (ctypes.c_int, ctypes.c_int, ctypes.c_void_p, ctypes.c_void_p)

    def serve(self, line: socket.socket) -> None:
        priority.die_with_parent()
        signal.signal(signal.SIGALRM, lambda *_: self._refuse("its import does not end"))
        signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGALRM])
        signal.alarm(_LIMIT_S)
        receive(line)
        if self._ptrace(_SEIZE, self._template, 0, _OPTIONS) or self._ptrace(
            _INTERRUPT, self._template, 0, 0
        ):
            self._refuse("ptrace is refused")
        send(line, None)
        try:
            self._follow()
        except OSError as error:
            self._refuse(f"it cannot be traced: {error}")
        send(line, (self._used, self._absent))

    def _follow(self) -> None:
        info = ctypes.create_string_buffer(_INFO.size)
        while self._next != _DETACH:
            pid, status = os.waitpid(-1, _ALL_THREADS)
            event, number, self._next = status >> 16, status >> 8 & 0xFF, _SYSCALL
            if event == _EVENT_STOP and number != signal.SIGTRAP:  # it stays stopped until SIGCONT
                self._next = _LISTEN
            elif number == _AT_CALL and pid not in self._probes:
                if self._ptrace(_GET_SYSCALL_INFO, pid, _INFO.size, info) > 0:
                    step, machine, _, call, *arguments = _INFO.unpack(info)
                    if step == _ENTRY and call not in self._passed:
                        self._judge(pid, machine, call, arguments)
                elif not is_ending(pid):
                    self._refuse("ptrace does not show system calls")
            self._ptrace(self._next, pid, 0, 0 if event or number == _AT_CALL else number)

    def _judge(self, pid: int, machine: int, number: int, arguments: list[int]) -> None:
        call = opens.call_of(machine, number)
        name = harmless(machine)[number] if call is None else call.name
        if call is not None and call.path >= 0:
            address = arguments[call.path]  # Rust tries out `statx` without one
            path = os.fsdecode(opens.given_path(pid, machine, call, arguments)) if address else ""
            if path == _END:
                self._next = _DETACH
            elif path.startswith(_PAUSE):
                self._next = _CONT
                _compile(path.removeprefix(_PAUSE))
            elif not opens.only_reads(call, arguments):
                self._judge_effect(pid, path, call.action)
            elif path and path not in self._used:
                self._judge_read(path, call.action, opens.starts_at_cwd(call, arguments))
        elif call is not None and name in ("socket", "bind"):  # urllib3 tries out IPv6
            request = opens.Request(pid, machine, 0, call, arguments, b"")
            if request.reaches_network() or request.new_socket() or request.makes_local_datagram_socket():
                self._refuse("it uses the network")
        else:
            self._judge_other(name, number, None if call is None else call.action, arguments)

    def _judge_other(self, name: str, number: int, action: int | None, arguments: list[int]) -> None:
        if name in ("write", "writev"):
            if arguments[0] in (1, 2):
                self._refuse("it prints")
        elif name == "getrandom":
            if not arguments[2] & _FOR_HASHES:
                self._tell(ENTROPY)
        elif name == "getpid":  # for a seed, or a name that is meant to be unique
            self._tell(ENTROPY)
        elif action == opens.WHERE:
            self._tell(DIRECTORY)
        elif name in _NOT_INHERITED or not (action in (None, opens.LIST) or name in ("fcntl", "clone")):
            self._refuse(f"it uses the system call {name or number}")
        else:
            self._passed.add(number)

    def _judge_effect(self, pid: int, path: str, action: int) -> None:
        is_bytecode = path.startswith(self._roots) and "/__pycache__" in path
        if action == opens.RUN and pid != self._template and os.path.basename(path) in _PROBES:
            self._probes.add(pid)
        elif not (is_bytecode or path.startswith(_WRITABLE)):
            self._refuse(f"it {'starts' if action == opens.RUN else 'changes'} {path}")

    def _judge_read(self, given: str, action: int, starts_at_cwd: bool) -> None:
        path = os.path.normpath(given)
        if f"{path}/".startswith(self._roots):
            if not path.endswith(".pyc") or "/__pycache__/" not in path:
                self._used.add(path)
        elif path in (PROJECT, "/dev/random", "/dev/urandom"):
            self._tell(SCAN if path == PROJECT else ENTROPY)
        elif "/" not in given and action == opens.LOOK and starts_at_cwd and not os.path.lexists(path):
            self._absent.add(path)  # SciPy tests such a name; each fork does so again in its own folder
        elif path[0] != "/" or path.startswith(PROJECT):
            self._refuse(f"it looks for {given} in the project")
        elif not f"{path}/".startswith((*_OF_THE_KERNEL, *_WRITABLE)):
            if not os.path.lexists(path):
                self._absent.add(path)
            elif action == opens.OPEN or not any(
                [one.startswith(f"{path.rstrip('/')}/") for one in self._roots]
            ):
                self._refuse(f"it uses {path}")

    def _tell(self, number: signal.Signals) -> None:
        signal_thread(self._template, self._template, number)

    def _refuse(self, reason: str) -> NoReturn:
        self._status.explain(reason)
        os.killpg(0, signal.SIGKILL)
        os._exit(1)
