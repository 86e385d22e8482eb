"""The fork server: a small process, started for the first task, that makes executors by forking itself.

A daemon full of threads, sockets and buffers is never forked. The fork server inherits nothing but one
socket; through it the node asks for executors (their descriptors ride along) and for their death, and is
told of every end. The server is the parent of all executors, so it alone kills and reaps them: a process
number can never be mistaken. Each executor leads a process group, killed as a whole, and what escaped its
group is adopted and killed as well where the system allows it.

When the socket closes, the node has ended, in whatever way: every executor and everything it started is
killed, and the server ends. The node also closes it when there has been no executor for a while.

It is also the parent of the templates, whose forks replace executors (`swarm.exec.runtime.templates`).
Isolated nodes have none: each executor has a sandbox of its own, outside which no package may run.

On macOS a fork executes a new interpreter before it becomes an executor. Apple's frameworks, which tasks
reach through name lookups, proxy settings, Accelerate and Metal, may crash in a fork that has not done so.

Frames as in `swarm.exec.ipc.server_frames`.
"""

from __future__ import annotations

import contextlib
import gc
import importlib
import os
import select
import signal
import socket
import sys
import time
from collections import deque
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final, NoReturn

from swarm.exec.ipc.server_frames import (
    DESCRIPTOR_COUNT,
    ENDED,
    FREEZE,
    HOLD,
    KILL,
    PREPARE,
    REPLACED,
    SPAWN,
    TEMPLATES,
    TERMINATE,
    THROTTLE,
)
from swarm.exec.ipc.variables import PRIORITY_VARIABLE
from swarm.exec.ipc.withdrawal import START
from swarm.exec.isolation import priority
from swarm.exec.isolation.freezing import Freezer, signal_trees
from swarm.exec.isolation.killing import kill_children
from swarm.exec.isolation.limits import ISOLATED, VARIABLE, Fence, Limits
from swarm.exec.isolation.scratch_removal import remove_path
from swarm.exec.isolation.usage import is_ending
from swarm.exec.runtime.external_executors import keep_commands
from swarm.exec.runtime.preload import preload_if_wanted
from swarm.exec.runtime.programs.scripts import keep_node_home
from swarm.exec.runtime.runner import run_executor
from swarm.exec.runtime.templates.handover import handover
from swarm.exec.runtime.templates.messages import Place, Request, Settings, receive, send, socket_pair
from swarm.exec.runtime.templates.registry import Registry, Status
from swarm.exec.runtime.this_task import keep_guest_home
from swarm.serialization import serialize
from swarm.wire.executor_frames import ExecutorFrameReader, pack_executor_frame

_DESCRIPTORS_MAX: Final = 64
_FAREWELL_S: Final = 5.0
_EXECUTOR: Final = "from swarm.exec.runtime.forkserver import executor_main; executor_main(*{!a})"


