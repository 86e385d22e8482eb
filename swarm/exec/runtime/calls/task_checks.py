"""Finds out whether a task of a graph has changed the script's state. Such a task runs in the script."""

from __future__ import annotations

import contextlib
import itertools
import os
import sys
import time
from collections.abc import Collection
from types import ModuleType
from typing import Any, Final, final

from swarm.exec.runtime.calls.function_cache import FunctionCache, LoadedFunction
from swarm.exec.runtime.calls.task_draws import Source, source_of
from swarm.exec.runtime.current import current
from swarm.exec.runtime.failures import AttemptFailed, sendable
from swarm.serialization.serialize import function_name
from swarm.state.declarations import declared, is_among
from swarm.state.loaders import are_set_once, is_model
from swarm.state.process_watch import ProcessWatch
from swarm.state.reasons import SKIPPED, changing
from swarm.state.script_state import CallRules
from swarm.state.variables import ABSENT, Variable, VariableWatch, held_by, named_arguments
from swarm.wire.facts import needs_script

_LONG_S: Final = 1.0
"""After a longer call has changed the state, no second one is tried."""
_DATA_PACKAGES: Final = ("numpy", "pandas")
"""Once loaded, their objects are compared like any data."""


@final
class Watched:
    """A watch, and the generators that it has met."""

    def __init__(self, watch: VariableWatch) -> None:
        self.watch: Final = watch
        self.sources: Final[list[Source]] = list(map(source_of, watch.generators))


def module_names(loaded: LoadedFunction, project: list[ModuleType]) -> set[str]:
    """Return those of the program's modules."""
    return {"__main__", *loaded.namespaces.modules, *[module.__name__ for module in project]}


