"""Puts the mesh's pools in the place of a library's, when a program under `swarm python` has imported it."""

from __future__ import annotations

import atexit
import functools
import importlib
import sys
from collections.abc import Callable
from typing import Any


def adapt(module: Any, settings: dict[str, Any]) -> Callable[[], object]:
    """Replace the public names of a module, and return what undoes it; `settings` are fields of `Options`."""
    from swarm.pools.options import options

    vars(options).update(settings)
    if module.__name__ == "multiprocessing.pool":
        from swarm.pools.pool import Pool

        return _replace(module, Pool, options.placement)
    if module.__name__ == "concurrent.futures.process":
        from swarm.pools.executor import ProcessPoolExecutor

        return _replace(module, ProcessPoolExecutor, options.placement)
    if module.__name__ == "joblib":
        from swarm.pools.parallel import PoolBackend

        module.register_parallel_backend("loky", PoolBackend)
        return lambda: module.register_parallel_backend("loky", module.parallel.LokyBackend)
    if module.__name__ == "dask" and module.config.get("scheduler", None) is None:
        module.config.set(scheduler=_compute)
        return lambda: module.config.set(scheduler=None)
    return tuple


def _replace(module: Any, kind: type, placement: Callable[[], object]) -> Callable[[], object]:
    """Put a subclass there: a program that imports ours by name keeps its placement."""
    members = {"_placement": property(lambda _: placement()), "__module__": module.__name__}
    old, new = getattr(module, kind.__name__), type(kind.__name__, (kind,), members)

    def swap(before: type, after: type) -> None:
        # A notebook may have imported the class before it loaded swarm.
        for home in (module, sys.modules[module.__package__], sys.modules["__main__"]):
            vars(home).update({name: after for name, one in vars(home).copy().items() if one is before})

    swap(old, new)
    return lambda: swap(new, old)


@functools.cache
def _dask_scheduler() -> Any:
    from pathlib import Path

    import swarm
    from swarm.adapter.files import can_use_workspace
    from swarm.pools.session import current_session, new_workspace
    from swarm.pools.summary import say

    try:
        session = current_session()
    except swarm.SwarmError as error:
        say(f"running on this computer only: {error}")
        return importlib.import_module("dask.threaded").get
    if session.mesh.is_private:  # else the program has opened one
        workspace: Any = new_workspace(Path.cwd()) if can_use_workspace(session.mesh) else "inherit"
        mesh = swarm.connect(workspace=workspace, output=True)
        atexit.register(mesh.close)
    from swarm.compat.dask import get_like_threads

    return get_like_threads


def _compute(graph: Any, keys: Any, **options: Any) -> Any:
    from swarm.pools.options import may_spread

    get = _dask_scheduler() if may_spread() else importlib.import_module("dask.threaded").get
    return get(graph, keys, **options)
