"""The leader's reasons why a job ran on one node."""

from __future__ import annotations

from typing import Final

ONLY_NODE: Final = "no other node runs tasks"
NO_TASKS: Final = "the script started no tasks"
ONE_TASK: Final = "the job has one task"
NONE_SOONER: Final = "no other node was expected to finish a task sooner"
"""Values of ``why`` in a job's ``usage``. Clients of other releases compare them, so they never change."""
