"""A count of the work that cores do, from which the simulator computes how long a step takes.

The unit is one task or completion that is decoded, encoded or added to a graph: a few microseconds on a PC.
No core reads the count, and it is the same in the compiled and the pure build.
"""

from __future__ import annotations

from typing import Final, final


@final
class WorkCounter:
    """Attributes: `units` of work done in this process so far."""

    def __init__(self) -> None:
        self.units = 0


WORK: Final = WorkCounter()
