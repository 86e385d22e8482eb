"""Counts the calls of swarm's own Python functions."""

import cProfile
from pathlib import Path
from types import CodeType

import swarm

_FOLDER = str(Path(swarm.__file__).parent)


def count_calls(work):
    """Do some work, and return its result and the calls. Those of compiled modules are not seen."""
    profile = cProfile.Profile(builtins=False)
    result = profile.runcall(work)
    entries = [entry for entry in profile.getstats() if isinstance(entry.code, CodeType)]
    return result, sum([entry.callcount for entry in entries if entry.code.co_filename.startswith(_FOLDER)])
