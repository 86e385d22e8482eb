"""What a call does to the state that its whole process shares: seeds and environment variables."""

from __future__ import annotations

import os
from typing import Any, Final, final

from swarm.state import generators
from swarm.state.script_state import ENVIRON, Report

WATCHED: Final = ("random", generators.NUMPY)


@final
class ProcessChanges:
    """Those of one call, which begins now."""

    def __init__(self) -> None:
        self._variables = dict(os.environ)
        self._states: dict[str, Any] = {}
        self.take_new_modules()

    def take_new_modules(self) -> None:
        """Note the states of the generators that have been loaded since."""
        for module in WATCHED:
            if module not in self._states and (generator := generators.shared_generator(module)):
                self._states[module] = generators.state_of(generator)

    def add_to(self, report: Report) -> None:
        """Say what the call has done."""
        changed = {name for name, _ in self._variables.items() ^ os.environ.items()}
        report.changed.extend([(*ENVIRON, name) for name in changed])
        for module, start in self._states.items():
            generator = generators.shared_generator(module)
            if generators.is_seeded(generator):
                report.seeded.append(module)
            elif generators.state_of(generator) != start:
                report.drawn_from.append(module)
