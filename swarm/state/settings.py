"""The settings of well-known libraries, by the functions that read and set them, and warning filters."""

from __future__ import annotations

import contextlib
import copy
import functools
import re
import sys
import warnings
from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple, TypeAlias

from swarm.state.object_graph import OF_THE_PROCESS

Values: TypeAlias = dict[str, Any]
Filter: TypeAlias = tuple[Any, str, tuple[str, str], str]
"""The arguments of `warnings.filterwarnings`, with the category as module and name."""

_DIALECT: Final = (
    *("delimiter", "doublequote", "escapechar", "lineterminator"),
    *("quotechar", "quoting", "skipinitialspace", "strict"),
)
_CATEGORIES: Final = ("LC_COLLATE", "LC_MONETARY", "LC_NUMERIC", "LC_TIME")
_CONTEXT: Final = ("prec", "rounding", "Emin", "Emax", "capitals", "clamp")
_FLOAT_ERRORS: Final = {"divide": "warn", "over": "warn", "under": "ignore", "invalid": "warn"}
_PRINT_OPTIONS: Final = {
    "edgeitems": 3,
    "threshold": 1000,
    "floatmode": "maxprec",
    "precision": 8,
    "suppress": False,
    "linewidth": 75,
    "nanstr": "nan",
    "infstr": "inf",
    "sign": "-",
    "legacy": False,
}
_OF_THE_SCREEN: Final = ("backend", "backend_fallback", "interactive")
_options: Final[dict[str, Values]] = {}
"""Those of pandas, as they were read last."""


class Library(NamedTuple):
    """The functions for the settings of one module, each of which is given that module.

    Attributes:
        read: returns them by name. It runs at each submission, so it has to be quick.
        write: sets some of them.
        defaults: returns those of a new interpreter, apart from any that are None.
    """

    read: Callable[[Any], Values]
    write: Callable[[Any, Values], object]
    defaults: Callable[[Any], Mapping[str, Any]]


def _read_csv(csv: Any) -> Values:
    return {name: _fields_of(csv.get_dialect(name)) for name in csv.list_dialects()} | {
        "": csv.field_size_limit()
    }


@functools.cache
def _fields_of(dialect: object) -> Values:
    return {field: getattr(dialect, field) for field in _DIALECT}


def _default_csv(csv: Any) -> Values:
    classes = {"excel": csv.excel, "excel-tab": csv.excel_tab, "unix": csv.unix_dialect}
    return {name: _fields_of(csv.reader([], kind).dialect) for name, kind in classes.items()} | {
        "": 128 * 1024
    }


def _write_csv(csv: Any, values: Values) -> None:
    for name, value in values.items():
        if not name:
            csv.field_size_limit(value)
        elif value:
            csv.register_dialect(name, **value)


def _values_of_context(context: Any) -> Values:
    return {name: getattr(context, name) for name in _CONTEXT} | {"traps": context.traps.copy()}


def _write_decimal(decimal: Any, values: Values) -> None:
    for name, value in values.items():
        setattr(decimal.getcontext(), name, value)


def _default_context(decimal: Any) -> Values:
    traps = [decimal.InvalidOperation, decimal.DivisionByZero, decimal.Overflow]
    return _values_of_context(decimal.Context(28, decimal.ROUND_HALF_EVEN, -999999, 999999, 1, 0, [], traps))


def _write_locale(locale: Any, values: Values) -> None:
    for name, value in values.items():
        locale.setlocale(getattr(locale, name), value)


def _write_levels(logging: Any, values: Values) -> None:
    for name, level in values.items() - logging.getLevelNamesMapping().items():
        if level is not None:
            logging.addLevelName(level, name)


def _read_numpy(numpy: Any) -> Values:
    return numpy.geterr() | numpy.get_printoptions() | {"call": numpy.geterrcall()}  # type: ignore[no-any-return]


def _write_numpy(numpy: Any, values: Values) -> None:
    merged = _read_numpy(numpy) | values
    numpy.seterrcall(merged.pop("call"))
    numpy.seterr(**{name: merged.pop(name) for name in _FLOAT_ERRORS})
    numpy.set_printoptions(**merged)


def _read_pandas(pandas: Any) -> Values:
    if _options.get("nested") != pandas.options.d:  # comparing takes a tenth of the time
        _options.update(flat=_flattened(pandas.options.d), nested=copy.deepcopy(pandas.options.d))
    return _options["flat"]


