"""The functions of this script that have needed it before, so that a later run does not try them on a node.

What is forgotten or out of date costs only time: the script compares the state after their first calls.
"""

from __future__ import annotations

import contextlib
import functools
import json
import os
import sys
from hashlib import blake2b
from pathlib import Path
from typing import Final

from swarm.exec.ipc.variables import NODE_VARIABLE
from swarm.home.directory import known_home
from swarm.state.declarations import declared, is_among
from swarm.state.reasons import label_in

DRAWS: Final = "it draws"
"""Stands in place of a reason for a function that draws behind another."""
BOUND: Final = "."
"""Follows the reason of a function that changes the state on nodes although it does not in the script."""
FOLDER: Final = "changing-functions"
_FUNCTIONS_MAX: Final = 200
_SCRIPTS_MAX: Final = 100


def remembered() -> dict[str, str]:
    """Return the reasons by the kinds of functions, apart from those that a declaration has settled."""
    return {kind: why for kind, why in _known().items() if not is_among(label_in(why), declared)}


def remember(kind: str, reason: str) -> None:
    """Note why a function needs the script; "" forgets that."""
    known = _known()
    if known.get(kind, "") == reason:
        return
    known.pop(kind, None)
    known.update({kind: reason} if reason else {})
    if (path := _path()) is None:
        return
    with contextlib.suppress(OSError):
        path.parent.mkdir(0o700, parents=True, exist_ok=True)
        partial = path.with_suffix(f".{os.getpid()}")
        partial.write_text(json.dumps(dict(list(known.items())[-_FUNCTIONS_MAX:])))
        partial.replace(path)
        for old in sorted(path.parent.iterdir(), key=os.path.getmtime)[:-_SCRIPTS_MAX]:
            old.unlink()


@functools.cache
def _known() -> dict[str, str]:
    with contextlib.suppress(OSError, ValueError, AttributeError):
        if path := _path():
            return {str(kind): str(why) for kind, why in json.loads(path.read_bytes()).items()}
    return {}


@functools.cache
def _path() -> Path | None:
    """Return the file of this script or notebook; None on a node, which keeps nothing of the user's."""
    if NODE_VARIABLE in os.environ or (home := known_home()) is None:
        return None
    script = os.path.abspath(getattr(sys.modules["__main__"], "__file__", None) or ".")  # noqa: PTH100 - links stay
    return home.root / FOLDER / blake2b(os.fsencode(script), digest_size=12).hexdigest()
