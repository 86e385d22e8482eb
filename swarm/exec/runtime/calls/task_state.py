"""Gives each call the `ScriptState` of its function, and finds out what the call has done to that state.

The script judges the reports (`swarm.client.state`), since only it knows the other tasks.
"""

from __future__ import annotations

import functools
import io
import logging
import pickle
import sys
import warnings
from collections import ChainMap
from types import ModuleType
from typing import Any, Final, final

from swarm.exec.runtime.attempt import Attempt
from swarm.exec.runtime.calls.function_cache import FunctionCache, LoadedFunction
from swarm.exec.runtime.calls.library_state import LibraryState
from swarm.exec.runtime.calls.task_checks import TaskChecks, Watched, module_names
from swarm.exec.runtime.calls.task_draws import TaskDraws
from swarm.exec.runtime.failures import AttemptFailed
from swarm.exec.runtime.teller import Teller
from swarm.serialization.late_modules import LATE_MODULES
from swarm.state.contents import contents_of
from swarm.state.generators import SHARED
from swarm.state.loggers import Proxies
from swarm.state.process_watch import COMPARED
from swarm.state.script_state import (
    NO_RULES,
    RULES_MARK,
    CallRules,
    GraphRules,
    Report,
    ScriptState,
    packed_rules,
)
from swarm.state.settings import LIBRARIES, apply_filters
from swarm.state.variables import VariableWatch, held_by
from swarm.wire.facts import needs_script

_NO_STATE: Final = ScriptState({}, 0, False, False, [], {}, {}, {})