class ForkServer:
    """Serves one node.

    Args:
        control: stream socket to the node.
        wakeup: where signals make themselves felt, readable when a child ended.
        alarm: its other end.
        fence: what tasks may use.
        environment: of executors that start a new interpreter.
    """

    def __init__(
        self,
        control: socket.socket,
        wakeup: socket.socket,
        alarm: socket.socket,
        fence: Fence,
        environment: dict[str, str],
    ) -> None:
        self._control = control
        self._wakeup = wakeup
        self._alarm = alarm
        self._fence = fence
        self._environment = environment
        self._executors: dict[int, int] = {}
        """generation by process id"""
        self._killed: dict[int, str] = {}
        """why, if the node gives no reason of its own, by process id"""
        self._descriptors: deque[int] = deque()
        self._is_prepared = self._is_session_low = False
        self._is_dedicated = os.environ.get(PRIORITY_VARIABLE) == "normal"
        self._freezer = Freezer(lambda: [*self._executors, *self._templates.pids()])
        self._pid, self._templates, self._told = os.getpid(), Registry(self._start_template), list[int]()
        has_templates = sys.platform == "linux" and fence.limits.sandbox != ISOLATED
        self._lines = list(socket_pair()) if has_templates else []
        """where it hears its descendants, and where they speak"""

    def serve(self) -> None:
        """Work until the node ends, then kill everything."""
        reader = ExecutorFrameReader()
        while True:
            heard = [self._control, self._wakeup, *self._lines[:1]]
            ready, _, _ = select.select(heard, [], [], self._freezer.wait_s())
            if self._wakeup in ready:
                self._wakeup.recv(4096)
                self._reap()
            if self._control in ready:
                data = self._receive()
                if not data:
                    break
                for frame in reader.feed(data):
                    self._obey(*frame)
            if self._lines and self._lines[0] in ready:
                self._hear_descendant()
            if self._told != (templates := sorted(self._templates.pids())):
                self._told = templates
                self._tell([TEMPLATES, templates])
            self._freezer.turn()
        self._kill_all()

    def _receive(self) -> bytes:
        """Return what the node has sent, b"" at its end; keep the descriptors that came along."""
        try:
            data, descriptors, _, _ = socket.recv_fds(self._control, 65536, _DESCRIPTORS_MAX)
        except OSError:
            return b""
        for descriptor in descriptors:
            os.set_inheritable(descriptor, False)
        self._descriptors.extend(descriptors)
        return data

    def _obey(self, kind: object, *fields: Any) -> None:
        if kind == SPAWN:
            self._spawn(Place(*fields))
        elif kind == TEMPLATES:
            self._end_templates(*fields)
        elif kind == PREPARE:
            self._prepare(*fields)
            self._tell([PREPARE])
        elif kind == FREEZE:
            self._freezer.freeze(*fields)
        elif kind == THROTTLE:
            self._freezer.limit(*fields)
        else:
            wanted, *rest = fields
            for pid, generation in self._executors.items():
                if generation == wanted:
                    self._obey_for(pid, kind, *rest)

    def _end_templates(self, pids: list[int]) -> None:
        for pid in pids:
            self._templates.end(pid)

    def _obey_for(self, pid: int, kind: object, is_held: bool = False) -> None:
        if kind == KILL:
            if not is_ending(pid):
                self._killed[pid] = "killed, because it closed its connection to the node"
            _kill_group(pid)
        elif kind == HOLD:
            self._freezer.hold(pid, is_held)
        elif kind == TERMINATE:
            self._freezer.hold(pid, False)
            signal_trees([pid], signal.SIGCONT, pid)
            with contextlib.suppress(OSError):
                os.kill(pid, signal.SIGTERM)

    def _hear_descendant(self) -> None:
        message, descriptors = receive(self._lines[0])
        if not descriptors:
            return
        self._descriptors.append(descriptors[0])  # so that a new template closes it
        with socket.socket(fileno=descriptors[0]) as line:
            if isinstance(message, Request):
                self._templates.serve(message, line)
            else:
                send(line, self._replace(*message))
        self._descriptors.pop()

    def _replace(self, generation: int, successor: int) -> bool:
        """Kill an executor in favour of a template's fork; False if either is ending anyway."""
        pid = next((pid for pid, one in self._executors.items() if one == generation), 0)
        if not pid or pid in self._killed or is_ending(pid) or is_ending(successor):
            return False
        self._executors[successor] = self._executors.pop(pid)
        self._tell([REPLACED, generation, successor])
        _kill_group(pid)
        return True

    def _spawn(self, place: Place) -> None:
        descriptors = [self._descriptors.popleft() for _ in range(DESCRIPTOR_COUNT)]
        self._tell([SPAWN])
        self._prepare()
        place = place._replace(is_own=place.is_own and not self._is_dedicated)
        try:
            pid = self._fork(place.is_own, partial(self._be_executor, place, descriptors))
            self._executors[pid] = place.generation
        except OSError as error:
            self._tell([ENDED, place.generation, 0, f"could not be started: {error}"])
        for descriptor in descriptors:
            os.close(descriptor)

    def _start_template(self, settings: Settings, requests: socket.socket) -> tuple[int, Status]:
        status = Status()
        return self._fork(settings.is_own, partial(self._be_template, settings, requests, status)), status

    def _prepare(self, modules: Sequence[str] = ()) -> None:
        """Load what nearly every executor needs, once, so that they share its memory."""
        if self._is_prepared:
            return
        self._is_prepared = True
        serialize.prepare()
        for name in modules:
            importlib.import_module(name)
        gc.collect()
        gc.freeze()

    def _fork(self, is_own: bool, work: Callable[[], None]) -> int:
        """Return the id of a child that does some work and then ends; raises OSError."""
        preload_if_wanted()
        if not (is_own or self._is_dedicated or self._is_session_low):  # no sooner: it slows this process too
            self._is_session_low = priority.lower_session_priority()
        if pid := os.fork():
            if not is_own:  # the leader of a group cannot begin a session
                with contextlib.suppress(OSError):
                    os.setpgid(pid, pid)
            return pid
        code = 1
        try:
            signal.set_wakeup_fd(-1)
            signal.signal(signal.SIGINT, signal.default_int_handler)
            for number in (signal.SIGCHLD, signal.SIGTERM, signal.SIGHUP):
                signal.signal(number, signal.SIG_DFL)
            self._set_priority(is_own)
            for own in (self._control, self._wakeup, self._alarm, *self._lines[:1]):
                own.close()
            self._templates.close()
            for descriptor in self._descriptors:
                os.close(descriptor)
            self._die_with_server()
            gc.enable()
            work()
            code = 0
        except BaseException:
            sys.excepthook(*sys.exc_info())
        finally:
            os._exit(code)

    def _die_with_server(self) -> None:
        priority.die_with_parent()
        if os.getppid() != self._pid:  # it has ended already
            os._exit(0)

    def _be_template(self, settings: Settings, requests: socket.socket, status: Status) -> None:
        from swarm.exec.runtime.templates.executor_template import ExecutorTemplate  # most servers start none

        leave_group = partial(self._set_priority, settings.is_own)
        # A fork must not free it, which would write to pages all over the modules.
        template = ExecutorTemplate(settings, requests, status, self._lines[1], leave_group)
        if given := template.serve():
            self._die_with_server()
            self._lines.clear()
            for path in Path(given[0].home).glob("*"):  # what the predecessor has left
                if path.name != START:  # by which the node may have taken the task back
                    remove_path(path)
            self._be_executor(*given)

    def _be_executor(self, place: Place, descriptors: list[int]) -> None:
        if place.group:
            with contextlib.suppress(OSError):  # then the watchdog does alone
                Path(place.group, "cgroup.procs").write_text("0", encoding="ascii")
        if sys.platform == "darwin":
            self._execute(descriptors, place.executor, place.store, place.home)
        if self._lines:
            handover.open(self._lines[1], place, descriptors)
        run_executor(descriptors, place.executor, place.store, place.home, self._fence)

    def _set_priority(self, is_own: bool) -> None:
        """Give a new executor its process group and its priority."""
        if is_own:
            os.setsid()  # the server's session may have the lowest weight
            priority.yield_memory()
            return
        with contextlib.suppress(OSError):
            os.setpgid(0, 0)
        if not self._is_dedicated:
            priority.lower_priority()

    def _execute(self, descriptors: list[int], executor: int, store: str, home: str) -> NoReturn:
        for descriptor in descriptors:
            os.set_inheritable(descriptor, True)
        program = _EXECUTOR.format((descriptors, executor, store, home))
        os.execve(sys.executable, [sys.executable, "-P", "-c", program], self._environment)  # noqa: S606 - no shell is wanted

    def _reap(self) -> None:
        """Tell the node of the executors that ended; kill what they left."""
        ended: list[tuple[int, int, str]] = []
        while (child := _next_ended()) is not None:
            pid, status = child
            self._templates.forget(pid)
            generation = self._executors.pop(pid, None)
            if generation is not None:
                ended.append((generation, status, self._killed.pop(pid, "")))
        if ended:
            kill_children({*self._executors, *self._templates.pids()})  # what left its group
        for generation, status, words in ended:
            self._tell([ENDED, generation, status, words])

    def _tell(self, frame: list[object]) -> None:
        with contextlib.suppress(OSError):
            self._control.sendall(pack_executor_frame(frame))

    def _kill_all(self) -> None:
        for pid in self._executors:
            _kill_group(pid)
        deadline = time.monotonic() + _FAREWELL_S
        while self._executors and time.monotonic() < deadline:
            child = _next_ended()
            if child is None:
                select.select([self._wakeup], [], [], 0.05)
            else:
                self._executors.pop(child[0], None)
        self._executors.clear()
        kill_children(())


