"""Gives each call the `ScriptState` of its function, and reports what the call has done to that state.

The script judges the reports (`swarm.client.state.guard`), since only it knows the other tasks. For a
detached graph it has done so in advance (`swarm.client.state.detached`).
"""

from __future__ import annotations

import functools
import logging
import pickle
import sys
import time
import warnings
from collections import ChainMap
from types import ModuleType
from typing import Any, Final, final

from swarm.exec.runtime.attempt import Attempt
from swarm.exec.runtime.calls.function_cache import FunctionCache, LoadedFunction
from swarm.exec.runtime.calls.process_changes import WATCHED, ProcessChanges
from swarm.exec.runtime.failures import wrong_result
from swarm.exec.runtime.teller import Teller
from swarm.serialization.late_modules import LATE_MODULES
from swarm.state import generators
from swarm.state.global_watch import Variable, fingerprint
from swarm.state.loggers import Proxies
from swarm.state.script_state import ARGUMENTS, CURE_FOR_DRAWS, Report, ScriptState
from swarm.state.settings import LIBRARIES, apply_filters
from swarm.state.slots import HELD, slots_of

_NO_STATE: Final = ScriptState({}, 0, False, False, [], {}, {}, {})
_WATCH_SHARE: Final = 0.01
"""Of the time, for comparing variables. A call of a few milliseconds may go unwatched."""
_FIRST_CALLS: Final = 10
_FIRST_CALLS_S: Final = 0.5
"""So much more may be spent on the first calls of functions."""


@final
class _WatchedInputs:
    """Some values of one call by their positions, given the names of the program's modules."""

    def __init__(self, values: dict[int, object], own: set[str]) -> None:
        self._values = values
        self._own = own
        self._before = {position: fingerprint(value, own) for position, value in values.items()}

    def take_changed(self) -> list[Variable]:
        """Return the inputs that the call has changed, and release all inputs, which may be large."""
        after = {position: fingerprint(value, self._own) for position, value in self._values.items()}
        self._values.clear()
        return [(ARGUMENTS, str(at), "") for at, mark in after.items() if mark != self._before[at]]


