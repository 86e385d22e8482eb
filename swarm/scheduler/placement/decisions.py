"""Why a task was given to a node, or is held back: the values of `Task.why`.

`Task.why_node`, `Task.why_s` and `Task.why_bytes` go with them, as each says.
"""

from __future__ import annotations

from typing import Final

WHY_ONLY_FIT: Final = 1
"""Given: no other node could run it."""
WHY_EARLIEST: Final = 2
"""Given: of the nodes with room, this one was expected to finish it first."""
WHY_FOLLOWS: Final = 3
"""Given ahead of time, to the node that was making its input."""
WHY_SECOND_COPY: Final = 4
"""Its second copy finished first."""
WHY_PLANNED: Final = 5
"""Given: the job was expected to end soonest with it there; `why_s` is its expected run time."""
WHY_INPUTS_THERE: Final = 6
"""The same, and `why_bytes` of its inputs were made there."""
WHY_AWAY: Final = 7
"""Given: its job avoids the machine that submitted it."""
WHY_TAKEN_OVER: Final = 8
"""Given: it held up the end of its map on another node."""
WHY_SECOND_RUN: Final = 9
"""Given: an earlier run was doubtful, or is being checked."""

WHY_AWAITS_NODE: Final = 10
"""Held for the busy `why_node`, where it is expected to start at the leader's time `why_s`."""
WHY_AWAITS_INPUTS: Final = 11
"""Held until `why_bytes` of inputs have been fetched by `why_node`."""
WHY_AWAITS_MEASUREMENT: Final = 12
"""Held for a moment: the first tasks of the job run on the best node, to show how large their outputs are."""
WHY_AWAITS_CHECK: Final = 13
"""Held: it has run, and waits for a second run of itself or of a task of its kind."""
