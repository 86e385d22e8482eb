"""Starting a node in the background, and stopping it: what `swarm join`, `stop` and `leave` call.

The daemon is started as ``python -m swarm.daemon`` in a session of its own, its output in ``daemon.log`` of
its home. The invitation goes to it through a pipe (arguments and environments can be read by others), and
through another pipe comes one line of JSON when it is ready or has failed, so nobody has to poll. A third
pipe, the lifeline, is there on demand: the kernel closes our end however we end, and the daemon stops.
Standard library only.
"""

from __future__ import annotations

import contextlib
import json
import os
import select
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple, NoReturn, final

from swarm.core.errors import ConfigError, ConnectFailed, ProtocolError, SwarmError
from swarm.exec.ipc.variables import HASH_SEED_VARIABLE
from swarm.home.api_client import call_local
from swarm.home.directory import CAN_RUN_NODES, Home, other_machine, read_json_file, running_pid
from swarm.home.options import NEXT_NODE, DaemonOptions

START_TIMEOUT_S: Final = 60.0
STOP_TIMEOUT_S: Final = 40.0
"""A daemon that stops may wait 29 s for others, and syncs its results last."""
EXIT_TIMEOUT_S: Final = 2.0
_DAEMON: Final = ("-P", "-m", "swarm.daemon")
_POLL_S: Final = 0.02
_LOG_TAIL_BYTES: Final = 4096

_children_lock = threading.Lock()
_children: list[subprocess.Popen[bytes]] = []
"""Daemons started by this process that may still run; kept so that dead ones can be reaped."""

_lifelines: dict[int, int] = {}
"""Our ends of lifelines by pid of the daemon; closed by :meth:`Starting.kill` or the kernel."""


class StartFailed(SwarmError):
    """The node did not start; nothing of it is left running.

    Attributes:
        code: exit code for the command line (design §8).
        mesh_is_near: no mesh was named, and one was heard nearby.
    """

    def __init__(self, code: int, message: str, mesh_is_near: bool = False) -> None:
        super().__init__(message)
        self.code = code
        self.mesh_is_near = mesh_is_near


class Started(NamedTuple):
    """A node that is ready.

    Attributes:
        home: where it lives.
        ready: {id, name, host, port, pid}, as in its ready file.
        mesh: name of its mesh.
        is_founded: whether it founded that mesh now; then show its invitation (operation "invite").
        damage: what was wrong with the journal and has been put right, "" for nothing.
    """

    home: Home
    ready: dict[str, Any]
    mesh: str
    is_founded: bool
    damage: str


@final
class Starting:
    """The processes of some nodes, which load their modules and then wait for their invitations.

    Several nodes are forks of one process, so that the modules are loaded once; see `swarm.daemon.siblings`.
    End it with :meth:`wait` for each node, or with :meth:`kill`. Args as for :func:`start_daemon`.

    Raises:
        StartFailed: the process cannot be started.
    """

    def __init__(self, nodes: Sequence[DaemonOptions], dies_with_us: bool) -> None:
        _reap()
        self._homes: Final = [Home(options.home) for options in nodes]
        self._mesh: Final[dict[int, int]] = {}
        self._status: Final[dict[int, int]] = {}
        log = _open_log(self._homes[0])
        lifeline_read, lifeline = os.pipe() if dies_with_us else (-1, -1)
        passed, command = [lifeline_read] if dies_with_us else [], [sys.executable, *_DAEMON]
        for number, options in enumerate(nodes):
            self._status[number], status_write = os.pipe()
            mesh_read, self._mesh[number] = os.pipe()
            passed += [mesh_read, status_write]
            command += [NEXT_NODE] if number else []
            command += [*options.to_arguments(), f"--mesh-fd={mesh_read}", f"--status-fd={status_write}"]
            command += [f"--lifeline-fd={lifeline_read}"] if dies_with_us else []
        environment = _environment()
        if dies_with_us and "PYTHONHASHSEED" in environment:  # a program's own nodes hash as it does
            environment[HASH_SEED_VARIABLE] = environment["PYTHONHASHSEED"]
        try:
            self._process: Final = subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
                pass_fds=passed,
                cwd="/",
                env=environment,
            )
        except OSError as error:
            self._close_pipes()
            _close(lifeline)
            raise StartFailed(1, f"cannot start {command[0]}: {error.strerror}") from None
        finally:
            for descriptor in [*passed, log]:
                os.close(descriptor)
        with _children_lock:
            _children.append(self._process)
        if dies_with_us:
            _lifelines[self._process.pid] = lifeline

    def invite(self, number: int, invitation: str) -> None:
        """Let a node go on, in the mesh of an invitation; "" for that of its home, or a new one."""
        _write_invitation(self._mesh.pop(number), invitation)

    def wait(self, number: int, timeout_s: float = START_TIMEOUT_S) -> Started:
        """Wait until a node is ready.

        Raises:
            StartFailed: it is not ready after all, and all are ended; says why and what to do.
        """
        home = self._homes[number]
        try:
            line = _read_line(self._status[number], timeout_s)
            if not line or "error" in (said := json.loads(line)):
                self._end(signal.SIGTERM if line is None else 0, EXIT_TIMEOUT_S)  # it may tidy up
                raise _failure(home, line, timeout_s)
        except BaseException:
            self.kill()
            raise
        _close(self._status.pop(number))
        return Started(home, said["ready"], said["mesh"], said["founded"], said["damage"])

    def kill(self) -> None:
        """Kill the nodes that are left, ready or not."""
        self._end(signal.SIGKILL, None)
        _close(_lifelines.pop(self._process.pid, -1))
        self._close_pipes()

    def _end(self, number: int, timeout_s: float | None) -> None:
        if self._process.poll() is None:
            _signal(-self._process.pid, number)
        with contextlib.suppress(subprocess.TimeoutExpired):
            self._process.wait(timeout_s)

    def _close_pipes(self) -> None:
        for pipes in (self._status, self._mesh):
            while pipes:
                _close(pipes.popitem()[1])


