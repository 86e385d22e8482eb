"""The memory of a daemon, most of whose objects are modules or facts about tasks, and form no garbage."""

from __future__ import annotations

import contextlib
import gc
import sys
from collections.abc import Iterator
from typing import Final

FULL_PASS_RARER: Final = 20
"""Passes over all objects took a quarter of the time in which a new leader heard of 30,000 tasks."""
_UNUSED: Final = ("bz2", "lzma")
"""`shutil` and `zipfile` load these compression libraries only to see whether they are there."""


@contextlib.contextmanager
def loading() -> Iterator[None]:
    """Import modules without passes of the collector, and without libraries that a daemon never uses."""
    hidden = [name for name in _UNUSED if name not in sys.modules]
    sys.modules.update(dict.fromkeys(hidden))  # type: ignore[arg-type]  # None makes an import fail
    gc.disable()
    try:
        yield
    finally:
        for name in hidden:
            del sys.modules[name]
        gc.collect()
        gc.freeze()
        gc.enable()


def calm_collector() -> None:
    """Leave out for good what was made at the start, and look at old objects seldom; young ones as before."""
    gc.collect()
    gc.freeze()
    young, middle, old = gc.get_threshold()
    gc.set_threshold(young, middle, FULL_PASS_RARER * old)
