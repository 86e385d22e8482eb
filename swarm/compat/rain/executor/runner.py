"""The swarm task that runs one Rain task.

Its first output is a JSON *report* with the info of the task and of its outputs; the others are the data.
A report has no times and no host, so a task that is run again after the loss of a node gives the same
outputs, and what was built on them stays valid.
"""

from __future__ import annotations

import contextlib
import functools
import json
import os
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from swarm import stage
from swarm.compat.rain.executor.builtin import HANDLERS, Handler
from swarm.compat.rain.executor.context import Context
from swarm.compat.rain.executor.functions import run_function
from swarm.compat.rain.executor.streams import live_chunks, stored_chunks
from swarm.compat.rain.model import directories
from swarm.compat.rain.model.attributes import ObjectInfo, ObjectSpec, TaskSpec
from swarm.compat.rain.model.content_type import refinement
from swarm.compat.rain.model.data_instance import DataInstance
from swarm.compat.rain.model.data_type import DataType
from swarm.compat.rain.model.errors import RainException, TaskFailure

if TYPE_CHECKING:
    from swarm.adapter import SharedFuture

SMALL_BYTES_MAX: Final = 64 * 1024
"""A larger output stays a file."""
EXECUTOR_TAG: Final = "rain="
"""A governor has this tag with the name of each of its external executors."""

MESSAGE_SIZE_MAX: Final = 20_000
DEBUG_SIZE_MAX: Final = 10_000
"""Bytes; both together must fit into the 32 KiB that an exception may have on its way to the client."""

Source = tuple[bytes | Path, bytes | None, int]
"""An input: its data, the report of its producer (None for a constant), and which output it is there."""
Live = dict[int, tuple["SharedFuture", "SharedFuture"]]
"""The report and the data of inputs that are still being made, by position. Their sources are empty."""


def run_task(description: str, sources: list[Source], live: Live, is_live: bool) -> Any:
    """Run a task and return its report, or a list of its report and its outputs.

    Args:
        description: JSON: the specification of the task, and the lists of those of its inputs and outputs.
        sources: one for each input.
        live: see `Live`.
        is_live: another task waits to read the output while it is made.

    Raises:
        TaskFailure: the task has failed.
    """
    task, input_specs, output_specs = json.loads(description)
    read_report = functools.cache(json.loads)
    inputs = [
        _input(ObjectSpec._from_json(spec), data, read_report(report)["outputs"][position] if report else {})
        for spec, (data, report, position) in zip(input_specs, sources, strict=True)
    ]

    def chunks_of(position: int) -> Iterator[bytes]:
        if position in live:
            return live_chunks(*live[position])
        report = sources[position][1]
        return stored_chunks(inputs[position], read_report(report).get("chunks") if report else None)

    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder:
        scratch = Path(os.path.realpath(folder))
        ctx = Context(TaskSpec._from_json(task), [ObjectSpec._from_json(o) for o in output_specs], scratch)
        ctx._is_live, ctx._chunks_of = is_live, chunks_of
        for given in inputs:
            given._new_path = ctx._new_path
        try:
            with contextlib.chdir(scratch):
                outputs = _handler(ctx.spec.task_type)(ctx, inputs)
            return _results(ctx, outputs, scratch)
        except (TaskFailure, RainException, OSError, TypeError, ValueError) as error:
            message, debug = _end_of(str(error), MESSAGE_SIZE_MAX), _end_of(ctx._debug_text(), DEBUG_SIZE_MAX)
            raise TaskFailure(message, debug) from None


def _handler(task_type: str) -> Handler:
    executor = task_type.partition("/")[0]
    if executor == "py":
        return run_function
    if executor != "buildin":
        from swarm.compat.rain.executor.external import run_external  # few clusters have any

        return run_external
    if task_type not in HANDLERS:
        raise TaskFailure(f"Unknown task type {task_type}")
    return HANDLERS[task_type]


def _input(spec: ObjectSpec, data: bytes | Path, fields: dict[str, Any]) -> DataInstance:
    info = ObjectInfo._from_json(fields)
    if spec.content_type:  # a task reads its inputs as what the client declared them to be
        info.content_type = refinement(spec.content_type, info.content_type)
    if isinstance(data, bytes):
        info.size = len(data)
        return DataInstance(spec.data_type, data=data, spec=spec, info=info)
    info.size = data.stat().st_size
    return DataInstance(spec.data_type, path=data, spec=spec, info=info)


def _results(ctx: Context, outputs: list[DataInstance], scratch: Path) -> Any:
    if len(outputs) != len(ctx.output_specs):
        raise TaskFailure(f"Task should return {len(ctx.output_specs)} outputs, got {len(outputs)}.")
    # Directories are packed before any file is moved: one output may lie inside another.
    contents = [_content(ctx, made, spec) for made, spec in zip(outputs, ctx.output_specs, strict=True)]
    infos = []
    for made, spec, content in zip(outputs, ctx.output_specs, contents, strict=True):
        info = ObjectInfo._from_json(made.info._to_json())
        info.size = len(content) if isinstance(content, bytes) else content.stat().st_size
        if made.spec is not None and spec.content_type:  # an input, passed on as something else
            info.content_type = refinement(spec.content_type, info.content_type)
        infos.append(info._to_json())
    ctx.info.debug = ctx._debug_text()
    fields: dict[str, Any] = {"task": {"user": ctx.info.user, "debug": ctx.info.debug}, "outputs": infos}
    if ctx._chunk_sizes is not None:
        fields["chunks"] = ctx._chunk_sizes
    try:
        report = json.dumps(fields)
    except (TypeError, ValueError) as error:
        raise TaskFailure(f"info.user can hold only JSON values: {error}") from None
    files = dict.fromkeys([content for content in contents if isinstance(content, Path)])
    staged = {path: _staged(path, number, scratch) for number, path in enumerate(files)}
    data = [staged[content] if isinstance(content, Path) else content for content in contents]
    return [report.encode(), *data] if data else report.encode()


def _content(ctx: Context, made: DataInstance, spec: ObjectSpec) -> bytes | Path:
    """Return the bytes of a small output, and the file of a large one."""
    path = made._path
    is_folder = path is not None and path.is_dir()
    found = DataType.DIRECTORY if is_folder else made.data_type
    if found is not spec.data_type:
        raise TaskFailure(
            f"Output '{spec.label}' (content_type={spec.content_type}) expects type "
            f"{spec.data_type.name.lower()}, but {found.name.lower()} is provided"
        )
    if path is None:
        return made.get_bytes()
    if is_folder:
        folder, path = path, ctx._new_path()
        with path.open("wb") as archive:
            directories.pack(folder, archive)
    return path.read_bytes() if path.stat().st_size <= SMALL_BYTES_MAX else path.resolve()


def _staged(path: Path, number: int, scratch: Path) -> object:
    """Bring a file into the directory of the swarm task; one that is not the task's own is copied."""
    target = Path(f"output-{number}")
    if path.is_relative_to(scratch) and os.access(path.parent, os.W_OK):
        shutil.move(path, target)
    else:
        shutil.copyfile(path, target)
    return stage(target)


def _end_of(text: str, size: int) -> str:
    data = text.encode(errors="backslashreplace")
    return data.decode() if len(data) <= size else "[...]" + data[-size:].decode(errors="ignore")
