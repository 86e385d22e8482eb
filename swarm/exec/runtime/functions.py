"""Running Python callables inside an executor: load, call, and turn the outcome into outputs or a failure."""

from __future__ import annotations

import contextlib
import os
import signal
import sys
import tempfile
import traceback
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple, NoReturn, Self

from swarm.core.errors import SerializationError
from swarm.exec.runtime.failures import MESSAGE_SIZE_MAX, AttemptFailed, failure_of, missing_object, sendable
from swarm.exec.runtime.files import InputFiles
from swarm.exec.runtime.resolve_result import TellItem, unfold
from swarm.exec.runtime.staging import Staged
from swarm.exec.runtime.task_data import OutputWriter, TaskInput
from swarm.exec.worker.function_table import RecentFunctions
from swarm.serialization.function_classes import FunctionClasses
from swarm.serialization.labels import Labelled, in_order
from swarm.serialization.serialize import (
    InputId,
    LoadInput,
    dump_pieces,
    load_call,
    load_function,
)
from swarm.wire.facts import Failure, Output
from swarm.wire.messages import (
    ERROR_FUNCTION,
    ERROR_RESULT,
    ERROR_TASK,
)

if TYPE_CHECKING:
    from swarm.exec.runtime.files import InputFiles

_KEYS_SHOWN_MAX: Final = 8


class _Loaded(NamedTuple):
    call: Callable[..., Any]
    classes: FunctionClasses


class PythonRunner:
    """Runs tasks of kind Python, keeping loaded functions by digest.

    Args:
        tell_item: is told each item of a generator when it is made.
        notes: has the lines that the task in progress noted; its error gets them.
    """

    def __init__(self, tell_item: TellItem, notes: Sequence[str]) -> None:
        self._tell_item = tell_item
        self._notes = notes
        self._functions: RecentFunctions[_Loaded | Failure | TaskInput] = RecentFunctions()
        self._classes = FunctionClasses()
        self._pid = os.getpid()
        self._mask = os.umask(0o077)  # it is read by setting it
        os.umask(self._mask)

    def run(
        self,
        name: str,
        function: bytes,
        payload: bytes,
        inputs: list[TaskInput],
        output_count: int,
        writer: OutputWriter,
        settle: Callable[[None], None] | None = None,
    ) -> list[Output]:
        """Run one task and return its outputs.

        Args:
            name: of the task.
            function: digest of one that was noted.
            payload, inputs, output_count, writer: of the task.
            settle: may fail it when the function has returned; see `swarm.exec.runtime.usage_check`.

        Raises:
            AttemptFailed: for whatever reason it has none.
        """
        call = self._load_function(name, function)
        with _Arguments(inputs, self._classes) as given:
            args, kwargs = _load_arguments(name, payload, given.load if inputs else None)
            try:
                result = self._result_of(call, args, kwargs, name, output_count)
            finally:
                _stop_alarm()
                os.umask(self._mask)
            del args, kwargs
            given.check_unchanged(name)
            if settle is not None:
                settle(None)
        labels = call.labels if isinstance(call, Labelled) else ()
        return _outputs_of(name, result, output_count, labels, writer)

    def _result_of(
        self,
        call: Callable[..., Any],
        args: tuple[Any, ...],
        kwargs: dict[str, Any],
        name: str,
        output_count: int,
    ) -> Any:
        try:
            result = unfold(call(*args, **kwargs), name, self._tell_item if output_count == 1 else None)
            # What is made one by one may still need the files among the arguments.
            result = list(result) if output_count > 1 and isinstance(result, Iterator) else result
        except AttemptFailed:  # of a function of swarm itself, which knows whose fault it is
            raise
        except BaseException as error:  # SystemExit and KeyboardInterrupt of a task end the task only
            if os.getpid() != self._pid:
                _end_fork(error)
            with contextlib.suppress(Exception):  # an error of the task's own may take no notes
                for line in self._notes:
                    error.add_note(line)
            raise AttemptFailed(failure_of(error)) from None
        if os.getpid() != self._pid:
            _end_fork(SystemExit())
        return result

    def note_function(self, function: TaskInput) -> None:
        """Keep a function for tasks to come, whatever becomes of its own task."""
        if self._functions.get(function.digest) is None:
            self._functions.put(function.digest, function)

    def _load_function(self, name: str, digest: bytes) -> Callable[..., Any]:
        known = self._functions.get(digest)
        assert known is not None, "the node sends a function before it names it"
        if isinstance(known, TaskInput):  # not loaded yet, or its file was missing
            self._enter(FunctionClasses())
            known = _load_function(name, known, self._classes)
            self._functions.put(digest, known)
        if isinstance(known, TaskInput):
            assert known.path is not None, "only a function in a file can be missing"
            raise AttemptFailed(missing_object(known.path))
        if isinstance(known, Failure):
            raise AttemptFailed(known)
        self._enter(known.classes)
        return known.call

    def _enter(self, classes: FunctionClasses) -> None:
        """Have in the classes of a function what it knows, not what the function before it brought."""
        if classes is not self._classes:
            self._classes.keep()
            classes.put_back()
            self._classes = classes


def _end_fork(error: BaseException) -> NoReturn:
    """End a process that a task forked, as this error ends a script: else it would go on as the executor."""
    code = 1
    try:
        if not isinstance(error, SystemExit):
            traceback.print_exception(error)
        elif error.code is None or isinstance(error.code, int):
            code = (error.code or 0) & 0xFF
        else:
            sys.stderr.write(f"{error.code}\n")
        sys.stdout.flush()
        sys.stderr.flush()
    finally:
        os._exit(code)


