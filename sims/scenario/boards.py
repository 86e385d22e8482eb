"""Boards by name. All figures are estimates: none was measured on the board."""

from __future__ import annotations

from typing import Final, NamedTuple


class Board(NamedTuple):
    """A kind of machine.

    Attributes:
        speed: of a core, in the unit of `swarm nodes`.
        cores: how many.
        idle_watts, busy_watts: of the whole board without a task, and with all cores busy.
    """

    speed: float
    cores: int
    idle_watts: float
    busy_watts: float


BOARDS: Final = {
    "zero2": Board(0.06, 4, 0.6, 2.5),
    "pi3": Board(0.08, 4, 1.9, 5.0),
    "pi4": Board(0.2, 4, 2.7, 6.4),
    "pi5": Board(0.45, 4, 3.0, 9.0),
}
