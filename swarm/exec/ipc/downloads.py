"""Whether the owner lets this node download packages: the rule about copying objects, told to executors.

Executors are processes of their own, so the node leaves them a file. Tasks may write there, too: it keeps
swarm itself from a network that costs money, and no task from anything.
"""

from __future__ import annotations

import contextlib
from pathlib import Path
from typing import Final

from swarm.exec.isolation.sandbox import ENVIRONMENTS

_FILE: Final = "no-downloads"


def tell_executors(node: Path, reason: str) -> None:
    """Let executors download packages, or not.

    Args:
        node: the folder of the node.
        reason: why not, "" when they may.
    """
    file = node / ENVIRONMENTS / _FILE
    with contextlib.suppress(OSError):  # on a full disk or a read-only one no package is installed either
        if reason:
            file.parent.mkdir(parents=True, exist_ok=True)
            draft = file.with_suffix(".draft")
            draft.unlink(missing_ok=True)
            with draft.open("x", encoding="utf-8") as writing:  # never through a link that a task made
                writing.write(reason)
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
