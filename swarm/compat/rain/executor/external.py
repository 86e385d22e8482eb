"""Tasks of external executors: programs that speak Rain's protocol ``cbor-1``.

An external executor is a child of the swarm executor that first needs it, serves its later tasks too, and
ends with it. They talk over a Unix socket. A message is a little-endian u32 size and the CBOR of
``[kind, body]``: ``register`` and ``result`` from the child, ``call`` and ``drop_cached`` to it.
"""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import socket
import sys
import tempfile
from pathlib import Path
from typing import Any, Final, final

from swarm.adapter import ExternalProcess
from swarm.compat.rain.executor.builtin import instance_at
from swarm.compat.rain.executor.context import Context
from swarm.compat.rain.model.attributes import ObjectInfo, ObjectSpec, TaskInfo
from swarm.compat.rain.model.content_type import library
from swarm.compat.rain.model.data_instance import DataInstance
from swarm.compat.rain.model.data_type import DataType
from swarm.compat.rain.model.errors import TaskFailure
from swarm.compat.rain.model.ids import ID

COMMANDS_VARIABLE: Final = "RAIN_EXECUTORS"
"""In the environment of a governor: the command of each external executor by name, as JSON."""

PROTOCOL: Final = "cbor-1"
REGISTER_TIMEOUT_S: Final = 120.0
MEMORY_SIZE_MAX: Final = 128 * 1024
"""Larger inputs are passed by path."""
CACHED_MAX: Final = 32
_SOCKET_PATH_MAX: Final = 100

_children: Final[dict[str, _Child]] = {}


def run_external(ctx: Context, inputs: list[DataInstance]) -> list[DataInstance]:
    """Run a task in the executor that its type names.

    Raises:
        TaskFailure: there is no such executor, it does not follow the protocol, or the task fails in it.
    """
    name = ctx.spec.task_type.partition("/")[0]
    commands = json.loads(os.environ.get(COMMANDS_VARIABLE, "{}"))
    if name not in commands:
        raise TaskFailure(f"Executor '{name}' is not registered; name it in the governor's --config")
    child = _children.pop(name, None)
    if child is not None and child.is_over():
        child.end()
        child = None
    child = child or _start(name, commands[name])
    try:
        result = child.call(ctx, inputs)
        ctx.info = TaskInfo._from_json(result["info"])
        made = zip(result.get("outputs", []) if result["success"] else [], ctx.output_specs, strict=False)
        outputs = [child.take_output(output, spec, ctx, inputs) for output, spec in made]
    except (KeyError, TypeError, ValueError, AttributeError) as error:
        child.end()
        raise TaskFailure(f"Executor '{name}' sent an invalid message: {error!r}") from None
    except BaseException:
        child.end()
        raise
    _children[name] = child
    if not result["success"]:
        raise TaskFailure(f"{ctx.info.error or ''}\nTask failed in executor".lstrip())
    return outputs


def _start(name: str, command: list[str]) -> _Child:
    """Return a new process of an executor, once it has registered."""
    cbor, folder = library("cbor2"), Path(tempfile.mkdtemp(prefix="rain-")).resolve()
    with socket.socket(socket.AF_UNIX) as listener, contextlib.ExitStack() as undo:
        undo.callback(shutil.rmtree, folder, ignore_errors=True)
        with contextlib.chdir(folder):
            listener.bind("socket")
        listener.listen()
        try:
            child = _Child(name, command, folder, cbor)
        except OSError as error:
            raise TaskFailure(f"Executor command '{command[0]}' failed: {error.strerror}") from None
        undo.callback(child.end)
        child.accept(listener)
        child.register(name)
        undo.pop_all()
    return child


