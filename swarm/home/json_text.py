"""JSON on one line: with the standard library, and large values with ujson where it is installed.

ujson takes 1.4 MB, which an idle daemon is spared.
"""

from __future__ import annotations

import base64
import functools
import importlib
import json
from types import ModuleType
from typing import Any, Final

LARGE_ITEMS: Final = 500
LARGE_BYTES: Final = 64 * 1024


@functools.cache
def _ujson() -> ModuleType | None:
    try:
        return importlib.import_module("ujson")
    except ImportError:
        return None


def _is_large(value: object, depth: int = 2) -> bool:
    """Return whether a value is a long list, or has one near its top."""
    if isinstance(value, dict):
        return depth > 0 and any([_is_large(item, depth - 1) for item in value.values()])
    return isinstance(value, list) and len(value) >= LARGE_ITEMS


def to_json_value(value: object) -> object:
    """Return `value` as JSON can hold it: bytes become ``{"base64": ...}``, odd map keys text."""
    if isinstance(value, bytes):
        return {"base64": base64.b64encode(value).decode("ascii")}
    if isinstance(value, (list, tuple)):
        return [to_json_value(item) for item in value]
    if isinstance(value, dict):
        return {str(key): to_json_value(item) for key, item in value.items()}
    return value


def to_json(value: object) -> str:
    """Return `value` as JSON on one line, not limited to ASCII.

    Raises:
        ValueError: it holds a NaN or an infinity, or refers to itself.
        TypeError: it holds something that JSON does not know.
    """
    try:
        if _is_large(value) and (ujson := _ujson()) is not None:
            text: str = ujson.dumps(value, ensure_ascii=False, escape_forward_slashes=False, allow_nan=False)
            return text
        return json.dumps(value, ensure_ascii=False, separators=(",", ":"), allow_nan=False)
    except (OverflowError, RecursionError) as error:
        raise ValueError(str(error)) from None


def from_json(text: bytes | str) -> Any:
    """Return the value that a JSON text means.

    Raises:
        ValueError: it is no JSON.
    """
    try:
        ujson = _ujson() if len(text) >= LARGE_BYTES else None
        return json.loads(text) if ujson is None else ujson.loads(text)
    except RecursionError as error:
        raise ValueError(str(error)) from None
