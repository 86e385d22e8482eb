"""Pickles that name swarm's own modules begin with a check of the release that loads them.

Such a pickle may name a function that an older release lacks, or has with other parameters. That release
cannot be taught to say so, so the pickle does: it looks for a marker in `swarm.version`, and without one it
raises an error that says where to upgrade. Pickles that name nothing of swarm stay as they are.
"""

from __future__ import annotations

import pickle
import re
import sys
from typing import Final

from swarm.version import loads_pickles_of_0_2

_MODULE: Final = re.compile(rb"\x8c.((?:swarm|sims|rain)(?:\.[\w.]+)?)\x94", re.DOTALL)
_IN_EVERY_RELEASE: Final = (b"swarm.builtins", b"swarm.core.errors")
_REFUSAL: Final = (
    "import os,swarm;raise swarm.SwarmError("
    "f'it needs swarm 0.2 or later: upgrade swarm {swarm.__version__} on host {os.uname()[1]}')"
)


def _text(text: str) -> bytes:
    return pickle.SHORT_BINUNICODE + bytes([len(text)]) + text.encode("ascii")


_CHECK: Final = b"".join(
    [
        pickle.PROTO + b"\x05",
        pickle.GLOBAL + b"builtins\ngetattr\n",
        pickle.GLOBAL + b"swarm\nversion\n",
        _text(loads_pickles_of_0_2.__name__),
        pickle.GLOBAL + b"builtins\nexec\n",
        pickle.TUPLE3 + pickle.REDUCE,
        _text(_REFUSAL) + pickle.EMPTY_DICT,
        pickle.TUPLE2 + pickle.REDUCE + pickle.POP,
    ]
)
"""``getattr(swarm.version, marker, exec)(_REFUSAL, {})``; it leaves stack and memo empty for what follows."""


def with_release_check(data: bytes) -> bytes:
    """Return a pickle with the check in front if it names a module that an older release may lack."""
    if pickle.STACK_GLOBAL in data:
        for found in _MODULE.finditer(data):
            if found[1] not in _IN_EVERY_RELEASE and found[1].decode() in sys.modules:
                return _CHECK + data
    return data


def has_release_check(data: bytes) -> bool:
    """Return whether release 0.1.0 would refuse to load a pickle."""
    return data.startswith(_CHECK)
