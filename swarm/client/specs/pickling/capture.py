"""Reads the `ScriptState` of this program, for each function that it submits."""

from __future__ import annotations

import ast
import contextlib
import functools
import logging
import operator
import pickle
import random
import sys
import time
import warnings
from types import ModuleType
from typing import Any, Final, NamedTuple, final

from swarm.exec.runtime.this_task import is_in_task
from swarm.formats.secrets import looks_secret
from swarm.serialization.modules.local_modules import LOCAL_MODULES
from swarm.serialization.serialize import PROTOCOL, dump_portable, no_input, stable_digest
from swarm.state import generators
from swarm.state.cells import current_shell
from swarm.state.loggers import LoggerState, logger_states
from swarm.state.object_graph import OF_THE_PROCESS, package_of
from swarm.state.script_state import GraphRules, LibraryChange, ScriptState
from swarm.state.settings import LIBRARIES, WITHOUT_OTHER_STATE, Values, read_filters
from swarm.state.statements import Program

_ASSIGNED: Final = ""
"""Stands among packages for those whose attributes the program assigns."""
_ALL: Final = frozenset([*LIBRARIES, "random", "warnings", generators.TORCH, _ASSIGNED])
_FRESH_S: Final = 0.005
"""For so long, only the libraries that the program itself imports are read again: tiny tasks would pay."""
_PYPLOT: Final = "matplotlib.pyplot"
_SPARED: Final = WITHOUT_OTHER_STATE | {""}
_SENT_ATTRIBUTES: Final = ("level", "baseFilename")
"""Of a handler. Its others may hold a password."""


@final
class Captured:
    """A `ScriptState` as it travels.

    Attributes:
        data: its pickle.
        counted: its digest for the keys of tasks; empty if nothing in it can change a result.
        is_of_user: as in the state.
        has_seeds: whether that has any.
    """

    def __init__(
        self,
        data: bytes = b"",
        counted: tuple[bytes, ...] = (),
        is_of_user: bool = False,
        has_seeds: bool = False,
    ) -> None:
        self.has_seeds: Final = has_seeds
        self.data: Final = data
        self.counted: Final = counted
        self.is_of_user: Final = is_of_user

    def with_rules(self, rules: GraphRules) -> Captured:
        """Return the same with those of a job behind it."""
        if _source().called:
            from swarm.client.specs.pickling.libraries import library_changes  # it is slow to import

            rules = rules._replace(libraries=library_changes())
        if (pyplot := sys.modules.get(_PYPLOT)) is not None and pyplot.get_fignums():
            figure = LibraryChange(_PYPLOT, "the current figure of Matplotlib", b"")
            rules = rules._replace(libraries=(*rules.libraries, figure))
        counted = (repr(rules[2:]).encode(),) if any(rules[2:]) else ()
        data = self.data + pickle.dumps(tuple(rules), PROTOCOL)
        return Captured(data, self.counted + counted, self.is_of_user, self.has_seeds)


NO_STATE: Final = Captured()


class _Source(NamedTuple):
    """What only the program's source tells.

    Attributes:
        packages: those of `_ALL` that it imports.
        has_seed: whether it calls any function of a library with "seed" in its name.
        may_seed, does_seed: whether `random.seed` is among those, and has certainly run.
        targets: the module and the path of each attribute of a library that it assigns.
        called: the packages of which it calls something without using the result.
    """

    packages: frozenset[str]
    has_seed: bool
    may_seed: bool
    does_seed: bool
    targets: list[tuple[str, str]]
    called: list[str]


class _Values(NamedTuple):
    """All that a state follows from. It is read at each submission."""

    loggers: list[object]
    filters: list[object]
    settings: dict[str, Values]
    assigned: dict[tuple[str, str], Any]
    seeds: dict[str, Any]


class _Known(NamedTuple):
    """The last state, and the values of all libraries and of the `packages` that are read each time."""

    captured: Captured
    values: _Values
    packages: frozenset[str]
    direct: _Values
    fresh_until_s: float


_last: Final[dict[tuple[bool, bool], _Known]] = {}


def capture(is_of_user: bool, is_attended: bool) -> Captured:
    """Return the state of this thread: the same object for as long as it stays the same.

    Raises:
        SerializationError: a setting cannot be sent.
    """
    known = _last.get((is_of_user, is_attended))
    if known and time.monotonic() < known.fresh_until_s and _is_equal(known.direct, _values(known.packages)):
        return known.captured
    values = _values(_ALL if is_of_user else frozenset(["logging"]))
    is_same = known is not None and _is_equal(known.values, values)
    captured = known.captured if known and is_same else _captured(values, is_of_user, is_attended)
    packages = (
        _source().packages.union(map(package_of, values.seeds)) if is_of_user else frozenset(["logging"])
    )
    _last[is_of_user, is_attended] = _Known(
        captured, values, packages, _values(packages), time.monotonic() + _FRESH_S
    )
    return captured


def _is_equal(before: _Values, now: _Values) -> bool:
    try:
        return before == now
    except ValueError:  # a setting has become another array
        return False


