"""What schedules and services share: each is a detached process that runs a command as its child.

The command is no job of its own, because a process cannot sign what it submits; for a script that uses the
mesh, it is a client that submits one (`swarm.cli.fleet.scheduled_runs`). On nodes these modules
must not import the client, which would double the memory of each process.
"""

from __future__ import annotations

import contextlib
import errno
import os
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from swarm.client.processes.errors import NameTaken
from swarm.core.errors import ConfigError
from swarm.exec.ipc.environment import PACKAGES_VARIABLE, entered_folder
from swarm.exec.isolation.usage import children_of
from swarm.exec.runtime.progress_reporting import note, progress, tell_grace
from swarm.exec.runtime.standalone import ask_to_hibernate, woken
from swarm.exec.runtime.start_errors import why_not_started
from swarm.exec.runtime.this_task import this_task
from swarm.fleet import stopping
from swarm.fleet.full_folders import bounded_growth
from swarm.fleet.sent_files import MANIFEST, install
from swarm.folders import LastingFolder
from swarm.home.own_node import node_home
from swarm.trees.changes import SELECTION_VARIABLE
from swarm.trees.walk import listed
from swarm.wire.processes import LIVING
from swarm.workspace.errors import FileUnavailable
from swarm.workspace.paths import LASTING_VARIABLE

if TYPE_CHECKING:
    from swarm.client.mesh import Mesh
    from swarm.client.processes.process import Process
    from swarm.client.submitter import Submitter

SETTLE_S: Final = 2.0
"""A command that has run for so long has started well."""
NOT_RUNNABLE: Final = (126, 127)
"""The exit codes of a shell that cannot run a program."""
_PASSING: Final = (errno.ENOSPC, errno.EDQUOT, errno.ENOMEM, errno.EAGAIN)
STARTED: Final = "started"
FAILED: Final = "failed"
UNSTARTABLE: Final = "unstartable"
KEPT: Final = "kept"
STOPPED: Final = "stopped"
"""The events of :func:`report`."""


class Ending(NamedTuple):
    """How a command ended: in words, as "exited with 0", and its exit code, None if it cannot start."""

    text: str
    code: int | None


class Command(NamedTuple):
    """A program with its arguments, further variables, and the folder that it runs in."""

    argv: list[str]
    variables: dict[str, str]
    folder: LastingFolder

    def run(
        self,
        more: dict[str, str],
        timeout_s: float | None = None,
        on_settled: Callable[[], None] | None = None,
    ) -> Ending:
        """Run it to its end, and end what it left running.

        Args:
            more: further variables.
            timeout_s: after which it is stopped.
            on_settled: is called if it still runs after `SETTLE_S`.

        Raises:
            Stopped: this process is to stop; the command has ended.
        """
        stopping.sleep(0)
        try:
            folder = self.prepare()
            with bounded_growth(Path(folder), this_task().job):
                siblings = children_of(os.getpid())
                variables = {**self.environment(), **more}

                def run(enter: Callable[[], None] | None) -> Ending:
                    child = subprocess.Popen(
                        self.words(),
                        cwd=folder,
                        env=variables,
                        stdin=subprocess.DEVNULL,
                        preexec_fn=enter,  # noqa: PLW1509 - it takes no lock
                    )
                    return _supervise(child, siblings, timeout_s, on_settled)

                if not Path(MANIFEST).exists():
                    return run(None)
                from swarm.fleet.watched_run import WatchedRun  # needs POSIX, and clients import this module

                mark = Path(folder, f".swarm-setuid-{this_task().job}")
                return WatchedRun(Path(folder), Path(MANIFEST), mark, siblings, _warn).run(run, variables)
        except FileUnavailable as error:
            return Ending(str(error), 1)
        except OSError as error:
            name, why = error.filename or self.argv[0], str(error)
            if error.filename == self.argv[0]:
                why = why_not_started(error, self.argv[0], Path(self.folder))
            text = f"could not start {name!r}: {why.replace(str(error), error.strerror or why)}"
            return Ending(text, 1 if error.errno in _PASSING else None)

    def words(self) -> list[str]:
        """Return what to start on this node, where `swarm` is the one that runs this process."""
        return [sys.executable, "-P", "-m", *self.argv] if self.argv[0] == "swarm" else self.argv

    def prepare(self) -> str:
        """Put the files that were sent into its folder, and return that; raises OSError."""
        folder = os.fspath(self.folder)
        if os.environ.get(SELECTION_VARIABLE):
            if woken() is None and (kept := install(Path.cwd(), Path(folder), say)):
                text = f"your lasting folder keeps its own version of {listed(kept)}; the log says why"
                report(KEPT, text)
            os.environ[SELECTION_VARIABLE] = ""  # once for each start of this process
        return folder

    def environment(self) -> dict[str, str]:
        """Return its variables on this node. With them, `swarm` in the command reaches this mesh."""
        path = os.pathsep.join([*os.get_exec_path(), str(Path(sys.executable).parent)])
        own = {"PWD": os.fspath(self.folder), "PATH": path, "SWARM_HOME": str(node_home().root)}
        own |= {PACKAGES_VARIABLE: entered_folder(), LASTING_VARIABLE: os.fspath(self.folder)}
        return {**os.environ, "PYTHONUNBUFFERED": "1", **own, **self.variables}


