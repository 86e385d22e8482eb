"""The tasks of type ``py/``: calls of `remote` functions."""

from __future__ import annotations

import base64
import os
import pickle
import traceback
from collections.abc import Callable, Mapping, Sequence
from types import GeneratorType
from typing import Any, Final

from swarm.adapter.serialization import load_argument
from swarm.compat.rain.executor.context import Context
from swarm.compat.rain.executor.streams import write_chunks
from swarm.compat.rain.model.content_type import encode_value, merge_content_types, refinement
from swarm.compat.rain.model.data_instance import DataInstance
from swarm.compat.rain.model.errors import RainException, TaskFailure
from swarm.compat.rain.model.ids import ID

CACHED_MAX: Final = 32

_functions: Final[dict[ID, Callable[..., Any]]] = {}
"""By the data object that holds each, the most recently used last. So no two sessions share one."""


def run_function(ctx: Context, inputs: list[DataInstance]) -> list[DataInstance]:
    """Call the function in the first input, in an empty working directory.

    Raises:
        TaskFailure: with the traceback.
    """
    config = ctx.spec.config
    os.chdir(ctx._new_folder())
    try:
        ctx.function = _function(ctx.spec.inputs[0].id, inputs[0])
        args = [_argument(ctx, packed, inputs) for packed in config["args"]]
        kwargs = {name: _argument(ctx, packed, inputs) for name, packed in config["kwargs"].items()}
        result = ctx.function(ctx, *args, **kwargs)
        if isinstance(result, GeneratorType) and config["encode_outputs"] == [None]:
            result = write_chunks(ctx, result)
        if any([given._written_copies() for given in inputs]):
            raise RainException("Task wrote through the link to a read-only input; use write() for a copy")
        values = _values(ctx, result)
        made = zip(values, config["encode_outputs"], ctx.output_specs, strict=True)
        return [_instance(ctx, value, encode, spec.content_type) for value, encode, spec in made]
    except Exception:  # noqa: BLE001 - the user's function raises what it likes
        raise TaskFailure(f"{traceback.format_exc()}\nTask failed in executor") from None


def _function(key: ID, code: DataInstance) -> Callable[..., Any]:
    _functions[key] = function = _functions.pop(key, None) or pickle.loads(code.get_bytes())
    if len(_functions) > CACHED_MAX:
        del _functions[next(iter(_functions))]
    return function


def _argument(ctx: Context, packed: dict[str, Any], inputs: list[DataInstance]) -> Any:
    """Unpickle an argument, with an instance or its value in the place of each data object."""

    def load_input(position: Any) -> object:
        if packed.get("stream"):
            return ctx._chunks_of(position)
        given = inputs[position]
        assert given.spec is not None, "inputs have specifications"
        if packed["content_type"]:
            merged = merge_content_types(given.spec.content_type, packed["content_type"])
            given.spec.content_type = merged
            given.info.content_type = refinement(merged, given.info.content_type) or merged
        return given.load() if packed["load"] else given

    return load_argument(base64.b64decode(packed["pickle"]), load_input)


def _values(ctx: Context, result: Any) -> Sequence[Any]:
    """Return one value for each output."""
    count = len(ctx.output_specs)
    is_encoded = any(ctx.spec.config["encode_outputs"])  # then a mapping may be the value of the only output
    if count == 1 and (
        is_encoded or not isinstance(result, Mapping) or ctx.output_specs[0].label not in result
    ):
        return [result]
    if count == 0:
        if result is not None and result != ():
            raise RainException("No returned value allowed (0 outputs declared)")
        return []
    if isinstance(result, Mapping):
        missing = [spec.label for spec in ctx.output_specs if spec.label not in result]
        if missing:
            raise RainException(f"Python task should return the output {missing[0]!r}, got {list(result)}.")
        return [result[spec.label] for spec in ctx.output_specs]
    if not isinstance(result, Sequence):
        raise RainException(f"Invalid result of task (not a sequence type): {result!r}")
    if len(result) != count:
        raise RainException(f"Python task should return {count} outputs, got {len(result)}.")
    return result


def _instance(ctx: Context, value: Any, encode: str | None, declared: str | None) -> DataInstance:
    if isinstance(value, DataInstance):
        return value
    if encode is None and not isinstance(value, (str, bytes)):
        raise RainException(
            f"Invalid result object: {value!r:.200}; return bytes, str or a DataInstance, or set `encode`"
        )
    if encode is None and isinstance(value, str) and declared:  # such as JSON that the function wrote itself
        charset = declared if declared.startswith("text") else "text"
        return ctx.blob(encode_value(value, charset), content_type=declared)
    return ctx.blob(value, encode=encode)
