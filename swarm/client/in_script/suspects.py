"""Which functions of a graph run in the script, and for how long that lasts."""

from __future__ import annotations

import re
from collections import Counter
from typing import Final, final

from swarm.client.console.stderr import say_line
from swarm.client.in_script import memory
from swarm.client.in_script.units import Unit
from swarm.client.state.sharing import Sharing
from swarm.state.reasons import SKIPPED, changing, is_change

UPDATING: Final = "it updates a file that another task updates too"
_RETURNS_MAX: Final = 2
"""So often a task, or most of a function's tasks, may come back from the nodes."""
_told: Final = set[str]()
"""The functions and the reasons about which the user has had a line."""


@final
class Suspects:
    """Those of one graph.

    A *suspect* has changed the state. Its tasks run in the script until one changes nothing, as the second
    ``model.eval()`` does. A function that is *bound* to the script stays there.
    """

    def __init__(self, sharing: Sharing) -> None:
        self._sharing: Final = sharing
        known = {kind: why for kind, why in memory.remembered().items() if kind in sharing.kinds()}
        self._drawers: Final = {kind for kind, why in known.items() if why == memory.DRAWS}
        self._bound: Final = {kind: why[:-1] for kind, why in known.items() if why.endswith(memory.BOUND)}
        self._suspects: Final = {
            kind: why for kind, why in known.items() if is_change(why) and kind not in self._bound
        }
        self._cleared: Final = set[str]()
        self._single: Final[dict[Unit, str]] = {}
        self._runs: Final = Counter[str]()
        self._strikes: Final = Counter[str]()

    def kind_of(self, unit: Unit) -> str:
        """Return that of its function."""
        return self._sharing.kind_of(unit.node.key)

    def reason_for(self, unit: Unit) -> str:
        """Return why a task runs in the script, "" if it need not."""
        kind = self.kind_of(unit)
        return self._single.get(unit) or self._bound.get(kind) or self._suspects.get(kind, "")

    def is_drawer(self, unit: Unit) -> bool:
        """Return whether it draws from a generator in a line with other tasks."""
        return self.kind_of(unit) in self._drawers

    def is_compared(self, unit: Unit) -> bool:
        """Return whether to compare the state after its run in the script; that becomes ever rarer."""
        kind = self.kind_of(unit)
        return kind in self._suspects and (self._runs[kind] + 1).bit_count() == 1

    def note_run(self, unit: Unit, changed: list[str] | None) -> None:
        """Take that a task has run in the script, and what it has changed if that was compared."""
        kind, reason = self.kind_of(unit), self.reason_for(unit)
        self._runs[kind] += 1
        if changed:
            reason = changing(changed[0])
            memory.remember(kind, reason)
        elif changed is not None:
            del self._suspects[kind]
            self._cleared.add(kind)
            if self._runs[kind] == 1:
                memory.remember(kind, "")
            if not (unit.returns or kind in self._bound):
                return
        if reason and reason != SKIPPED and _told.isdisjoint([kind, reason]):
            _told.update([kind, reason])
            say_line(f"task {unit.node.name()!r} runs in this script, since {_brief(reason)}")

    def remember_all(self) -> None:
        """Let the next run begin in the script, although no task has run there."""
        for kind, reason in self._suspects.items():
            memory.remember(kind, reason)

    def bind(self, kind: str, reason: str) -> None:
        """Let all tasks of a function run in the script."""
        self._bound.setdefault(kind, reason)

    def bind_one(self, unit: Unit, reason: str) -> None:
        """Let one task run in the script."""
        self._single.setdefault(unit, reason)

    def note_drawer(self, kind: str) -> None:
        """Take that a function has drawn behind another."""
        self._drawers.add(kind)
        memory.remember(kind, memory.DRAWS)

    def note_returns(self, returned: dict[Unit, str], counted: list[Unit]) -> None:
        """Take the tasks that a job has left to the script with their reasons, and those that it has done."""
        balance = Counter(map(self.kind_of, returned))
        balance.subtract(map(self.kind_of, counted))
        reasons = {self.kind_of(unit): why for unit, why in returned.items() if why != SKIPPED}
        for unit, why in returned.items():
            unit.returns += why != SKIPPED
            if unit.returns >= _RETURNS_MAX or not is_change(why):
                self.bind_one(unit, why)
        for kind, why in reasons.items():
            self._strikes[kind] += balance[kind] > 0
            if balance[kind] > 0 and kind in self._cleared and is_change(why):
                self.bind(kind, why)
                memory.remember(kind, why + memory.BOUND)
            elif self._strikes[kind] >= _RETURNS_MAX:
                self.bind(kind, why)
            elif is_change(why):
                self._suspects[kind] = why
                self._runs[kind] = 0


def _brief(reason: str) -> str:
    """Return a reason without the way from the user's variable into a library."""
    return re.sub(r"(because of its [^']*'[^']*').*", r"\1", reason, flags=re.DOTALL)
