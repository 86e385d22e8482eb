"""``@remote``: Python functions as tasks."""

from __future__ import annotations

import base64
import inspect
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, overload

from swarm.adapter.serialization import Reference, dump_argument, dump_function, stricter_python
from swarm.compat.rain.client.active import SessionLike, get_active_session
from swarm.compat.rain.client.data import DataObject, to_dataobj
from swarm.compat.rain.client.input import Input, InputBase
from swarm.compat.rain.client.output import Output, OutputBase, to_output
from swarm.compat.rain.client.task import Task
from swarm.compat.rain.model.errors import RainException, RainWarning
from swarm.errors import SerializationError

PICKLE_ARG_SIZE_LIMIT: Final = 256 * 1024
PICKLE_ARG_TIME_LIMIT: Final = 1.0
"""Seconds of CPU time."""


@overload
def remote(fn: Callable[..., Any], /, **options: Any) -> Remote: ...
@overload
def remote(**options: Any) -> Callable[[Callable[..., Any]], Remote]: ...
def remote(fn: Callable[..., Any] | None = None, /, **options: Any) -> Any:
    """Make a `Remote` of a function, as ``@remote`` or as ``@remote(options)``."""

    def decorate(fn: Callable[..., Any]) -> Remote:
        if not inspect.isfunction(fn):
            raise RainException(f"remote() arg {fn!r} is not a function")
        return Remote(fn, **options)

    return decorate if fn is None else decorate(fn)


class Remote:
    """A function whose calls make tasks. On a governor it gets a `Context` as its first argument.

    Args:
        fn: the function; a generator function yields its only output in chunks of bytes or text. An
            annotation that is an `Input` stands for an entry of `inputs`, and the return annotation for
            `outputs`.
        inputs: an `Input` for some of its parameters, by name; it holds for all data objects in the argument.
        outputs: how many (by default 1), or a label or an `Output` for each.
        auto_load: the default for `Input.load`.
        auto_encode: the default for `Output.encode`.
        name: of its tasks; by default that of the function.
        cpus, resources: see `Task`.

    Raises:
        TypeError: `inputs` or `outputs` hold something else.
    """

    def __init__(
        self,
        fn: Callable[..., Any],
        *,
        inputs: Mapping[str, InputBase] | None = None,
        outputs: int | Sequence[str | OutputBase] | None = None,
        auto_load: bool | None = False,
        auto_encode: str | None = None,
        name: str | None = None,
        cpus: int = 1,
        resources: Mapping[str, Any] | None = None,
    ) -> None:
        self.fn = fn
        self.default_name = fn.__name__ if name is None else name
        self.cpus = cpus
        self.resources = resources
        annotations = {key: _evaluated(value, fn) for key, value in inspect.get_annotations(fn).items()}
        returned = annotations.pop("return", None)
        if outputs is None and isinstance(returned, (int, list, tuple, OutputBase)):
            outputs = returned if isinstance(returned, (int, list, tuple)) else [returned]
        self.outputs = _outputs_of(1 if outputs is None else outputs)
        for output in self.outputs:
            output.encode = output.encode or auto_encode
        self.inputs = {key: value for key, value in annotations.items() if isinstance(value, InputBase)}
        self.inputs.update(inputs or {})
        if not all([isinstance(given, InputBase) for given in self.inputs.values()]):
            raise TypeError(f"`inputs` maps names of parameters to `Input`, not as in {inputs!r}")
        self._is_generator = inspect.isgeneratorfunction(fn)
        self._auto_load = bool(auto_load)
        self._config: dict[str, Any] = {}  # of the last call; calls that differ only in their inputs share it

    def __call__(
        self,
        *args: Any,
        output: str | OutputBase | None = None,
        outputs: Sequence[str | OutputBase | None] | None = None,
        session: SessionLike | None = None,
        **kwargs: Any,
    ) -> Task:
        """Return a task that calls the function.

        Data objects and tasks anywhere in the arguments become its inputs. `output` or `outputs` refine those
        of the function. ``name=`` names the task, unless the function has such a parameter.

        Raises:
            TypeError: the function does not take these arguments.
            RainWarning: an argument is too large to travel inside a task.
            RainException: something cannot be pickled.
        """
        session = session or get_active_session()
        signature = inspect.signature(self.fn)
        name = None if "name" in signature.parameters else kwargs.pop("name", None)
        signature.bind(None, *args, **kwargs)
        wanted = self._refined_outputs(output, outputs)
        code, python = session._functions.get(self.fn) or self._ship(session)
        call = _Arguments(code, python, self._auto_load)
        parameters = list(signature.parameters.values())
        positional = [each for each in parameters if each.kind <= each.VAR_POSITIONAL]
        packed_args = []
        for number, value in enumerate(args, 1):
            parameter = positional[min(number, len(positional) - 1)]
            index = f"[{number - len(positional) + 1}]" if parameter.kind is parameter.VAR_POSITIONAL else ""
            packed_args.append(call.pack(value, parameter.name + index, self.inputs.get(parameter.name)))
        packed_kwargs = {
            key: call.pack(
                value, key, self.inputs.get(key if key in signature.parameters else parameters[-1].name)
            )
            for key, value in kwargs.items()
        }
        config = {"args": packed_args, "kwargs": packed_kwargs, "encode_outputs": [o.encode for o in wanted]}
        self._config = self._config if config == self._config else config
        task = Task(
            call.inputs,
            wanted,
            config=self._config,
            session=session,
            task_type="py/",
            cpus=self.cpus,
            name=self.default_name if name is None else name,
            resources=self.resources,
        )
        task._python = call.python
        task._is_generator, task._streams = self._is_generator, tuple(call.streams)
        return task

    def __getstate__(self) -> dict[str, Any]:
        """A function that names another one takes it along, and should not change with its calls."""
        return {**vars(self), "_config": {}}

    def _ship(self, session: SessionLike) -> tuple[DataObject, str]:
        """Make the function a constant of a session, which all its tasks there share."""
        try:
            data, python = dump_function(self.fn)
        except SerializationError as error:
            raise RainException(str(error).replace("a future", "a task or a data object")) from error
        _check_size(data, self.fn.__name__)
        code = DataObject(self.fn.__name__, session, content_type="cloudpickle")
        code._data = data
        code.keep()
        session._functions[self.fn] = code, python
        return code, python

    def _refined_outputs(self, output: object, outputs: Any) -> list[OutputBase]:
        if output is not None and outputs is not None:
            raise ValueError("Both `output` and `outputs` not allowed.")
        given = [output] if output is not None else self.outputs if outputs is None else outputs
        if len(given) != len(self.outputs):
            raise ValueError(f"Got {len(given)} outputs, {len(self.outputs)} expected.")
        refined = []
        for number, (wish, prototype) in enumerate(zip(given, self.outputs, strict=True)):
            wanted = prototype if wish is None else to_output(wish)
            merged = wanted.merge_with_prototype(prototype)
            merged.label = sys.intern(f"out{number}") if merged.label is None else merged.label
            merged.content_type = merged.encode or merged.content_type
            refined.append(merged)
        return refined