def _stop_alarm() -> None:
    """Stop the clock that a task may have set, which would ring in a later one."""
    left_s, _ = signal.setitimer(signal.ITIMER_REAL, 0)
    if left_s > 0:
        signal.signal(signal.SIGALRM, signal.SIG_DFL)


def _load_function(name: str, function: TaskInput, classes: FunctionClasses) -> _Loaded | Failure | TaskInput:
    """Return the callable, why it cannot be loaded, or `function` itself when its file is missing now."""
    try:
        data = function.read()
    except AttemptFailed:
        return function
    try:
        with classes:
            return _Loaded(load_function(data), classes)
    except BaseException as error:
        return failure_of(
            _with_cure(error), ERROR_FUNCTION, f"the function of {name!r} cannot be loaded here: "
        )


def _with_cure(error: BaseException) -> BaseException:
    """Say of a module that this node lacks what can be done."""
    if isinstance(error, ModuleNotFoundError):
        error.msg = f"{error.msg}; install it on the nodes, or name it in the task's environment"
    return error


class _Arguments:
    """The inputs of one call: as values, or as files that are there while the call lasts.

    Args:
        inputs: of the task.
        classes: of its function. They stay as they are, whatever an input has in them: the task that made it
            may have been sent while global variables had other values.
    """

    def __init__(self, inputs: list[TaskInput], classes: FunctionClasses) -> None:
        self._inputs = inputs
        self._classes = classes
        self._files: InputFiles | None = None
        self._folder = contextlib.ExitStack()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_error: object) -> None:
        self._folder.close()

    def load(self, which: InputId) -> object:
        """Return the value of an input, or the path of its file; raises as :meth:`TaskInput.load`."""
        if isinstance(which, int):
            self._classes.keep()
            try:
                return self._inputs[which].load()
            finally:
                self._classes.put_back()
        index, is_writable = which
        if self._files is None:
            folder = tempfile.TemporaryDirectory(prefix="inputs-", ignore_cleanup_errors=True)
            self._files = InputFiles(self._inputs, Path(self._folder.enter_context(folder)))
            self._folder.callback(self._files.close)
        return self._files.put(index, f"{'copy' if is_writable else 'input'}-{index}", is_writable)

    def check_unchanged(self, name: str) -> None:
        """Raise AttemptFailed when the function wrote into a file that it may only read."""
        written = "" if self._files is None else self._files.written()
        if written:
            message = f"{name!r} wrote into {written!r}, which is read-only; ask for a copy with write=True"
            raise AttemptFailed(Failure(ERROR_TASK, "", sendable(message), "", b""))


def _load_arguments(
    name: str, payload: bytes, load_input: LoadInput | None
) -> tuple[tuple[Any, ...], dict[str, Any]]:
    try:
        return load_call(payload, load_input)
    except AttemptFailed:
        raise
    except BaseException as error:
        prefix = f"the arguments of {name!r} cannot be loaded here: "
        raise AttemptFailed(failure_of(_with_cure(error), ERROR_FUNCTION, prefix)) from None


def _outputs_of(
    name: str, result: object, output_count: int, labels: tuple[str, ...], writer: OutputWriter
) -> list[Output]:
    """Return the outputs in what a function returned: a value, a sequence of them, or a mapping by label."""
    named = in_order(result, labels) if isinstance(result, Mapping) and labels else None
    if named is None and output_count == 1:
        return [_keep(name, "", result, 0, writer)]
    parts = _parts_of(result) if named is None else named
    if parts is None or len(parts) != output_count:
        names = f" ({', '.join(labels)})" if labels else ""
        message = f"{name!r} should return {output_count} outputs{names}, got {_got(result, parts, labels)}"
        raise AttemptFailed(Failure(ERROR_RESULT, "", sendable(message), "", b""))
    writer.expect([part.path for part in parts if isinstance(part, Staged)])
    return [_keep(name, f" {labels[i] if labels else i}", part, i, writer) for i, part in enumerate(parts)]


def _parts_of(result: Any) -> list[Any] | None:
    """Return the values in a sequence or an iterator; None for what has no order, or is one value."""
    if isinstance(result, (str, bytes, bytearray, memoryview, Mapping, set, frozenset)) or not hasattr(
        result, "__iter__"
    ):
        return None
    try:
        return list(result)
    except BaseException as error:  # an iterator of the user failed
        raise AttemptFailed(failure_of(error)) from None


def _got(result: object, parts: list[Any] | None, labels: tuple[str, ...]) -> str:
    """Return in words what a function returned in place of its outputs."""
    if parts is not None:
        return str(len(parts))
    if isinstance(result, Mapping):
        keys = ", ".join([repr(key) for key in list(result)[:_KEYS_SHOWN_MAX]])
        cure = "" if labels else "; outputs=[…] gives them names"
        return f"a mapping with {keys or 'nothing'}{cure}"
    return f"one value of type {type(result).__name__}"


def _keep(name: str, which: str, value: object, index: int, writer: OutputWriter) -> Output:
    try:
        if isinstance(value, Staged):
            if not value.path.exists():
                raise ValueError(f"nothing is at {str(value.path)!r}, which was staged")
            return writer.keep_path(index, value.path)
        pieces, encoding, _ = dump_pieces(value, f"result{which} of {name!r}")
    except AttemptFailed:
        raise
    except SerializationError as error:
        message = sendable(str(error)[:MESSAGE_SIZE_MAX])
        raise AttemptFailed(Failure(ERROR_RESULT, "SerializationError", message, "", b"")) from None
    except BaseException as error:  # MemoryError, or the user's __reduce__ went further than it may
        prefix = f"result{which} of {name!r}, a {type(value).__name__}, cannot travel: "
        raise AttemptFailed(failure_of(error, ERROR_RESULT, prefix)) from None
    return writer.keep_pieces(index, encoding, pieces)