def _next_ended() -> tuple[int, int] | None:
    """Reap one child and kill its group; (process id, wait status), or None when none has ended."""
    try:
        if hasattr(os, "waitid"):  # look before reaping, while the number cannot be anybody else's
            seen = os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
            if seen is None:
                return None
            # macOS also reports stopped children, which hide those that ended; waitpid() skips them.
            if seen.si_code in (os.CLD_EXITED, os.CLD_KILLED, os.CLD_DUMPED):
                _kill_group(seen.si_pid)
                return os.waitpid(seen.si_pid, 0)
        pid, status = os.waitpid(-1, os.WNOHANG)
    except ChildProcessError:
        return None
    if pid == 0:
        return None
    _kill_group(pid)
    return pid, status


def _kill_group(pid: int) -> None:
    with contextlib.suppress(OSError):
        os.killpg(pid, signal.SIGKILL)
    with contextlib.suppress(OSError):
        os.kill(pid, signal.SIGKILL)  # it may not lead its group yet


def main(descriptor: int) -> None:
    """Be the fork server of the node at the other end of the socket `descriptor`."""
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)  # the node decides, by closing the socket
    wakeup, alarm = socket.socketpair()
    wakeup.setblocking(False)
    alarm.setblocking(False)
    signal.signal(signal.SIGCHLD, lambda _number, _frame: None)
    signal.set_wakeup_fd(alarm.fileno(), warn_on_full_buffer=False)
    gc.disable()
    environment = dict(os.environ)
    priority.set_process_name("swarm-fork")
    priority.adopt_orphans()
    ForkServer(socket.socket(fileno=descriptor), wakeup, alarm, _take_settings(), environment).serve()


def executor_main(descriptors: list[int], executor: int, store: str, home: str) -> NoReturn:
    """Be an executor in a new interpreter; the arguments are those of `run_executor`."""
    for descriptor in descriptors:
        os.set_inheritable(descriptor, False)
    serialize.prepare()
    run_executor(descriptors, executor, store, home, _take_settings())
    os._exit(0)  # without waiting for threads that tasks have left


def _take_settings() -> Fence:
    """Take what the node tells its executors out of the environment, which tasks inherit."""
    keep_node_home()
    keep_guest_home()
    keep_commands()
    return Fence(Limits.from_text(os.environ.pop(VARIABLE, "")))
