"""Running Python callables inside an executor: load, call, and turn the outcome into outputs or a failure."""

from __future__ import annotations

import contextlib
import functools
import itertools
import operator
import os
import pickle
import signal
import sys
import tempfile
import traceback
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from types import AsyncGeneratorType, CoroutineType
from typing import Any, Final, NoReturn

from swarm.core.errors import SerializationError
from swarm.exec.ipc.submitter import own_umask, task_umask
from swarm.exec.runtime.attempt import Attempt
from swarm.exec.runtime.calls import child_processes
from swarm.exec.runtime.calls.function_cache import FunctionCache, LoadedFunction
from swarm.exec.runtime.calls.task_state import TaskState
from swarm.exec.runtime.calls.unread import unread
from swarm.exec.runtime.data import relocated
from swarm.exec.runtime.data.files import InputFiles, is_plain_bytes, wrong
from swarm.exec.runtime.data.group_inputs import GroupValues, Records
from swarm.exec.runtime.data.indexed_output import Encoded, encode_path, encode_records, write_indexed
from swarm.exec.runtime.data.task_data import OutputWriter, TaskInput
from swarm.exec.runtime.failures import (
    MESSAGE_SIZE_MAX,
    AttemptFailed,
    failure_of,
    node_failure,
    sendable,
    wrong_result,
)
from swarm.exec.runtime.folders.task_folder import CallFolder
from swarm.exec.runtime.resolve_result import FOLDED, TellItem, unfold
from swarm.exec.runtime.staging import Staged
from swarm.exec.runtime.teller import Teller
from swarm.serialization.buffers import Piece
from swarm.serialization.iterators import AS_ARGUMENT, Items
from swarm.serialization.labels import Labelled, in_order
from swarm.serialization.modules.leading_imports import SIZE_MAX, LeadingImports
from swarm.serialization.namespaces import Namespaces
from swarm.serialization.serialize import PROTOCOL, InputId, dump_pieces, function_name, load_call
from swarm.serialization.shared_parts import part_of
from swarm.state.generators import may_have_generator
from swarm.wire.facts import Failure, Output, digest_of, needs_script
from swarm.wire.live import WARNING
from swarm.wire.messages import (
    ENCODING_PICKLE,
    ENCODING_RECORDS,
    ERROR_FUNCTION,
    ERROR_RESULT,
    INLINE_SIZE_MAX,
)
from swarm.wire.slices import slices_asked
from swarm.workspace.file_return import FileReturn

_KEYS_SHOWN_MAX: Final = 8
_SURPLUS_MAX: Final = 10_000
_GLOBAL_OPCODE: Final = pickle.STACK_GLOBAL[0]
_FEW: Final = 100
_NUMBERS: Final = frozenset([int, float, bool, type(None)])


