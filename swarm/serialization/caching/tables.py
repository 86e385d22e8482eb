"""Recognizes the data frames that can be pickled by their content alone.

A pickle also says which of its objects are the same one. In pandas that depends on its caches, so equal
frames would get different digests, and the tasks that take them would run again.
"""

from __future__ import annotations

from typing import Any, Final

_ITEMS_MAX: Final = 1000
_TEXT_BYTES_MAX: Final = 16 * 1024 * 1024
"""Of a column of `str` objects, each of which is then written as often as it occurs."""


def is_of_tables(value: object, pandas: Any) -> bool:
    """Return whether a value is a frame, a series or a flat collection of some, and shares no object."""
    items: Any = [value]
    if isinstance(value, dict | list | tuple) and type(value) in (dict, list, tuple):
        if len(value) > _ITEMS_MAX:
            return False
        items = [*value, *value.values()] if isinstance(value, dict) else value
    tables = [item for item in items if type(item) not in (int, float, bool, str, type(None))]
    is_distinct = 0 < len(tables) == len(set(map(id, tables)))
    return is_distinct and all(_is_plain(table, pandas) for table in tables)


def _is_plain(table: Any, pandas: Any) -> bool:
    if type(table) not in (pandas.DataFrame, pandas.Series) or table.attrs:
        return False
    frame = table.to_frame() if table.ndim == 1 else table
    places = [place for place, dtype in enumerate(frame.dtypes) if dtype.kind == "O"]
    columns = [*[frame.iloc[:, place] for place in places], *frame.axes]
    return all(_has_small_text(column, pandas) for column in columns if _has_objects(column.dtype))


def _has_objects(dtype: Any) -> bool:
    return dtype.name == "object" or getattr(dtype, "storage", "") == "python"


def _has_small_text(column: Any, pandas: Any) -> bool:
    if isinstance(column, pandas.MultiIndex):
        return True  # it has each label once, and labels are immutable
    return bool(
        len(column) * 50 <= _TEXT_BYTES_MAX  # an empty text takes so much
        and pandas.api.types.infer_dtype(column) in ("string", "empty")
        and column.memory_usage(deep=True) <= _TEXT_BYTES_MAX
    )
