"""For how long nobody has used a machine: what a desktop says, and what nobody knows without it."""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path

import pytest

from swarm.daemon.policy.presence import Presence
from swarm.daemon.sensors import readings

NOW = 100_000.0
WANTED_S = 180.0
SESSION = "Id=2\nType=wayland\nClass=user\nActive=yes\nIdleHint=no\nIdleSinceHint=0\n"
SSH = "Id=5\nType=tty\nClass=user\nActive=yes\nIdleHint=yes\nIdleSinceHint=1\n"
GREETER = SESSION.replace("Class=user", "Class=greeter")
pytestmark = pytest.mark.skipif(os.uname().sysname == "Darwin", reason="there the system itself says it")


class Machine:
    """A machine with an old virtual console, and commands that say what a test wants."""

    def __init__(self, folder: Path, monkeypatch: pytest.MonkeyPatch, **answers: str) -> None:
        monkeypatch.setattr(readings, "PROCESS_FOLDER", folder)
        self.folder = folder
        self.answers = answers
        self.touch("tty1", 50_000.0)
        self.presence = Presence(folder, lambda: NOW, self.ask, folder / "displays")

    def touch(self, terminal: str, passed_s: float) -> None:
        path = self.folder / terminal
        path.parent.mkdir(exist_ok=True)
        path.write_text("")
        os.utime(path, (NOW - passed_s, NOW - passed_s))

    def ask(self, words: Sequence[str]) -> str:
        if words[:2] == ["loginctl", "list-sessions"]:
            return "  2 1000 ana seat0 tty2\n" if "sessions" in self.answers else ""
        return self.answers.get("sessions" if words[0] == "loginctl" else words[0], "")

    def untouched_s(self) -> float | None:
        return self.presence.untouched_s(WANTED_S)


def hint(word: str, passed_s: float) -> str:
    since = int((NOW - passed_s) * 1e6)
    return SESSION.replace("IdleHint=no", f"IdleHint={word}").replace("Hint=0", f"Hint={since}")


@pytest.mark.parametrize(
    ("answers", "expected"),
    [
        ({}, 50_000.0),
        ({"sessions": SSH}, 50_000.0),
        ({"sessions": GREETER}, 50_000.0),
        ({"sessions": SESSION}, None),
        ({"sessions": SESSION, "xprintidle": "900000"}, None),
        ({"sessions": SESSION, "gdbus": "(uint64 4200,)\n"}, 4.2),
        ({"sessions": SSH + "\n" + SESSION, "gdbus": "Error: no such name"}, None),
        ({"sessions": hint("yes", 700.0)}, 700.0),
        ({"sessions": hint("no", 700.0)}, 0.0),
        ({"sessions": SESSION.replace("wayland", "x11"), "xprintidle": "900000\n"}, 900.0),
    ],
)
def test_only_a_desktop_knows_that_nobody_uses_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, answers: dict[str, str], expected: float | None
) -> None:
    assert Machine(tmp_path, monkeypatch, **answers).untouched_s() == expected


def test_a_terminal_proves_that_a_desktop_is_used(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    machine = Machine(tmp_path, monkeypatch, sessions=SESSION)
    machine.touch("pts/0", 20.0)
    assert machine.untouched_s() == 20.0
    machine.touch("pts/0", WANTED_S)
    assert machine.untouched_s() is None


def test_without_logind_a_display_is_a_desktop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    machine = Machine(tmp_path, monkeypatch)
    machine.touch("displays/X0", 0.0)
    assert machine.untouched_s() is None
    machine.answers["xprintidle"] = "5000"
    assert machine.untouched_s() == 5.0