@final
class TaskState:
    """That of one executor.

    Attributes:
        data, is_of_user: the pickle of the last function's state, and that field of it.
        drawn: the generators of the last call, each between its place and its first state.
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
        self._stale = set(generators.SHARED)  # their generators are not as the state has them
        self.drawn: list[tuple[tuple[Variable, int], Any, Any]] = []
        self._loaded: LoadedFunction | None = None  # while its variables are watched
        self._before: dict[Variable, int] = {}
        self._homes: set[str] = set()  # the modules that `_before` covers
        self._process: ProcessChanges | None = None  # during one of the first calls of a function
        self._inputs: _WatchedInputs | None = None
        self._due_at = 0.0
        LATE_MODULES.on_import = self._on_import

    def undo_draws(self) -> None:
        """Put back the generators that the last call has used: those of modules stay loaded."""
        while self.drawn:
            _, generator, start = self.drawn.pop()
            generators.set_state(generator, start)

    def enter(self, loaded: LoadedFunction) -> None:
        """Come when a function is new, or has another state. Its modules may have made settings too."""
        if loaded.state != self.data:
            self._change_to(loaded.state)
        self._pending = {*self._state.settings, *self._state.assigned}
        self._catch_up(loaded.namespaces.modules)

    def _change_to(self, data: bytes) -> None:
        self._state = state = pickle.loads(data) if data else _NO_STATE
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
        self._stale = set(generators.SHARED)
        homes = [home for _, _, (home, _), _ in state.filters]
        watched = {*state.settings, *state.assigned, *state.seeds, *homes, *WATCHED}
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
        if state.filters:
            before = set(warnings.filters)
            apply_filters(state.filters, ChainMap[str, Any](modules, sys.modules))
            self._own_filters |= set(warnings.filters) - before

    def before_call(
        self, loaded: LoadedFunction, arguments: object, inputs: dict[int, object] | None
    ) -> None:
        """Come when all is loaded; `arguments` is None if no generator can be among them.

        `inputs` has the values to watch by their positions, and is emptied after the call.
        """
        self._restart_shared()
        if loaded.generators is None:
            loaded.generators = self._generators_of(loaded)
        if loaded.generators or arguments:
            given = generators.generators_in(arguments)
            found = loaded.generators | {((ARGUMENTS, "", ""), at): one for at, one in enumerate(given)}
            for place, generator in found.items():
                if all([generator is not known for _, known, _ in self.drawn]):
                    generators.restart(generator, start := generators.state_of(generator))
                    self.drawn.append((place, generator, start))
        self._loaded = None
        self._inputs = None
        if inputs and self._state.is_attended:
            self._inputs = _WatchedInputs(inputs, self._names_of_modules(loaded))
        loaded.call_count += 1
        self._process = ProcessChanges() if loaded.call_count <= _FIRST_CALLS else None
        if loaded.has_variables:
            credit_s = _FIRST_CALLS_S / _WATCH_SHARE if loaded.call_count <= _FIRST_CALLS else 0.0
            if time.monotonic() + credit_s >= self._due_at:
                self._loaded = loaded
                self._before = {}
                self._take_baseline(loaded)

    def after_call(self, attempt: Attempt) -> None:
        """Report what the call has changed or drawn; raises AttemptFailed if nobody could judge that."""
        if not (self._loaded or self._process or self.drawn or self._state.seeds):
            return
        report = Report(self._inputs.take_changed() if self._inputs else [], {}, [], [])
        if self._process is not None:
            self._process.add_to(report)
            self._process = None
        if (loaded := self._loaded) is not None:
            self._loaded = None
            after = self._fingerprints(loaded)
            loaded.has_variables = bool(after)
            changed = {variable for variable, _ in self._before.items() ^ after.items()}
            report.changed.extend([variable for variable in changed if variable[0] in self._homes])
        for place, generator, start in self.drawn:
            if draw := generators.draw_since(generator, start):
                report.draws[place] = draw
        for module, start in self._state.seeds.items():
            generator = generators.shared_generator(module)
            if module not in self._stale and (draw := generators.draw_since(generator, start)):
                if not self._state.is_attended:
                    why = f"draws from {module}, which your program has seeded, and may run without it"
                    raise wrong_result(f"{attempt.name!r} {why}; {CURE_FOR_DRAWS}")
                report.draws[(module, "", ""), 0] = draw
        errors = [self._state.unchanged.get(variable) for variable in sorted(report.changed)]
        errors += [self._state.undrawn.get(variable) for variable, _ in report.draws]
        for error in filter(None, errors):
            raise wrong_result(error)
        if any(report):
            attempt.report = pickle.dumps(report)
            self._teller.tell_script(attempt.report)

    def _restart_shared(self) -> None:
        """Give the modules' generators the script's state, or else one that no earlier call has chosen."""
        seeds = self._state.seeds
        for module in generators.SHARED:
            if module in sys.modules and (generator := generators.shared_generator(module)):
                if module in self._stale or module in seeds or generators.is_seeded(generator):
                    generators.restart(generator, seeds.get(module))
                    self._stale.discard(module)

    def _on_import(self) -> None:
        self._catch_up({})
        for module in self._stale & self._state.seeds.keys() & sys.modules.keys():
            if generator := generators.shared_generator(module):  # else its import has only begun
                generators.restart(generator, self._state.seeds[module])
                self._stale.discard(module)
        if self._loaded is not None:
            self._take_baseline(self._loaded)
        if self._process is not None:
            self._process.take_new_modules()

    def _take_baseline(self, loaded: LoadedFunction) -> None:
        """Add the modules that are new. What one makes while it is imported is no change."""
        self._before = self._fingerprints(loaded) | self._before
        self._homes = {HELD, *[module.__name__ for module in self._modules_of(loaded)]}

    def _modules_of(self, loaded: LoadedFunction) -> list[ModuleType]:
        return [*loaded.namespaces.modules.values(), *self._functions.project_modules()]

    def _names_of_modules(self, loaded: LoadedFunction) -> set[str]:
        return {module.__name__ for module in self._modules_of(loaded)} | {"__main__"}

    def _generators_of(self, loaded: LoadedFunction) -> dict[tuple[Variable, int], Any]:
        return {
            (variable, position): generator
            for variable, value in slots_of(loaded.function, self._modules_of(loaded)).items()
            for position, generator in enumerate(generators.generators_in(value))
        }

    def _fingerprints(self, loaded: LoadedFunction) -> dict[Variable, int]:
        began_s = time.thread_time()
        own = self._names_of_modules(loaded)
        slots = slots_of(loaded.function, self._modules_of(loaded))
        found = {variable: fingerprint(value, own) for variable, value in slots.items()}
        self._due_at = (
            max(self._due_at, time.monotonic() - 1.0) + (time.thread_time() - began_s) / _WATCH_SHARE
        )
        return found

    def _forward(self, fields: dict[str, Any]) -> None:
        if not self._teller.tell_script(pickle.dumps(fields), is_optional=True):
            sys.stderr.write(f"{logging.BASIC_FORMAT % fields}\n")


def _step(owner: Any, name: str) -> Any:
    """Return an attribute, which may be a module that only the script has imported so far."""
    if isinstance(owner, ModuleType):
        __import__(owner.__name__, fromlist=[name])
    return getattr(owner, name)
