"""Keeps a Mac from idle sleep while the mesh depends on this client; see caffeinate(8).

The display still sleeps, and closing the lid still suspends the machine.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess
import sys
from typing import Final, final

LINGER_S: Final = 30.0
"""A Mac that has long had no input would fall asleep in the gap between two tasks."""
IS_MAC: Final = sys.platform == "darwin"


@final
class WakeLock:
    """Runs `caffeinate` on a Mac. It ends with this process, however that ends."""

    def __init__(self) -> None:
        self._process: subprocess.Popen[bytes] | None = None
        self._needed_at: float | None = None

    def update(self, is_needed: bool, now: float) -> None:
        """Hold the lock until it has not been needed for `LINGER_S`; `now` is in seconds."""
        if is_needed:
            if self._needed_at is None:
                self._acquire()
            self._needed_at = now
        elif self._needed_at is not None and now - self._needed_at >= LINGER_S:
            self.release()

    def release(self) -> None:
        """Let the machine sleep again."""
        if self._process is not None:
            self._process.kill()
            self._process.wait()
        self._process = self._needed_at = None

    def _acquire(self) -> None:
        # A search on a board would count as the need of the script that runs there, and send it home.
        if IS_MAC and (program := shutil.which("caffeinate")):
            with contextlib.suppress(OSError):  # the job runs without it
                self._process = subprocess.Popen(
                    [program, "-i", "-w", str(os.getpid())],
                    stdin=subprocess.DEVNULL,
                    stdout=subprocess.DEVNULL,
                    stderr=subprocess.DEVNULL,
                    start_new_session=True,  # interrupting a notebook's cell must not end it
                )
