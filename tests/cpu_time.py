"""Counts the CPU time of a test run, with that of its daemons: `python cpu_time.py COMMAND...`.

Daemons leave their parents, so the script adopts orphans while it runs the command. Only Linux can do that;
elsewhere the count is zero.
"""

import contextlib
import ctypes
import os
import signal
import sys
from pathlib import Path

PR_SET_CHILD_SUBREAPER = 36


def tree_seconds(root):
    """Return the CPU seconds of a process and of all its descendants, running or ended."""
    ticks, pids = 0, [root]
    for pid in pids:
        with contextlib.suppress(OSError):
            ticks += sum(map(int, Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()[11:15]))
            for children in Path(f"/proc/{pid}/task").glob("*/children"):
                pids += map(int, children.read_text().split())
    return ticks / os.sysconf("SC_CLK_TCK")


def main(command):
    if sys.platform == "linux":
        ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    child = os.spawnv(os.P_NOWAIT, command[0], command)
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the command gets it too
    while (ended := os.wait())[0] != child:
        pass
    return os.waitstatus_to_exitcode(ended[1])


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