class _Arguments:
    """Pickles the arguments of one call, and collects the data objects in them."""

    def __init__(self, code: DataObject, python: str, auto_load: bool) -> None:
        self.inputs: list[tuple[str | None, DataObject]] = [(None, code)]
        self.python = python
        self.streams: list[int] = []
        self._auto_load = auto_load

    def pack(self, value: object, name: str, specification: InputBase | None) -> dict[str, Any]:
        found: dict[Reference, int] = {}

        def input_of(reference: Reference) -> int:
            return found.setdefault(reference, len(self.inputs) + len(found))

        started = time.thread_time()
        try:
            data, python = dump_argument(value, input_of)
        except SerializationError as error:
            raise RainException(f"the argument {name} cannot be pickled: {error}") from error
        _check_size(data, name)
        if (took_s := time.thread_time() - started) > PICKLE_ARG_TIME_LIMIT:
            raise RainWarning(
                f"Pickling object {name} took {took_s:.1f} s > "
                f"PICKLE_ARG_TIME_LIMIT={PICKLE_ARG_TIME_LIMIT}. Consider using a blob() for the data."
            )
        self.inputs += [
            (sys.intern(f"{name}{{{number}}}"), to_dataobj(item)) for number, item in enumerate(found)
        ]
        self.python = stricter_python(self.python, python)
        wish = specification or _PLAIN
        load = self._auto_load if wish.load is None else wish.load
        packed = {"pickle": base64.b64encode(data).decode(), "load": load, "content_type": wish.content_type}
        if wish.stream:
            self.streams += found.values()
            packed["stream"] = True
        return packed


_PLAIN: Final = Input("plain")


def _check_size(data: bytes, name: str) -> None:
    if len(data) > PICKLE_ARG_SIZE_LIMIT:
        raise RainWarning(
            f"Pickled object {name} length {len(data)} > PICKLE_ARG_SIZE_LIMIT={PICKLE_ARG_SIZE_LIMIT}. "
            "Consider using a blob() for the data."
        )


def _outputs_of(outputs: object) -> list[OutputBase]:
    if isinstance(outputs, int):
        return [Output() for _ in range(outputs)]
    if isinstance(outputs, (str, OutputBase)):
        return [to_output(outputs)]
    if not isinstance(outputs, Sequence):
        raise TypeError(f"expected int, LabeledList or a sequence for `outputs`, got {outputs!r}")
    return [to_output(output) for output in outputs]


def _evaluated(annotation: object, fn: Callable[..., Any]) -> Any:
    """Return an annotation as a value; with ``from __future__ import annotations`` it is a text."""
    if not isinstance(annotation, str):
        return annotation
    try:
        return eval(annotation, fn.__globals__)  # noqa: S307 - as `inspect` does, but for each by itself
    except Exception:  # noqa: BLE001 - a hint for type checkers may name anything
        return None
