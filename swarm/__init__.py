"""swarm: a peer-to-peer cluster without a central server.

::

    import swarm

    with swarm.connect() as mesh:
        squares = mesh.map(lambda x: x * x, range(1000))
        print(mesh.submit(sum, squares).result())

The names below are imported when they are first used, so that ``import swarm`` costs next to nothing.
"""

from __future__ import annotations

import gc
import importlib
import sys

from swarm.aliases import AliasFinder
from swarm.version import __version__

TYPE_CHECKING = False  # `typing` would delay the start of `swarm python`
if TYPE_CHECKING:
    from typing import Any

    from swarm.client.graph_job import GraphJob
    from swarm.client.jobs.futures import Future, as_completed, gather, wait
    from swarm.client.local import local
    from swarm.client.mesh import Mesh, connect, submit
    from swarm.client.remote import remote
    from swarm.client.specs.external_calls import executor
    from swarm.client.tasks import as_file, program, result_of, task
    from swarm.compat.executor import MeshExecutor
    from swarm.core.errors import SwarmError, TaskCancelled, TaskError, TaskFailed, TaskTimedOut
    from swarm.exec.runtime.checkpointing import checkpoint
    from swarm.exec.runtime.progress_reporting import progress
    from swarm.exec.runtime.staging import stage
    from swarm.exec.runtime.this_task import this_task
    from swarm.state.declarations import per_worker

sys.meta_path.insert(0, AliasFinder())  # first, or the modules of a moved package would be loaded twice

__all__ = [
    "Future",
    "GraphJob",
    "Mesh",
    "MeshExecutor",
    "SwarmError",
    "TaskCancelled",
    "TaskError",
    "TaskFailed",
    "TaskTimedOut",
    "__version__",
    "as_completed",
    "as_file",
    "checkpoint",
    "connect",
    "executor",
    "gather",
    "local",
    "per_worker",
    "program",
    "progress",
    "remote",
    "result_of",
    "stage",
    "submit",
    "task",
    "this_task",
    "wait",
]

_HOMES = {
    "Future": "swarm.client.jobs.futures",
    "GraphJob": "swarm.client.graph_job",
    "Mesh": "swarm.client.mesh",
    "MeshExecutor": "swarm.compat.executor",
    "SwarmError": "swarm.core.errors",
    "TaskCancelled": "swarm.core.errors",
    "TaskError": "swarm.core.errors",
    "TaskFailed": "swarm.core.errors",
    "TaskTimedOut": "swarm.core.errors",
    "as_completed": "swarm.client.jobs.futures",
    "as_file": "swarm.client.tasks",
    "checkpoint": "swarm.exec.runtime.checkpointing",
    "connect": "swarm.client.mesh",
    "executor": "swarm.client.specs.external_calls",
    "gather": "swarm.client.jobs.futures",
    "local": "swarm.client.local",
    "per_worker": "swarm.state.declarations",
    "program": "swarm.client.tasks",
    "progress": "swarm.exec.runtime.progress_reporting",
    "remote": "swarm.client.remote",
    "result_of": "swarm.client.tasks",
    "stage": "swarm.exec.runtime.staging",
    "submit": "swarm.client.mesh",
    "task": "swarm.client.tasks",
    "this_task": "swarm.exec.runtime.this_task",
    "wait": "swarm.client.jobs.futures",
}


def load_ipython_extension(shell: object) -> None:
    """Do ``%load_ext swarm``: let the mesh help the process pools of a notebook."""
    importlib.import_module("swarm.cli.tools.notebook").load(shell)


def unload_ipython_extension(shell: object) -> None:
    """Do ``%unload_ext swarm``."""
    importlib.import_module("swarm.cli.tools.notebook").unload(shell)


def __getattr__(name: str) -> Any:
    """Import a public name when it is first used."""
    if name == "pregel":
        return importlib.import_module("swarm.pregel")
    home = _HOMES.get(name)
    if home is None:
        raise AttributeError(f"module 'swarm' has no attribute {name!r}")
    was_collecting = gc.isenabled()
    gc.disable()  # imports leave next to no garbage, and looking for it takes a sixth of their time
    try:
        value = getattr(importlib.import_module(home), name)
    finally:
        if was_collecting:
            gc.enable()
    globals()[name] = value
    return value


def __dir__() -> list[str]:
    return sorted(set(globals()) | set(__all__))
