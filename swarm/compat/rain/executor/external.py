"""Tasks of external executors: programs that speak Rain's protocol ``cbor-1``.

An external executor is a child of the swarm executor that first needs it, serves its later tasks too, and
ends with it. They talk over a Unix socket. A message is a little-endian u32 size and the CBOR of
``[kind, body]``: ``register`` and ``result`` from the child, ``call`` and ``drop_cached`` to it.
"""

from __future__ import annotations

import contextlib
import json
import os
import select
import shutil
import socket
import subprocess
import tempfile
import time
from pathlib import Path
from typing import Any, Final, final

from swarm.compat.rain.executor.builtin import instance_at, tail_of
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
_LOG_TAIL_SIZE: Final = 4096
_SOCKET_PATH_MAX: Final = 100
_POLL_S: Final = 0.05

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
    if child is not None and child.has_ended():
        child.stop()
        child = None
    child = child or _Child()
    try:
        child.start(name, commands[name])
        result = child.call(ctx, inputs)
        ctx.info = TaskInfo._from_json(result["info"])
        made = zip(result.get("outputs", []) if result["success"] else [], ctx.output_specs, strict=False)
        outputs = [child.take_output(output, spec, ctx, inputs) for output, spec in made]
    except (KeyError, TypeError, ValueError, AttributeError) as error:
        child.stop()
        raise TaskFailure(f"Executor '{name}' sent an invalid message: {error!r}") from None
    except BaseException:
        child.stop()
        raise
    _children[name] = child
    if not result["success"]:
        raise TaskFailure(f"{ctx.info.error or ''}\nTask failed in executor".lstrip())
    return outputs


@final
class _Child:
    """One process, with a working directory of its own."""

    def __init__(self) -> None:
        self._cbor = library("cbor2")
        self._folder = Path(tempfile.mkdtemp(prefix="rain-")).resolve()
        self._process: subprocess.Popen[bytes] | None = None
        self._socket: socket.socket | None = None
        self._cached: list[ID] = []

    def has_ended(self) -> bool:
        return self._process is None or self._process.poll() is not None

    def start(self, name: str, command: list[str]) -> None:
        """Start the process, unless that was done, and wait until it has registered."""
        if self._process is not None:
            return
        path = str(self._folder / "socket")
        environment = {
            **os.environ,
            "RAIN_EXECUTOR_SOCKET": path if len(os.fsencode(path)) <= _SOCKET_PATH_MAX else "./socket",
            "RAIN_EXECUTOR_ID": str(os.getpid()),
        }
        with socket.socket(socket.AF_UNIX) as listener, contextlib.chdir(self._folder):
            listener.bind("socket")
            listener.listen()
            with Path("+out").open("wb") as out, Path("+err").open("wb") as err:
                try:
                    self._process = subprocess.Popen(
                        command, env=environment, stdin=subprocess.DEVNULL, stdout=out, stderr=err
                    )
                except OSError as error:
                    raise TaskFailure(f"Executor command '{command[0]}' failed: {error.strerror}") from None
            deadline = time.monotonic() + REGISTER_TIMEOUT_S
            while not select.select([listener], [], [], _POLL_S)[0]:
                if self.has_ended():
                    code = self._process.returncode
                    raise self._failure(f"Executor unexpectedly terminated with exit code: {code}")
                if time.monotonic() > deadline:
                    raise self._failure(f"Executor did not connect within {REGISTER_TIMEOUT_S:g} s")
            self._socket = listener.accept()[0]
        self._socket.settimeout(REGISTER_TIMEOUT_S)
        self._check_registration(name)
        self._socket.settimeout(None)

    def stop(self) -> None:
        if self._socket is not None:
            self._socket.close()
        if self._process is not None:
            self._process.kill()
            self._process.wait()
        shutil.rmtree(self._folder, ignore_errors=True)

    def call(self, ctx: Context, inputs: list[DataInstance]) -> dict[str, Any]:
        """Run a task and return the body of its result."""
        recent = [key for key in self._cached if key.session_id == ctx.spec.id.session_id][-CACHED_MAX:]
        self._drop([key for key in self._cached if key not in recent])
        spec = {**ctx.spec._to_json(), "resources": {"cpus": ctx.spec.resources.get("cpus", 1)}}
        described = [self._describe(given, ctx) for given in inputs]
        outputs = [{"spec": output._to_json()} for output in ctx.output_specs]
        self._send("call", {"spec": spec, "inputs": described, "outputs": outputs})
        kind, result = self._receive()
        if kind != "result" or ID(*result["task"]) != ctx.spec.id:
            raise self._failure(f"Executor error: expected the result of task {ctx.spec.id}, got {kind!r}")
        cached = [ID(*key) for key in result.get("cached_objects", [])]
        self._cached = list(dict.fromkeys([*self._cached, *cached]))
        by_path = [item["spec"]["id"] for item in described if not item["cache_hint"]]
        self._drop([key for key in self._cached if key in by_path])  # their files end with the task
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

    def _check_registration(self, name: str) -> None:
        kind, body = self._receive()
        if kind != "register":
            raise self._failure("Executor error: Not registered by first message")
        if body["protocol"] != PROTOCOL:
            raise self._failure(f"Executor error: registered with invalid protocol; expected = {PROTOCOL}")
        if body["executor_type"] != name:
            found = body["executor_type"]
            raise self._failure(f"Executor error: registered with invalid type {found!r}; expected = {name}")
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

    def _drop(self, keys: list[ID]) -> None:
        if keys:
            self._cached = [key for key in self._cached if key not in keys]
            self._send("drop_cached", {"objects": keys})

    def _send(self, kind: str, body: object) -> None:
        assert self._socket is not None, "it has connected"
        data = self._cbor.dumps([kind, body])
        try:
            self._socket.sendall(len(data).to_bytes(4, "little") + data)
        except OSError:
            raise self._failure("Lost connection to executor") from None

    def _receive(self) -> tuple[str, Any]:
        data = self._read(int.from_bytes(self._read(4), "little"))
        try:
            return _variant(self._cbor.loads(data))
        except self._cbor.CBORDecodeError as error:
            raise self._failure(f"Executor error: its message is not CBOR: {error}") from None

    def _read(self, size: int) -> bytes:
        assert self._socket is not None, "it has connected"
        data = bytearray()
        with contextlib.suppress(OSError):
            while len(data) < size and (piece := self._socket.recv(min(size - len(data), 1 << 20))):
                data += piece
        if len(data) < size:
            assert self._process is not None, "it was started"
            with contextlib.suppress(subprocess.TimeoutExpired):
                self._process.wait(1.0)  # for its last words
            raise self._failure("Lost connection to executor")
        return bytes(data)

    def _failure(self, message: str) -> TaskFailure:
        for stream, file in (("stdout", "+out"), ("stderr", "+err")):
            tail = tail_of(self._folder / file, _LOG_TAIL_SIZE)
            message += f"\nContent of {stream} (last {_LOG_TAIL_SIZE} bytes):\n{tail}\n"
        return TaskFailure(message)


def _variant(value: Any) -> tuple[str, Any]:
    """Return (kind, body) of an enum; serde_cbor writes a pair up to version 0.9, and a map since."""
    kind, body = next(iter(value.items())) if isinstance(value, dict) else value
    return kind, body