class PythonRunner:
    """Runs tasks of kind Python.

    Args:
        teller: is told the items of generators and warnings, and has the notes of the task in progress.
        functions: the functions of this executor.
        store: where large outputs go.
        on_loaded: is called between the loading of a function and its first call.

    Attributes:
        tell_item: is given the items of generators.
        has_workspace: whether calls see the client's folder, so that a missing file is missing there too.
        file_return: of their folder.
    """

    def __init__(
        self, teller: Teller, functions: FunctionCache, store: Path, on_loaded: Callable[[], None]
    ) -> None:
        self._on_loaded = on_loaded
        self.tell_item: TellItem = teller.tell_item
        self.has_workspace = False
        self.file_return = FileReturn()
        self._teller = teller
        self._functions = functions
        self._store = store
        self._job = "."  # with which the stems of the last task's job begin
        self._state = TaskState(teller, functions)
        self._is_forked = self._is_with_caller = False
        os.register_at_fork(after_in_child=self._on_forked)
        task_umask[0] = own_umask()
        child_processes.install()

    def run(
        self,
        attempt: Attempt,
        payload: bytes,
        output_count: int,
        inputs: list[TaskInput],
        folder: CallFolder,
        settle: Callable[[None], None] | None,
    ) -> list[object]:
        """Make one call and return its outputs as they travel.

        Args:
            attempt: has the function, as a `TaskInput` that was noted.
            payload, output_count, inputs: of the call. A range or a step has more than its call does.
            folder: its current directory.
            settle: may fail it when the function has returned; see `swarm.exec.runtime.checks.usage_check`.

        Raises:
            AttemptFailed: for whatever reason it has none.
        """
        name = attempt.name
        stem = attempt.stem
        if not stem.startswith(self._job):
            self._enter_job(attempt.job)
        if not folder.is_entered:
            folder.enter()
        try:
            loaded = self._load_function(name, attempt.function)
            if inward := relocated.paths.inward:
                payload = relocated.given_call(inward, payload, inputs)
            is_plain = not (inputs or loaded.parts or _GLOBAL_OPCODE in payload)  # as of most tiny tasks
            given = None if is_plain else _Arguments(inputs, loaded)
            child_processes.enter_call(loaded.namespaces if given is None else given.namespaces)
            try:
                sliced = (
                    _Sliced(name, payload, OutputWriter(self._store, stem)) if payload[-1:] < b"\2" else None
                )
                try:
                    result = self._call(loaded, payload, given, name, output_count, sliced)
                finally:  # what a failed call has changed would stay in a local run too
                    if self._state.is_of_user:
                        self._state.after_call(attempt)
                if unread.failures and (why := unread.take(attempt)) and self._state.is_of_user:
                    raise wrong_result(sendable(f"in {name!r}, {why}"[:MESSAGE_SIZE_MAX]))
                if settle is not None:
                    settle(None)
                if sliced is None:
                    outputs, has_staged = self._outputs_of(result, loaded.call, attempt, output_count)
                else:
                    outputs, has_staged = [result.to_wire()], sliced.has_staged
            except AttemptFailed as error:
                raise self._for_script(error) from None
            finally:
                if given is not None:
                    given.close()
                if loaded.of_modules:
                    loaded.keep_module_state()
        finally:
            left = folder.leave()
        if left and not has_staged:  # who stages a file knows what becomes of the others
            self._report_lost_file(loaded.function, name, left)
        return outputs

    def _for_script(self, error: AttemptFailed) -> AttemptFailed:
        """Return an error as it is, unless it is that of a result which could stay in the script."""
        if self._state.is_checked and error.failure.type_name.endswith(SerializationError.__name__):
            return AttemptFailed(needs_script(error.failure.message))
        return error

    def _on_forked(self) -> None:
        self._is_forked = True

    def _enter_job(self, job: str) -> None:
        self._functions.enter(job)
        self._job = f"{job}."

    def _load_function(self, name: str, function: TaskInput) -> LoadedFunction:
        if self._state.draws.started:
            self._state.draws.undo()
        try:
            loaded = self._functions.load(function)
            self._is_with_caller = bool(loaded.folder)
            if loaded.folder:
                os.chdir(loaded.folder)
        except AttemptFailed:
            raise
        except BaseException as error:
            prefix = f"the function of {name!r} cannot be loaded here: "
            raise AttemptFailed(failure_of(error, ERROR_FUNCTION, prefix, with_cure=True)) from None
        if loaded.is_new or loaded.state != self._state.data:
            try:
                self._state.enter(loaded)
            except Exception as error:  # such as a locale that is not installed here
                why = f"the settings of the program cannot be made here: {error!r}"
                raise AttemptFailed(node_failure(sendable(why))) from None
        if loaded.is_new:
            loaded.is_new = False
            if not self._state.is_checked:
                loaded.remember()
            self._on_loaded()
        return loaded

    def _call(
        self,
        loaded: LoadedFunction,
        payload: bytes,
        given: _Arguments | None,
        name: str,
        output_count: int,
        sliced: _Sliced | None,
    ) -> Any:
        is_of_user = self._state.is_of_user
        try:
            args, kwargs = pickle.loads(payload) if given is None else given.load_all(payload, is_of_user)
        except AttemptFailed:
            raise
        except BaseException as error:
            prefix = f"the arguments of {name!r} cannot be loaded here: "
            raise AttemptFailed(failure_of(error, ERROR_FUNCTION, prefix, with_cure=True)) from None
        if is_of_user:
            has_generator = given is not None and may_have_generator(payload)
            self._state.before_call(loaded, name, payload, args, kwargs, has_generator)
        self._functions.before_call()
        try:
            result = loaded.call(*args, **kwargs)
            if type(result) in FOLDED:
                result = self._unfolded(result, loaded, name, output_count == 1 and not sliced)
            # What is made one by one may still need the files among the arguments.
            if sliced is not None and not self._is_forked:
                result = sliced.write(result)
            elif output_count > 1 and isinstance(result, Iterator):
                result = list(result)
        except AttemptFailed:  # of a function of swarm itself, which knows whose fault it is
            raise
        except BaseException as error:  # SystemExit and KeyboardInterrupt of a task end the task only
            raise AttemptFailed(self._failure_of(error)) from None
        finally:
            if signal.setitimer(signal.ITIMER_REAL, 0.0)[0] > 0.0:  # it would ring in a later task
                signal.signal(signal.SIGALRM, signal.SIG_DFL)
            os.umask(task_umask[0])
        if self._is_forked:
            _end_fork(SystemExit())
        del args, kwargs
        if given is not None and given.files is not None:
            given.check_unchanged(name)
            given.close_files()
        return result

    def _unfolded(self, folded: object, loaded: LoadedFunction, name: str, is_one_output: bool) -> Any:
        result = unfold(folded, name, self.tell_item if is_one_output else None)
        is_plain = is_one_output and self._state.is_of_user and loaded.function is loaded.call
        if is_plain and type(folded) is not CoroutineType:
            return Items(result, type(folded) is AsyncGeneratorType)
        return result

    def _failure_of(self, error: BaseException) -> Failure:
        if self._is_forked:
            _end_fork(error)
        with contextlib.suppress(Exception):  # an error of the task's own may take no notes
            for line in self._teller.notes:
                error.add_note(line)
        has_files = self._is_with_caller or self.has_workspace
        return failure_of(error, with_cure=not (has_files and isinstance(error, OSError)))

    def _outputs_of(
        self, result: object, call: object, attempt: Attempt, output_count: int
    ) -> tuple[list[object], bool]:
        """Return the outputs as they travel, and whether one was a staged file."""
        is_few = type(result) is tuple and len(result) <= _FEW and _NUMBERS.issuperset(map(type, result))
        if (is_few or type(result) in _NUMBERS) and output_count == 1:
            data = pickle.dumps(result, PROTOCOL)
            if len(data) <= INLINE_SIZE_MAX:
                return [[digest_of(data), len(data), ENCODING_PICKLE, data]], False
        labels = call.labels if isinstance(call, Labelled) else ()
        writer = OutputWriter(self._store, attempt.stem, attempt.digest_key)
        if output_count > 1:
            from swarm.exec.runtime.steps.splitting import Split  # most executors need none of it

            if isinstance(result, Split):
                dump = functools.partial(_dumped, attempt.name, "")
                return [output.to_wire() for output in result.outputs(dump, writer)], False
        outputs, has_staged = _keep_all(attempt.name, result, output_count, labels, writer)
        return [output.to_wire() for output in outputs], has_staged

    def _report_lost_file(self, call: object, task_name: str, path: str) -> None:
        name = task_name if call is operator.call else function_name(call)
        if self.file_return.is_loss_an_error:
            message = f"{name!r} wrote {path!r}, which would be lost; return swarm.stage({path!r})"
            raise wrong_result(sendable(message))
        if name not in self._functions.job.warned:
            self._functions.job.warned.add(name)
            self._teller.tell_note(
                f"{WARNING}files that {name!r} leaves in its folder on the node are deleted; "
                f"to keep one, return swarm.stage({path!r}), or write to a swarm.localfiles.share()"
            )