def _values(packages: frozenset[str]) -> _Values:
    """Read the state of some of `_ALL`."""
    modules = sys.modules
    values = _Values([], [], {}, {}, _seeds(packages))
    for name in packages:
        if name in modules and name in LIBRARIES:
            try:
                values.settings[name] = LIBRARIES[name].read(modules[name])
            except AttributeError:  # it is being imported, or is the project's own module of that name
                continue
    if "logging" in packages:
        values.loggers.append(logging.root.manager.disable)
        for logger in (logging.root, *logging.root.manager.loggerDict.copy().values()):
            if isinstance(logger, logging.Logger) and (logger.level or logger.handlers or logger.disabled):
                values.loggers.extend(
                    (logger, logger.level, logger.propagate, logger.disabled, *logger.handlers)
                )
    if "warnings" in packages:
        values.filters.extend(warnings.filters)
    if _ASSIGNED in packages:
        for module, path in _source().targets:
            with contextlib.suppress(Exception):  # a property may do anything
                values.assigned[module, path] = operator.attrgetter(path)(modules[module])
    return values


def seeded_generators() -> list[Any]:
    """Return the generators of modules that the program has seeded."""
    return list(map(generators.shared_generator, _seeds(_ALL)))


def _seeds(packages: frozenset[str]) -> dict[str, Any]:
    seeds = {}
    if "random" in packages and _is_seeded():
        seeds["random"] = random.getstate()
    if "numpy" in packages and generators.is_seeded(
        generator := generators.shared_generator(generators.NUMPY)
    ):
        seeds[generators.NUMPY] = generators.state_of(generator)
    of_torch = generators.TORCH in packages and generators.shared_generator(generators.TORCH)
    if of_torch and of_torch.initial_seed() < 2**32:  # a seed from the system has 64 bits
        seeds[generators.TORCH] = generators.state_of(of_torch)
    return seeds


def _source() -> _Source:
    return _read_source(len(LOCAL_MODULES.names()), getattr(current_shell(), "execution_count", 0))


@functools.lru_cache(1)
def _read_source(_module_count: int, _cell: int) -> _Source:
    if is_in_task():  # its script is not here
        return _Source(_ALL, False, False, False, [], [])
    program = Program(is_whole=True)
    certain, possible = [
        [program.resolve(call.func, scope) for call, scope in calls if call.args or call.keywords]
        for calls in (program.certain, program.certain + program.possible)
    ]
    targets = set()
    for target, scope in program.targets:
        first, _, path = ast.unparse(target).partition(".")
        if program.resolve(target.value, scope) is not None:
            start = scope[first]
            origin = start.__name__ if isinstance(start, ModuleType) else program.sources[id(start)]
            module, _, name = origin.partition(" import ")
            if package_of(module) not in OF_THE_PROCESS and not LOCAL_MODULES.is_local(module):
                targets.add((module, f"{name}.{path}".lstrip(".")))
    has_seed = any(["seed" in str(getattr(function, "__name__", "")) for function in possible])
    # A program without a source, such as one typed into Python's prompt, may use any library.
    packages = (
        _ALL & (program.imports | ({_ASSIGNED} if targets else set())) if "swarm" in program.imports else _ALL
    )
    homes = {program.package_called(*one) for one in program.certain + program.possible} - _SPARED
    called = [home for home in sorted(homes) if not LOCAL_MODULES.is_local(home)]
    return _Source(
        packages, has_seed, random.seed in possible, random.seed in certain, sorted(targets), called
    )


def _is_seeded() -> bool:
    """Return whether the program has seeded `random`, which keeps no sign of that once it has been used."""
    source = _source()
    if source.does_seed or generators.is_seeded(generators.shared_generator("random")):
        return True
    if not source.has_seed:
        return False
    if generators.is_unused(state := random.getstate()):
        return generators.has_small_seed(state)
    return source.may_seed or any(["random" in known.values.seeds for known in _last.values()])


def _captured(values: _Values, is_of_user: bool, is_attended: bool) -> Captured:
    filters = read_filters() if is_of_user else []
    # Without an error, they only choose what is printed. Imports add some, which must not change an id.
    counted: list[object] = [*filters] if any([action == "error" for action, *_ in filters]) else []
    filters = filters if counted or is_attended else []
    state = ScriptState(
        {}, logging.root.manager.disable, is_of_user, is_attended, filters, {}, {}, values.seeds
    )
    for name, logger in logger_states().items():
        handlers = [
            handler._replace(
                attributes={
                    key: value for key, value in handler.attributes.items() if key in _SENT_ATTRIBUTES
                }
            )
            for handler in logger.handlers
        ]
        if is_attended and is_of_user:
            state.loggers[name] = logger._replace(handlers=handlers)
        else:
            state.loggers[name] = LoggerState(logger.level, True, logger.disabled, [])
    counted += values.seeds.items()
    for module, settings in sorted(values.settings.items()) if is_of_user else ():
        defaults = LIBRARIES[module].defaults(sys.modules[module])
        if changed := {name: one for name, one in settings.items() if repr(one) != repr(defaults.get(name))}:
            state.settings[module] = dump_portable(changed, f"the settings of {module}")
            counted.append((module, changed))
    for (module, path), value in values.assigned.items():
        if not (isinstance(value, str) and looks_secret(path.upper(), value)):
            with contextlib.suppress(Exception):  # such as a connection, which means nothing elsewhere
                state.assigned.setdefault(module, {})[path] = dump_portable(value, path)
                counted.append((module, path, value))
    data = pickle.dumps(state, PROTOCOL)
    digests = (stable_digest(counted, no_input) or data,) if counted else ()
    return Captured(data, digests, is_of_user, bool(values.seeds))
