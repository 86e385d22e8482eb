"""`swarm nodes --watch`: running a command whenever the live nodes or their services change."""

from __future__ import annotations

import math
import os
import shutil
import signal
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NoReturn, TypeAlias

import click

from swarm.cli.shared import complain, connect
from swarm.client.node_rows import is_present
from swarm.core.errors import TransportError

if TYPE_CHECKING:
    from swarm.client.mesh import Mesh

Rows: TypeAlias = list[dict[str, Any]]

POLL_S: Final = 1.0
ASK_TIMEOUT_S: Final = 10.0
EVENT_VARIABLE: Final = "SWARM_WATCH_EVENT"
_WATCHED: Final = ("id", "name", "address", "slots", "tags", "services", "services_more", "params")


@dataclass
class Watch:
    """What to do about the live nodes.

    Attributes:
        command: run with their listing on standard input; without one, the listing is printed.
        select: narrows the rows of `swarm nodes`.
        listing: returns them as text.
        delay_s: how long to gather further changes after one.
        every_s: also run after so long without a change; 0 for never.
        at_exit: also run when the watch is stopped.
    """

    command: tuple[str, ...]
    select: Callable[[Rows], Rows]
    listing: Callable[[Rows], str]
    delay_s: float = 0.0
    every_s: float = 0.0
    at_exit: bool = False

    def __post_init__(self) -> None:
        self._known: list[object] | None = None
        self._rows: Rows = []
        self._change_at = self._repeat_at = math.inf
        self._is_reload_wanted = False

    def run(self, home: Path | None, mesh: str) -> NoReturn:
        """Watch until interrupted or terminated. Only at the start is an unreachable mesh an error."""
        if self.command and shutil.which(self.command[0]) is None:
            cure = "give its path, or a shell line as: -- sh -c 'LINE'"
            raise click.UsageError(f"there is no program {self.command[0]!r}; {cure}")
        signal.signal(signal.SIGTERM, signal.default_int_handler)
        if hasattr(signal, "SIGUSR1"):
            signal.signal(signal.SIGUSR1, lambda *_: setattr(self, "_is_reload_wanted", True))
        is_lost = False
        try:
            while True:
                try:
                    with connect(home, mesh, "swarm nodes") as opened:
                        is_lost = False
                        self._follow(opened)
                except (TransportError, TimeoutError) as error:
                    if self._known is None:
                        raise
                    if not is_lost:
                        complain(f"{error}; trying again")
                    is_lost = True
                    time.sleep(POLL_S)
        except KeyboardInterrupt:
            if self.at_exit and self._known is not None:
                self._act("stop")
            raise

    def _follow(self, opened: Mesh) -> NoReturn:
        while True:
            self.take(self.select(opened.call("nodes", timeout=ASK_TIMEOUT_S)), time.monotonic())
            time.sleep(POLL_S)

    def take(self, rows: Rows, now: float) -> None:
        """Take the nodes as they are now, and act if that is due."""
        living = [row for row in rows if is_present(row)]
        self._rows = sorted(living, key=lambda row: (str(row["name"]), row["id"]))
        state: list[object] = [[row.get(key) for key in _WATCHED] for row in self._rows]
        self._change_at = math.inf if state == self._known else min(self._change_at, now + self.delay_s)
        due = {
            "start": self._known is None,
            "change": now >= self._change_at,
            "reload": self._is_reload_wanted or now >= self._repeat_at,
        }
        if event := next((event for event, is_due in due.items() if is_due), ""):
            self._known, self._change_at, self._is_reload_wanted = state, math.inf, False
            self._repeat_at = now + (self.every_s or math.inf)
            self._act(event)

    def _act(self, event: str) -> None:
        text = self.listing(self._rows)
        if not self.command:
            click.echo(text)
            return
        data = f"{text}\n".encode(errors="replace") if text else b""
        try:
            ended = subprocess.run(
                self.command, input=data, env={**os.environ, EVENT_VARIABLE: event}, check=False
            )
        except OSError as error:
            complain(f"cannot run {self.command[0]!r}: {error.strerror}; still watching")
            return
        if ended.returncode:
            complain(f"{self.command[0]!r} exited with {ended.returncode}; still watching")
