"""Follows all processes of a run, and tells a printer of each one's start, output and end."""

from __future__ import annotations

import contextlib
import functools
import time
from typing import Any, Final, final

import swarm
from swarm.compat.constellation.events import Printer
from swarm.compat.constellation.tree import META_KEY
from swarm.errors import SwarmError
from swarm.processes import LIVING_STATES, ExitStatus, Process, UnknownActor

LOOK_S: Final = 0.05
LOOK_MAX_S: Final = 0.5
ROW_S: Final = 0.004
"""The least pause for each process in the list, so that making it takes little of the leader's time."""
STOP_S: Final = 10.0


@final
class Monitor:
    """Opens the job that owns a run's processes, and finds them in the leader's list.

    A parent's `spawn` returns only when the leader lists the child. So a list without a living process is
    the end of the run, once the program itself has ended.

    Attributes:
        job: the id of that job.
        has_failed: whether a process has ended with anything but exit code 0.
        hidden: pids that are left out.
        root: the pid of the deployed program, which no process of the run has spawned.
    """

    def __init__(self, mesh: swarm.Mesh, name: str, printer: Printer) -> None:
        self._mesh, self._printer = mesh, printer
        self._owner = mesh.open_job(name)
        _ = self._owner.put(None)  # the leader hears of a job with its first task
        self._owner.flush()
        self.job: Final = self._owner.id
        self.has_failed = False
        self.hidden: Final[set[str]] = set()
        self.root = ""
        self._running: dict[str, Process] = {}
        self._pause_s = LOOK_S

    def look(self) -> bool:
        """Tell what is new; return whether a process lives."""
        listed = self._mesh.processes()
        rows = [row for row in listed if row["meta"].get(META_KEY) == self.job]
        rows = [row for row in rows if row["pid"] not in self.hidden]
        # One that is killed before it was seen to run is left out: `try_spawn` has found no room for it.
        seen = [
            row for row in rows if row["pid"] in self._running or row["state"] not in ("waiting", "killed")
        ]
        fresh = {row["pid"]: row for row in seen if row["pid"] not in self._running}
        ended = [row["pid"] for row in seen if row["state"] not in LIVING_STATES]
        self._pause_s = LOOK_S if fresh or ended else min(1.2 * self._pause_s, LOOK_MAX_S)
        self._pause_s = max(self._pause_s, ROW_S * len(listed))
        try:
            while fresh:
                self._follow(next(iter(fresh)), fresh)
        except UnknownActor:  # a new leader has not heard of it yet
            return True
        for pid in ended:
            self._end(pid, self._running.pop(pid).wait())
        for pid in self._running.keys() - {row["pid"] for row in rows}:  # forgotten, or a new leader's list
            self._end(pid, self._running.pop(pid).wait())
            return True
        return any([row["state"] in LIVING_STATES for row in rows])

    def pause(self) -> None:
        """Wait before the next look, longer the less has happened."""
        time.sleep(self._pause_s)

    def wait(self) -> None:
        """Tell everything until no process lives."""
        while self.look():
            self.pause()

    def _end(self, pid: str, status: ExitStatus) -> None:
        """Tell how a process has ended, and forget it."""
        self.hidden.add(pid)
        self.has_failed = self.has_failed or not status.ok
        self._printer.exit(pid, status)

    def stop(self) -> None:
        """Kill all processes, and tell of their ends."""
        give_up_at = time.monotonic() + STOP_S
        with contextlib.suppress(SwarmError):  # then the mesh ends them when this client does not return
            self._owner.close(cancel=True)
            while self.look() and time.monotonic() < give_up_at:
                self.pause()

    def _follow(self, pid: str, fresh: dict[str, dict[str, Any]]) -> None:
        while fresh[pid]["parent"] in fresh:  # parents are told of first
            pid = fresh[pid]["parent"]
        parent = fresh.pop(pid)["parent"]
        self._running[pid] = self._mesh.process(pid)
        if pid != self.root:
            self._printer.spawn(parent, pid)
        self._running[pid].on_output(functools.partial(self._printer.output, pid))
