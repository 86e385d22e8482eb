"""Content types: their names, how they relate, and encoding values with them."""

from __future__ import annotations

import importlib
import json
import operator
import pickle
from typing import Any, Final

from swarm.adapter.serialization import dump_function
from swarm.compat.rain.model.errors import RainException

_NAMES: Final = (None, "", "pickle", "cloudpickle", "json", "cbor", "arrow", "text", "dir", "protobuf")
_FAMILIES: Final = ("text-", "mime/", "user/", "protobuf/")
_ARROW_KIND: Final = b"swarm.kind"


def check_content_type(name: str | None) -> bool:
    """Return True for a known content type.

    Raises:
        ValueError: it is unknown.
    """
    if name in _NAMES or str(name).startswith(_FAMILIES):
        return True
    raise ValueError(f"Content type {name!r} is not recognized")


def merge_content_types(name_a: str | None, name_b: str | None) -> str | None:
    """Return the more specific of two content types.

    Raises:
        RainException: neither is a subtype of the other.
    """
    check_content_type(name_a)
    check_content_type(name_b)
    if name_a is None or name_b is None:
        return name_b if name_a is None else name_a
    if name_a.startswith(name_b) or name_b.startswith(name_a):
        return max(name_a, name_b, key=len)
    if {name_a, name_b} == {"pickle", "cloudpickle"}:
        return "cloudpickle"
    raise RainException(f"Incompatible content types: {name_a!r} and {name_b!r}")


def refinement(declared: str | None, actual: str | None) -> str:
    """Return `actual` if it is more specific than `declared`, as a text with its charset is; else ""."""
    return actual if actual and actual != declared and actual.startswith(declared or "") else ""


def is_type_instance(t: str | None, ctype: str | None) -> bool:
    """Return whether `t` is `ctype` or a subtype of it."""
    check_content_type(t)
    check_content_type(ctype)
    return ctype is None or (t is not None and t.startswith(ctype)) or (t, ctype) == ("pickle", "cloudpickle")


def encode_value(val: Any, content_type: str | None) -> bytes:
    """Return the bytes of a value in a content type.

    Raises:
        RainException: the type has no encoder, or is for text and the value is none.
    """
    check_content_type(content_type)
    if content_type == "pickle":
        return pickle.dumps(val)
    if content_type == "cloudpickle":
        return dump_function(_ByValue(val))[0]
    if content_type == "json":
        return json.dumps(val).encode()
    if content_type == "cbor":
        return bytes(library("cbor2").dumps(val))
    if content_type == "arrow":
        return _encode_arrow(val)
    if content_type is None or not content_type.startswith("text"):
        raise RainException(f"Encoding into {content_type!r} unsupported")
    if not isinstance(val, str):
        raise RainException(f"Encoding {content_type!r} can only encode `str` objects.")
    return val.encode(_charset(content_type))


class _ByValue:
    """Unpickles as a value. It is pickled as a function, so that the modules of the project travel along."""

    def __init__(self, value: object) -> None:
        self._value = value

    def __call__(self) -> object:
        return self._value

    def __reduce__(self) -> Any:
        return operator.getitem, ([self._value], 0)


def decode_value(data: bytes, content_type: str | None) -> Any:
    """Return the value in bytes of a content type.

    Raises:
        RainException: the type has no decoder, or `data` are no bytes.
    """
    check_content_type(content_type)
    if not isinstance(data, bytes):
        raise RainException("can only decode `bytes` values")
    if content_type in ("pickle", "cloudpickle"):
        return pickle.loads(data)
    if content_type == "json":
        return json.loads(data)
    if content_type == "cbor":
        return library("cbor2").loads(data)
    if content_type == "arrow":
        return _decode_arrow(data)
    if not content_type:
        raise RainException("can't decode None content_type; use get_bytes(), or declare a content type")
    if not content_type.startswith("text"):
        raise RainException(f"Decoding from {content_type!r} unsupported")
    return data.decode(_charset(content_type))


def encode_blob(value: Any, content_type: str | None, encode: str | None) -> tuple[bytes, str | None]:
    """Return the bytes and the content type that the arguments of ``blob`` mean.

    Raises:
        RainException: they do not fit together.
    """
    if content_type is not None and encode is not None:
        raise RainException("Specify only one of content_type and encode")
    if content_type is not None and not isinstance(value, bytes):
        raise RainException("content_type only allowed for `bytes`")
    if encode is None and isinstance(value, str):
        encode = "text"
    if encode is not None:
        return encode_value(value, encode), encode
    if not isinstance(value, bytes):
        raise RainException("Invalid blob type (only str or bytes are allowed without `encode`)")
    return value, content_type


def library(name: str) -> Any:
    """Import a package that not every installation has.

    Raises:
        RainException: it is missing.
    """
    try:
        return importlib.import_module(name)
    except ImportError:
        raise RainException(f"this needs the package {name}; run `pip install {name}`") from None


def _charset(content_type: str) -> str:
    return content_type.partition("-")[2] or "utf-8"


def _encode_arrow(value: Any) -> bytes:
    """Return an IPC stream. Arrow no longer serializes values other than tables: they go in as a pickle."""
    arrow = library("pyarrow")
    if isinstance(value, arrow.Table):
        kind, table = b"table", value
    elif type(value).__name__ == "DataFrame" and type(value).__module__.startswith("pandas"):
        kind, table = b"frame", arrow.Table.from_pandas(value)
    else:
        kind, table = b"pickle", arrow.table({"pickle": [pickle.dumps(value)]})
    table = table.replace_schema_metadata({**(table.schema.metadata or {}), _ARROW_KIND: kind})
    sink = arrow.BufferOutputStream()
    with arrow.ipc.new_stream(sink, table.schema) as writer:
        writer.write_table(table)
    return bytes(sink.getvalue())


def _decode_arrow(data: bytes) -> Any:
    table = library("pyarrow").ipc.open_stream(data).read_all()
    kind = (table.schema.metadata or {}).get(_ARROW_KIND)
    if kind == b"pickle":
        return pickle.loads(table["pickle"][0].as_py())
    return table.to_pandas() if kind == b"frame" else table
