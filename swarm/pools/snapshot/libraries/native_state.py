"""The settings that the standard library and NumPy keep out of sight of `object_graph`."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

_DIALECT: Final = (
    *("delimiter", "doublequote", "escapechar", "lineterminator"),
    *("quotechar", "quoting", "skipinitialspace", "strict"),
)
_CATEGORIES: Final = ("LC_COLLATE", "LC_MONETARY", "LC_NUMERIC", "LC_TIME")


def _get_csv(csv: Any) -> Any:
    dialects = {name: csv.get_dialect(name) for name in csv.list_dialects()}
    fields = {name: {field: getattr(one, field) for field in _DIALECT} for name, one in dialects.items()}
    return csv.field_size_limit(), fields


def _set_csv(csv: Any, state: Any) -> None:
    csv.field_size_limit(state[0])
    for name, fields in state[1].items():
        csv.register_dialect(name, **fields)


def _get_locale(locale: Any) -> Any:
    return {name: locale.setlocale(getattr(locale, name)) for name in _CATEGORIES}


def _set_locale(locale: Any, state: Any) -> None:
    for name, value in state.items():
        locale.setlocale(getattr(locale, name), value)


def _set_levels(logging: Any, state: Any) -> None:
    for name, level in state.items() - logging.getLevelNamesMapping().items():
        logging.addLevelName(level, name)


NATIVE_STATE: Final[dict[str, tuple[Callable[[Any], Any], Callable[[Any, Any], object]]]] = {
    "csv": (_get_csv, _set_csv),
    "decimal": (lambda decimal: decimal.getcontext(), lambda decimal, context: decimal.setcontext(context)),
    "locale": (_get_locale, _set_locale),
    "logging": (lambda logging: logging.getLevelNamesMapping(), _set_levels),
    "numpy": (
        lambda numpy: (numpy.geterr(), numpy.geterrcall()),
        lambda numpy, state: (numpy.seterr(**state[0]), numpy.seterrcall(state[1])),
    ),
    "socket": (lambda socket: socket.getdefaulttimeout(), lambda socket, one: socket.setdefaulttimeout(one)),
}
"""By module: a function that reads them, and one that sets them."""
