"""For how long nobody has used this machine: asked of its desktop, its terminals and its own keyboard.

No single source sees everything. A terminal knows what is typed into it, the interrupts of a laptop's own
keyboard know nothing of one on USB, and a desktop knows both. So where somebody is logged in at a desktop,
the others can prove that the machine is used, but never that it is not: without a word of the desktop that
is unknown. Where there is no desktop, terminals and keyboard see whoever comes.

Reading blocks: call it in a thread.
"""

from __future__ import annotations

import contextlib
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final, final

from swarm.daemon.sensors import readings
from swarm.home.directory import read_or_empty

COMMAND_TIMEOUT_S: Final = 2.0
SESSIONS_KEPT_S: Final = 60.0
"""For so long it is taken that nobody logged in or out at a desktop."""

_HID_IDLE: Final = re.compile(r'"HIDIdleTime" = (\d+)')
_MUTTER_IDLE: Final = re.compile(r"\(uint64 (\d+),\)")
_MUTTER: Final = [
    "gdbus",
    "call",
    "--session",
    "--timeout",
    "1",
    "--dest",
    "org.gnome.Mutter.IdleMonitor",
    "--object-path",
    "/org/gnome/Mutter/IdleMonitor/Core",
    "--method",
    "org.gnome.Mutter.IdleMonitor.GetIdletime",
]
_DESKTOPS: Final = ("x11", "wayland", "mir")


def output_of(words: Sequence[str]) -> str:
    """Return what a command prints, "" when it is missing, fails or takes too long."""
    if shutil.which(words[0]) is None:
        return ""
    try:
        done = subprocess.run(words, capture_output=True, text=True, timeout=COMMAND_TIMEOUT_S, check=False)
    except (OSError, subprocess.TimeoutExpired, UnicodeDecodeError):
        return ""
    return done.stdout


@final
class Presence:
    """Tells for how long nobody has used this machine.

    Args:
        devices: where terminals are.
        clock: seconds since 1970, as files have them.
        ask: runs a command and gives what it prints.
        displays: where X servers have their sockets, those for programs under Wayland too.
    """

    def __init__(
        self,
        devices: Path = Path("/dev"),
        clock: Callable[[], float] = time.time,
        ask: Callable[[Sequence[str]], str] = output_of,
        displays: Path = Path("/tmp/.X11-unix"),  # noqa: S108 - that is where they are; nothing is written
    ) -> None:
        self._devices: Final = devices
        self._clock: Final = clock
        self._ask: Final = ask
        self._displays: Final = displays
        self._keys = -1
        self._key_at = 0.0
        self._sessions: list[dict[str, str]] | None = None
        self._sessions_at = 0.0

    def untouched_s(self, wanted_s: float) -> float | None:
        """Return for how many seconds nobody has used the machine, None when that is unknown.

        Args:
            wanted_s: use that is longer ago than this does not matter to who asks, > 0.
        """
        now = self._clock()
        if sys.platform == "darwin":
            match = _HID_IDLE.search(self._ask(["ioreg", "-c", "IOHIDSystem"]))
            return int(match.group(1)) / 1e9 if match else None
        known = self._terminals(now)
        keyboard_s = self._keyboard_idle_s(now)
        if keyboard_s is not None:
            known.append(keyboard_s)
        sessions = self._desktop_sessions(now)
        if not sessions:
            return min(known, default=None)
        desktop_s = self._ask_desktop(sessions, now)
        if desktop_s is not None:
            return min([desktop_s, *known])
        least_s = min(known, default=wanted_s)
        return least_s if least_s < wanted_s else None

    def _terminals(self, now: float) -> list[float]:
        known: list[float] = []
        for terminal in [*self._devices.glob("pts/[0-9]*"), *self._devices.glob("tty[0-9]*")]:
            with contextlib.suppress(OSError):
                known.append(max(0.0, now - terminal.stat().st_atime))
        return known

    def _keyboard_idle_s(self, now: float) -> float | None:
        """Return for how long the interrupts of a laptop's keyboard and touchpad have not been counted up."""
        keys = 0
        for line in read_or_empty(readings.PROCESS_FOLDER / "interrupts").splitlines():
            if "i8042" in line:
                keys += sum([int(word) for word in line.split()[1:] if word.isdecimal()])
        if keys == 0:
            return None
        if keys != self._keys:
            is_first = self._keys < 0
            self._keys = keys
            self._key_at = 0.0 if is_first else now
        return now - self._key_at

    # The desktop

    def _desktop_sessions(self, now: float) -> list[dict[str, str]]:
        """Return who is logged in at a desktop and in front of it, as logind describes that."""
        if self._sessions is None or not 0 <= now - self._sessions_at < SESSIONS_KEPT_S:
            self._sessions, self._sessions_at = self._find_sessions(), now
        return self._sessions

    def _find_sessions(self) -> list[dict[str, str]]:
        names = [
            line.split()[0]
            for line in self._ask(["loginctl", "list-sessions", "--no-legend"]).splitlines()
            if line.strip()
        ]
        if not names:  # there is no logind; whoever draws windows has a display
            return [{"Id": "", "Type": "x11"}] if any(self._displays.glob("X[0-9]*")) else []
        return [
            session
            for session in self._describe(names)
            if session.get("Type") in _DESKTOPS
            and session.get("Active") == "yes"
            and session.get("Class", "user").startswith("user")
        ]

    def _describe(self, names: Sequence[str]) -> list[dict[str, str]]:
        """Return the properties of sessions; logind puts an empty line between two."""
        asked = [
            f"--property={name}" for name in ("Id", "Type", "Active", "Class", "IdleHint", "IdleSinceHint")
        ]
        text = self._ask(["loginctl", "show-session", *names, *asked])
        blocks = [block.splitlines() for block in text.split("\n\n") if block.strip()]
        return [dict([line.partition("=")[::2] for line in lines]) for lines in blocks]

    def _ask_desktop(self, sessions: list[dict[str, str]], now: float) -> float | None:
        """Return for how long mouse and keyboard of the desktop were not touched, as it says itself."""
        if any([session["Type"] == "x11" for session in sessions]):
            text = self._ask(["xprintidle"]).strip()  # under Wayland it sees only some windows
            if text.isdecimal():
                return int(text) / 1000
        match = _MUTTER_IDLE.search(self._ask(_MUTTER))
        if match:
            return int(match.group(1)) / 1000
        names = [session["Id"] for session in sessions if session["Id"]]
        hints = [_hinted_s(session, now) for session in self._describe(names)] if names else []
        known = [hint for hint in hints if hint is not None]
        return min(known) if known and len(known) == len(hints) else None


def _hinted_s(session: dict[str, str], now: float) -> float | None:
    """Return for how long a session has been idle by its desktop's hint, 0 while it is used.

    A desktop that gives no hints leaves the time of the last one at 0: that is unknown.
    """
    since = session.get("IdleSinceHint", "")
    if not since.isdecimal() or int(since) == 0:
        return None
    return max(0.0, now - int(since) / 1e6) if session.get("IdleHint") == "yes" else 0.0