@final
class TaskState:
    """That of one executor.

    Attributes:
        data, is_of_user: the pickle of the last function's state, and that field of it.
        is_checked: that field of its `GraphRules`.
        draws: has the generators of the last call.
    """

    def __init__(self, teller: Teller, functions: FunctionCache) -> None:
        self.is_of_user = False
        self._teller = teller
        self._functions = functions
        self.data = b""
        self._state = _NO_STATE
        self._proxies = Proxies(self._forward, teller.keep_relaying, imports_program=True)
        self._pending: set[str] = set()  # the modules that lack their settings
        self._written: dict[str, list[str]] = {}  # the names of settings, by module
        self._own_filters: set[Any] = set()
        self.is_checked = False
        self.draws: Final = TaskDraws()
        self._graph: GraphRules | None = None  # release 0.10 sends none, and could read no report
        self._libraries = LibraryState(())
        self._checks: TaskChecks | None = None
        self._checked_job: object = None
        self._loaded: LoadedFunction | None = None  # during a call
        LATE_MODULES.on_import = self._on_import

    def enter(self, loaded: LoadedFunction) -> None:
        """Come when a function is new, or has another state. Its modules may have made settings too."""
        if loaded.state != self.data:
            self._change_to(loaded.state)
        self._pending = {*self._state.settings, *self._state.assigned}
        self._catch_up(loaded.namespaces.modules)
        if self._checks is not None:
            self._checks.take_new_settings()

    def _change_to(self, data: bytes) -> None:
        file = io.BytesIO(data)
        self._state = state = pickle.load(file) if data else _NO_STATE
        self._graph = GraphRules(*pickle.load(file)) if file.tell() < len(data) else None
        is_detached = bool(state.unchanged or state.undrawn)
        graph = self._graph or GraphRules(is_detached, is_detached)
        self.is_checked = graph.is_checked
        self.draws.enter(state.seeds, graph)
        self._libraries = LibraryState(graph.libraries)
        self.data = data
        self.is_of_user = state.is_of_user
        self._proxies.enter(state.loggers)
        logging.disable(state.log_threshold)
        last_resort: Any = logging.lastResort
        is_printed = bool(data) and not (state.is_of_user and state.is_attended)
        last_resort.setLevel(logging.NOTSET if is_printed else logging.WARNING)
        last_resort.setFormatter(logging.Formatter(logging.BASIC_FORMAT if is_printed else None))
        filters: Any = warnings.filters
        filters[:] = [entry for entry in filters if entry not in self._own_filters]
        for module, names in self._written.items():
            library = LIBRARIES[module]
            defaults = library.defaults(sys.modules[module])
            library.write(sys.modules[module], {name: defaults.get(name) for name in names})
        self._written = {}
        homes = [home for _, _, (home, _), _ in state.filters]
        watched = {
            *state.settings,
            *state.assigned,
            *state.seeds,
            *homes,
            *SHARED,
            *self._libraries.modules(),
        }
        watched |= COMPARED if graph.is_checked else set()
        LATE_MODULES.watch(watched - sys.modules.keys())

    def _catch_up(self, modules: dict[str, ModuleType]) -> None:
        """Give the libraries that are loaded by now their settings; `modules` have come with the function."""
        state = self._state
        for name in [name for name in self._pending if name in sys.modules]:
            if name in state.settings:
                values = pickle.loads(state.settings[name])
                LIBRARIES[name].write(sys.modules[name], values)
                self._written[name] = list(values)
            for path, data in state.assigned.get(name, {}).items():
                *steps, attribute = path.split(".")
                setattr(functools.reduce(_step, steps, sys.modules[name]), attribute, pickle.loads(data))
            self._pending.discard(name)
        self._libraries.catch_up()
        if state.filters:
            before = set(warnings.filters)
            apply_filters(state.filters, ChainMap[str, Any](modules, sys.modules))
            self._own_filters |= set(warnings.filters) - before

    def before_call(
        self, loaded: LoadedFunction, name: str, payload: bytes, args: Any, kwargs: Any, has_generator: bool
    ) -> None:
        """Come when all is loaded; raises AttemptFailed if the call is left to the script.

        Args:
            loaded, name, payload, args, kwargs: of the call.
            has_generator: False if no generator can be among the arguments that the script has given.
        """
        rules = (
            CallRules(*pickle.loads(packed_rules(payload))) if payload.startswith(RULES_MARK) else NO_RULES
        )
        if self.is_checked:
            self._check_libraries()
            reached = self._checks_of_job().begin(loaded, rules, args, kwargs)
        else:
            if loaded.sources is None:
                loaded.sources = Watched(self._watch_of(loaded)).sources
            reached = loaded.sources
        given = contents_of((args, kwargs), ()).generators if has_generator or rules.streamed else []
        self.draws.begin(name, rules, reached, given)
        self._loaded = loaded

    def after_call(self, attempt: Attempt) -> None:
        """Report what the call has drawn or loaded; raises AttemptFailed if it has to run in the script."""
        loaded, self._loaded = self._loaded, None
        if loaded is None or not (self.is_checked or self.draws.started):
            return
        self._check_libraries()
        report = self.draws.finish()
        if self.is_checked and self._checks is not None and (models := self._checks.finish(loaded)):
            report = (report or Report([], {}, [], []))._replace(loaded=models)
        if report is None or self._graph is None:
            return
        news = repr(report[2:])
        if report.draws or (self._graph.is_graph and news not in loaded.told):
            loaded.told.add(news)
            attempt.report = pickle.dumps(report)
            self._teller.tell_script(attempt.report)

    def _check_libraries(self) -> None:
        if self._libraries.lacking and self.is_checked and self._state.is_attended:
            raise AttemptFailed(needs_script(f"{self._libraries.lacking} cannot travel"))

    def _checks_of_job(self) -> TaskChecks:
        if self._checks is None or self._checked_job is not self._functions.job:
            self._checked_job = self._functions.job
            self._checks = TaskChecks(self._functions, self._graph.own if self._graph else ())
            LATE_MODULES.packages = self._checks.packages
        return self._checks

    def _watch_of(self, loaded: LoadedFunction) -> VariableWatch:
        project = self._functions.project_modules()
        modules = [*loaded.namespaces.modules.values(), *project]
        return VariableWatch(held_by(loaded.function), module_names(loaded, project), modules)

    def _on_import(self) -> None:
        self._catch_up({})
        if self._loaded is not None:
            self.draws.take_new_modules()
            if self.is_checked and self._checks is not None:
                self.draws.add(self._checks.take_new_modules(self._loaded))

    def _forward(self, fields: dict[str, Any]) -> None:
        if not self._teller.tell_script(pickle.dumps(fields), is_optional=True):
            sys.stderr.write(f"{logging.BASIC_FORMAT % fields}\n")


def _step(owner: Any, name: str) -> Any:
    """Return an attribute, which may be a module that only the script has imported so far."""
    if isinstance(owner, ModuleType):
        __import__(owner.__name__, fromlist=[name])
    return getattr(owner, name)
