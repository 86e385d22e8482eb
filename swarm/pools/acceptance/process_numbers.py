"""A program that looks for files by the process numbers of its workers would miss those of the nodes.

The client tells its workers whether the program can learn such numbers. They then refuse a batch that leaves
a file with their own in its name.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from swarm.state.global_watch import program_modules

_VARIABLE: Final = "SWARM_POOL_READS_PIDS"
_LOOKUP: Final = re.compile(
    rb"""(\.\s*|["']|\bimport\b.*)\b(active_children|_pool|_processes|pids?|ident|children)\b"""
)
"""How a program learns the numbers of other processes: from `multiprocessing`, a pool or psutil."""


def lookup_variables() -> dict[str, str]:
    """On the client: return the variables that turn on :func:`why_misnamed` if the program needs that."""
    for module in program_modules():
        try:
            if _LOOKUP.search(Path(getattr(module, "__file__", None) or "").read_bytes()):
                return {_VARIABLE: "1"}
        except OSError:  # it has no source, as in a notebook
            return {_VARIABLE: "1"}
    return {}


def why_misnamed(root: Path, written: Iterable[str]) -> str:
    """On a node: return why a batch cannot count, given the names that it has written below `root`; or ""."""
    number = re.compile(rf"(?<!\d)0*{os.getpid()}(?!\d)")
    for name in sorted(filter(number.search, written)) if _VARIABLE in os.environ else ():
        if os.path.lexists(root / name):
            return (
                f"it names {name!r} after its process, and the program looks at process numbers; "
                "return the name from the call, or find the files by a pattern"
            )
    return ""
