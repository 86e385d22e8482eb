"""Running programs and scripts inside an executor, each in a scratch folder of its own.

A program's payload is a msgpack map; all keys but argv may be left out:

* ``argv``: list of text; an item ``{"input": i}`` becomes the path of input i as a file, and
  `SLOT_MARK` in a text the program's slot on this node;
* ``stdin``: the input that is its standard input;
* ``inputs``, ``outputs``: maps from a path in the scratch folder to the index of an input or output;
* ``write``: paths among the inputs that the program may write to; they are copies of its own;
* ``times``: modification times of such inputs by path, in nanoseconds;
* ``stdout``: the output that takes its standard output: 0 unless a file is output 0; None streams it;
* ``created``: the output that takes all files which it created or changed, as a directory;
* ``snapshot``: that output is a snapshot (`swarm.wire.snapshots`), which also has its standard output;
* ``record``: its last output says what it has used (`swarm.exec.runtime.reuse.task_record`);
* ``compared``: that output is compared with those of other runs, so it has no times;
* ``env``: variables besides the node's; ``shell``: argv[0] is a command line for the shell;
  ``python``: argv[0] is replaced by the Python of this node;
* ``variants``: maps with a ``condition`` (`swarm.core.variants`), and keys that replace those above.

A script's payload is a map with ``name``, ``source``, ``args``, ``env``, ``files`` (path to bytes),
``stdin``, ``created``, ``snapshot``, ``checkpoint`` (a path) and ``resume`` (that of a retried job).

What a program prints and nobody takes as an output is streamed; a program that ends badly fails the
attempt with the last it said. What it left running is killed.
"""

from __future__ import annotations

import io
import json
import os
import resource
import selectors
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import AbstractContextManager, ExitStack, closing, nullcontext, suppress
from functools import cache, partial
from pathlib import Path, PurePosixPath
from typing import IO, TYPE_CHECKING, Any, Final, Protocol, TypeVar

from swarm.core.errors import DecodeError
from swarm.core.variants import first_met, why_no_variant
from swarm.exec.ipc.node_requests import (
    ERROR,
    SCRATCH_VARIABLE,
    answer_snapshot_request,
    clear_snapshot_requests,
    is_stop_announced,
    take_snapshot_request,
)
from swarm.exec.ipc.variables import ATTEMPT_VARIABLE, CHECKPOINT_VARIABLE, SLOT_MARK, TRAITS_VARIABLE
from swarm.exec.ipc.withdrawal import Withdrawn, before_effect
from swarm.exec.isolation.killing import kill_children, status_text
from swarm.exec.isolation.sandbox import ENVIRONMENTS
from swarm.exec.isolation.usage import children_of, is_ending, process_tree
from swarm.exec.runtime import import_probes
from swarm.exec.runtime.calls.outside_writes import with_scripts
from swarm.exec.runtime.calls.program_slots import held_slot
from swarm.exec.runtime.calls.work_folder import unpack_selection
from swarm.exec.runtime.checkpointing import restore_file, watching
from swarm.exec.runtime.cpu_share import CpuShare
from swarm.exec.runtime.data import relocated
from swarm.exec.runtime.data.files import AsSent, InputFiles, inside, keep_place, making, wrong
from swarm.exec.runtime.data.task_data import OutputWriter, TaskInput
from swarm.exec.runtime.failures import AttemptFailed
from swarm.exec.runtime.python_path import path_with_own_python
from swarm.exec.runtime.start_errors import (
    is_first_step,
    is_shortage,
    not_found,
    reported_missing,
    why_not_started,
)
from swarm.exec.runtime.startup import with_startup
from swarm.exec.runtime.this_task import this_task
from swarm.exec.runtime.unfinished import stopping
from swarm.exec.runtime.unfinished.task_files import TaskFiles
from swarm.exec.runtime.workspace.input_status import restore, statuses_in
from swarm.exec.runtime.workspace.program_files import TreeFiles
from swarm.exec.runtime.workspace.remaining_doubts import doubts_for_archive, with_unstarted
from swarm.exec.runtime.workspace.undeclared_files import undeclared_files
from swarm.serialization.modules.package_versions import python_of_script
from swarm.trees.changes import SELECTION_VARIABLE
from swarm.wire.codec import unpack_untrusted
from swarm.wire.facts import Failure, Output
from swarm.wire.messages import ENCODING_RAW, ERROR_TASK
from swarm.wire.snapshots import PAYLOAD_KEY
from swarm.workspace.paths import is_filled, scratch_of
from swarm.workspace.tracing.builds import interpreter_of
from swarm.workspace.tracing.judge import unstarted
from swarm.workspace.tracing.trace import Trace

