"""Running a command: its inputs are put into its folder, and its outputs are taken from there."""

from __future__ import annotations

import os
import sys
from contextlib import AbstractContextManager, ExitStack, closing, suppress
from functools import cache, partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple, Protocol

from swarm.exec.ipc.variables import CHECKPOINT_VARIABLE, SLOT_MARK
from swarm.exec.ipc.withdrawal import before_effect
from swarm.exec.isolation.sandbox import ENVIRONMENTS
from swarm.exec.runtime.calls.outside_writes import with_scripts
from swarm.exec.runtime.calls.program_slots import held_slot
from swarm.exec.runtime.checkpointing import restore_file, watching
from swarm.exec.runtime.cpu_share import CpuShare
from swarm.exec.runtime.data import relocated
from swarm.exec.runtime.data.files import InputFiles, inside, keep_place, making, wrong
from swarm.exec.runtime.data.task_data import OutputWriter, TaskInput
from swarm.exec.runtime.failures import AttemptFailed
from swarm.exec.runtime.programs.context import Stream, TaskContext
from swarm.exec.runtime.programs.input_status import restore, statuses_in
from swarm.exec.runtime.programs.orders import ProgramOrder, checked_index, map_of, own_variant
from swarm.exec.runtime.programs.process import (
    FAILED_STDOUT_SIZE_MAX,
    PIECE_SIZE,
    UNREADABLE,
    Command,
    ProgramProcess,
)
from swarm.exec.runtime.programs.undeclared_files import undeclared_files
from swarm.exec.runtime.unfinished.task_files import TaskFiles
from swarm.exec.runtime.workspace.remaining_doubts import with_unstarted
from swarm.wire.facts import Output
from swarm.wire.messages import ENCODING_RAW
from swarm.workspace.tracing.trace import Trace

if TYPE_CHECKING:
    from swarm.trees.originals import Original
    from swarm.workspace.observations import Observations

_SMALL_BYTES_MAX: Final = 16 * 1024
"""Of an input that stays in the tree after its task."""
_STDOUT_SUFFIX: Final = ".stdout"
"""Standard output that is a result gathers beside the program's folder, which has the program's files."""


class StepObserver(Protocol):
    """The step of a graph for which a program runs."""

    originals: dict[str, Original]

    def observe(self, trace: Trace, seen: Observations | None) -> None:
        """Take what the program has done."""


class _Prepared(NamedTuple):
    """Where a command runs, and with which inputs, words and standard input."""

    place: Path
    files: InputFiles
    argv: list[str]
    stdin: Path | None


def run_program(
    context: TaskContext,
    payload: bytes,
    inputs: list[TaskInput],
    output_count: int,
    stream: Stream,
    step: StepObserver | None = None,
) -> list[Output]:
    """Run the program that `payload` describes, and return its outputs.

    A graph's `step` is told what the program has done, and finds the changed files in the scratch folder.

    Raises:
        AttemptFailed: it could not be started, ended badly, or did not make its outputs.
    """
    folder = context.folder
    order = ProgramOrder(own_variant(map_of(payload)), output_count)
    has_inputs = len(inputs) > _fill_in_place(context, order, inputs) or bool(order.inputs)
    prepare = partial(_prepare, context, order, inputs, step is not None)
    place, files, argv, stdin = folder.traced(prepare) if has_inputs or order.outputs else prepare()
    stdout = None if order.stdout is None else Path(f"{context.scratch}{_STDOUT_SUFFIX}")
    # Copying the variables costs a third of what it takes to start a short program.
    variables = {**os.environ, **order.environment} if order.environment else None
    command = Command(f"program {order.label!r}", argv, place, variables, order.is_shell, stdin, stdout)
    words = None if order.created is None and not step else with_scripts(place, argv)
    folder.adopt(files.digests)
    task_files = None if words is None else context.track_files(words, files.as_sent, order.is_compared)
    with ExitStack() as ending:
        ending.callback(files.close)
        if stdout is not None:
            ending.callback(stdout.unlink, missing_ok=True)
        if task_files is not None:
            stream = ending.enter_context(task_files.stdout.kept(stream)) if order.has_snapshots else stream
            ending.enter_context(task_files.kept_if_stopped(or_failed=folder.has_files))
        else:
            own = [*order.inputs, *order.outputs, order.environment.get(CHECKPOINT_VARIABLE, "")]
            ending.enter_context(undeclared_files(context, [*filter(None, own)]))
        process = _run(context, order, command, task_files, stream, step)
        if written := files.written():
            raise wrong(
                f"{command.label} wrote into its input {written!r}, which is read-only; name it in write=[…]"
            )
        collect = partial(_collect, order, command, output_count, context.writer, step is not None)
        outputs = folder.traced(collect) if order.outputs else collect()
        if order.has_size:
            outputs[0] = context.writer.keep(0, ENCODING_RAW, str(process.streamed_bytes).encode())
        # The changed files are gone once they are kept.
        record = _record(context, order, command, process, task_files, stream) if order.is_recorded else b""
        if task_files is not None and order.created is not None and 0 <= order.created < output_count:
            outputs[order.created] = task_files.keep(order.created, command.label, context.writer, stream)
        if step and task_files:
            step.originals = task_files.created.gather(stream)
        if order.has_record_output:
            outputs.append(context.writer.keep(len(outputs), ENCODING_RAW, record))
        elif record:
            first = outputs[0]
            outputs[0] = Output(first.digest, first.size, first.encoding, first.data, first.unstarted, record)
        return with_unstarted(outputs, process.trace)


