"""The words in which clients and the leader speak about long-lived processes.

A process is a job with one task, and its pid is the id of that job. The job's metadata has `META_KEY`: a map
with kind ("process" or "actor"), class, name, namespace, parent (a pid), max_restarts (-1 for no bound) and
meta (the user's own). docs/internals/processes.md describes the questions.
"""

from __future__ import annotations

from typing import Final

META_KEY: Final = "process"
COMMAND_NAMESPACES: Final = ("service", "cron")
"""Those of `swarm service run` and `swarm cron add`."""
COPIES_SUFFIX: Final = "-copy"
"""Makes the namespace of the copies of `--each` from that of their owner."""

ADMIT: Final = "admit_process"
BEGIN: Final = "begin"
ANNOUNCE: Final = "announce"
HUNG_UP: Final = "hung_up"
"""From a node: the host of a program has closed its link, which a sleeping computer does not do."""
FIND: Final = "process"
LIST: Final = "processes"
PROCESS_OPS: Final = (ADMIT, BEGIN, ANNOUNCE, HUNG_UP, FIND, LIST)

WAITING: Final = "waiting"
RUNNING: Final = "running"
RESTARTING: Final = "restarting"
EXITED: Final = "exited"
"""Its function returned, or it exited with code 0."""
FAILED: Final = "failed"
"""It raised an error, exited with another code, a signal ended it, or it is gone with its node for good."""
KILLED: Final = "killed"
LOST: Final = "lost"
"""Its node is gone and it may not restart; if that node was only cut off, it may be running again later."""
UNKNOWN: Final = "unknown"
LIVING: Final = (WAITING, RUNNING, RESTARTING)

ANNOUNCE_S: Final = 3.0
"""How often a program whose pid others may know tells the leader where it is."""
PREFIX_MIN: Final = 4
"""Letters of a pid that stand for it; fewer are more likely a mistyped name."""
RESTARTS_MAX: Final = 1000
NODE_LOST: Final = "its node was lost, and it has no restarts left"


def is_command(namespace: object, meta: object) -> bool:
    """Return whether a process belongs to a service or a schedule, which is meant to be started anew."""
    is_reserved = str(namespace).removesuffix(COPIES_SUFFIX) in COMMAND_NAMESPACES
    return is_reserved and isinstance(meta, dict) and "command" in meta
