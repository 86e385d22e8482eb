"""What swarm tells the user about a program's pools."""

from __future__ import annotations

import contextlib
import functools
import os
import sys
from typing import Final

from swarm.pools.core.account import Account
from swarm.pools.options import is_submitted, options, usable_cores
from swarm.pools.snapshot.shell import is_kernel

NO_MESH, OBSTACLE, LIMIT, TOO_SLOW, NOT_READY, TOO_SHORT = range(6)
"""Why nodes may not have helped, the weightiest first."""

account: Final = Account(usable_cores())
reasons: Final[dict[int, str]] = {}


def _printable(text: str) -> str:
    return "".join([one if one.isprintable() else ascii(one)[1:-1] for one in " ".join(text.split())[:500]])


@functools.cache
def say(text: str) -> None:
    """Write a line on standard error, once."""
    hint = " (options follow `%swarm`)" * (options.is_extension and " --" in text and "`swarm " not in text)
    line = f"swarm: {_printable(text)}{hint}\n"
    with contextlib.suppress(OSError, ValueError):
        if is_kernel():
            sys.stderr.write(line)
        else:
            os.write(2, line.encode())


def say_obstacle(reason: object, function: str, nodes: str = "") -> None:
    """Say why a function stays on this computer, or away from some nodes."""
    if str(reason):
        place = "the script's node" if is_submitted() else "this computer"
        line = f"{function} does not run on {nodes}" if nodes else f"{function} runs on {place}"
        say(f"{line}: {reason}")
        reasons.setdefault(OBSTACLE, f"{line}: {reason}" if nodes else str(reason))


def verdict(seconds: float, account: Account = account) -> str:
    """Return what follows the program's time in the last line, "" if no pool has had calls."""
    if not (count := len(account.nodes)):
        return f", all on this computer: {_printable(reasons[min(reasons)])}" if reasons else ""
    gain, share = account.gain(seconds), account.remote_s / (account.remote_s + account.local_s or 1.0)
    text = f", about {gain:.{1 + (gain < 0.5)}f} times as fast as this computer alone"
    text = text if account.is_estimated and gain >= 0.01 else ""
    text += f"; {count} node{'s' * (count > 1)} did {share:.0%} of the work"
    return f"{text}; {reasons[LIMIT]}" if LIMIT in reasons else text
