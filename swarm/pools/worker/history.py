"""Whether the reply to a batch may be replayed, given what that batch and earlier ones did to the worker."""

from __future__ import annotations

import gc
import math
import os
import time
from collections.abc import Sequence
from types import ModuleType
from typing import Any, Final, NamedTuple, final

from swarm.adapter import confinement
from swarm.adapter.traces import NodeFile, programs_of, uses_packages
from swarm.pools.sharing import CACHED_FUNCTION, digest_of, is_immutable
from swarm.pools.worker.generators import Generators
from swarm.pools.worker.imports import Imports
from swarm.pools.worker.state import globals_digest
from swarm.state.generators import is_shared_generator
from swarm.state.global_watch import unbound
from swarm.state.library_changes import Change, find, states_at
from swarm.state.object_graph import STATE, package_of

_FREE_S: Final = 2.0
_SHARE: Final = 0.04
"""Comparing globals may take so many CPU seconds, and this share of the calls' time."""
_INHERITED_MAX: Final = 4096


class Provenance(NamedTuple):
    """What a record of a batch needs besides its transaction.

    Attributes:
        obstacle: why there must be none.
        changes_worker, follows_change: whether it has changed the globals, and whether an earlier batch has.
        changes_arguments: its results depend on where its chunks begin and end.
        versions, listed: what the worker may remember of files that earlier batches have read or looked for.
        tested: those of `versions` whose content it has not seen.
        programs: what this batch has started or lacked on the node, and what its worker may remember of that.
        modules: those that the worker has imported or tried to; of installed packages, the top ones.
        starts_python: whether a child may have imported any others.
    """

    obstacle: str
    changes_worker: bool
    follows_change: bool
    changes_arguments: bool
    versions: dict[str, tuple[int, ...]]
    listed: dict[str, frozenset[str]]
    tested: frozenset[str] = frozenset()
    programs: frozenset[NodeFile] = frozenset()
    modules: frozenset[str] = frozenset()
    starts_python: bool = False


@final
class History:
    """What one executor has run. For each batch, call its methods in their order."""

    def __init__(self) -> None:
        self._generators, self._given, self._paths = Generators(), set[str](), list[Any]()
        self._versions: dict[str, tuple[int, ...]] = {}
        self._listed: dict[str, frozenset[str]] = {}
        self._functions: set[str] = set()
        self._state: tuple[object, object] | None = None
        self._owner: object = None
        self._changed_pools: set[int] = set()
        self._credit_s, self._lasting_obstacle = _FREE_S, ""
        self._read, self._programs, self._starts_python = set[str](), frozenset[NodeFile](), False
        self._imports = Imports()
        self.begin()

    def begin(self) -> None:
        """Come before the worker is set up."""
        self._obstacle, self._had_socket = "", confinement.has_connection()
        self._is_changed = self._has_stored = self.changes_arguments = False
        self._is_first = True  # of its function, and then libraries may fill caches that cannot be seen

    def note_settings(self, changes: Sequence[Change]) -> None:
        """Take the changes of libraries that the worker has applied."""
        for path in [one.path for one in changes if STATE in one.assigned]:
            if is_shared_generator(find(path)):
                self._given.add(package_of(path[0]))
            elif path not in self._paths:
                self._paths.append(path)

    def before_calls(self, modules: Sequence[ModuleType], pool: int, layer_count: int, function: str) -> None:
        """Come after the initializer; the modules are the program's."""
        self._generators.begin_calls(self._given)
        owner = pool, layer_count, len(modules)
        self._is_first = owner != self._owner or function not in self._functions
        self._functions.add(function)
        if owner != self._owner:
            self._owner, self._state = owner, self._look(modules)

    def after_calls(self, modules: Sequence[ModuleType], seconds: float, has_moved: bool) -> None:
        """Compare the worker with how it was at the last look; `has_moved` to another current folder."""
        self._credit_s += _SHARE * seconds
        before = self._state
        after = self._look(modules) if self._credit_s > 0 and before is not None else None
        if before is None or after is None:
            self._obstacle, self._has_stored = "its worker's globals are too large or cannot be pickled", True
        else:
            self._state, self._is_changed = after, before[0] != after[0]
            self._has_stored = before != after
        self._is_changed |= has_moved
        if self._generators.could_repeat(self._is_changed):
            self._obstacle = "it draws from a generator that was seeded outside the call"

    def end(self, pool: int, footprint: confinement.Footprint, has_set_up: bool) -> Provenance:
        """Return the verdict; `has_set_up` if the batch has run the initializer."""
        seen, obstacle, is_changed = footprint.seen, self._obstacle, self._is_changed
        if not (confinement.can_trace() and seen.is_complete):
            obstacle = "a node cannot observe what it does"
        elif seen.uses_network or self._had_socket or confinement.has_connection():
            obstacle = "it uses the network"
            self._lasting_obstacle = obstacle if self._has_stored or has_set_up else self._lasting_obstacle
        elif is_changed or footprint.holds_files:
            obstacle = "it changes its worker's globals"
        found = Provenance(
            self._lasting_obstacle or obstacle,
            is_changed,
            pool in self._changed_pools,
            self.changes_arguments,
            dict(self._versions),
            dict(self._listed),
            frozenset(self._versions.keys() - self._read),
            self._programs | programs_of(footprint.trace, os.get_exec_path()),
            self._imports.names(),
            self._starts_python or uses_packages(footprint.trace),
        )
        self._changed_pools.update([pool] * is_changed)
        if (self._is_first or self._has_stored or has_set_up) and not self._lasting_obstacle:
            self._programs, self._starts_python = found.programs, found.starts_python
            # A mere test must not replace the version whose content the worker has.
            names = seen.versions.keys() - seen.written - (self._read - seen.read)
            self._read |= seen.read & names
            self._versions |= {name: seen.versions[name] for name in names}
            self._listed |= {name: one for name, one in seen.listed.items() if name in seen.versions}
            if len(self._versions) > _INHERITED_MAX:
                self._lasting_obstacle, self._versions = "its worker may remember too many files", {}
        return found

    def _look(self, modules: Sequence[ModuleType]) -> tuple[object, object] | None:
        """Return the program's state and how often its caches were filled, None if that cannot be known."""
        began_s, values = time.thread_time(), [one for module in modules for one in vars(module).values()]
        values += [one for kind in values if isinstance(kind, type) for one in vars(kind).values()]
        values = list(map(unbound, values))
        caches = [one for one in values if type(one) is CACHED_FUNCTION]
        digests = globals_digest(modules, False, math.inf), digest_of(list(map(_mutable_in, caches)))
        self._credit_s -= time.thread_time() - began_s
        fills = [one.cache_info().misses for one in caches]
        return None if None in digests else ((digests, states_at(self._paths)), fills)


def _mutable_in(cache: Any) -> list[Any]:
    """Return the values of a `functools` cache that calls can change, such as a generator."""
    held = [one for one in gc.get_referents(cache) if one is not vars(cache)]
    values = [inner for one in held for inner in (one.values() if type(one) is dict else [one])]
    return [one for one in values if type(one).__module__ != "functools" and not is_immutable([one])]
