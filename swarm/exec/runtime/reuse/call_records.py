"""Gives each task of a submitted graph the `Dependencies` by which a planner tells whether it still counts.

A call need not open a file that an earlier call has left in a cache. So all later calls of an executor also
depend on what a call has used if it may have stored that: in the user's variables, or in a library.
"""

from __future__ import annotations

import functools
import gc
import itertools
import linecache
import operator
import os
import sys
import weakref
from collections.abc import Callable
from importlib.machinery import ModuleSpec
from pathlib import Path
from types import ModuleType
from typing import Any, Final, NamedTuple, final

from swarm.exec.ipc.variables import RECORDS_VARIABLE
from swarm.exec.isolation.usage import children_of
from swarm.exec.runtime.attempt import Attempt
from swarm.exec.runtime.calls.function_cache import FunctionCache
from swarm.exec.runtime.current import OwnWork, current
from swarm.exec.runtime.folders.task_tree import TaskTree
from swarm.exec.runtime.listing_order import look_for_module
from swarm.exec.runtime.reuse.audited_uses import AuditedUses
from swarm.exec.runtime.reuse.client_data import first_unsent
from swarm.exec.runtime.reuse.library_variables import LibraryVariables
from swarm.exec.runtime.reuse.python_uses import MODULES, PythonUses
from swarm.exec.runtime.reuse.recording import HAS_EFFECT, Places, dependencies_of
from swarm.exec.runtime.reuse.script_environment import package_version
from swarm.exec.runtime.watcher.call_observer import shared_byte
from swarm.exec.runtime.workspace.open_files import has_ip_socket
from swarm.exec.runtime.workspace.outside_effects import USES_NETWORK
from swarm.serialization.caching.fingerprint import script_objects
from swarm.trees.layout import is_within
from swarm.wire.facts import RECORD_BYTES_MAX
from swarm.wire.layer_views import LINK, TAIL, Entries, encoded
from swarm.wire.messages import KIND_PROGRAM, KIND_PYTHON
from swarm.workspace.observations import Seen
from swarm.workspace.paths import scratch_of
from swarm.workspace.steps.dependencies import INHERITED, Dependencies
from swarm.workspace.steps.records import NO_DEPENDENCIES, packed_dependencies
from swarm.workspace.steps.task_record import HIDDEN, NodeFile, portable_name
from swarm.workspace.steps.uses import Uses, has_uses

_CACHED: Final = type(functools.cache(len))
_OF_PYTHON: Final = ("__loader__", "__spec__", "__warningregistry__")
"""A loader leads to swarm's import hook, and so to the executor's own state, which every call changes."""
_OBJECTS_MAX: Final = 50_000
_NOTHING: Final = Dependencies()
_TOO_MANY: Final = packed_dependencies(Dependencies(obstacle="they use too many files"), {})


class OwnUses(NamedTuple):
    """What a task has used by itself, and whether its node could see all of that."""

    uses: Uses
    is_complete: bool


class _Observed(NamedTuple):
    """The dependencies of a call or import, the names that it has created, and those only replaced."""

    dependencies: Dependencies
    made: tuple[str, ...]
    overwritten: set[str]