def _warn(text: str) -> None:
    say(text)
    report(KEPT, text)


def _supervise(
    child: subprocess.Popen[bytes],
    siblings: list[int],
    timeout_s: float | None,
    on_settled: Callable[[], None] | None,
) -> Ending:
    from swarm.exec.runtime.programs.process import verdict  # needs POSIX, and clients import this module

    def has_ended(seconds: float | None) -> bool:
        with stopping.waiting(), contextlib.suppress(subprocess.TimeoutExpired):
            child.wait(seconds)
        return child.returncode is not None

    try:
        if on_settled is not None and not has_ended(SETTLE_S):
            on_settled()
        is_in_time = has_ended(timeout_s)
    except stopping.Stopped:
        has_obeyed = stopping.end(child, siblings)
        raise stopping.Stopped(
            verdict("", child.returncode).strip() if has_obeyed else stopping.IGNORED
        ) from None
    stopping.end(child, siblings)
    text = verdict("", child.returncode).strip() if is_in_time else f"was killed after {timeout_s:g} s"
    return Ending(text, child.returncode)


@contextlib.contextmanager
def stoppable(what: str) -> Iterator[None]:
    """Enclose the life of a process that runs commands, which the node then stops with SIGTERM."""
    stopping.catch_sigterm()
    tell_grace(True)
    if woken() is None:
        report("begun", f"on {this_task().node}")  # it hides the reports of earlier starts
    try:
        yield
    except stopping.Stopped as stop:
        say(f"{what} is stopped on {this_task().node}" + (f"; its command {stop}" if str(stop) else ""))
        report(STOPPED, str(stop))
        tell_grace(False)
        threading.Event().wait()  # if it ended by itself, the leader would start it again, perhaps here


def hibernate(what: str, until: float, state: object, status: str) -> None:
    """Inside :func:`stoppable`, do as `ask_to_hibernate` says; it never returns, but may raise `Stopped`."""
    last_words = (f"swarm: {what} is stopped on {this_task().node}\n", f"{STOPPED}: \n")
    ask_to_hibernate(until, state, status, last_words)
    with stopping.waiting():
        threading.Event().wait()


def report(event: str, text: str) -> None:
    """Note an event of this process, for the client that waits for its start or stop."""
    note(f"{event}: {text}")


def say(text: str) -> None:
    """Write a line into the log of this process."""
    sys.stderr.write(f"swarm: {text}\n")
    sys.stderr.flush()


def interruption() -> str:
    """Return what may have killed a command together with this process; the mesh does not tell which."""
    limit = "--memory" if this_task().memory_bytes else "a limit of the node"
    return f"was interrupted: its node was lost, stopped or paused, or it exceeded {limit}"


def show(text: str) -> None:
    """Set the status of this process in the lists."""
    progress(0.0, text)


def restarting(mesh: Mesh, namespace: str, name: str, options: dict[str, Any]) -> Submitter:
    """Return what spawns a process that always restarts; by default it reserves nothing."""
    chosen = {"cpus": 0, **options, "name": name, "namespace": namespace, "max_restarts": -1}
    return mesh.options(**chosen)


def start(submitter: Submitter, cure: str, *call: Any) -> Process:
    """Spawn a detached process.

    Raises:
        ConfigError: its name is taken; `cure` says what to do.
        NoCapacity: no node could run it.
    """
    try:
        return submitter.options(detached=True).spawn(*call)
    except NameTaken:
        raise ConfigError(cure) from None


def living(mesh: Mesh, namespace: str) -> list[dict[str, Any]]:
    """Return the rows of the living processes of a namespace, sorted by name."""
    rows = [row for row in mesh.processes() if row["namespace"] == namespace and row["state"] in LIVING]
    return sorted(rows, key=lambda row: str(row["name"]))