def imports_of(function: TaskInput, payload: bytes, inputs: list[TaskInput]) -> list[str]:
    """Return the `LeadingImports` of a task; raises AttemptFailed if its function is lost."""

    def input_of(which: InputId) -> bytes:
        if not isinstance(which, int) or which < 0:  # a file, a group or a part of the function
            return pickle.dumps(None)
        return inputs[which].read(SIZE_MAX) if inputs[which].encoding == ENCODING_PICKLE else b""

    imports = LeadingImports(input_of=input_of)
    imports.read(function.read(SIZE_MAX))
    imports.read(payload)
    return imports.entries()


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


class _Arguments:
    """The arguments of one call: values, files that are there while it lasts, and their globals.

    Args:
        inputs: of the task.
        function: its globals and classes stay as they are, whatever an input has in them: the task that made
            it may have been sent while they had other values.
    """

    __slots__ = ("_folder", "_function", "files", "inputs", "namespaces")

    def __init__(self, inputs: list[TaskInput], function: LoadedFunction) -> None:
        self.inputs = inputs
        self._function = function
        self.namespaces = Namespaces(function.namespaces)
        self.files: InputFiles | None = None
        self._folder: contextlib.ExitStack | None = None

    def close(self) -> None:
        """Remove the files, and the globals that the arguments have added."""
        self.close_files()
        self.namespaces.remove_added()

    def load_all(self, payload: bytes, is_of_user: bool) -> tuple[tuple[Any, ...], dict[str, Any]]:
        """Return (args, kwargs); raises whatever their unpickling raises."""
        token = AS_ARGUMENT.set(is_of_user)
        try:
            with self.namespaces:
                return load_call(payload, self._load if self.inputs or self._function.parts else None)
        finally:
            AS_ARGUMENT.reset(token)

    def close_files(self) -> None:
        """Remove the files among the arguments."""
        if self._folder is not None:
            self._folder.close()

    def _load(self, which: InputId) -> object:
        """Return the value of an input, or the path of its file; raises as :meth:`TaskInput.load`."""
        if isinstance(which, int):
            if which < 0:
                return part_of(self._function.parts, which)
            given = self.inputs[which]
            small = given.encoding == ENCODING_PICKLE and given.data  # a task may have thousands of these
            return pickle.loads(small) if small else given.load()
        if len(which) == 3:
            return GroupValues(self.inputs[which[0] : which[0] + which[1]], self._load_member)
        index, is_writable = which
        if is_writable is None and is_plain_bytes(self.inputs[index]):
            return self.inputs[index].data
        if self.files is None:
            self._folder = contextlib.ExitStack()
            folder = tempfile.TemporaryDirectory(prefix="inputs-", ignore_cleanup_errors=True)
            self.files = InputFiles(self.inputs, Path(self._folder.enter_context(folder)))
            self._folder.callback(self.files.close)
        return self.files.put(index, f"{'copy' if is_writable else 'input'}-{index}", bool(is_writable))

    def _load_member(self, member: TaskInput) -> object:
        with self.namespaces:
            return member.load()

    def check_unchanged(self, name: str) -> None:
        """Raise AttemptFailed when the function wrote into a file that it may only read."""
        written = "" if self.files is None else self.files.written()
        if written:
            message = f"{name!r} wrote into {written!r}, which is read-only; ask for a copy with write=True"
            raise wrong(sendable(message))


