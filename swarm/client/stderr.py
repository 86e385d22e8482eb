"""Messages of the client on standard error."""

from __future__ import annotations

import contextlib
import sys


def say(text: str) -> None:
    """Write to standard error, if there is one and somebody reads it; the session goes on in any case."""
    if sys.stderr is not None:
        with contextlib.suppress(OSError, ValueError):
            sys.stderr.write(text)
