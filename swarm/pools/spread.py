"""Puts the mesh's pools in the place of a library's, when a program under `swarm python` has imported it."""

from __future__ import annotations

import atexit
import functools
import importlib
from typing import Any


def adapt(module: Any, settings: dict[str, Any]) -> None:
    """Replace the public names of a module that was just imported; `settings` are fields of `Options`."""
    from swarm.pools.options import options

    vars(options).update(settings)
    if module.__name__ == "multiprocessing.pool":
        _replace(module, _own("pool").Pool, options.placement())
    elif module.__name__ == "concurrent.futures.process":
        _replace(module, _own("executor").ProcessPoolExecutor, options.placement())
    elif module.__name__ == "joblib":
        module.register_parallel_backend("loky", _own("parallel").PoolBackend)
    elif module.__name__ == "dask" and module.config.get("scheduler", None) is None:
        module.config.set(scheduler=_compute)


def _replace(module: Any, kind: type, placement: object) -> None:
    """Put a subclass there: a program that imports ours by name keeps its placement."""
    members = {"_placement": placement, "__module__": module.__name__}
    setattr(module, kind.__name__, type(kind.__name__, (kind,), members))


def _own(name: str) -> Any:
    return importlib.import_module(f"{__package__}.{name}")


@functools.cache
def _dask_scheduler() -> Any:
    import swarm
    from swarm.adapter.files import can_use_workspace
    from swarm.pools.options import options
    from swarm.pools.session import current_session
    from swarm.pools.summary import say

    try:
        session = current_session()
    except swarm.SwarmError as error:
        say(f"running on this computer only: {error}")
        return importlib.import_module("dask.threaded").get
    if session.mesh.is_private:  # else the program has opened one
        mesh = swarm.connect(
            workspace=can_use_workspace(session.mesh) and (options.paths or True), output=True
        )
        atexit.register(mesh.close)
    return importlib.import_module("swarm.compat.dask").get


def _compute(graph: Any, keys: Any, **options: Any) -> Any:
    from swarm.errors import SerializationError
    from swarm.pools.options import may_spread
    from swarm.pools.summary import say

    try:
        if may_spread():
            return _dask_scheduler()(graph, keys, **options)
    except SerializationError as error:
        say(f"a Dask graph runs on this computer: {error}")
    return importlib.import_module("dask.threaded").get(graph, keys, **options)
