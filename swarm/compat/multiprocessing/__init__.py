"""The process pools of the standard library and of joblib, with their workers on the mesh."""

from __future__ import annotations

import importlib
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from swarm.pools.executor import ProcessPoolExecutor
    from swarm.pools.pool import Pool

__all__ = ["Pool", "ProcessPoolExecutor"]

_HOMES = {
    "Pool": ("multiprocessing.pool", "pool"),
    "ProcessPoolExecutor": ("concurrent.futures.process", "executor"),
}


def __getattr__(name: str) -> Any:
    if name not in _HOMES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    standard, own = _HOMES[name]
    importlib.import_module(standard)  # first, since under `swarm python` that imports ours
    return getattr(importlib.import_module(f"swarm.pools.{own}"), name)