if TYPE_CHECKING:
    from swarm.exec.runtime.workspace.plain_commands import PlainCommands
    from swarm.exec.runtime.workspace.task_tree import TaskTree
    from swarm.trees.originals import Original
    from swarm.workspace.observations import Observations

T = TypeVar("T")

TAIL_SIZE_MAX: Final = 4096
"""Bytes of the last output that a failure shows."""

FAILED_STDOUT_SIZE_MAX: Final = 4 * 1024 * 1024
"""Bytes of standard output that a failed command of `swarm map` passes on: many exit with 1 by design."""

_STDOUT_SUFFIX: Final = ".stdout"
"""Standard output that is a result gathers beside the program's folder, which has the program's files."""
_UNREADABLE: Final = Path(os.devnull)
"""Stands for input that was not sent. As under nohup it is open for writing, so that reading it fails."""
_PIECE_SIZE: Final = 65536
READS_MAX: Final = 16
"""Pieces that are read of a pipe at its end: it holds no more, and somebody may print into it for ever."""
_POLL_S: Final = 0.1
_SERVE_S: Final = 0.25
_EXIT_S: Final = 0.00005
"""About how long a process takes to end after its pipes have closed."""

HOME_VARIABLE: Final = "SWARM_HOME"
_script_variables: Final[dict[str, str]] = {}
_beside: Final[list[Path]] = []
_tree: Final[list[TaskTree]] = []
_plain: Final[list[PlainCommands]] = []
last_trace: Final[list[Trace]] = [Trace()]
"""Of the last program or script that this executor has tried to start."""

Stream = Callable[[int, bytes], None]
"""Takes what a program printed: 1 (stdout) or 2 (stderr), and the bytes."""
Settle = Callable[[resource.struct_rusage | None], None]
"""Takes what a program used that ended well, and may fail it; see `swarm.exec.runtime.checks.usage_check`."""


class StepObserver(Protocol):
    """The step of a graph for which a program runs."""

    originals: dict[str, Original]

    def observe(self, variables: dict[str, str] | None, trace: Trace, seen: Observations | None) -> None:
        """Take what the program has done."""


def run_program(
    payload: bytes,
    inputs: list[TaskInput],
    output_count: int,
    folder: Path,
    writer: OutputWriter,
    stream: Stream,
    settle: Settle | None = None,
    step: StepObserver | None = None,
) -> list[Output]:
    """Run the program that `payload` describes in `folder`, an existing empty one, and return its outputs.

    A graph's `step` is told what the program has done, and finds the changed files in that folder.

    Raises:
        AttemptFailed: it could not be started, ended badly, or did not make its outputs.
    """
    order = _ProgramOrder(_own_variant(map_of(payload)), output_count)
    scratch, prepare = folder, partial(_prepared, order, inputs, folder, step is not None)
    folder, files, argv, stdin = _traced(prepare) if inputs or order.outputs else prepare()
    stdout = None if order.stdout is None else scratch.with_name(f"{scratch.name}{_STDOUT_SUFFIX}")
    _link_beside(folder, order.outputs, order.created is not None)
    label = f"program {order.label!r}"
    # Copying the variables costs a third of what it takes to start a short program.
    environment = {**os.environ, **order.environment} if order.environment else None
    words = None if order.created is None and not step else with_scripts(folder, argv)
    created = _track_files(scratch, writer.store, words, files.as_sent, order.is_compared, files.digests)
    with ExitStack() as ending:
        ending.callback(files.close)
        if stdout is not None:
            ending.callback(stdout.unlink, missing_ok=True)
        if created is not None:
            stream = ending.enter_context(created.stdout.kept(stream)) if order.has_snapshots else stream
            ending.enter_context(created.kept_if_stopped(or_failed=bool(_tree or _beside)))
        else:
            own = [*order.inputs, *order.outputs, order.environment.get(CHECKPOINT_VARIABLE, "")]
            ending.enter_context(undeclared_files(current_tree(), folder, [*filter(None, own)]))
        with ExitStack() as stack:
            if any([SLOT_MARK in word for word in argv]):
                slot = stack.enter_context(held_slot(writer.store.parent / ENVIRONMENTS))
                argv = [word.replace(SLOT_MARK, str(slot)) for word in argv]
            if path := order.environment.get(CHECKPOINT_VARIABLE):
                saving = _traced(_checkpointing, path, order, folder, created, stdout)
                _traced(saving.__enter__)
                stack.push(partial(_traced, saving.__exit__))
            tracer = _tracer_for(order.environment, writer.store.parent, created is not None)
            log = _guard_output(scratch.parent, tracer is not None, stream)
            run = _Run(label, argv, folder, environment, order.is_shell, stdin, stdout, log, tracer, created)
            run.home = scratch.parent
            if created is not None:
                run.cpu_share = stack.enter_context(closing(CpuShare(run.pid(), scratch.parent)))
            stack.callback(lambda: step.observe(environment, run.trace, run.seen) if step else None)
            run.finish(settle, _PIECE_SIZE if created is None else FAILED_STDOUT_SIZE_MAX)
        if written := files.written():
            raise wrong(f"{label} wrote into its input {written!r}, which is read-only; name it in write=[…]")
        collect = partial(_collect, order, label, output_count, folder, stdout, writer, step is not None)
        outputs = _traced(collect) if order.outputs else collect()
        outputs += [_record(run, folder, environment, len(outputs), writer)] if order.has_record else []
        if created is not None and not (step or run.trace.is_repeatable):  # it may have written outside
            _traced(created.created.gather, stream)
        if created is not None and order.created is not None and 0 <= order.created < output_count:
            outputs[order.created] = created.keep(order.created, label, writer, stream)
        if step and created:
            step.originals = created.created.gather(stream)
        return with_unstarted(outputs, run.trace)


