"""Sensors that only a command can ask: Termux:API on Android, pmset on macOS.

A command is given `TIMEOUT_S` and then killed with whatever it started: without its companion app (or with a
battery saver) `termux-battery-status` waits for ever. One that failed is asked again after longer pauses.
"""

from __future__ import annotations

import contextlib
import json
import os
import re
import shutil
import signal
import subprocess
from collections.abc import Callable, Sequence
from typing import Final, final

import trio

from swarm.daemon.sensors.readings import BATTERY_HOTTEST_C, Readings, finite_number

TIMEOUT_S: Final = 5.0
KILL_TIMEOUT_S: Final = 1.0
OUTPUT_SIZE_MAX: Final = 16_384
PAUSE_S: Final = 60.0
"""Between two questions: each starts processes, and a battery does not lose a percent in less."""
URGENT_PAUSE_S: Final = 3.0
"""While tasks run that must stop when a charger is pulled."""
PHONE_PAUSE_S: Final = 8.0
"""The same on Android, which kills apps' processes when there are many."""
ROOM_LOOK_S: Final = 0.25
"""Between two looks whether there is room for a command."""
PAUSE_MAX_S: Final = 1800.0
"""After failures."""

_PERCENT: Final = re.compile(r"(\d{1,3})%;\s*([A-Za-z ]+)")
_PLUGGED: Final = ("PLUGGED_AC", "PLUGGED_USB", "PLUGGED_WIRELESS", "PLUGGED_DOCK")


def parse_termux(text: str) -> Readings | None:
    """Return what `termux-battery-status` printed, None when that is not it."""
    try:
        found = json.loads(text)
    except ValueError:
        return None
    if not isinstance(found, dict) or found.get("present") is False:
        return None
    percent = finite_number(found.get("percentage"))
    heat = finite_number(found.get("temperature"))
    plugged, status = str(found.get("plugged", "")), str(found.get("status", ""))
    charging: bool | None = None
    if plugged in _PLUGGED or status in ("CHARGING", "FULL"):
        charging = status != "DISCHARGING"
    elif plugged == "UNPLUGGED" or status == "DISCHARGING":
        charging = False
    level = round(percent) if percent is not None and 1 <= percent <= 100 else None
    warmth = round(heat, 1) if heat is not None and 0 < heat <= BATTERY_HOTTEST_C else None
    if level is None and charging is None and warmth is None:
        return None
    return Readings(battery=level, charging=charging, battery_temperature=warmth)


def parse_pmset(text: str) -> Readings | None:
    """Return what `pmset -g batt` printed, nothing known for a Mac without battery; None for nonsense."""
    if "drawing from" not in text:
        return None
    match = _PERCENT.search(text)
    if match is None:
        return Readings()
    percent = int(match.group(1))
    return Readings(battery=percent if 1 <= percent <= 100 else None, charging="'Battery Power'" not in text)


KNOWN: Final[tuple[tuple[tuple[str, ...], Callable[[str], Readings | None]], ...]] = (
    (("termux-battery-status",), parse_termux),
    (("pmset", "-g", "batt"), parse_pmset),
)
"""Commands, and what reads their output."""


async def output_of(words: Sequence[str], timeout_s: float = TIMEOUT_S) -> str | None:
    """Return what a command prints, None when it fails, prints too much or does not end in time."""
    try:  # trio itself would ask for a descriptor of the process (pidfd_open), for which Android kills
        process = await trio.to_thread.run_sync(_started, words)
    except (OSError, ValueError):
        return None
    assert process.stdout is not None, "it was opened as a pipe"
    stdout = trio.lowlevel.FdStream(os.dup(process.stdout.fileno()))
    process.stdout.close()
    gathered = bytearray()
    is_whole = False
    try:
        with trio.move_on_after(timeout_s):
            async for data in stdout:
                gathered += data
                if len(gathered) > OUTPUT_SIZE_MAX:
                    break
            else:
                is_whole = await trio.to_thread.run_sync(process.wait, abandon_on_cancel=True) == 0
    finally:
        if process.poll() is None:
            _kill(process.pid)
        with trio.move_on_after(KILL_TIMEOUT_S, shield=True):
            await trio.to_thread.run_sync(process.wait, abandon_on_cancel=True)
            await stdout.aclose()
    return gathered.decode("utf-8", "replace") if is_whole else None


def _started(words: Sequence[str]) -> subprocess.Popen[bytes]:
    return subprocess.Popen(
        words,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
        start_new_session=True,
    )


def _kill(group: int) -> None:
    with contextlib.suppress(OSError):
        os.killpg(group, signal.SIGKILL)


@final
class CommandSensors:
    """The first command that this machine has, asked now and then.

    Args:
        known: commands with what reads their output.
        timeout_s: how long one may take.
        pause_s: between two questions; doubles after each failure, up to `PAUSE_MAX_S`.
        urgent_pause_s: the shortest pause, while it is urgent.
        has_room: whether one more process may run; without room none is started, and one that runs is killed.
    """

    def __init__(
        self,
        known: Sequence[tuple[tuple[str, ...], Callable[[str], Readings | None]]] = KNOWN,
        timeout_s: float = TIMEOUT_S,
        pause_s: float = PAUSE_S,
        urgent_pause_s: float = URGENT_PAUSE_S,
        has_room: Callable[[], bool] = lambda: True,
    ) -> None:
        self._timeout_s: Final = timeout_s
        self._pause_s: Final = pause_s
        self._urgent_pause_s: Final = urgent_pause_s
        self._has_room: Final = has_room
        self._found: Final = [(words, parse) for words, parse in known if shutil.which(words[0])][:1]
        self.readings = Readings()
        self.failure_count = 0

    async def run(self, is_urgent: Callable[[], bool] = lambda: False) -> None:
        """Ask until cancelled, without long pauses while it is urgent.

        What a command that fails said before is forgotten.
        """
        pause_s = self._pause_s
        for words, parse in self._found:
            while True:
                text = await self._ask(words)
                readings = None if text is None else parse(text)
                if readings is None:
                    self.failure_count += 1
                    pause_s = min(2 * pause_s, max(PAUSE_MAX_S, self._pause_s))
                else:
                    pause_s = self._pause_s
                self.readings = readings or Readings()
                ends = trio.current_time() + pause_s
                while (left_s := ends - trio.current_time()) > 0:
                    await trio.sleep(min(left_s, self._urgent_pause_s))
                    if readings is not None and is_urgent():
                        break

    async def _ask(self, words: Sequence[str]) -> str | None:
        """Return what a command prints, as `output_of`, once there was room for it to its end."""
        while True:
            await self._room(True)
            is_over = False
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._end_without_room, nursery.cancel_scope)
                text = await output_of(words, self._timeout_s)
                is_over = True
                nursery.cancel_scope.cancel()
            if is_over:
                return text
            await trio.sleep(self._urgent_pause_s)

    async def _end_without_room(self, scope: trio.CancelScope) -> None:
        await self._room(False)
        scope.cancel()

    async def _room(self, is_wanted: bool) -> None:
        """Wait until there is room, or none."""
        while self._has_room() != is_wanted:  # noqa: ASYNC110 - executors come and go without telling
            await trio.sleep(ROOM_LOOK_S)