@final
class TaskChecks:
    """Those of one job in one executor.

    Args:
        own: the variables that the script has declared to be each worker's own.

    Attributes:
        packages: the names under which a task could import the project's modules.
    """

    def __init__(self, functions: FunctionCache, own: Collection[str]) -> None:
        self._functions: Final = functions
        self._own: Final = set(own)
        self._declared_count = 0
        self.packages: Final[set[str]] = current.untraced(_importable_in, functions)
        self._process = ProcessWatch()
        self._modules: list[ModuleType] = []
        self._of_modules: list[Watched] = []
        self._covered: dict[int, object] = {}
        self._of_call: list[VariableWatch] = []
        self._balance: dict[str, int] = {}  # by function, how many more calls have changed the state than not
        self._began_s = 0.0

    def take_new_settings(self) -> None:
        """Take that the executor has given libraries their settings."""
        self._process = ProcessWatch()

    def begin(self, loaded: LoadedFunction, rules: CallRules, args: Any, kwargs: Any) -> list[Source]:
        """Come before a call, and return the generators that its function reaches.

        Raises:
            AttemptFailed: most calls of the function have changed the state, so this one is not even tried.
        """
        if self._balance and self._balance.get(loaded.kind, 0) > 1:
            raise AttemptFailed(needs_script(SKIPPED))
        if len(declared) != self._declared_count:  # a module has declared some on import
            self._declared_count = len(declared)
            self._own.update(declared)
        modules = self._functions.project_modules()
        if modules != self._modules or not all([one.watch.is_current() for one in self._of_modules]):
            self._modules, self._of_modules, self._covered = [], [], {}
            self._watch_modules(loaded)
        watched: Watched | None = loaded.watched
        if watched is None or rules.own or not watched.watch.is_current():
            watched = self._watch_function(loaded, rules)
        self._of_call = [watched.watch]
        if rules.arguments:
            self._watch_arguments(loaded, rules, args, kwargs)
        self._process.begin()
        self._began_s = time.monotonic()
        if not self._of_modules:
            return watched.sources
        return [*watched.sources, *itertools.chain(*[one.sources for one in self._of_modules])]

    def take_new_modules(self, loaded: LoadedFunction) -> list[Source]:
        """Take that the call has imported modules; return their generators."""
        self._process.take_new_modules()
        self._own.update(declared)
        return self._watch_modules(loaded)

    def _watch_modules(self, loaded: LoadedFunction) -> list[Source]:
        modules = self._functions.project_modules()
        new = [module for module in modules if module not in self._modules]
        self._modules = modules
        if not new:
            return []
        watch = VariableWatch({}, module_names(loaded, modules), new, self._own, self._covered)
        self._covered = self._covered | watch.seen
        self._of_modules.append(Watched(watch))
        return self._of_modules[-1].sources

    def _watch_function(self, loaded: LoadedFunction, rules: CallRules) -> Watched:
        names = module_names(loaded, self._modules)
        roots = held_by(loaded.function)
        private = [roots[name] for name in rules.own if name in roots]
        roots |= {f"part_{at}": part for at, part in enumerate(loaded.parts) if callable(part)}
        roots |= {f"class_{at}": type(value) for at, value in enumerate(private)}
        exempt = self._own.union(rules.own)
        watch = VariableWatch(roots, names, loaded.namespaces.modules.values(), exempt, self._covered)
        loaded.exempt = watch.exempt_variables
        watched = Watched(watch)
        # Without a watch, the next call loads the function again.
        loaded.watched = None if rules.own else watched
        return watched

    def _watch_arguments(self, loaded: LoadedFunction, rules: CallRules, args: Any, kwargs: Any) -> None:
        named = named_arguments(loaded.function, args, kwargs)
        places = dict(enumerate(named)) | {name: name for name in named}
        roots = {places[place]: named[places[place]] for place in rules.arguments if place in places}
        covered = self._covered | self._of_call[0].seen
        names = module_names(loaded, self._modules)
        self._of_call.append(VariableWatch(roots, names, (), self._own, covered))

    def finish(self, loaded: LoadedFunction) -> tuple[str, ...]:
        """Come after the call, and return the names of the variables that have got a model.

        Raises:
            AttemptFailed: it has changed the state, which is put back.
        """
        watches = [*self._of_call, *[one.watch for one in self._of_modules]]
        self._of_call = []
        changed: list[Variable] = []
        for watch in watches:
            changed += watch.rebound()
            changed += watch.mutated()
        codes = (code for watch in watches for code in watch.codes)
        labels = self._process.changes(codes)
        if not (changed or labels):
            if self._balance:
                self._balance[loaded.kind] = self._balance.get(loaded.kind, 0) - 1
            return ()
        models = self._models_among(changed, loaded, watches)
        labels += [one.label for one in changed if not any([one is model for model in models])]
        if labels := [label for label in labels if not is_among(label, self._own)]:
            self._give_up(loaded, changed)
            raise AttemptFailed(needs_script(sendable(changing(labels[0]))))
        return tuple([one.name for one in models])

    def _models_among(
        self, changed: list[Variable], loaded: LoadedFunction, watches: list[VariableWatch]
    ) -> list[Variable]:
        """Return the variables that were only loaded. From now on they are this worker's own."""
        names = module_names(loaded, self._modules)
        models = [one for one in changed if one.value is None and one.now() is not ABSENT]
        models = [one for one in models if is_model(one.now(), names)]
        codes = [code for watch in watches for code in watch.codes]
        entry = function_name(loaded.function)
        if not (models and are_set_once(frozenset([one.name for one in models]), codes, entry)):
            return []
        for one in models:
            if type(one.now()).__module__.partition(".")[0] not in _DATA_PACKAGES:
                self._own.add(one.label)
        loaded.exempt += models
        return models

    def _give_up(self, loaded: LoadedFunction, changed: list[Variable]) -> None:
        """Let the next call start from the script's state again."""
        weight = 2 if time.monotonic() - self._began_s > _LONG_S else 1
        self._balance[loaded.kind] = self._balance.get(loaded.kind, 0) + weight
        self._process.undo()
        is_of_module = any([id(one.holder) in self._covered for one in changed])
        self._functions.start_afresh(loaded, is_of_module)
        if is_of_module:  # a package with an extension module cannot be imported twice
            current.is_retiring |= bool(self._functions.project_modules())


def _importable_in(functions: FunctionCache) -> set[str]:
    prefixes = tuple([f"{folder}/" for folder in functions.project])
    names = set[str]()
    for folder in map(os.path.abspath, map(str, sys.path)):
        with contextlib.suppress(OSError):
            names.update(os.listdir(folder) if f"{folder}/".startswith(prefixes) else ())  # noqa: PTH208 - names
    return {name.removesuffix(".py") for name in names}