def check_can_run_nodes() -> None:
    """Raise ConfigError on Windows, which can only be a client."""
    if not CAN_RUN_NODES:
        raise ConfigError(
            "a node cannot run on Windows itself: install WSL (`wsl --install`) and run swarm there. "
            "To use other machines from Windows, run `swarm join --new` and `swarm invite --install`"
        )


def start_daemon(
    options: DaemonOptions, timeout_s: float = START_TIMEOUT_S, dies_with_us: bool = False
) -> Started:
    """Start a node in the background and wait until it is ready.

    Args:
        options: what the node shall be like.
        timeout_s: how long its start may take.
        dies_with_us: the node stops cleanly when this process ends in any way, even by SIGKILL.

    Raises:
        StartFailed: it is not ready after all; says why and what to do.
    """
    starting = Starting([options], dies_with_us)
    starting.invite(0, options.invitation)
    return starting.wait(0, timeout_s)


def run_in_foreground(options: DaemonOptions) -> NoReturn:
    """Become the daemon, in this process and on this terminal; does not return.

    Raises:
        StartFailed: the interpreter cannot be started.
    """
    mesh_read, mesh_write = os.pipe()
    _write_invitation(mesh_write, options.invitation)
    os.set_inheritable(mesh_read, True)
    command = [sys.executable, *_DAEMON, *options.to_arguments(), f"--mesh-fd={mesh_read}"]
    sys.stdout.flush()
    sys.stderr.flush()
    try:
        os.execve(command[0], command, _environment())  # noqa: S606 - no shell is wanted
    except OSError as error:
        raise StartFailed(1, f"cannot start {command[0]}: {error.strerror}") from None


def stop_daemon(
    home: Home,
    drain: bool = False,
    timeout_s: float = STOP_TIMEOUT_S,
    meanwhile: Callable[[], object] = tuple,
    before_kill: Callable[[], object] = tuple,
) -> int:
    """Stop the node of a home and wait until its process is gone.

    Args:
        home: which one.
        drain: let running tasks end first (`swarm leave`); then `timeout_s` is how long they may take.
        timeout_s: after so long the process is killed, when it drains some seconds later.
        meanwhile: is called again and again while it runs.
        before_kill: keeps a supervisor from taking the kill for a crash.

    Returns:
        The pid that it had.

    Raises:
        ConnectFailed: no node runs there, or one of another machine.
    """
    pid = running_pid(home)
    if pid is None:
        raise ConnectFailed(f"no node runs in {home.root}, so none was stopped; name another with --home")
    try:
        call_local(home, "leave" if drain else "stop", {"timeout_s": timeout_s}, timeout_s=timeout_s)
    except (ConnectFailed, ProtocolError):
        machine = other_machine(home)
        if machine:
            raise ConnectFailed(f"the node in {home.root} runs on {machine}: stop it there") from None
        _signal(pid, signal.SIGTERM)
    except SwarmError:
        pass  # it went away before its answer was read, which is what we want
    give_up = time.monotonic() + timeout_s + (STOP_TIMEOUT_S if drain else 0.0)  # it says goodbye, too
    while running_pid(home) == pid:
        meanwhile()
        if time.monotonic() > give_up:
            before_kill()
            _signal(pid, signal.SIGKILL)
            give_up = time.monotonic() + timeout_s
        time.sleep(_POLL_S)  # no child of ours: nothing wakes us when it frees its lock
    give_up = time.monotonic() + EXIT_TIMEOUT_S  # the lock is freed shortly before the process is gone
    while _exists(pid) and time.monotonic() < give_up:
        time.sleep(_POLL_S)  # likewise when it is gone
    return pid


