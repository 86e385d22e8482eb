"""Turns the events of a `Tracer` into a `Trace`: which programs ran, how they ended, and what was refused.

A program is *tried* if `execve` fails. Shells instead search with `stat`, for ``command -v`` too. So a shell
whose search will fail is followed call by call for a moment, and has tried the program if it complains.

Termux preloads an `execve` (termux-exec-package, `ExecIntercept.c`) that first tests the program with
`access`, and reads its header. It makes no further call for a missing one. For a script it starts the
interpreter, and in some editions it starts every program through Android's loader.
"""

from __future__ import annotations

import contextlib
import errno
import os
import re
import shutil
import sys
import threading
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final, final

from swarm.workspace.observer import absolute
from swarm.workspace.opens import LOOK, NETWORK, OPEN, RUN, UNKNOWN, Request
from swarm.workspace.tracing import termux
from swarm.workspace.tracing.builds import build_of, head_of, interpreter_of
from swarm.workspace.tracing.trace import HARD_LINKS, Child, Missing, Program, Trace

IMPORT_MARKS: Final = ("/dev/null/importing", "/dev/null/imported")
"""A thread tests these paths before and after it imports a package."""
_SHELLS: Final = ("sh", "ash", "bash", "busybox", "dash", "ksh", "ksh93", "mksh", "zsh")
_DENIALS: Final = (errno.EACCES, errno.EPERM, errno.EROFS)
_UNUSABLE: Final = (errno.ENOENT, errno.ENOTDIR, errno.EACCES, errno.ENOEXEC, errno.ELOOP)
"""Why `execve` fails at a path without a program for this machine. After other errors, it is there."""
_STATUS: Final = re.compile(rb"\nState:\t(\w).*\nTgid:\t(\d+).*\nPPid:\t(\d+)", re.DOTALL)
_SERVANTS: Final = re.compile(rb"\.(?:resource_tracker|forkserver) import main|\.popen_loky_posix\0")
_STEPS_MAX: Final = 400
"""Stops from a shell's search to its complaint. bash forks and loads translations in about a hundred."""
_END_TIMEOUT_S: Final = 10.0
_FACTS_MAX: Final = 10_000


@dataclass(slots=True, eq=False)
class _Process:
    """A traced process.

    Attributes:
        starter: the file that its parent ran, "" if that is the executor.
        executable: the last name of the file that it runs, which for a script is the interpreter.
        may_stay: whether it was started to serve later work too.
        has_run: whether it has started a program, and is not just a copy of its parent.
        has_missed: whether it has tried a program that does not exist.
        sought, steps: the missing program that it has last looked for, and how long it is still followed.
        failed: the paths of one program at which `execve` has failed.
        found, lacked: on Termux, the program that it has just tested, and those that have failed the test.
    """

    pid: int
    program: Program
    executable: str
    starter: str = ""
    is_probe: bool = False
    sought: str = ""
    steps: int = 0
    may_stay: bool = False
    has_run: bool = False
    has_missed: bool = False
    failed: list[str] = field(default_factory=list)
    found: str = ""
    lacked: list[str] = field(default_factory=list)

    def as_child(self, status: int | None) -> Child:
        """Return its entry in a trace."""
        is_worker = self.starter == self.executable and self.executable.startswith("python")
        return Child(self.program, status, is_worker)


