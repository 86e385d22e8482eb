"""Telling the user once which nodes cannot take part in some work, why, and the cure."""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterable
from typing import Final, final

from swarm.client.console.stderr import say, say_once
from swarm.client.specs.sendable import readable
from swarm.exec.ipc.environment import NOT_COLLECTED, entered_folder
from swarm.serialization.source.python_needs import explain_need
from swarm.wire.codec import Body

NAMES_SHOWN_MAX: Final = 8

_told: Final[set[tuple[str, str]]] = set()
"""Node and reason. A program that submits many jobs hears each once."""


def say_left_out(nodes: Iterable[str], why: str, program: str = "", system: str = "", note: str = "") -> None:
    """Write one line that names the nodes for which this reason is new; `why` ends with the cure.

    If they lack a `program` that this computer has, the cure is a line that installs it on their `system`.
    A `note` follows the reason, and does not make it new.
    """
    new = sorted({node for node in nodes if (node, why) not in _told and (node, why) not in _told_before()})
    _told.update([(node, why) for node in new])
    if new and program:
        from swarm.client.jobs.notices.install_line import install_advice  # few jobs need it

        if advice := install_advice(program, system, new):
            why = f"{why.rpartition('; ')[0]}; {advice}"
    if new:
        more = f" and {len(new) - NAMES_SHOWN_MAX} more" if len(new) > NAMES_SHOWN_MAX else ""
        who = f"{', '.join(new[:NAMES_SHOWN_MAX])}{more} {'are' if len(new) > 1 else 'is'}"
        say(f"swarm: {readable(who)} left out: {readable(why + note)}\n")


@functools.cache
def _told_before() -> set[tuple[str, str]]:
    """In a script or task, return what its submitter has said when it chose the packages of the nodes."""
    if not entered_folder():
        return set()
    from swarm.client.specs.environments import inherited_lock
    from swarm.packages.locks import read_lock

    lock = inherited_lock(entered_folder())
    return set(read_lock(lock).left_out.items()) if lock else set()


@final
class LeftOut:
    """Gathers what the leader reports of one job, so that nodes with the same reason share a line."""

    def __init__(self) -> None:
        self._untold: dict[tuple[str, str, str], list[str]] = {}

    def take(self, rows: list[object], node_name: Callable[[bytes], str]) -> None:
        """Take the rows of `swarm.scheduler.placement.left_out`; DecodeError if one is malformed."""
        body = Body(rows)
        while body.has_more():
            row = body.take_body()
            node, why, python = row.take_bytes(), row.take_text(), row.take_text()
            if not node:
                say_once(readable(why))
                continue
            name = node_name(node)
            program, system = (row.take_text(), row.take_text()) if row.has_more() else ("", "")
            if python:  # without an explanation, the user has chosen that Python
                name, why = f"{name} ({why})", explain_need(python)
            if why and not why.startswith(NOT_COLLECTED):
                self._untold.setdefault((why, program, system), []).append(name)

    def tell(self, may_wait: bool = False) -> None:
        """Say what has been gathered, unless it may wait for more."""
        if self._untold and not may_wait:
            untold, self._untold = self._untold, {}
            for (why, program, system), names in untold.items():
                say_left_out(names, why, program, system)
