"""What `swarm python` was told, and what the size of a pool means."""

from __future__ import annotations

import multiprocessing
import os
from typing import Final, NamedTuple, final


class Placement(NamedTuple):
    """The two settings of a dispatcher: `--remote`, and the opposite of `--unchecked`."""

    is_remote: bool
    is_checked: bool


ON_MESH: Final = Placement(is_remote=True, is_checked=False)
"""That of `swarm.compat.multiprocessing` and `swarm submit --spread`."""


def is_submitted() -> bool:
    """Return whether the program runs on a node, as part of a job."""
    return "SWARM_JOB" in os.environ


@final
class Options:
    """The options of the command.

    Attributes:
        workers: the size of every pool; 0 follows the program, and -1 is the whole mesh.
        paths, variables: to send although they are hidden, ignored, private or secret.
        root: the folder in which the program started, "" without the command.
        temporary: the folder of ``--with-temp``, or "".
        node: the only one that gets calls, for `swarm doctor --work`; "" for all.
        hint: the file of its `Hint`, or "".
        environ: the variables with which it started.
        built_since: as that of `Workspace`.
        is_extension: whether they come from `%load_ext swarm` and `%swarm`.
    """

    def __init__(self) -> None:
        self.workers, self.root, self.environ = 0, "", dict(os.environ)
        self.same_python = self.timeline = self.is_extension = False
        self.remote = self.unchecked = is_submitted()  # a script that 0.5.0 has stored says neither
        self.temporary = self.hint = self.node = ""
        self.built_since: float | None = None
        self.paths: list[str] = []
        self.variables: list[str] = []

    def placement(self) -> Placement:
        """Return where the calls of the standard pools run."""
        return Placement(self.remote, not self.unchecked)


options: Final = Options()
_PID: Final = os.getpid()


def may_spread() -> bool:
    """Return whether this is the program's own process: its children keep their pools to themselves."""
    return os.getpid() == _PID and multiprocessing.parent_process() is None


def usable_cores() -> int:
    """Return how many cores this process may run on."""
    return len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1


def limit_for(count: int | None) -> int:
    """Return how many calls may run at once in a pool of `count` workers, 0 for the whole mesh."""
    if options.workers or count is None:
        return max(options.workers, 0)
    for cores in filter(None, (os.cpu_count(), usable_cores())):
        if count > 1 and min(cores - 1, 0.75 * cores) <= count <= 1.25 * cores:
            return 0
    return count