def _traced(work: Callable[..., T], *arguments: object) -> T:
    """Do `TaskTree.traced` if there is a tree, whose files arrive only for a traced thread."""
    return _tree[0].traced(work, *arguments) if _tree else work(*arguments)


def _stdin_of(order: _ProgramOrder, files: InputFiles) -> Path | None:
    stdin = None if order.stdin is None else files.place(order.stdin)
    if stdin is not None and stdin.is_dir():
        raise wrong(f"the stdin of program {order.label!r} is a directory; give it one file")
    return stdin


def _prepared(
    order: _ProgramOrder, inputs: list[TaskInput], scratch: Path, is_step: bool
) -> tuple[Path, InputFiles, list[str], Path | None]:
    """Return a program's folder, inputs, words and standard input, and make the folders of its outputs."""
    statuses = statuses_in(_tree[0].folder, order.writable) if _tree and order.created is not None else {}
    folder = _place_for(scratch, [*order.inputs, *(() if is_step else order.outputs)])
    files = _put_inputs(order, inputs, folder)
    restore(statuses)
    argv = [_word(item, files, folder) for item in order.argv]
    for path in order.outputs:
        with making(path):
            inside(folder, path).parent.mkdir(parents=True, exist_ok=True)
    stdin = _stdin_of(order, InputFiles(inputs, scratch) if _tree else files)
    return folder, files, [sys.executable, *argv[1:]] if order.is_python else argv, stdin


def _record(
    run: _Run, folder: Path, environment: dict[str, str] | None, index: int, writer: OutputWriter
) -> Output:
    from swarm.exec.runtime.reuse.task_record import record_of  # only maps need it

    layout = _tree[0].header.layout if _tree else None
    search_path = os.get_exec_path(environment)
    make = partial(record_of, run.trace, run.seen, folder, layout, writer.store.parent, search_path)
    # With added folders, only the tracer knows where the run's paths have led.
    record = _traced(make) if layout and layout.top else make()
    return writer.keep(index, ENCODING_RAW, record.packed())


def _put_inputs(order: _ProgramOrder, inputs: list[TaskInput], folder: Path) -> InputFiles:
    files = InputFiles(inputs, folder)
    for path, index in order.inputs.items():
        place = files.put(index, path, path in order.writable)
        if path in order.writable and path in order.times:
            with suppress(OSError, OverflowError):  # a time that this disk cannot store
                os.utime(place, ns=(order.times[path], order.times[path]))
    return files


def _guard_output(home: Path, is_traced: bool, stream: Stream) -> Stream:
    """Return a stream whose output counts as an effect, as does all that an untraced program may do."""
    keep_here = cache(partial(before_effect, home))
    if not is_traced:
        keep_here()

    def guarded(number: int, data: bytes) -> None:
        keep_here()
        stream(number, data)

    return guarded


def _tracer_for(
    variables: dict[str, str], node_home: Path, returns_files: bool
) -> TaskTree | PlainCommands | None:
    """Return what starts a program under the tracer; None if it cannot, or declares all its files."""
    if _tree or not returns_files:
        return _tree[0] if _tree and _tree[0].is_tracing() else None
    from swarm.exec.runtime.workspace.plain_commands import PlainCommands  # most executors need none
    from swarm.workspace.opens import WATCH_VARIABLE

    if variables.get(WATCH_VARIABLE) == "0":
        return None
    _plain[:] = _plain or [PlainCommands(node_home)]
    return _plain[0] if _plain[0].is_tracing() else None


def helper_pids() -> list[int]:
    """Return the children of this executor that watch its tasks."""
    return [*[tree.watcher for tree in _tree], *[one.watcher for one in _plain]]


