"""Why a task was given to its node: the values of `Task.placed`, as `swarm job` shows them."""

from __future__ import annotations

from typing import Final

ONLY_FIT: Final = "no other node could run it"
EARLIEST: Final = "earliest expected finish"
FOLLOWS: Final = "its input was made there"
SECOND_COPY: Final = "its second copy finished first"