def restart_daemon(options: DaemonOptions) -> bool:
    """Have a running node start anew with other options; its process stays, and so does its supervisor.

    Return whether it is ready again; False if none runs, or if it is too old for this and was stopped.

    Raises:
        StartFailed: it has not started again.
    """
    home = Home(options.home)
    if (pid := running_pid(home)) is None:
        return False
    try:
        call_local(home, "restart", {"arguments": options.to_arguments()})
    except ProtocolError:
        stop_daemon(home)
        return False
    wait_ready(home, pid)
    return True


def wait_ready(home: Home, pid: int | None = None) -> dict[str, Any]:
    """Return :func:`ready_of` a node that another program starts, in the process `pid` if that is known.

    Raises:
        StartFailed: it is not ready in time, or that process has ended.
    """
    give_up = time.monotonic() + START_TIMEOUT_S
    while (ready := ready_of(home)) is None:
        if time.monotonic() > give_up or (pid is not None and not _exists(pid)):
            raise StartFailed(1, f"the node has not started: {_last_words(home)} (more in {home.log})")
        time.sleep(_POLL_S)  # no child of ours: nothing tells when
    return ready


def ready_of(home: Home) -> dict[str, Any] | None:
    """Return {id, name, host, port, pid} of the node that is ready in a home, None when none is."""
    ready = read_json_file(home.ready)
    return ready if ready is not None and running_pid(home) == ready.get("pid") else None


def source_folder() -> str:
    """Return the folder that a node needs on its PYTHONPATH, "" if swarm is installed."""
    root = str(Path(__file__).resolve().parents[2])
    return "" if "site-packages" in root else root


def _environment() -> dict[str, str]:
    """The own environment, with the place that swarm was imported from, and no path to the current folder."""
    environment = dict(os.environ)
    root = source_folder()
    # An empty entry, which `PYTHONPATH=$PYTHONPATH:/more` leaves, is the current folder too.
    paths = [path for path in environment.pop("PYTHONPATH", "").split(os.pathsep) if Path(path).is_absolute()]
    if root and root not in paths:
        paths.insert(0, root)
    return {**environment, "PYTHONPATH": os.pathsep.join(paths)} if paths else environment


def _write_invitation(pipe: int, invitation: str) -> None:
    """Write an invitation, which is far smaller than a pipe, and close the pipe."""
    with contextlib.suppress(BrokenPipeError):  # the node has ended; its log tells why
        os.write(pipe, invitation.encode(errors="replace")[:8192])
    os.close(pipe)


def _open_log(home: Home) -> int:
    try:
        home.create()
        return os.open(home.log, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600)
    except OSError as error:
        raise StartFailed(1, f"cannot write {home.log}: {error.strerror}; choose another --home") from None
    except SwarmError as error:
        raise StartFailed(1, str(error)) from None


def _read_line(descriptor: int, timeout_s: float) -> bytes | None:
    """Return what a daemon says about its start: b"" when it ended without a word, None when too slow."""
    data = b""
    give_up = time.monotonic() + timeout_s
    while not data.endswith(b"\n"):
        left_s = give_up - time.monotonic()
        if left_s <= 0 or not select.select([descriptor], [], [], left_s)[0]:
            return None
        received = os.read(descriptor, 65536)
        if not received:
            return b""
        data += received
    return data


def _failure(home: Home, line: bytes | None, timeout_s: float) -> StartFailed:
    if line is None:
        return StartFailed(1, f"the node was not ready within {timeout_s:g} s; see {home.log}")
    if not line:
        return StartFailed(1, f"the node ended while it started: {_last_words(home)} (more in {home.log})")
    failure = json.loads(line)["error"]
    return StartFailed(int(failure["code"]), str(failure["message"]), bool(failure["mesh_is_near"]))


def _reap() -> None:
    """Wait for those of our daemons that have ended."""
    with _children_lock:
        _children[:] = [process for process in _children if process.poll() is None]


def _close(descriptor: int) -> None:
    if descriptor >= 0:
        os.close(descriptor)


def _forget_lifelines() -> None:
    """In a child forked off this process: hold no daemon's life, which is the parent's."""
    while _lifelines:
        _close(_lifelines.popitem()[1])


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_forget_lifelines)


def _exists(pid: int) -> bool:
    _reap()
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    except PermissionError:
        pass  # it is somebody else's, but there
    return True


def _last_words(home: Home) -> str:
    try:
        with home.log.open("rb") as file:
            size = file.seek(0, os.SEEK_END)
            file.seek(max(size - _LOG_TAIL_BYTES, 0))
            lines = file.read().decode("utf-8", "replace").strip().splitlines()
    except OSError:
        return "no reason known"
    last = lines[-1] if lines else "no reason known"
    with contextlib.suppress(ValueError, KeyError, TypeError):  # it is no event of a failure
        return str(json.loads(last)["error"])
    return last


def _signal(pid: int, number: int) -> None:
    with contextlib.suppress(ProcessLookupError, PermissionError):
        os.kill(pid, number)
