"""Lets a caller that prepares nodes in the background decide when this computer spends time on packages."""

from __future__ import annotations

from collections.abc import Callable
from contextvars import ContextVar
from typing import Final

PACKED_PER_S: Final = 45e6
SENT_PER_S: Final = 150e6
"""Bytes for each CPU second of a laptop."""
DOWNLOAD_S: Final = 1.0

package_pacer: Final[ContextVar[Callable[[float], object]]] = ContextVar("package_pacer", default=float)
"""Is called with the estimated CPU seconds before a wheel is packed, downloaded or sent. It may wait."""