@final
class CallRecords:
    """Observes all tasks of one executor, from its first."""

    def __init__(self, tree: TaskTree, functions: FunctionCache, node_home: Path) -> None:
        self._tree, self._functions, self._node_home = tree, functions, node_home
        self._remembered, self._packed = _NOTHING, b""
        self._own: OwnUses | None = None
        self._taken: Dependencies | None = None  # of the last task, unless it has used nothing new
        self._attempt: Attempt | None = None
        self._imports: object = None
        self._installed: dict[str, str] = {}  # the versions of the packages that are imported
        self._missing: set[str] = set()
        self._import_path = sys.path.copy()  # as the node has it, before any task
        self._uses = PythonUses(tree, functools.partial(tree.untraced, self._after_import))
        self._read_as_data: set[str] = set()  # modules that count by their files, and not by the tasks' keys
        self._caches = weakref.WeakKeyDictionary[Any, None]()
        self._libraries = LibraryVariables(functions)
        self._has_state = False
        self._has_imported = False
        self._was_stored = False
        functions.before_call = self._before_call
        self._state: list[object] | None = []
        self._variables = _user_variables()
        self._path = scratch_of(tree.root) / "activity"
        self._path.write_bytes(b"\0")
        self._activity = shared_byte(self._path)
        sys.meta_path.append(self)
        # Loading a function reads its script for tracebacks, which must not make an edit count for all tasks.
        linecache.getlines(os.environ.get(RECORDS_VARIABLE, "").split(" ", 2)[-1])
        self._calls = tree.watcher if tree.is_tracing() else AuditedUses(tree, node_home)
        self._calls.take_call(self._path, os.get_exec_path())

    def run(self, attempt: Attempt, work: Callable[[], list[Any]]) -> list[object]:
        """Run a task that is no step, and return its outputs as they travel."""
        return self.with_record(attempt, self.observe(attempt, work), {})

    def observe(self, attempt: Attempt, work: Callable[[], list[Any]]) -> list[Any]:
        """Run a task and return its outputs, which still need :meth:`with_record`."""
        self._attempt = attempt
        self._uses.clear()
        current.own_work = OwnWork()
        try:
            return work()
        finally:
            has_news = self._activity[0] or self._uses.imported.difference(self._remembered.imported)
            has_news = has_news or (self._uses.loads_code() and not self._remembered.loads_code)
            self._taken = self._take_record() if has_news else None

    def with_record(
        self, attempt: Attempt, outputs: list[Any], in_row: dict[str, Seen], row: bytes = b""
    ) -> list[object]:
        """Put the dependencies of the observed task into its first output, and any `row` behind them.

        `in_row` has the files that the reader finds in the row of the task's record.
        """
        packed = NO_DEPENDENCIES if row else b""
        is_observed = self._tree.is_tracing() or isinstance(self._calls, AuditedUses)
        if attempt.kind in (KIND_PYTHON, KIND_PROGRAM) and is_observed:
            if self._taken is not None or self._tree.layers or attempt.report:
                own = (self._taken or self._remembered)._replace(report=attempt.report)
                packed = self._completed(own, in_row)
            else:
                packed = self._packed or packed
        elif not row:
            return outputs
        digest, size, encoding, data, *more = outputs[0]
        outputs[0] = [digest, size, encoding, data, more[0] if more else [], packed + row]
        return outputs

    def has_uses(self) -> bool:
        """Return whether the last task has made a system call with a path."""
        return self._own is not None

    def take_uses(self) -> OwnUses | None:
        """Return those of the last task, once."""
        own = self._own
        self._own = None
        return own

    def find_spec(self, name: str, _path: object = None, _target: object = None, /) -> None:
        """Look for a module that no other finder has."""
        if "." not in name:
            self._missing.add(name)
        look_for_module(name, filter(self._uses.name_in_project, map(str, sys.path)))

    def _before_call(self) -> None:
        """Keep what importing a function and its arguments has used apart from what the call itself uses."""
        if self._has_imported or self._imports != _imports_now():
            self._take_record(is_import=True)
        self._libraries.before_call()

    def _after_import(self) -> None:
        """Take new modules as they are now, so that only what the call puts into them counts as stored."""
        self._was_stored |= self._has_stored(is_importing=True)
        self._note_imports()
        self._has_stored()

    def _take_record(self, is_import: bool = False) -> Dependencies:
        attempt = self._attempt
        assert attempt is not None, "a task is running"
        uses = self._uses
        direct = uses.direct.copy()
        indirect = uses.indirect.copy()
        self._tree.untraced(self._note_imports)
        has_imported = self._has_imported
        self._has_imported = False
        own, made, overwritten = self._take_observed(attempt, is_import)
        own = own._replace(loads_code=uses.loads_code(), imported=tuple(uses.imported))
        if not is_import:  # Python also reads a source for a later import, a warning or a traceback
            sources = {name for name, seen in own.files.items() if seen.is_read and name.endswith(".py")}
            self._read_as_data |= sources - (indirect - direct)
        if attempt.kind != KIND_PYTHON:
            return _joined(_NOTHING, own, may_disagree=True)
        record = _joined(self._remembered, own, may_disagree=self._tree.file_return.is_layer)
        has_stored = self._tree.untraced(self._has_stored) or self._was_stored
        has_stored = has_stored or (bool(direct) and not is_import and self._libraries.have_changed())
        for inner in itertools.chain(*current.own_work.ended):
            record = _joined(record, _as_part_of(record, inner), may_disagree=True)
            own = _joined(own, _as_part_of(own, inner), may_disagree=True) if has_stored else own
        if has_imported or not has_stored:
            # The call itself may have read data through Python. The rest are modules and libraries' settings.
            data = set() if is_import else {name for name in direct | indirect if not name.endswith(".py")}
            settings = [file.name for file in own.node_files if file.name not in data]
            own = own._replace(of_imports=(*own.of_imports, *settings))
        if has_stored or is_import:
            self._remember(own, made)
            self._has_state |= not has_imported
        elif has_imported or indirect or self._installed:
            # It is not known who has tested a name, or has opened it outside Python.
            self._remember(_without(own, (direct - indirect) | overwritten), made)
            # A fresh executor costs less than records that are too long for any reuse.
            current.is_retiring |= len(self._packed) > RECORD_BYTES_MAX // 2 and not self._has_state
        uses.clear()
        self._was_stored = False
        return record

    def _take_observed(self, attempt: Attempt, is_import: bool) -> _Observed:
        header = self._tree.header
        search = os.get_exec_path()
        observed = self._calls.take_call(self._path, search)
        assert observed is not None, "the first record began with this object"
        trace, seen, begun = observed
        effect = trace.effect
        if attempt.kind == KIND_PROGRAM:  # its processes have a trace of their own, with the first effect
            trace = attempt.trace
            effect = (trace.effect == USES_NETWORK and effect) or trace.effect
        if not is_import:  # the script's values replace what an import has computed
            attempt.trace = trace
        if attempt.uses is not None:
            uses, begun = attempt.uses
        else:
            uses = self._tree.watcher.uses_of(seen) if has_uses(seen) else Uses()
        self._own = OwnUses(uses, seen.is_complete)
        places = Places(self._tree.folder, header.layout, self._node_home, search)
        own = self._tree.untraced(dependencies_of, trace, seen, uses.seen, begun, places)
        has_written = trace.written and self._tree.file_return.are_writes_effects
        if current.own_work.lacks_records():
            own = own._replace(obstacle="they submit tasks")
        elif effect not in ("", USES_NETWORK) or has_written:
            own = own._replace(obstacle=own.obstacle or HAS_EFFECT)
        own = own._replace(uses_network=own.uses_network or effect == USES_NETWORK)
        installed = tuple([one for one in map(str, sys.path) if "-packages" in one])  # compared as packages
        node_files = [one for one in own.node_files if not one.name.startswith(installed)]
        if not own.obstacle and (unsent := first_unsent(self._tree, seen.missed)):
            own = own._replace(obstacle=f"they look for {unsent!r} outside their folder, which you may have")
        # With added folders, the client's home lies in the task's tree.
        meant = [portable_name(header.layout.top + name) for name in seen.missed if name[0] != "/"]
        node_files += [NodeFile(name, "", "") for name in meant if name.startswith(HIDDEN)]
        searched = tuple([file.name for file in node_files if file.name in self._import_path])
        own = own._replace(node_files=tuple(node_files), of_imports=searched)
        # As with a new file, nothing of such a one was loaded.
        overwritten = set(map(header.layout.own_name, trace.replaced - trace.read))
        return _Observed(own, uses.made, overwritten)

    def _remember(self, own: Dependencies, made: tuple[str, ...]) -> None:
        """Let all later calls depend on what one has used, apart from the names that it has `made`."""
        shown = {name for name, entry in self._view_of(own).items() if entry[:1] != TAIL}
        created = set(made)
        files = {
            name: seen._replace(version=INHERITED) if encoded(name) in shown else seen
            for name, seen in own.files.items()
            if name not in created
        }
        own = own._replace(files=files, asked=(), of_worker=tuple(files))
        self._remembered = _joined(self._remembered, own, may_disagree=self._tree.file_return.is_layer)
        self._packed = self._completed(self._remembered, {}, has_layers=False)

    def _completed(self, record: Dependencies, in_row: dict[str, Seen], has_layers: bool = True) -> bytes:
        """Return the bytes of some dependencies, with the call's view of the layers and all imports."""
        inherited = self._view_of(record) if has_layers else {}
        for link in [name for name, entry in inherited.items() if entry[:1] == LINK]:
            if any([is_within(name, link.decode(errors="surrogatepass")) for name in record.files]):
                record = record._replace(obstacle="they follow a link that a task has made")
        if current.has_late_source:
            record = record._replace(obstacle="they import an editable package that no `import` names")
        record = record._replace(
            inherited=inherited,
            packages=None if record.uses_packages else dict.fromkeys(self._missing, "") | self._installed,
            uses_packages=True,
            sources={
                name: file for name, file in self._uses.sources.items() if file not in self._read_as_data
            },
        )
        packed = packed_dependencies(record, in_row)
        return packed if len(packed) <= RECORD_BYTES_MAX else _TOO_MANY

    def _view_of(self, record: Dependencies) -> Entries:
        return self._tree.watcher.files.overlay.view_of(record.watched()) if self._tree.layers else {}

    def _note_imports(self) -> None:
        if self._imports == (now := _imports_now()):
            return
        self._imports = now
        self._has_imported = True
        for name, module in sys.modules.copy().items():
            is_own = self._uses.watch(name, module)
            if (
                not is_own
                and "." not in name
                and name not in self._installed
                and (version := package_version(name))
            ):
                self._installed[name] = version

    def _has_stored(self, is_importing: bool = False) -> bool:
        """Return whether a call has left something that the next may use. Its own globals are reset.

        While it `is_importing`, new modules do not count, even if an earlier job had one of that name.
        """
        function = self._attempt and self._attempt.function
        if loaded := function and self._functions.job.functions.get(function.digest):
            caches = [item for _, item in script_objects(loaded.call).values() if type(item) is _CACHED]
            # Those of other functions stay among the roots, so that a change of function changes nothing.
            self._caches.update(dict.fromkeys([*caches, *loaded.of_modules]))
        kept = [one.now() for known in self._functions.job.functions.values() for one in known.exempt]
        before, self._state = self._state, self._reachable([*self._caches, *kept], is_importing)
        variables, self._variables = self._variables, _user_variables()
        if variables != self._variables:
            return True
        if before is None or self._state is None or len(before) != len(self._state):
            return True
        is_changed = not all(map(operator.is_, before, self._state))
        return is_changed or has_ip_socket() or {*children_of(os.getpid())} > {*self._tree.helper_pids()}

    def _reachable(self, roots: list[object], is_importing: bool) -> list[object] | None:
        """Return all that some objects and the project's modules refer to, None if that is too much."""
        found, visited, own = list(roots), set[int](), {"__main__"}
        for name, module in sys.modules.copy().items():
            variables = getattr(module, "__dict__", {})
            visited.add(id(variables))
            is_new = is_importing and type(variables.get("__spec__")) is ModuleSpec  # not yet watched
            if name in self._uses.sources and not is_new:
                values = [value for key, value in variables.copy().items() if key not in _OF_PYTHON]
                # A package gets its submodule only after that import has been reported.
                found += [value for value in values if type(value) is not ModuleType]
                own.add(name)
        for item in found:
            kind = type(item)
            is_foreign = issubclass(kind, type) and getattr(item, "__module__", "") not in own
            if not (id(item) in visited or is_foreign or issubclass(kind, ModuleType)):
                visited.add(id(item))
                found += gc.get_referents(item)
                if len(found) > _OBJECTS_MAX:
                    return None
        return found


