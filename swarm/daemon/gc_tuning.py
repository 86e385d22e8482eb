"""Python's collector of cycles in a daemon, most of whose objects are facts about tasks and form none."""

from __future__ import annotations

import gc
from typing import Final

YOUNG_OBJECTS: Final = 5000
"""More than a batch of messages makes, so that most are gone before the collector looks at them."""
MIDDLE_PASS_EVERY: Final = 50
"""Most objects of a flood of tasks are gone by then, and are not looked at a second time."""
FULL_PASS_EVERY: Final = 6
"""Passes over all objects took a quarter of the time in which a new leader heard of 30,000 tasks."""


def calm_collector() -> None:
    """Leave out for good what was made so far, and look at objects less often, at old ones seldom."""
    gc.collect(0)
    gc.freeze()
    young, middle, old = gc.get_threshold()
    gc.set_threshold(young and YOUNG_OBJECTS, middle and MIDDLE_PASS_EVERY, old and FULL_PASS_EVERY)