class _Sliced:
    """Writes the outputs of a call into one indexed object, each as soon as the function has made it."""

    def __init__(self, name: str, payload: bytes, writer: OutputWriter) -> None:
        self._name = name
        self._writer = writer
        self._count = slices_asked(payload)
        self._is_asked_for = payload[-1:] == b"\1"
        self.has_staged = False

    def write(self, result: object) -> Output:
        """Return the one output; raises AttemptFailed, and what a generator of the task raises."""
        parts = result if isinstance(result, Iterator) else _parts_of(result)
        if parts is None:
            raise self._miscounted(_got(result, None, ()))
        return write_indexed(self._encoded(iter(parts)), self._writer, self._is_asked_for)

    def _encoded(self, parts: Iterator[object]) -> Iterator[Encoded]:
        count = 0
        for part in itertools.islice(parts, self._count):
            dump = functools.partial(_dumped, self._name, f" {count}")
            count += 1
            if isinstance(part, Staged):
                self.has_staged = True
                yield encode_path(part.existing_path())
            elif self._is_asked_for and isinstance(part, Iterator | Records):
                yield ENCODING_RECORDS, encode_records(iter(part), dump)
            else:
                yield dump(part)
        if count < self._count:
            raise self._miscounted(str(count))
        if surplus := sum([1 for _ in itertools.islice(parts, _SURPLUS_MAX)]):
            raise self._miscounted(str(count + surplus) if surplus < _SURPLUS_MAX else "far more")

    def _miscounted(self, got: str) -> AttemptFailed:
        what = "slices" if self._is_asked_for else "outputs"
        message = f"{self._name!r} should return {self._count} {what}, got {got}"
        return wrong_result(sendable(message))


def _keep_all(
    name: str, result: object, output_count: int, labels: tuple[str, ...], writer: OutputWriter
) -> tuple[list[Output], bool]:
    """Return the outputs in what a function returned, and whether one was a staged file.

    It returns a value, a sequence of them, or a mapping by label.
    """
    named = in_order(result, labels) if labels and isinstance(result, Mapping) else None
    if named is None and output_count == 1:
        return [_keep(name, "", result, 0, writer)], isinstance(result, Staged)
    parts = _parts_of(result) if named is None else named
    if parts is None or len(parts) != output_count:
        names = f" ({', '.join(labels)})" if labels else ""
        message = f"{name!r} should return {output_count} outputs{names}, got {_got(result, parts, labels)}"
        raise wrong_result(sendable(message))
    staged = [part.path for part in parts if isinstance(part, Staged)]
    writer.expect(staged)
    outputs = [_keep(name, f" {labels[i] if labels else i}", part, i, writer) for i, part in enumerate(parts)]
    return outputs, bool(staged)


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
    if not isinstance(value, Staged):
        return writer.keep_pieces(index, *_dumped(name, which, value))
    try:
        return writer.keep_path(index, value.existing_path())
    except (ValueError, OSError) as error:
        raise _cannot_travel(name, which, value, error) from None


def _dumped(name: str, which: str, value: object) -> tuple[int, Sequence[Piece]]:
    try:
        pieces, encoding, _ = dump_pieces(value, f"result{which} of {name!r}")
    except AttemptFailed:
        raise
    except SerializationError as error:
        message = sendable(str(error)[:MESSAGE_SIZE_MAX])
        raise AttemptFailed(Failure(ERROR_RESULT, "SerializationError", message)) from None
    except BaseException as error:  # MemoryError, or the user's __reduce__ went further than it may
        raise _cannot_travel(name, which, value, error) from None
    outward = relocated.paths.outward
    return encoding, relocated.returned(outward, encoding, pieces) if outward else pieces


def _cannot_travel(name: str, which: str, value: object, error: BaseException) -> AttemptFailed:
    prefix = f"result{which} of {name!r}, a {type(value).__name__}, cannot travel: "
    return AttemptFailed(failure_of(error, ERROR_RESULT, prefix))