def _checkpointing(
    path: str, order: _ProgramOrder, folder: Path, files: TaskFiles | None, stdout: Path | None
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


def keep_node_home() -> None:
    """Take the node's home out of the environment: only scripts get it."""
    home = os.environ.pop(HOME_VARIABLE, None)
    if home is not None:
        _script_variables[HOME_VARIABLE] = home


def tell_scripts(variable: str, value: str) -> None:
    """Give scripts a variable that programs do not get."""
    _script_variables[variable] = value


def work_beside(working_dir: Path) -> None:
    """Let programs and scripts find the files of a working directory in their folders from now on."""
    _beside[:] = [working_dir]


def work_in(tree: TaskTree) -> None:
    """Let programs and scripts run in the tree of a workspace from now on."""
    _tree[:] = [tree]


def current_tree() -> TaskTree | None:
    """Return the tree of this executor's workspace, None if it has none."""
    return _tree[0] if _tree else None


def _place_for(scratch: Path, own: Iterable[str]) -> Path:
    """Return where a task runs, without files at the paths that it has of its own."""
    for path in own if _tree else ():
        with suppress(OSError):
            inside(_tree[0].folder, path).unlink()
    return _tree[0].folder if _tree else scratch


def _track_files(
    scratch: Path,
    store: Path,
    words: list[str] | None,
    as_sent: AsSent,
    is_compared: bool = False,
    digests: dict[str, bytes] | None = None,
) -> TaskFiles | None:
    """Begin to note what a task writes, once its inputs are in place; `words` is None if nothing returns."""
    if _tree:
        _tree[0].adopt(digests)
    if words is None:
        return None
    from swarm.exec.runtime.workspace.scratch_tree import ScratchTree  # executors of functions need none

    tree = current_tree() or ScratchTree(scratch, as_sent, *_beside)
    created = TreeFiles(tree, scratch, words, keeps_times=bool(_tree) and not is_compared)
    created.has_stayed_inside = lambda: last_trace[0].is_repeatable
    if not is_compared:
        created.doubts = lambda: doubts_for_archive(last_trace[0]) or (_tree[0].doubts() if _tree else {})
    return TaskFiles(created, scratch.parent, store)


def _link_beside(folder: Path, outputs: Iterable[str], returns_files: bool) -> None:
    """Link what a working directory has and the folder has not, outputs to come left out.

    A submitted script or command gets its own copy of selected files, which it may walk, move and delete.
    """
    if _beside and returns_files and SELECTION_VARIABLE in os.environ:
        unpack_selection(folder)
        return
    taken = {PurePosixPath(path).parts[0] for path in outputs}
    waiting = [path for path in _beside[0].iterdir() if path.name not in taken] if _beside else []
    for path in waiting:
        place = folder / path.relative_to(_beside[0])
        if not os.path.lexists(place):
            place.symlink_to(path)
        elif path.is_dir() and place.is_dir() and not place.is_symlink():  # an input is in it
            waiting.extend(path.iterdir())


def run_script(
    payload: bytes,
    job: str,
    folder: Path,
    writer: OutputWriter,
    stream: Stream,
    settle: Settle | None = None,
    inputs: Sequence[TaskInput] = (),
) -> list[Output]:
    """Run the Python script in `payload` in `folder`; its one output has the files it created, or is empty.

    Args:
        job: short form of the job's id; the script finds it in SWARM_JOB, and the node's home in SWARM_HOME.
            A process is the script itself, and no child of it, if SWARM_SCRIPT_PARENT is its parent.

    Raises:
        AttemptFailed: it could not be started or ended badly.
    """
    order = map_of(payload)
    name, source = _text(order, "name", "script.py"), _text(order, "source", "")
    texts = {**_text_map(order, "files"), name: source}
    sent = {path: data if isinstance(data, bytes) else str(data).encode() for path, data in texts.items()}
    scratch, folder = folder, _place_for(folder, ())
    for path, data in sent.items():
        moved = relocated.inward[0].printed(data) if relocated.inward else data
        if not is_filled(inside(folder, path)) or (folder / path).read_bytes() != moved:
            _write(_place_for(scratch, [path]) / path, moved)

    def as_sent(_names: object) -> list[tuple[str, IO[bytes]]]:
        return [(path, io.BytesIO(data)) for path, data in sent.items()]

    _link_beside(folder, (), True)
    words = order.get("args") or []
    if not isinstance(words, list):
        raise wrong("'args' of a script are a list")
    args = [relocated.given_text(str(word)) for word in words]
    environment = _script_environment(order, job, scratch.parent)
    argv = [sys.executable, "-u", name, *args]
    label = f"script {name!r}"
    created = _track_files(
        scratch, writer.store, None if order.get("created") is None else [*args, source], as_sent
    )
    with ExitStack() as stack:
        stdin = _UNREADABLE if order.get("lacks_stdin") else None
        if order.get("stdin") is not None:  # outside its folder, where the script would list it
            apart = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=scratch.parent)))
            stdin = InputFiles(list(inputs), apart).place(_index(order["stdin"], "stdin"))
        inherited: list[int] = []
        if created is not None:
            stream = stack.enter_context(created.stdout.kept(stream)) if PAYLOAD_KEY in order else stream
            stack.enter_context(created.kept_if_stopped(or_failed=True))
        with ExitStack() as running:
            if created is not None and (path := _text(order, "checkpoint", "")):
                from swarm.exec.runtime.unfinished.script_checkpoints import ScriptCheckpoints  # few have any

                saver = ScriptCheckpoints(folder, inside(folder, path), created, order.get("resume", b""))
                running.enter_context(saver.watching())
                seen = _tree[0].seen_folder if _tree else folder
                environment |= {**saver.variables, CHECKPOINT_VARIABLE: str(seen / path)}
                inherited += [line.fileno() for line in saver.lines]
            tracer = _tracer_for(environment, writer.store.parent, returns_files=False)
            run = _Run(
                label, argv, folder, environment, False, stdin, None, stream, tracer, created, inherited
            )
            run.home = scratch.parent
            run.finish(settle)
        files = (
            writer.keep(0, ENCODING_RAW, b"") if created is None else created.keep(0, label, writer, stream)
        )
        return with_unstarted([files], run.trace)