def _imports_now() -> object:
    """Return what changes with each import, also one that replaces a module of an earlier job."""
    return len(sys.modules), next(reversed(sys.modules.values()))


def _user_variables() -> dict[str, str]:
    return {name: value for name, value in os.environ.items() if not name.startswith("SWARM_")}


def _without(own: Dependencies, names: set[str]) -> Dependencies:
    """Return what a record says about all other names."""
    return own._replace(
        obstacle="",
        uses_network=False,
        files={name: own.files[name] for name in own.files.keys() - names},
        listed={name: own.listed[name] for name in own.listed.keys() - names},
        node_files=tuple([file for file in own.node_files if file.name not in names]),
        imported=(),
        loads_code=own.loads_code and MODULES not in names,
    )


def _as_part_of(own: Dependencies, inner: Dependencies) -> Dependencies:
    """Return what the record of a task in a call's graph adds to the call's own.

    The call has looked again at what that task has found in layers, and has listed its folders.
    """
    inherited = {name for name in inner.files if encoded(name) in inner.inherited}
    part = _without(inner, inherited)
    obstacle = inner.obstacle
    if inner.report or (inner.node != own.node and inner.outside_data()):
        obstacle = "their tasks change variables, or use the files of another node"
    return part._replace(
        node=own.node,
        obstacle=obstacle,
        files=dict.fromkeys(inherited - own.files.keys(), Seen(INHERITED, b""))
        | {
            name: seen
            for name, seen in part.files.items()
            if seen.version != INHERITED or name not in own.files
        },
        listed=part.listed | own.listed,
        imported=inner.imported,
        asked=(*own.asked, *inner.asked),
    )