def _flattened(options: Values, prefix: str = "") -> Values:
    found: Values = {}
    for name, value in options.items():
        if type(value) is dict:
            found |= _flattened(value, f"{prefix}{name}.")
        else:
            found[prefix + name] = value
    return found


def _write_pandas(pandas: Any, values: Values) -> None:
    for name, value in values.items():
        pandas.set_option(name, value)


def _default_options(pandas: Any) -> Values:
    registered = pandas._config.config._registered_options
    return {name: option.defval for name, option in registered.items()}


def _read_matplotlib(matplotlib: Any) -> Values:
    found = dict(dict.items(matplotlib.rcParams))  # its own methods would choose a backend
    for name in _OF_THE_SCREEN:
        found.pop(name, None)
    return found


def _write_sys(module: Any, values: Values) -> None:
    if "recursion" in values:
        module.setrecursionlimit(values["recursion"] + 50)  # an executor's own stack is deeper
    if "digits" in values:
        module.set_int_max_str_digits(values["digits"])


NATIVE_STATE: Final = {
    "csv": Library(_read_csv, _write_csv, _default_csv),
    "decimal": Library(
        lambda decimal: _values_of_context(decimal.getcontext()), _write_decimal, _default_context
    ),
    "locale": Library(
        lambda locale: {name: locale.setlocale(getattr(locale, name)) for name in _CATEGORIES},
        _write_locale,
        lambda _: dict.fromkeys(_CATEGORIES, "C"),
    ),
    "logging": Library(
        lambda logging: logging.getLevelNamesMapping(),
        _write_levels,
        lambda logging: {name: getattr(logging, name, None) for name in logging.getLevelNamesMapping()},
    ),
    "numpy": Library(_read_numpy, _write_numpy, lambda _: _FLOAT_ERRORS | _PRINT_OPTIONS),
    "socket": Library(
        lambda socket: {"timeout": socket.getdefaulttimeout()},
        lambda socket, values: socket.setdefaulttimeout(values["timeout"]),
        lambda _: {},
    ),
}
"""By module, the settings that lie out of sight of `object_graph`."""

LIBRARIES: Final = NATIVE_STATE | {
    "calendar": Library(
        lambda calendar: {"first": calendar.firstweekday()},
        lambda calendar, values: calendar.setfirstweekday(values["first"]),
        lambda _: {"first": 0},
    ),
    "matplotlib": Library(
        _read_matplotlib,
        lambda matplotlib, values: matplotlib.rcParams.update(values),
        lambda matplotlib: dict(dict.items(matplotlib.rcParamsDefault)),
    ),
    "pandas": Library(_read_pandas, _write_pandas, _default_options),
    "sklearn": Library(
        lambda sklearn: sklearn.get_config(),
        lambda sklearn, values: sklearn.set_config(**values),
        lambda sklearn: sklearn._config._global_config,
    ),
    "sys": Library(
        lambda _: {"recursion": sys.getrecursionlimit(), "digits": sys.get_int_max_str_digits()},
        _write_sys,
        lambda _: {"recursion": 1000, "digits": sys.int_info.default_max_str_digits},
    ),
}
"""Adds those that pools get by other means, which take too long for a task."""


def read_filters() -> list[Filter]:
    """Return the warning filters of this process, in the order in which they have to be added."""
    filters: Any = warnings.filters
    return [
        (action, _pattern(text), (kind.__module__, kind.__name__), _pattern(module))
        for action, text, kind, module, _ in reversed(filters)
    ]


def _pattern(given: re.Pattern[str] | str | None) -> str:
    return given.pattern if isinstance(given, re.Pattern) else given or ""


def apply_filters(filters: list[Filter], modules: Mapping[str, object] = sys.modules) -> None:
    """Apply the filters whose categories are loaded by now, and remove them from the list."""
    for entry in filters[:]:
        action, text, (home, kind), module = entry
        with contextlib.suppress(KeyError, AttributeError):
            warnings.filterwarnings(action, text, getattr(modules[home], kind), module)
            filters.remove(entry)


WITHOUT_OTHER_STATE: Final = OF_THE_PROCESS.union(
    LIBRARIES,
    """builtins dotenv hypothesis IPython joblib json math networkx pathlib pickle posix pprint pytest
    random scipy seaborn shutil time torch traceback trio unittest""".split(),  # noqa: SIM905 - shorter
)
"""Calls of these packages change nothing that a task sees, apart from what a `ScriptState` has."""