def _fill_in_place(context: TaskContext, order: ProgramOrder, inputs: list[TaskInput]) -> int:
    """Take the small inputs out of an order that are files of the workspace; return how many there were."""
    if not order.times or (tracer := context.folder.tracer()) is None:
        return 0
    small = {
        path: (data, order.times[path])
        for path, index in order.inputs.items()
        if path in order.times and index in range(len(inputs)) and inputs[index].encoding == ENCODING_RAW
        if len(data := inputs[index].read(_SMALL_BYTES_MAX + 1)) <= _SMALL_BYTES_MAX
    }
    filled = tracer.changes.fill_inputs(small) if small else []
    return len({order.inputs.pop(path) for path in filled})


def _prepare(context: TaskContext, order: ProgramOrder, inputs: list[TaskInput], is_step: bool) -> _Prepared:
    """Put a program's inputs in place, and make the folders of its outputs."""
    folder = context.folder
    place = folder.place_for(context.scratch)
    statuses = statuses_in(place, order.writable) if folder.is_workspace and order.created is not None else {}
    folder.vacate([*order.inputs, *(() if is_step else order.outputs)])
    files = _put_inputs(order, inputs, place)
    restore(statuses)
    argv = [_word(item, files, place) for item in order.argv]
    for path in order.outputs:
        with making(path):
            inside(place, path).parent.mkdir(parents=True, exist_ok=True)
    stdin = _stdin_of(order, InputFiles(inputs, context.scratch) if folder.is_workspace else files)
    return _Prepared(place, files, [sys.executable, *argv[1:]] if order.is_python else argv, stdin)


def _put_inputs(order: ProgramOrder, inputs: list[TaskInput], folder: Path) -> InputFiles:
    files = InputFiles(inputs, folder)
    for path, index in order.inputs.items():
        place = files.put(index, path, path in order.writable)
        if path in order.writable and path in order.times:
            with suppress(OSError, OverflowError):  # a time that this disk cannot store
                os.utime(place, ns=(order.times[path], order.times[path]))
    return files


def _word(item: Any, files: InputFiles, folder: Path) -> str:
    if isinstance(item, str):
        return relocated.given_text(item)
    if isinstance(item, dict) and set(item) == {"input"}:
        return f"./{files.place(checked_index(item['input'], 'argv')).relative_to(folder)}"
    raise wrong(f"an item of argv is text or {{'input': index}}, not {item!r}")


def _stdin_of(order: ProgramOrder, files: InputFiles) -> Path | None:
    if order.lacks_stdin:
        return UNREADABLE
    stdin = None if order.stdin is None else files.place(order.stdin)
    if stdin is not None and stdin.is_dir():
        raise wrong(f"the stdin of program {order.label!r} is a directory; give it one file")
    return stdin