def _joined(earlier: Dependencies, own: Dependencies, may_disagree: bool) -> Dependencies:
    """Return the record of a call that may also depend on what earlier ones have used.

    The calls of a graph `may_disagree`, since each sees the files of its own ancestors.
    """
    obstacle = own.obstacle or earlier.obstacle
    files = earlier.files | own.files
    has_changed = any(
        [earlier.listed[name] != own.listed[name] for name in earlier.listed.keys() & own.listed]
    )
    for name in earlier.files.keys() & own.files:
        has_changed |= earlier.files[name].version != own.files[name].version
        if earlier.files[name].is_read:
            files[name] = files[name]._replace(is_read=True)
    if has_changed and not may_disagree:
        obstacle = "their files changed while they ran"
    data = earlier.outside_data() | own.outside_data()
    return Dependencies(
        node=own.node,
        obstacle=obstacle,
        files=files,
        listed=earlier.listed | own.listed,
        node_files=tuple(sorted({*earlier.node_files, *own.node_files})),
        uses_packages=earlier.uses_packages or own.uses_packages,
        modules=own.modules | earlier.modules,
        imported=tuple(sorted({*earlier.imported, *own.imported})),
        loads_code=earlier.loads_code or own.loads_code,
        asked=own.asked,
        uses_network=earlier.uses_network or own.uses_network,
        of_imports=tuple(sorted({*earlier.of_imports, *own.of_imports} - data)),
        of_worker=tuple(sorted((set(earlier.of_worker) - own.files.keys()).union(own.of_worker))),
    )