@final
class Recorder:
    """Lives as long as its tracer, and records from :meth:`begin` to :meth:`end`.

    Attributes:
        lock: must be held for the methods that take events.
    """

    def __init__(self) -> None:
        self.lock: Final = threading.Condition()
        self._executor = _Process(os.getppid(), Program("python", sys.executable, sys.version), "")
        self._threads: dict[int, _Process] = {}
        self._importing: set[int] = set()
        self._calls: dict[int, tuple[Request, str]] = {}  # whose results matter, and the program of a `RUN`
        self.begin("/", "/", [], False)
        self._is_on = False

    def begin(self, home: str, folder: str, search_path: list[str], is_command: bool) -> None:
        """Begin a record.

        Args:
            home, folder: the executor's scratch folder, and the work's current one; without links.
            search_path: the folders of its PATH.
            is_command: whether the executor only starts the work, so that its own calls do not count.
        """
        with self.lock:
            self._home, self._folder, self._is_command = f"{home}/", folder, is_command
            self._search_path = list(map(os.path.normpath, search_path))
            self._is_on = self._is_complete = True
            self._was_tried: dict[str, bool] = {}  # by missing program
            self._is_absent: dict[str, bool] = {}
            self._running: dict[int, _Process] = {}
            self._programs: dict[Program, None] = {}
            self._children: dict[Child, None] = {}
            self._denied: dict[str, None] = {}
            self._unknown: dict[str, None] = {}
            self._probes: dict[str, None] = {}

    def keep_children(self) -> None:
        """Let the processes that run now outlive the work."""
        with self.lock:
            for process in self._running.values():
                process.may_stay = True

    def end(self, is_writing: Callable[[int], bool] = bool) -> Trace:
        """Return the record without paths, given whether a process has a file of the work open to write."""
        with self.lock:
            # A parent hears of its child's end a moment before the tracer's thread has recorded it.
            is_settled = self.lock.wait_for(lambda: all(map(_is_alive, self._running)), _END_TIMEOUT_S)
            for process in self._running.values():
                self._note_failed_start(process)
                if not (process.may_stay or _serves_python(process)) or is_writing(process.pid):
                    self._children[process.as_child(None)] = None
            self._is_on = False
            return Trace(
                self._is_complete and is_settled,
                programs=tuple(self._programs),
                children=tuple(self._children),
                missing=tuple(map(Missing, self._was_tried, self._was_tried.values())),
                denied=tuple(self._denied),
                unknown_calls=tuple(self._unknown),
                probes=tuple(self._probes),
            )

    def is_probing(self, thread: int) -> bool:
        """Return whether a thread imports a package, or was started by one that did."""
        return thread in self._importing or self._threads.get(thread, self._executor).is_probe

    def is_of_executor(self, thread: int) -> bool:
        """Return whether a thread is one of the tracer's parent."""
        return self._threads.get(thread, self._executor) is self._executor

    def follows(self, thread: int) -> bool:
        """Return whether a thread is to stop when it next enters or leaves a system call."""
        return thread in self._calls or self._threads.get(thread, self._executor).steps > 0

    # Events

    def on_thread(self, thread: int) -> None:
        """Take a new thread or process. It and its parent both report it, in any order."""
        if thread in self._threads or not (status := _status_of(thread)) or status[0] in b"ZX":
            return
        _, pid, parent_pid = status
        if pid != thread or pid == self._executor.pid:
            self._threads[thread] = self._threads.get(pid, self._executor)
            return
        parent = self._threads.get(parent_pid, self._executor)
        is_probe = parent.is_probe or any([_has_forked(parent_pid, one, pid) for one in self._importing])
        starter = parent.executable if self._is_command else ""
        process = _Process(
            pid, parent.program, parent.executable, starter, is_probe, parent.sought, parent.steps
        )
        self._threads[pid] = process
        if self._is_on and not is_probe:
            self._running[pid] = process

    def on_call(self, request: Request) -> None:
        """Take a call that has been answered, and is about to go on."""
        thread, action = request.pid, request.action
        if request.given in IMPORT_MARKS:
            (self._importing.add if request.given == IMPORT_MARKS[0] else self._importing.discard)(thread)
        elif not self._is_on or (self._is_command and self.is_of_executor(thread)):
            return
        elif action == UNKNOWN:
            self._add(self._unknown, request.name, thread)
        elif termux.IS_TERMUX and request.name == "link":
            self._add(self._denied, HARD_LINKS, thread)
        elif action == LOOK:
            self._note_look(request)
            self._note_test(request)
        elif action == RUN:
            self._calls[thread] = (request, self._program_of(request))
        elif action == NETWORK or request.is_change or (action == OPEN and not self._can_read(request)):
            self._calls[thread] = (request, "")
        if action == OPEN and (found := self._threads.get(thread, self._executor).found):
            if found == _path_of(request) and b"\0" not in head_of(found) and not interpreter_of(found):
                self._note_program(thread, found)  # as after ENOEXEC

    def on_result(self, thread: int, result: int) -> None:
        """Take the result of a followed thread's call, which is minus the errno for a failure."""
        request, program = self._calls.pop(thread, (None, ""))
        if request is None or result >= 0:
            return
        if request.action != RUN:
            if -result in _DENIALS:
                name = "the network" if request.action == NETWORK else self._shown(_path_of(request))
                self._add(self._denied, name.removeprefix("./"), thread)
        elif -result == errno.ENOEXEC and b"\0" not in head_of(program):  # then a shell runs it as a script
            self._note_program(thread, program)
        elif -result not in _UNUSABLE:
            self._note_refused_start(thread, program, -result)
        elif process := self._running.get(self._threads.get(thread, self._executor).pid):
            self._add_failed(process, program)
        elif self.is_probing(thread):
            self._add(self._probes, os.path.basename(program), thread)

    def on_step(self, thread: int, complaint: bytes) -> None:
        """Take that a followed thread enters a call, and what that writes to standard error."""
        process = self._threads.get(thread, self._executor)
        process.steps -= 2
        name = os.fsencode(os.path.basename(process.sought))
        if name and (name + b": " in complaint or complaint.rstrip().endswith(b": " + name)):
            self._was_tried[process.sought] = True
            process.sought, process.steps, process.has_missed = "", 0, True

    def on_program(self, pid: int, thread: int) -> None:
        """Take that the `execve` of a thread has succeeded, which makes it the only one of its process."""
        _, path = self._calls.pop(thread, (None, ""))
        self._calls.pop(pid, None)
        self._importing -= {pid, thread}
        if thread != pid:
            self._threads.pop(thread, None)
        if (process := self._threads.get(pid)) is None or not self._is_on:
            return
        executable = path
        with contextlib.suppress(OSError):
            executable = _executable_of(pid)
        program = self._note_program(pid, path or executable)
        if build_of(executable) != program.build:
            self._note_program(pid, executable)
        self._note_lacked(process)
        if process.failed and os.path.basename(process.failed[0]) == program.name:  # further along PATH
            process.failed.clear()
        self._note_failed_start(process)
        if process.sought == program.name and not self._was_tried.get(program.name, True):
            del self._was_tried[program.name]  # the search has succeeded in another folder
        process.program, process.executable = program, os.path.basename(executable)
        process.has_run, process.sought, process.steps = True, "", 0

    def on_end(self, thread: int, status: int) -> None:
        """Take the end of a thread, with a status as `subprocess` has it."""
        self._calls.pop(thread, None)
        self._importing.discard(thread)
        process = self._threads.pop(thread, None)
        if (
            process
            and self._is_on
            and (thread in self._running or (process.may_stay and process.pid == thread))
        ):
            if status:  # else it has only looked
                self._note_lacked(process)
            self._note_failed_start(process)
            # A copy that was to become a missing program adds nothing to that miss.
            if process.has_run or not (process.has_missed and status in (127, 255)):
                self._children[process.as_child(status)] = None
        self._running.pop(thread, None)
        self.lock.notify_all()

    def _can_read(self, request: Request) -> bool:
        """Return whether a read will surely be allowed, which saves a stop. `access` ignores a sandbox."""
        is_own = request.used.startswith(self._home) or not request.used.startswith(("/", ".."))
        return is_own and os.access(request.path, os.R_OK)

    def absent_program(self, request: Request) -> str:
        """Return the program that a call seeks in the search path if no folder has it, else ""."""
        folder, _, name = request.used.rpartition("/")
        if name in ("", "pyvenv.cfg") or folder.rstrip("/") not in self._search_path or folder[0] != "/":
            return ""
        if os.path.isdir(request.path) or os.access(request.path, os.X_OK):
            return ""
        if name not in self._is_absent:
            self._is_absent[name] = not shutil.which(name, path=os.pathsep.join(self._search_path))
        return name if self._is_absent[name] else ""

    def _note_look(self, request: Request) -> None:
        name = self.absent_program(request)
        if name and self.is_probing(request.pid):
            self._add(self._probes, name, request.pid)
        elif name:
            self._was_tried.setdefault(name, False)
            process = self._threads.get(request.pid, self._executor)
            process.sought, process.steps = name, _STEPS_MAX * (process.executable in _SHELLS)

    def _note_test(self, request: Request) -> None:
        """Take a call with which Termux may begin to start a program."""
        process = self._threads.get(request.pid, self._executor)
        if not (termux.IS_TERMUX and request.tests_program) or process is self._executor:
            return
        path = _path_of(request)
        name, process.found = os.path.basename(path), path * os.access(request.path, os.X_OK)
        if process.found:  # further along PATH
            process.lacked = [one for one in process.lacked if os.path.basename(one) != name]
            process.steps *= os.path.basename(process.sought) != name
        elif process.pid not in self._running:
            return
        elif process.executable in _SHELLS:  # ``[ -x`` may be this call too
            is_search = os.path.dirname(path) in self._search_path
            process.sought, process.steps = name if is_search else self._name_of([path]), _STEPS_MAX
        elif len(process.lacked) < _FACTS_MAX:
            process.lacked.append(path)

    def _note_lacked(self, process: _Process) -> None:
        while process.lacked:
            self._add_failed(process, process.lacked.pop(0))

    def _program_of(self, request: Request) -> str:
        """Return the program that a `RUN` call is meant to start."""
        process = self._threads.get(request.pid, self._executor)
        found, process.found = process.found, ""
        is_given = found and os.path.basename(found) in map(os.path.basename, request.program_arguments()[:3])
        return found if is_given else _path_of(request)

    def _note_program(self, thread: int, path: str) -> Program:
        place = os.path.relpath(path, self._folder) if path.startswith(self._home) else path
        program = Program(os.path.basename(path), place, build_of(path))
        if self.is_probing(thread):
            self._add(self._probes, program.name, thread)
        else:
            self._programs[program] = None
        return program

    def _add_failed(self, process: _Process, path: str) -> None:
        """Take a path at which a process could not start a program."""
        if process.failed and os.path.basename(process.failed[0]) != os.path.basename(path):
            self._note_failed_start(process)
        process.failed.append(path)

    def _note_refused_start(self, thread: int, path: str, error: int) -> None:
        """Take that a program was found, and could not be started."""
        process = self._threads.get(thread, self._executor)
        if process.failed and os.path.basename(process.failed[0]) == os.path.basename(path):
            process.failed.clear()  # further along PATH
        process.has_missed = True  # so the end of a copy that was to become the program tells nothing more
        if error != errno.E2BIG:  # too many arguments are refused everywhere; GNU parallel tries out how many
            self._add(self._denied, self._shown(path), thread)

    def _note_failed_start(self, process: _Process) -> None:
        paths, process.failed = process.failed, []
        if not paths:
            return
        name, existing = self._name_of(paths), next(filter(os.path.isfile, paths), "")
        if not existing and "/" not in name and shutil.which(name, path=os.pathsep.join(self._search_path)):
            return  # the process was killed while it searched, or has a PATH of its own, as it would at home
        if existing and (interpreter := interpreter_of(existing)) and not os.path.exists(interpreter):
            name = interpreter if "/" in name else name
        process.has_missed |= not existing
        self._was_tried[name] = True

    def _name_of(self, paths: list[str]) -> str:
        """Return by which name the client would find a program that was sought at some paths."""
        folder, name = os.path.split(paths[0])
        is_search = len(paths) > 1 or [folder] == self._search_path or folder == termux.PROGRAMS
        return name if is_search else self._shown(paths[0])

    def _shown(self, path: str) -> str:
        """Return a path as the client would write it."""
        if path.startswith(self._home):
            return f"./{os.path.relpath(path, self._folder)}"
        home = os.path.expanduser("~/")
        return f"~/{path[len(home) :]}" if home != "/" and path.startswith(home) else path

    def _add(self, facts: dict[str, None], subject: str, thread: int) -> None:
        facts = self._probes if self.is_probing(thread) else facts
        if len(facts) < _FACTS_MAX:
            facts[subject] = None
        else:
            self._is_complete = False


