"""Lets the executors that connect to the mesh share one copy of the client.

Importing the client costs an executor a third of a second and 8 MB more than sharing it. Once one executor
has needed it, the fork server imports it, and those forked later share its pages. Nodes whose tasks never
connect do not pay. The same holds for the code of workspaces, pools, commands and graphs.
"""

from __future__ import annotations

import contextlib
import gc
import importlib
import mmap
import sys
from collections.abc import Iterable, Sequence
from importlib.machinery import PathFinder
from pathlib import Path
from typing import Final

from swarm.serialization import serialize

MODULES: Final = ("swarm.client.mesh", "swarm.processes")
_WORKSPACES: Final = ("swarm.exec.runtime.folders.task_tree", "cryptography.hazmat.primitives.poly1305")
_POOLS: Final = (
    *_WORKSPACES,
    *("swarm.pools.worker.task", "swarm.exec.runtime.packages.virtual", "swarm.workspace.confinement"),
    *("importlib.metadata", "pickletools"),
)
_COMMANDS: Final = (
    *(*_WORKSPACES, "swarm.exec.runtime.folders.scratch_tree", "tarfile"),
    *("swarm.exec.runtime.evidence", "swarm.exec.runtime.reuse.command_records"),
)
_STEPS: Final = (
    *(*_COMMANDS, "swarm.exec.runtime.steps.command_steps"),
    *("swarm.workspace.steps.overlay", "swarm.exec.placeholders.fan_out"),
)
_GRAPHS: Final = (
    *_WORKSPACES,
    "importlib.metadata",
    "swarm.exec.runtime.packages.import_hook",
    "swarm.exec.runtime.packages.recipe",
    "swarm.exec.runtime.packages.virtual",
    "swarm.exec.runtime.steps.stacked_steps",
    "swarm.exec.runtime.watcher.node_layers",
    "swarm.packages.active",
    "swarm.workspace.steps.overlay",
)
_GROUPS: Final = (MODULES, _WORKSPACES, _POOLS, _COMMANDS, _STEPS, _GRAPHS)


class _Wanted:
    """In a fork server and its executors, `flags` has a byte for each group, which they share."""

    flags: mmap.mmap | None = None


_wanted: Final = _Wanted()
_packages: Final[set[str]] = set()
"""The top-level modules that preloading brought in."""
_tried: Final[set[str]] = set()
_of_tasks: Final[set[str]] = set()
"""The modules that a template has imported from the tasks' own environment."""


def want_client() -> None:
    """Ask the fork server to preload the client for later executors; does nothing outside an executor."""
    _want(MODULES)


def want_workspaces() -> None:
    """Do the same for the code of workspaces."""
    _want(_WORKSPACES)


def want_pools() -> bool:
    """Do the same for the code of pools; return whether only a new executor would have it."""
    return _want(_POOLS)


def want_commands() -> bool:
    """Do as `want_pools` for the code of a map's commands."""
    return _want(_COMMANDS)


def want_steps() -> bool:
    """Do as `want_pools` for the code of a graph's steps."""
    return _want(_STEPS)


def want_graphs() -> bool:
    """Do as `want_pools` for the code of a graph's functions."""
    return _want(_GRAPHS)


def _want(group: tuple[str, ...]) -> bool:
    if _wanted.flags is None:
        return False
    _wanted.flags[_GROUPS.index(group)] = 1
    return not _tried.issuperset(group)


def preload_if_wanted() -> None:
    """Import what executors have asked for; the fork server calls this before each fork."""
    if _wanted.flags is None:
        _wanted.flags = mmap.mmap(-1, len(_GROUPS))
    wanted = [name for at, names in enumerate(_GROUPS) if _wanted.flags[at] for name in names]
    _tried.update(wanted)
    if all([name in sys.modules for name in wanted]):
        return
    before = set(sys.modules)
    with contextlib.suppress(Exception):  # the executor that imports it reports the error to its task
        for name in wanted:
            importlib.import_module(name)
        if opens := sys.modules.get("swarm.workspace.opens"):
            # Executors inherit its cache.
            opens.filter_code(frozenset(opens.TREE_ACTIONS + opens.VIEW_ACTIONS), True)
    _packages.update([name for name in list(sys.modules) if name not in before and "." not in name])
    serialize.prepare()
    gc.collect()
    gc.freeze()


def note_preloaded(package: str) -> None:
    """Take that the executor has imported a package for itself, of which tasks may bring another version."""
    _packages.add(package)


def note_imported(modules: Iterable[str]) -> None:
    """Take that a template has imported some modules for tasks, so that they stay."""
    _of_tasks.update(modules)


def unload_shadowed(folders: Sequence[Path], names: Iterable[str] = ()) -> None:
    """Forget the preloaded packages in these folders or of these names, so that tasks import their own."""
    if _packages:
        shadowed, places = _packages.intersection(names), list(map(str, folders))
        for name in _packages:
            if (found := PathFinder.find_spec(name, places)) and found.origin:  # a plain folder hides nothing
                shadowed.add(name)
        shadowed = {name for name in shadowed if name not in _of_tasks}
        for name in (
            [name for name in list(sys.modules) if name.partition(".")[0] in shadowed] if shadowed else ()
        ):
            del sys.modules[name]