def _script_environment(order: dict[str, Any], job: str, home: Path) -> dict[str, str]:
    variables = {key: str(value) for key, value in _text_map(order, "env").items()}
    # Whatever the node's own seed, every attempt goes through its sets in the same order.
    environment = {**os.environ, "PYTHONHASHSEED": "0", "PATH": path_with_own_python()}
    environment |= _script_variables | variables
    environment.update({"SWARM_JOB": job, "SWARM_SCRIPT_PARENT": str(os.getpid())})
    environment.update({SCRATCH_VARIABLE: str(home), ATTEMPT_VARIABLE: str(this_task().attempt)})
    settings = {"remote": True, "unchecked": True} if order.get("spread") else None
    return with_startup(environment, settings)


# The description


class _ProgramOrder:
    """A checked payload of a program."""

    def __init__(self, order: dict[str, Any], output_count: int) -> None:
        argv = order.get("argv") or []
        if not isinstance(argv, list) or not argv:
            raise wrong("a program without argv")
        self.argv: list[Any] = argv
        self.inputs = _index_map(order, "inputs")
        self.outputs = _index_map(order, "outputs")
        self.times = _index_map(order, "times")
        self.writable = order.get("write") or []
        if not isinstance(self.writable, list):
            raise wrong(f"'write' of a program is a list of paths, not {self.writable!r}")
        self.stdin = None if order.get("stdin") is None else _index(order["stdin"], "stdin")
        self.created = None if order.get("created") is None else _index(order["created"], "created")
        by_default = None if 0 in (*self.outputs.values(), self.created) else 0
        stdout = order.get("stdout", by_default)
        self.stdout = None if stdout is None else _index(stdout, "stdout")
        self.environment = {
            key: relocated.given_text(str(value)) for key, value in _text_map(order, "env").items()
        }
        self.is_compared = bool(order.get("compared"))
        self.has_snapshots = PAYLOAD_KEY in order
        if self.created is not None and self.environment.get(CHECKPOINT_VARIABLE):
            self.environment["PYTHONUNBUFFERED"] = "1"  # as for scripts: a checkpoint has no buffers
        self.has_record = output_count > 1 and order.get("record") is True
        self.is_shell = bool(order.get("shell"))
        self.is_python = bool(order.get("python"))
        first = self.argv[0]
        self.label = "python" if self.is_python else first if isinstance(first, str) else "an input"
        taken = [index for index in (*self.outputs.values(), self.stdout, self.created) if index is not None]
        if len(set(taken)) != len(taken):
            raise wrong(f"program {self.label!r} names an output twice")
        for index in range(output_count - self.has_record):
            if index not in taken and (index > 0 or taken):
                raise wrong(f"output {index} of program {self.label!r} is neither a file nor its stdout")


def _own_variant(order: dict[str, Any]) -> dict[str, Any]:
    variants = order.get("variants")
    if variants is None:
        return order
    if not isinstance(variants, list) or not all([isinstance(variant, dict) for variant in variants]):
        raise wrong("'variants' of a program is a list of maps")
    conditions = [_text(variant, "condition", "") for variant in variants]
    tags, amounts = json.loads(os.environ.get(TRAITS_VARIABLE, "[[], {}]"))
    if why := why_no_variant(conditions, tags, amounts):
        raise wrong(f"this node cannot run the program: {why}")
    return {**order, **variants[first_met(conditions, tags, amounts)]}


