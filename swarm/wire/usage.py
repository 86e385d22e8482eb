"""What the leader and its clients share about the field ``usage`` of a job."""

from __future__ import annotations

from typing import Final, NamedTuple

ONLY_NODE: Final = "no other node runs tasks"
NO_TASKS: Final = "the script started no tasks"
ONE_TASK: Final = "the job has one task"
NONE_SOONER: Final = "no other node was expected to finish a task sooner"
"""Values of ``why`` in a job's ``usage``. Clients of other releases compare them, so they never change."""


class Commands(NamedTuple):
    """The field ``commands``: how the time of the accepted runs on one node was spent, in seconds.

    Attributes:
        scale: turns their summed run time into the time of the whole job on that node.
        run_s: that sum, with swarm's own work and the queue for a core.
        cpu_s: the CPU time of their commands.
        waited_s: how long those neither computed nor queued for a core.
    """

    scale: float
    run_s: float
    cpu_s: float
    waited_s: float

    def alone_s(self, total_cpu_s: float) -> float:
        """Return the job's time without swarm, given the CPU time of swarm and the commands together."""
        useful = min(self.cpu_s / total_cpu_s, 1.0) if total_cpu_s else 1.0
        return self.scale * (self.waited_s + max((self.run_s - self.waited_s) * useful, self.cpu_s))
