"""Whether the owner lets this node download packages: the rule about copying objects, told to executors.

Executors are processes of their own, so the node leaves them a file. Tasks may write there, too: it keeps
swarm itself from a network that costs money, and no task from anything.
"""

from __future__ import annotations

import contextlib
import time
from pathlib import Path
from typing import Final

from swarm.exec.isolation.sandbox import ENVIRONMENTS

_FILE: Final = "no-downloads"
_RATES: Final = "rates"


def tell_executors(node: Path, reason: str) -> None:
    """Let executors download packages, or not.

    Args:
        node: the folder of the node.
        reason: why not, "" when they may.
    """
    _leave(node / ENVIRONMENTS / _FILE, reason)


def tell_rates(node: Path, up_bytes_s: int, down_bytes_s: int) -> None:
    """Tell executors how fast the files of workspaces may leave and come; 0 is any speed."""
    _leave(node / ENVIRONMENTS / _RATES, f"{up_bytes_s} {down_bytes_s}" if up_bytes_s or down_bytes_s else "")


def keep_to_rates(environments: Path, sent_bytes: int, received_bytes: int) -> None:
    """Pause after a transfer for as long as it takes at those rates. Executors pause one after the other."""
    import fcntl  # not on Windows

    with contextlib.suppress(OSError, ValueError), (environments / _RATES).open("rb") as file:
        pairs = zip((sent_bytes, received_bytes), map(int, file.read().split()), strict=True)
        fcntl.flock(file, fcntl.LOCK_EX)
        time.sleep(max([size / rate for size, rate in pairs if rate]))


def _leave(file: Path, text: str) -> None:
    with contextlib.suppress(OSError):  # on a full disk or a read-only one no package is installed either
        if text:
            file.parent.mkdir(parents=True, exist_ok=True)
            draft = file.with_suffix(".draft")
            draft.unlink(missing_ok=True)
            with draft.open("x", encoding="utf-8") as writing:  # never through a link that a task made
                writing.write(text)
            draft.replace(file)
        else:
            file.unlink(missing_ok=True)


def why_none(environments: Path) -> str:
    """Return why packages may not be downloaded here now, "" when they may.

    Args:
        environments: the folder with what executors share.
    """
    try:
        return (environments / _FILE).read_text(encoding="utf-8")
    except OSError:
        return ""