def map_of(payload: bytes) -> dict[str, Any]:
    """Return the map in the payload of a task; raises AttemptFailed when there is none."""
    try:
        order = unpack_untrusted(payload)
    except DecodeError as error:
        raise wrong(f"the description of the program cannot be read: {error}") from None
    if not isinstance(order, dict):
        raise wrong("the description of the program is no map")
    return order


def _text_map(order: dict[str, Any], key: str) -> dict[str, Any]:
    value = order.get(key) or {}
    if not isinstance(value, dict) or not all(isinstance(name, str) for name in value):
        raise wrong(f"{key!r} of a program is a map with text keys")
    return value


def _index_map(order: dict[str, Any], key: str) -> dict[str, int]:
    return {name: _index(value, key) for name, value in _text_map(order, key).items()}


def _index(value: object, what: str) -> int:
    if not isinstance(value, int):
        raise wrong(f"{what!r} of a program is the number of an input or output, not {value!r}")
    return value


def _text(order: dict[str, Any], key: str, default: str) -> str:
    value = order.get(key, default)
    if not isinstance(value, str):
        raise wrong(f"{key!r} of a script is text")
    return value


# Files


def _write(path: Path, data: bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(data)


def _word(item: Any, files: InputFiles, folder: Path) -> str:
    if isinstance(item, str):
        return relocated.given_text(item)
    if isinstance(item, dict) and set(item) == {"input"}:
        return f"./{files.place(_index(item['input'], 'argv')).relative_to(folder)}"
    raise wrong(f"an item of argv is text or {{'input': index}}, not {item!r}")


def _collect(
    order: _ProgramOrder,
    label: str,
    output_count: int,
    folder: Path,
    stdout: Path | None,
    writer: OutputWriter,
    all_stay: bool,
) -> list[Output]:
    writer.expect([folder / path for path in order.outputs], all_stay)
    paths = {index: path for path, index in order.outputs.items()}
    outputs: list[Output] = []
    for index in range(output_count - order.has_record):
        if index == order.stdout and stdout is not None:
            outputs.append(keep_place(stdout, index, label, "stdout", writer))
        elif index not in paths:
            outputs.append(writer.keep(index, ENCODING_RAW, b""))
        else:
            path = paths[index]
            outputs.append(keep_place(inside(folder, path), index, label, path, writer))
    return outputs


# The process


class _Run:
    """One run of a program: starts it, passes on what it prints, and waits for its end.

    Attributes:
        trace, seen: what it has done and observed, once it has ended; `seen` is None if it was not traced.
    """

    def __init__(
        self,
        label: str,
        argv: list[str],
        folder: Path,
        environment: dict[str, str] | None,
        is_shell: bool,
        stdin: Path | None,
        stdout: Path | None,
        stream: Stream,
        tracer: TaskTree | PlainCommands | None = None,
        created: TaskFiles | None = None,
        inherited: Sequence[int] = (),
    ) -> None:
        self._label, self._tracer, self._is_shell = label, tracer, is_shell
        self.trace = last_trace[0] = Trace()
        self.seen: Observations | None = None
        self._command = (["sh", "-c", *argv] if is_shell else argv, folder, environment)
        self._stream = stream
        self.cpu_share: CpuShare | None = None
        self.files = created
        self._write_error: OSError | None = None
        self.home: Path | None = None
        self._kill_at, self._serve_at = 0.0, time.monotonic() + _SERVE_S
        self._tail = {1: b"", 2: b""}
        self._stdout = stdout
        self._used: resource.struct_rusage | None = None
        self._siblings = children_of(os.getpid())
        with ExitStack() as files:
            target: int | IO[bytes] = subprocess.PIPE
            source: IO[bytes]
            if stdin is None or stdin is _UNREADABLE:
                source = files.enter_context(_UNREADABLE.open("wb" if stdin else "r+b", 0))
            else:
                source = files.enter_context(stdin.open("rb"))
                files.callback(stdin.unlink if _tree else tuple)  # else it would return as a result
            if stdout is not None:
                file = files.enter_context(stdout.open("wb"))
                # Output that the client prints needs a pipe: `> /dev/stdout` would empty a file.
                target = target if created else file
            try:
                spawn = partial(
                    subprocess.Popen,
                    argv,
                    cwd=folder,
                    shell=is_shell,
                    stdin=source,
                    stdout=target,
                    stderr=subprocess.PIPE,
                    pass_fds=inherited,
                )
                self._process = self._start(spawn)
            except (OSError, ValueError) as error:
                self._end_trace()
                if tracer is not None and not _tree:
                    tracer.check()
                if is_shortage(error):
                    raise
                raise _traced(_start_failure, error, label, argv[0], folder) from None

    def _start(self, spawn: Callable[..., subprocess.Popen[Any]]) -> subprocess.Popen[bytes]:
        argv, folder, variables = self._command
        if self._tracer is None:
            return spawn(env=variables)
        if not _tree:  # whose executor has it already
            variables = {
                **(variables or os.environ),
                "PYTHONPATH": import_probes.python_path(variables or os.environ),
            }
        home = str(scratch_of(_tree[0].root) if _tree else folder.parent)
        search = os.get_exec_path(variables)
        places = self._tracer.tracer.call("begin_command", home, str(folder), search, self._siblings)
        program = None if self._is_shell else _located(argv[0], search, places, home)
        return self._tracer.traced(partial(spawn, executable=program, env=variables))

    def _end_trace(self) -> None:
        if self._tracer is not None:
            self.trace, self.seen = self._tracer.tracer.call("end_command")
            last_trace[0] = self.trace

    def pid(self) -> int:
        """Return the id of its process."""
        return self._process.pid

    def finish(self, settle: Settle | None = None, logged_max: int = _PIECE_SIZE) -> None:
        """Wait for the end; after a bad one, log so many bytes of standard output and raise AttemptFailed."""
        process, serve_at = self._process, self._serve_at
        if self.files is not None:
            self.files.stdout.pipe = process.stdout
        with selectors.DefaultSelector() as selector:
            for number, pipe in ((1, process.stdout), (2, process.stderr)):
                if pipe is not None:
                    os.set_blocking(pipe.fileno(), False)
                    selector.register(pipe, selectors.EVENT_READ, number)
            try:
                self._pass_on(selector)
            except Withdrawn:
                process.kill()
        self._reap(0)
        status = process.wait()
        self._end_trace()
        kill_children(self._siblings)  # what it left running
        for pipe in filter(None, (process.stdout, process.stderr)):
            pipe.close()
        if self._serve_at != serve_at:
            self._finish_serving()
        try:
            self._check_files()
        finally:  # a withdrawn command can only succeed, and leaves no files otherwise
            if self.home is not None and (status or is_stop_announced(self.home)):
                before_effect(self.home)
        if self._stdout and self._tail[2]:  # streamed output would be shown again with each attempt
            self._check_begun(status)
        if status or self._kill_at:
            words, ended = verdict(self._label, status), status_text(status)
            if (size := self._log_stdout(logged_max)) >= _PIECE_SIZE:
                words += f" after {size} bytes of standard output"
                words += f", of which the last {logged_max} are kept" if size > logged_max else ""
            last = (self._tail[2] or self._tail[1]).decode(errors="replace")
            raise AttemptFailed(
                Failure(ERROR_TASK, "", words, last, python_of_script(self._command[0], last), ended)
            )
        if settle is not None:
            settle(self._used)

    def _check_begun(self, status: int) -> None:
        """Fail a command that has never begun for lack of a program; it moves on unless it had an effect."""
        (argv, folder, variables), said = self._command, self._tail[2].decode(errors="replace")
        if self.trace.is_complete:
            names = [name for name in unstarted(self.trace) if name in said]
        else:
            names = _traced(reported_missing, said, status, folder, (variables or {}).get("PATH"))
        for name in names:
            if _traced(is_first_step, name, argv, folder, status):
                may_move = self.trace.is_repeatable or not self.trace.is_complete
                raise AttemptFailed(not_found(name, said, status_text(127), may_move))

    def _check_files(self) -> None:
        """Fail a program that has lost output or missed a file; give its output the client's paths."""
        if self._tracer is not None and not _tree:
            self._tracer.check()
        if self._write_error is not None:
            raise self._write_error
        if self.files is not None and self._stdout is not None:
            self.files.created.check_output(self._stdout)
        for tree in _tree:
            tree.printed(self._tail[2])  # a line may have come in pieces
            if self._stdout is not None and self._stdout.stat().st_size <= FAILED_STDOUT_SIZE_MAX:
                if (text := tree.printed(printed := self._stdout.read_bytes())) != printed:
                    self._stdout.write_bytes(text)
            elif self._stdout is not None and relocated.outward:
                relocated.outward[0].rewrite(self._stdout)
            tree.check()

    def _reap(self, options: int) -> bool:
        """Return whether the program has ended, and note what it used: `subprocess` throws that away."""
        process = self._process
        if process.returncode is None:
            try:
                pid, status, used = os.wait4(process.pid, options)
            except ChildProcessError:  # an earlier task has had SIGCHLD ignored
                return True
            if pid:
                process.returncode, self._used = os.waitstatus_to_exitcode(status), used
                if self.cpu_share is not None:
                    self.cpu_share.count(used.ru_utime + used.ru_stime)
        return process.returncode is not None

    def _pass_on(self, selector: selectors.BaseSelector) -> None:
        """Stream until the program has ended; something that it left behind may still hold the pipes."""
        wait_s = _POLL_S / 2  # the end of its pipes comes sooner, unless something holds them
        left = READS_MAX
        while True:
            is_over = self._reap(os.WNOHANG)
            if self.files is not None and stopping.is_requested[0]:
                is_over = self._stop(self.files, is_over)
            elif self.home is not None and time.monotonic() >= self._serve_at:
                self._serve(self.home)
            if self.cpu_share is not None and not is_over:
                self.cpu_share.look()
            if not (is_over or selector.get_map()):
                time.sleep(wait_s)  # a selector rounds up to milliseconds
            events = selector.select(0 if is_over else wait_s) if selector.get_map() else []
            wait_s = min(2 * wait_s, _POLL_S)
            for key, _ in events:
                if not self._pass_piece(key.fd, key.data):
                    selector.unregister(key.fileobj)
                    wait_s = _EXIT_S
            left -= is_over
            if is_over and (not events or left == 0):
                return

    def _pass_piece(self, pipe: int, number: int) -> bool:
        """Stream what a pipe has; return False at its end."""
        with self.files.stdout.reading if self.files else nullcontext():
            if not (data := os.read(pipe, _PIECE_SIZE)):
                return False
            if number == 1 and self._stdout is not None:
                return self._append(self._stdout, data)
            self._tail[number] = (self._tail[number] + data)[-TAIL_SIZE_MAX:]
            self._stream(number, data := _tree[0].printed(data) if _tree else data)
        if stopping.is_requested[0] and number == 1 and self.files is not None:
            self.files.printed = (self.files.printed + data)[-_PIECE_SIZE:]
        return True

    def _append(self, path: Path, data: bytes) -> bool:
        """Return whether a piece of output could be kept; if not, the program is killed."""
        try:
            with path.open("ab") as file:
                file.write(data)
        except OSError as error:
            self._write_error = error
            self._process.kill()
        return self._write_error is None

    def _serve(self, home: Path) -> None:
        """Take the node's request for the files so far, if there is one."""
        self._serve_at = time.monotonic() + _SERVE_S
        if is_stop_announced(home):
            before_effect(home)  # which ends a withdrawn command
        if self.files is not None:
            self.files.serve()
        elif request := take_snapshot_request(home):
            answer_snapshot_request(home, request[0], ERROR)

    def _finish_serving(self) -> None:
        if self.files is not None:
            self.files.finish_serving()
        if self.home is not None:
            clear_snapshot_requests(self.home)

    def _stop(self, files: TaskFiles, has_ended: bool) -> bool:
        """Signal the program's processes once, and return whether they have ended or their time is up."""
        own = [pid for pid in children_of(os.getpid()) if pid not in self._siblings]
        alive = [pid for top in own for pid in process_tree(top) if not is_ending(pid)]
        alive = alive or [self._process.pid] * (not has_ended)
        if not self._kill_at:
            with files.around_stop():
                stopping.interrupt(alive)
            self._kill_at = time.monotonic() + stopping.STOP_GRACE_S
        if time.monotonic() < self._kill_at:
            return not alive
        self._process.kill()
        return True

    def _log_stdout(self, size_max: int) -> int:
        """Stream the end of a standard output that was to be a result, and return its whole size."""
        if self._stdout is None or not self._stdout.is_file():
            return 0
        size = self._stdout.stat().st_size
        with self._stdout.open("rb") as file:
            file.seek(max(0, size - size_max))
            while data := file.read(min(_PIECE_SIZE, size - file.tell())):
                self._tail[1] = (self._tail[1] + data)[-TAIL_SIZE_MAX:]
                self._stream(1, data)
        return size


def _start_failure(error: OSError | ValueError, label: str, command: str, folder: Path) -> AttemptFailed:
    if isinstance(error, FileNotFoundError):
        if "/" not in command or not (folder / command).exists():
            return AttemptFailed(not_found(command))
        if (name := interpreter_of(str(folder / command))) and not (folder / name).exists():
            return AttemptFailed(not_found(name))
    return wrong(f"{label} cannot be started: {why_not_started(error, command, folder)}")


def _located(program: str, search: list[str], places: list[str], home: str) -> str | None:
    """Return where PATH has a program, if that is plain: a traced search would stop at each folder.

    The `places` are where its folders lead, which may be into the executor's `home`.
    """
    for folder, place in () if "/" in program else zip(search, places, strict=True):
        if not place.startswith("/") or place.startswith(home):
            break
        if os.access(path := f"{folder}/{program}", os.X_OK) and not os.access(f"{path}/", os.F_OK):
            return path
    return None


def verdict(label: str, status: int) -> str:
    """Return how a process ended, in words; `status` as subprocess has it."""
    return f"{label} {'exited with' if status >= 0 else 'was killed by'} {status_text(status)}"
