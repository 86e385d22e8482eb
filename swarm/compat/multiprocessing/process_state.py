"""What a worker inherits besides the program's variables."""

from __future__ import annotations

import contextlib
import importlib
import logging
import os
import re
import sys
import warnings
from pathlib import Path
from typing import Any, Final, NamedTuple

_SETTINGS: Final[dict[str, Any]] = {
    "csv": (lambda csv: csv.field_size_limit(), lambda csv, size: csv.field_size_limit(size)),
    "decimal": (lambda module: module.getcontext(), lambda module, context: module.setcontext(context)),
    "numpy": (
        lambda numpy: (
            numpy.geterr(),
            {**numpy.get_printoptions(), "formatter": None, "override_repr": None},
        ),
        lambda numpy, state: (
            numpy.seterr(**state[0]),
            numpy.set_printoptions(**{key: value for key, value in state[1].items() if value is not None}),
        ),
    ),
    "numpy.random": (
        lambda random: [one.tolist() if hasattr(one, "tolist") else one for one in random.get_state()],
        lambda random, state: random.set_state(tuple(state)),
    ),
}
"""How to read and to set what a module keeps outside its variables."""


class ProcessState(NamedTuple):
    """Settings of the interpreter.

    Attributes:
        folder: the current directory.
        levels: of the loggers, by name; empty unless the program has set up logging.
        filters: the arguments of `warnings.filterwarnings`, with the category as module and name.
        steps: see `swarm.compat.multiprocessing.library_setup`.
        settings: of modules; each is applied once the worker has imported its module.
    """

    folder: str
    argv: list[str]
    path: list[str]
    recursion_limit: int
    digits_max: int
    levels: dict[str, int]
    filters: list[tuple[Any, str, tuple[str, str], str]]
    settings: dict[str, Any]
    steps: tuple[Any, ...] = ()
    umask: int | None = None
    minor: int = sys.version_info.minor


def current_state(is_inherited: bool) -> ProcessState:
    """Return the state of this process; unless it `is_inherited`, only what a new interpreter is told."""
    path = [str(Path(one).absolute()) for one in sys.path if "-packages" not in one]
    state = ProcessState(str(Path.cwd()), sys.argv, path, 1000, sys.get_int_max_str_digits(), {}, [], {})
    if not is_inherited:
        return state
    named = {"": logging.root, **logging.root.manager.loggerDict}
    loggers = {name: one for name, one in named.items() if isinstance(one, logging.Logger)}
    if any(
        [type(handler) is not logging.NullHandler for one in loggers.values() for handler in one.handlers]
    ):
        state.levels.update({name: one.level for name, one in loggers.items() if one.level or not name})
    filters: Any = warnings.filters
    for action, text, kind, module, _ in filters:
        state.filters.insert(0, (action, _pattern(text), (kind.__module__, kind.__name__), _pattern(module)))
    for name in _SETTINGS.keys() & sys.modules.keys():
        state.settings[name] = _SETTINGS[name][0](sys.modules[name])
    os.umask(umask := os.umask(0o077))
    return state._replace(recursion_limit=sys.getrecursionlimit(), umask=umask)


def _pattern(given: re.Pattern[str] | str | None) -> str:
    return given.pattern if isinstance(given, re.Pattern) else given or ""


def enter_state(state: ProcessState, root: str) -> None:
    """Give this process a state, in the workspace at `root`."""
    os.chdir(state.folder)
    sys.argv = state.argv
    own = [one for one in state.path if Path(one).is_relative_to(root)]
    sys.path[:] = dict.fromkeys([*own, *sys.path])
    sys.setrecursionlimit(state.recursion_limit + 50)  # an executor's own stack is deeper than a worker's
    sys.set_int_max_str_digits(state.digits_max)
    for name, level in state.levels.items():
        logging.getLogger(name).setLevel(level)


def apply_settings(state: ProcessState) -> None:
    """Apply the filters and settings of the modules that are loaded by now, each once."""
    for name in [name for name in state.settings if name.partition(".")[0] in {*sys.modules, "decimal"}]:
        _SETTINGS[name][1](importlib.import_module(name), state.settings.pop(name))
    for entry in state.filters[:]:
        action, text, (home, kind), module = entry
        with contextlib.suppress(KeyError, AttributeError):
            warnings.filterwarnings(action, text, getattr(sys.modules[home], kind), module)
            state.filters.remove(entry)