@final
class _Child(ExternalProcess):
    """One process, with a working directory of its own."""

    def __init__(self, name: str, command: list[str], folder: Path, cbor: Any) -> None:
        path = str(folder / "socket")
        variables = {
            "RAIN_EXECUTOR_SOCKET": path if len(os.fsencode(path)) <= _SOCKET_PATH_MAX else "./socket",
            "RAIN_EXECUTOR_ID": str(os.getpid()),
        }
        super().__init__(f"executor '{name}'", command, folder, variables)
        self._cbor, self._folder = cbor, folder
        self._received = bytearray()
        self._cached: list[ID] = []
        self._stale: list[ID] = []

    def decode(self, data: bytes) -> list[Any]:
        self._received += data
        messages = []
        while len(self._received) >= (end := 4 + int.from_bytes(self._received[:4], "little")):
            try:
                messages.append(self._cbor.loads(bytes(self._received[4:end])))
            except self._cbor.CBORDecodeError as error:
                raise ValueError(f"its message is not CBOR: {error}") from None
            del self._received[:end]
        return messages

    def is_answer(self, frame: Any) -> bool:
        return True

    def failure(self, message: str) -> TaskFailure:
        if (code := self.process.returncode) is not None:
            message = f"Lost connection to executor, which unexpectedly terminated with exit code: {code}"
        for stream, name in ((1, "stdout"), (2, "stderr")):
            message += f"\nContent of {name} (the end):\n{self.tails[stream].decode(errors='replace')}\n"
        return TaskFailure(message)

    def end(self) -> None:
        super().end()
        shutil.rmtree(self._folder, ignore_errors=True)

    def call(self, ctx: Context, inputs: list[DataInstance]) -> dict[str, Any]:
        """Run a task and return the body of its result."""
        recent = [key for key in self._cached if key.session_id == ctx.spec.id.session_id][-CACHED_MAX:]
        stale = [*self._stale, *[key for key in self._cached if key not in recent]]
        self._cached = recent
        spec = {**ctx.spec._to_json(), "resources": {"cpus": ctx.spec.resources.get("cpus", 1)}}
        described = [self._describe(given, ctx) for given in inputs]
        outputs = [{"spec": output._to_json()} for output in ctx.output_specs]
        request = self._encode("drop_cached", {"objects": stale}) if stale else b""
        request += self._encode("call", {"spec": spec, "inputs": described, "outputs": outputs})
        kind, result = _variant(self.exchange(request, _print, f"while it ran task {ctx.spec.id}"))
        if kind != "result" or ID(*result["task"]) != ctx.spec.id:
            raise self.failure(f"Executor error: expected the result of task {ctx.spec.id}, got {kind!r}")
        cached = [ID(*key) for key in result.get("cached_objects", [])]
        self._cached = list(dict.fromkeys([*self._cached, *cached]))
        by_path = [item["spec"]["id"] for item in described if not item["cache_hint"]]
        self._stale = [key for key in self._cached if key in by_path]  # their files end with the task
        self._cached = [key for key in self._cached if key not in by_path]
        return dict(result)

    def take_output(
        self, output: dict[str, Any], spec: ObjectSpec, ctx: Context, inputs: list[DataInstance]
    ) -> DataInstance:
        kind, value = _variant(output["location"])
        if kind == "memory":
            made = DataInstance(spec.data_type, data=bytes(value))
        elif kind == "other_object":
            same = inputs[[given.id for given in ctx.spec.inputs].index(ID(*value))]
            made = DataInstance(same.data_type, data=same._data, path=same._path)
        else:
            source, target = self._folder / value, ctx._new_path()
            if kind != "path" or not source.parent.resolve().is_relative_to(self._folder):
                raise TaskFailure(f"Path of dataobject is not in executor dir: {value!r}")
            with contextlib.suppress(FileNotFoundError):
                shutil.move(source, target)
            made = instance_at(target, value)
        made.info = ObjectInfo._from_json(output["info"])
        return made

    def register(self, name: str) -> None:
        """Wait for its first message, and check it."""
        message = self.exchange(b"", _print, "before it registered", REGISTER_TIMEOUT_S)
        try:
            kind, body = _variant(message)
            protocol, found = body.get("protocol"), body.get("executor_type")
        except (TypeError, ValueError, AttributeError, StopIteration):
            kind = protocol = found = ""
        if kind != "register":
            raise self.failure("Executor error: Not registered by first message")
        if protocol != PROTOCOL:
            raise self.failure(f"Executor error: registered with invalid protocol; expected = {PROTOCOL}")
        if found != name:
            raise self.failure(f"Executor error: registered with invalid type {found!r}; expected = {name}")
        # The id is not compared: the socket is this child's alone, and the C++ tasklib sends a wrong one.

    def _describe(self, given: DataInstance, ctx: Context) -> dict[str, Any]:
        assert given.spec is not None, "inputs have specifications"
        is_small = given.data_type is DataType.BLOB and given.info.size <= MEMORY_SIZE_MAX
        location: object = "cached"
        if not is_small:
            path = ctx._new_path()
            given.link(path)
            location = ["path", str(path)]
        elif given.spec.id not in self._cached:
            location = ["memory", given.get_bytes()]
        info = {**given.info._to_json(), "size": given.info.size}
        return {"spec": given.spec._to_json(), "info": info, "location": location, "cache_hint": is_small}

    def _encode(self, kind: str, body: object) -> bytes:
        data: bytes = self._cbor.dumps([kind, body])
        return len(data).to_bytes(4, "little") + data


def _print(stream: int, data: bytes) -> None:
    (sys.stdout if stream == 1 else sys.stderr).buffer.write(data)


def _variant(value: Any) -> tuple[str, Any]:
    """Return (kind, body) of an enum; serde_cbor writes a pair up to version 0.9, and a map since."""
    kind, body = next(iter(value.items())) if isinstance(value, dict) else value
    return kind, body