def _path_of(request: Request) -> str:
    try:
        return absolute(request.used, request.path) if request.given else os.path.realpath(request.path)
    except OSError:  # the caller has died
        return request.given


def _executable_of(pid: int) -> str:
    """Return the file that a process runs, which Android's loader may have been given; raises OSError."""
    path = os.readlink(f"/proc/{pid}/exe")
    if termux.IS_TERMUX and os.path.basename(path) in ("linker", "linker64"):
        with open(f"/proc/{pid}/cmdline", "rb") as file:
            return os.path.realpath(os.fsdecode(file.read().partition(b"\0")[2].partition(b"\0")[0]))
    return path


def _status_of(thread: int) -> tuple[bytes, int, int] | None:
    """Return the state, process and parent of a thread, None if it is gone."""
    with contextlib.suppress(OSError), open(f"/proc/{thread}/status", "rb", buffering=0) as file:
        if found := _STATUS.search(file.read(512)):
            return found[1], int(found[2]), int(found[3])
    return None


def _is_alive(pid: int) -> bool:
    with contextlib.suppress(OSError):
        if status := _status_of(pid):  # the first thread may end before the others
            return status[0] not in b"ZX" or len(os.listdir(f"/proc/{pid}/task")) > 1
    return False


def _serves_python(process: _Process) -> bool:
    """Return whether `multiprocessing` or loky keeps a process for its next use."""
    with contextlib.suppress(OSError), open(f"/proc/{process.pid}/cmdline", "rb") as file:
        return process.has_run and bool(_SERVANTS.search(file.read()))
    return False


def _has_forked(pid: int, thread: int, child: int) -> bool:
    try:
        with open(f"/proc/{pid}/task/{thread}/children", "rb") as file:
            return b"%d" % child in file.read().split()
    except OSError:  # some kernels lack that file
        return os.path.exists(f"/proc/{pid}/task/{thread}")
