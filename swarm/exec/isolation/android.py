"""What Android forbids to programs, as far as it has to be known beforehand.

Most of what is missing there is found out by trying. Not so the number of processes: Android 12 and later
kill child processes of apps beyond 32 on the whole phone, and busy ones earlier, without a word. So a node
on a phone keeps to itself no more than :data:`CHILD_COUNT_MAX` of them, unless its owner gives it more cores.
"""

from __future__ import annotations

import os
import sys
from typing import Final

CORES_DEFAULT: Final = 1.0
"""That the mesh may use of a phone whose owner does not say how many: one executor for tasks."""

SCRIPT_COUNT_MAX: Final = 1
"""Executors for scripts that only steer other tasks."""

CHILD_COUNT_MAX: Final = 1 + int(CORES_DEFAULT) + 2 * SCRIPT_COUNT_MAX
"""The fork server, and the executors for tasks, scripts and pinned calls. Sensors wait for a free place."""

EXECUTOR_IDLE_S: Final = 60.0
"""How long executors without work stay: while all are there, no sensor is read that takes a command."""


def is_android() -> bool:
    """Return whether this is a phone or tablet: Python says so, or Android's own variables do."""
    return hasattr(sys, "getandroidapilevel") or "ANDROID_ROOT" in os.environ