def _run(
    context: TaskContext,
    order: ProgramOrder,
    command: Command,
    task_files: TaskFiles | None,
    stream: Stream,
    step: StepObserver | None,
) -> ProgramProcess:
    """Run a command to its end, with the slot and the checkpoints that it asks for."""
    folder = context.folder
    home = context.scratch.parent
    with ExitStack() as stack:
        if any([SLOT_MARK in word for word in command.argv]):
            slot = stack.enter_context(held_slot(context.writer.store.parent / ENVIRONMENTS))
            command = command._replace(argv=[word.replace(SLOT_MARK, str(slot)) for word in command.argv])
        if path := order.environment.get(CHECKPOINT_VARIABLE):
            saving = folder.traced(_checkpointing, path, order, command.folder, task_files, command.stdout)
            folder.traced(saving.__enter__)
            stack.push(partial(folder.traced, saving.__exit__))
        guarded = _guard_output(home, folder.tracer() is not None, stream)
        process = ProgramProcess(context, command, guarded, task_files)
        if task_files is not None:
            process.cpu_share = stack.enter_context(closing(CpuShare(context.attempt, process.pid(), home)))
        if step is not None:
            stack.callback(lambda: step.observe(process.trace, process.seen))
        try:
            process.finish(PIECE_SIZE if task_files is None else FAILED_STDOUT_SIZE_MAX)
        except AttemptFailed as error:
            # It may have missed another task's file.
            if order.is_recorded and process.seen is not None and not order.has_snapshots:
                from swarm.exec.runtime.reuse.command_records import row_of_failure  # only maps need it

                error.records = row_of_failure(context, process)
            raise
    return process


def _guard_output(home: Path, is_traced: bool, stream: Stream) -> Stream:
    """Return a stream whose output counts as an effect, as does all that an untraced program may do."""
    keep_here = cache(partial(before_effect, home))
    if not is_traced:
        keep_here()

    def guarded(number: int, data: bytes) -> None:
        keep_here()
        stream(number, data)

    return guarded


def _checkpointing(
    path: str, order: ProgramOrder, folder: Path, files: TaskFiles | None, stdout: Path | None
) -> AbstractContextManager[None]:
    """Restore the program's last checkpoint, and return the block in which its next ones are saved."""
    with making(path):
        if files is None or not order.has_snapshots:
            restore_file(inside(folder, path))
            return watching(folder / path, partial(_left_out, folder / path, files, stdout))
        inside(folder, path).parent.mkdir(parents=True, exist_ok=True)
    from swarm.exec.runtime.unfinished.script_checkpoints import ScriptCheckpoints  # few have any

    return ScriptCheckpoints(folder, folder / path, files, b"", is_command=True).watching()


def _left_out(state: Path, files: TaskFiles | None, stdout: Path | None) -> str:
    """Return why the task of a map must not resume from its state alone, "" if it may; raises OSError."""
    if files is None or stdout is None:
        return ""
    with files.stdout.reading:
        has_printed = not files.stdout.is_drained() or stdout.stat().st_size
    if has_printed:
        return "a task that resumed would lose its standard output so far; print progress to standard error"
    try:
        with files.written() as written:
            own = state.stat()
            for name, one in written.items():
                if one is None or not (one.path.is_dir() or os.path.samestat(one.status, own)):
                    return (
                        f"a task that resumed would lose {name!r}; write it at the end, or use `swarm submit`"
                    )
    except AttemptFailed as error:
        return error.failure.message
    return ""


def _collect(
    order: ProgramOrder, command: Command, output_count: int, writer: OutputWriter, all_stay: bool
) -> list[Output]:
    writer.expect([command.folder / path for path in order.outputs], all_stay)
    paths = {index: path for path, index in order.outputs.items()}
    outputs: list[Output] = []
    for index in range(output_count - order.has_record_output):
        if index == order.stdout and command.stdout is not None:
            outputs.append(keep_place(command.stdout, index, command.label, "stdout", writer))
        elif index not in paths:
            outputs.append(writer.keep(index, ENCODING_RAW, b""))
        else:
            path = paths[index]
            outputs.append(keep_place(inside(command.folder, path), index, command.label, path, writer))
    return outputs


def _record(
    context: TaskContext,
    order: ProgramOrder,
    command: Command,
    process: ProgramProcess,
    files: TaskFiles | None,
    stream: Stream,
) -> bytes:
    from swarm.exec.runtime.reuse.command_records import CommandRecord  # steps make their own

    record = CommandRecord(context, order, command, process)
    if files is not None:
        record.add_changes(files.created.gather(stream))
    return record.packed()
