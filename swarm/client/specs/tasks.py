"""Work that has not been submitted yet: calls and programs.

A :class:`Call` may be an argument of another task, at any depth, and so may one of its outputs; submitting
the outer one submits the inner ones first, each once.
"""

from __future__ import annotations

import functools
import os
import shlex
from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, TypeAlias, final

from swarm.client.console.stderr import say
from swarm.client.specs.local_inputs import local_file
from swarm.client.specs.options import (
    KEYWORD_OPTIONS,
    OPTION_NAMES,
    QUORUM_OPTIONS,
    check_option_names,
    make_options,
    tags_of,
)
from swarm.client.specs.parts import Data
from swarm.client.specs.sendable import checked_text, checked_variables
from swarm.client.specs.signatures import open_parameters, takes_any_keyword
from swarm.client.specs.variants import Variant, changes_by_condition
from swarm.core.errors import ConfigError
from swarm.exec.ipc.variables import CHECKPOINT_VARIABLE
from swarm.serialization.serialize import FileOf, Reference, dump_value, function_name

if TYPE_CHECKING:
    from swarm.client.jobs.futures import Future
    from swarm.state.script_state import CallRules
    from swarm.wire.job_part import TaskOptions

Content: TypeAlias = "bytes | str | Reference"
"""What a file has in it, or a reference to that."""

OUTPUTS_MAX: Final = 10_000


class _Work(Reference):
    """What calls and programs have in common: their outputs can be arguments before there are futures."""

    __slots__ = ()
    __iter__ = None  # else the method below would make it look like a sequence

    def __getitem__(self, which: str | int) -> OutputOf:
        """Return an output by name or number, as an argument for other tasks.

        Raises:
            KeyError: there is no such output; the message lists those there are.
        """
        assert isinstance(self, (Call, Program)), "there are no others"
        return OutputOf(self, position_of(self.output_names(), which, self.name))


@dataclass(slots=True, eq=False, repr=False)
class Call(_Work):
    """A call of a function that has not been submitted; programs see it as `swarm.client.tasks.Task`.

    Attributes:
        function: what is called on a node.
        args, kwargs: its arguments, with tasks, futures and references anywhere inside.
        options: what it asks for.
        name: for people.
        outputs: names of the values that the function returns, each a future of its own; none for one result.
        chosen: its options as they were written.
        rules: those of a graph's node; None for any other call.
        future: of the submission, None before; it keeps the result wanted while the task is held.
    """

    function: Callable[..., Any]
    args: tuple[Any, ...]
    kwargs: dict[str, Any]
    options: TaskOptions
    name: str
    outputs: tuple[str, ...] = ()
    chosen: Mapping[str, Any] = field(default_factory=dict)
    rules: CallRules | None = None
    future: Future[Any] | None = field(default=None, init=False)

    def output_names(self) -> tuple[str, ...]:
        """Return the names of the values that the function returns, () for one result."""
        return self.outputs

    def __repr__(self) -> str:
        return f"<task {self.name}, not submitted>"


class Preset:
    """A function with options chosen for its calls; `swarm.remote` makes one.

    Attributes:
        function: the function itself.
        chosen: its options.
    """

    function: Callable[..., Any]
    chosen: dict[str, Any]

    def __call__(self, *args: Any, **kwargs: Any) -> Call:
        """Return a call with these options that is not submitted yet."""
        return call_of(self.function, args, kwargs, self.chosen)


@final
@dataclass(slots=True, eq=False, repr=False)
class Program(_Work):
    """A run of a program that has not been submitted; see :func:`program`.

    Attributes:
        argv: words; a reference among them becomes the path of a file with that result.
        inputs: path in the scratch directory: bytes, or a reference to a result.
        outputs: name: path in the scratch directory, in the order of the task's outputs.
        stdin: what the program reads, None for nothing.
        is_streamed: standard output goes to the job's log and is no result.
        writable: paths among the inputs that it may write to.
        executor: of an own executor, its name or a reference to its program: then the words are a method and
            its arguments. None for a program.
        variants: what it is on different nodes, () when it is the same on all.
        chosen: its options as they were written.
        times: modification times of writable inputs by path, in nanoseconds since the epoch.
        has_snapshots: its files and standard output are one output, a snapshot; only `swarm submit` reads it.
        is_recorded: it leaves a record of what it has used and changed (`swarm.workspace.steps.records`).
        is_reusable: that has its dependencies too, and is a last output; see `swarm.wire.job_part.RECORD`.
        lacks_stdin: there is input that it does not get, so reading fails.
        has_size: it is streamed, and its result is the number of bytes that it has printed, in digits.
        future: of the submission, None before; it keeps the result wanted while the program is held.
    """

    argv: Sequence[str | bytes | Reference]
    inputs: dict[str, bytes | Reference]
    outputs: dict[str, str]
    stdin: bytes | Reference | None
    env: dict[str, str]
    shell: bool
    is_streamed: bool
    options: TaskOptions
    name: str
    writable: Sequence[str] = ()
    executor: str | Reference | None = None
    variants: Sequence[Variant] = ()
    chosen: Mapping[str, Any] = field(default_factory=dict)
    times: Mapping[str, int] = field(default_factory=dict)
    has_snapshots: bool = False
    is_recorded: bool = False
    is_reusable: bool = False
    lacks_stdin: bool = False
    has_size: bool = False
    future: Future[Any] | None = field(default=None, init=False)

    def __call__(self, /, **inputs: Content | Mapping[str, Any]) -> Program:
        """Return the same program with other inputs, given by the paths that it has them at.

        Paths that are no names are given as ``build(**{"src/main.c": source})``. A directory is replaced as a
        whole. `stdin` is what the program reads from standard input, unless an input has that path.

        Raises:
            TypeError: it has no such input, or what is given is no content of a file.
            ConfigError: a new path is wrong, or one is gone that the program may write to.
        """
        stdin, content = self.stdin, self.inputs
        for path, value in inputs.items():
            kept = {known: old for known, old in content.items() if not f"{known}/".startswith(f"{path}/")}
            if len(kept) < len(content):
                content = {**kept, **_files({path: value})}
            elif path == "stdin" and self.executor is None:
                stdin = _content(value, "stdin")
            else:
                known = ", ".join(content) or "none"
                raise TypeError(f"program {self.name!r} has no input {path!r}; it has {known}")
        _check_writable(self.writable, content)
        return replace(self, inputs=content, stdin=stdin)

    def output_names(self) -> tuple[str, ...]:
        """Return "stdout", unless it is streamed, and the names of the files."""
        if self.executor is not None or (self.is_streamed and self.outputs):
            return (*self.outputs,)
        return ("stdout", *self.outputs)

    def __repr__(self) -> str:
        return f"<program {self.name}, not submitted>"


@final
@dataclass(slots=True, eq=False, repr=False)
class OutputOf(Reference):
    """An output of work that has not been submitted: ``swarm.program(…, outputs=["a.o"])["a.o"]``.

    Attributes:
        work: the task or program.
        position: which of its outputs, from 0.
    """

    work: Call | Program
    position: int

    def __repr__(self) -> str:
        return f"<output {self.work.output_names()[self.position]!r} of {self.work!r}>"


def with_options(work: Call | Program, changes: Mapping[str, Any]) -> Call | Program:
    """Return the same task or program, not submitted, with some options changed.

    Raises:
        ConfigError: names the faulty option.
    """
    for key in changes.keys() & {"outputs", "slices"}:
        raise ConfigError(f"{work!r} has its outputs already; give {key}= to whatever made it")
    chosen = {**work.chosen, **changes}
    if isinstance(work, Program) and isinstance(work.executor, str):
        chosen["tags"] = (*tags_of(chosen["tags"]), f"executor={work.executor}")
    _, name, options = split_options(chosen)
    return replace(work, options=options, name=name or work.name, chosen=chosen)


def why_no_more(made: Call | Program, kwargs: dict[str, Any]) -> str:
    """Return what to do in place of submitting a task or program with arguments or options."""
    options = ", ".join([f"{key}=" for key in kwargs if key in OPTION_NAMES])
    if options:
        return f"{made!r} has its options already; give {options} to mesh.options()"
    return f"{made!r} has its arguments already; submit it without any"


def position_of(names: tuple[str, ...], which: str | int, task: str) -> int:
    """Return the number of an output by its name or number.

    Args:
        names: of all outputs of the task, () when there is only the result.
        which: the one.
        task: name of the task, for the error.

    Raises:
        KeyError: there is no such output; the message lists those there are.
    """
    if isinstance(which, int) and 0 <= which < len(names):
        return which
    if which in names:
        return names.index(str(which))
    raise KeyError(f"task {task!r} has no output {which!r}; it has {', '.join(names) or 'only its result'}")


@final
@dataclass(slots=True, eq=False, repr=False)
class ResultOf(Reference):
    """In the arguments of a graph's node: the result of another node; see :func:`result_of`."""

    node: Hashable
    output: str

    def __repr__(self) -> str:
        return f"<result of {self.node!r}{'/' if self.output else ''}{self.output}>"


def call_of(
    function: Callable[..., Any], args: tuple[Any, ...], kwargs: dict[str, Any], chosen: Mapping[str, Any]
) -> Call:
    """Return a call with options given apart from its keywords.

    Raises:
        ConfigError: names the faulty option.
    """
    outputs, name, options = split_options(chosen)
    return Call(function, args, kwargs, options, name or function_name(function), outputs, chosen)


def take_options(function: Callable[..., Any], given: int, kwargs: dict[str, Any]) -> dict[str, Any]:
    """Remove from the keywords of a call those that are options, and return them.

    Args:
        function: keeps the keywords that it declares.
        given: how many positional arguments it gets.
        kwargs: the keywords.
    """
    called = function.function if isinstance(function, Preset) else function
    known = KEYWORD_OPTIONS
    if "reuse" in kwargs and not takes_any_keyword(called):  # to which older programs pass it
        known |= {"reuse"}
    if known.isdisjoint(kwargs):
        return {}
    declared = open_parameters(called, given)
    return {key: kwargs.pop(key) for key in list(kwargs) if key in known and key not in declared}


def split_options(chosen: Mapping[str, Any]) -> tuple[tuple[str, ...], str, TaskOptions]:
    """Return (names of outputs, name, the rest as checked options) of the keywords of :func:`swarm.task`.

    There are no names of outputs when the result is one value.

    Raises:
        ConfigError: an unknown name or a faulty value.
    """
    rest = dict(chosen)
    outputs, name, slices = rest.pop("outputs", 1), rest.pop("name", ""), rest.pop("slices", None)
    check_option_names(rest)
    names = _output_names(outputs) if slices is None else _slice_names(slices, chosen)
    return names, checked_text(str(name or ""), "the name"), make_options(**rest)


@final
class SliceNames(tuple[str, ...]):
    """The names of outputs that were asked for with ``slices=``."""

    __slots__ = ()


def _slice_names(slices: object, chosen: Mapping[str, Any]) -> SliceNames:
    if type(slices) is not int or not 1 <= slices <= OUTPUTS_MAX:
        raise ConfigError(f"slices is a whole number from 1 to {OUTPUTS_MAX}, not {slices!r}")
    for other in ("outputs", *QUORUM_OPTIONS):
        if chosen.get(other) is not None:
            raise ConfigError(f"slices={slices} does not go with {other}=; use outputs={slices} instead")
    return SliceNames(numbered(slices))


def refuse_slices(chosen: Mapping[str, Any]) -> None:
    """Raise ConfigError if work that is no call of a function asks for slices."""
    if chosen.get("slices") is not None:
        raise ConfigError(f"slices={chosen['slices']!r} is for calls of Python functions only; leave it out")


def _output_names(outputs: object) -> tuple[str, ...]:
    if isinstance(outputs, int) and not isinstance(outputs, bool) and 1 <= outputs <= OUTPUTS_MAX:
        return numbered(outputs) if outputs > 1 else ()
    names = tuple(outputs) if isinstance(outputs, (list, tuple)) else ()
    if not all([name and isinstance(name, str) for name in names]) or not 1 <= len(names) <= OUTPUTS_MAX:
        raise ConfigError(
            f"outputs is a whole number from 1 to {OUTPUTS_MAX}, or a list of names, not {outputs!r}"
        )
    if len(set(names)) < len(names):
        raise ConfigError(f"two of the outputs {', '.join(names)} have the same name")
    return tuple([checked_text(name, "the output") for name in names])


@functools.lru_cache(maxsize=64)
def numbered(count: int) -> tuple[str, ...]:
    """Return the names of outputs that have none: their numbers."""
    return tuple([str(number) for number in range(count)])


def program(
    argv: Sequence[str | Reference] | str,
    *,
    inputs: Mapping[str, Content | Mapping[str, Any]] | None = None,
    outputs: Mapping[str, str] | Sequence[str] = (),
    stdin: bytes | str | Reference | None = None,
    env: Mapping[str, str] | None = None,
    shell: bool = False,
    checkpoint: str | None = None,
    stream: bool = False,
    write: Sequence[str] = (),
    variants: Mapping[str, Sequence[str] | Mapping[str, Any]] | None = None,
    **options: Any,
) -> Program:
    """Return a run of an external program, to be submitted later or to be a graph's node.

    Its result is what it wrote to standard output, as bytes; ``future["name"]`` is the file `outputs`
    calls so. It runs in the workspace, or without one in an empty directory. An exit code other than 0 fails
    it. Called with other inputs by name, or another `stdin`, the program that is returned makes another:
    ``build(source=text)``.

    Args:
        argv: the program and its arguments; a future or task among them becomes a file's path. A text is
            split into words as a shell does.
        inputs: files put there before it starts: path: content, or the future of one. A mapping from path to
            content, or a directory made by another program, becomes a directory.
        outputs: files and directories taken when it has ended: name: path, or only paths. The path ``"."``
            takes all files that it created or changed, as a directory; empty bytes if there are none.
        stdin: what it reads from standard input.
        env: variables added to its environment.
        shell: `argv` is one line of shell.
        checkpoint: path of a file in which the program saves its state. The next attempt finds it there, on
            any node. The variable SWARM_CHECKPOINT has the path.
        stream: standard output is shown while it runs, in the job's log, and is not the result.
        write: paths among the inputs that the program may write to, as copies of its own; the others are
            read-only.
        variants: condition such as ``"arch=aarch64"``: another `argv`, or a mapping with `argv` and further
            `inputs` and `env`. A node runs the first whose condition it meets; other nodes get no such task.
        options: cpus, memory, disk, retries, timeout_s, tags, name as for :func:`swarm.task`.

    Raises:
        ConfigError: names the faulty value.
        TypeError: what an input should have in it is nothing that a file can hold.
    """
    words = _words(argv, shell)
    named = dict(outputs) if isinstance(outputs, Mapping) else {path: path for path in outputs}
    content = _files(inputs or {})
    _check_paths(named.values())
    for twice in [path for path, count in Counter(named.values()).items() if count > 1]:
        raise ConfigError(f"two outputs have the path {twice!r}; name it once, and use its future twice")
    refuse_slices(options)
    _, name, checked = split_options(options)
    _check_writable(write, content)
    if checkpoint is not None:
        check_checkpoint(checkpoint, content, write)
        env = {**(env or {}), CHECKPOINT_VARIABLE: checkpoint}
    return Program(
        words,
        content,
        named,
        None if stdin is None else _content(stdin, "stdin"),
        checked_variables(env or {}),
        shell,
        stream,
        checked,
        name or str(words[0]).rpartition("/")[2],
        tuple(write),
        None,
        () if variants is None else _variants(variants, argv, shell, content),
        options,
    )


def _words(argv: Sequence[str | Reference] | str, shell: bool) -> list[str | Reference]:
    words: list[str | Reference] = list(argv)
    if isinstance(argv, str):
        words = [argv] if shell else _split(argv)
    if not words or not all(isinstance(word, (str, Reference)) for word in words):
        raise ConfigError(f"argv is a list of words such as ['cc', '-c', 'a.c'], not {argv!r}")
    for word in words:
        if isinstance(word, str):
            checked_text(word, "the word of argv")
    return words


def _variants(
    variants: object, argv: Sequence[str | Reference] | str, shell: bool, shared: dict[str, bytes | Reference]
) -> list[Variant]:
    found: list[Variant] = []
    for condition, changes in changes_by_condition(variants):
        own = program(**{"argv": argv, **changes}, shell=shell)
        _check_paths({**shared, **own.inputs})
        found.append(Variant(condition, own.argv, own.inputs, own.env))
    return found


def check_checkpoint(path: object, inputs: Mapping[str, object], writable: Sequence[str]) -> None:
    """Raise ConfigError unless a task with these inputs can keep its state at a path."""
    if not isinstance(path, str) or path in ("", "."):
        raise ConfigError(f"checkpoint is the path of a file such as 'state.dat', not {path!r}")
    _check_paths([path])
    if path in inputs and path not in writable:
        raise ConfigError(f"the checkpoint {path!r} is also a read-only input; name it in write=[…]")


def _split(line: str) -> list[str | Reference]:
    try:
        return [*shlex.split(line)]
    except ValueError as error:
        raise ConfigError(f"argv {line!r} cannot be split into words: {error}") from None


def _flat(inputs: Mapping[str, Any], folder: str = "") -> dict[str, Any]:
    """Return inputs by path, with the files of mappings among them; an empty directory is ``{}``."""
    found: dict[str, Any] = {}
    for path, value in inputs.items():
        if isinstance(value, Mapping):
            found.update(_flat(value, f"{folder}{path}/") or {f"{folder}{path}": {}})
        else:
            found[f"{folder}{path}"] = value
    return found


def _files(inputs: Mapping[str, Any]) -> dict[str, bytes | Reference]:
    """Return what the inputs of a program have in them, by path, with the files of mappings among them."""
    given = _flat(inputs)
    _check_paths(given)
    return {
        path: Data(*dump_value({})[:2]) if isinstance(value, dict) else _content(value, f"the input {path!r}")
        for path, value in given.items()
    }


def _content(value: object, what: str) -> bytes | Reference:
    if isinstance(value, str):
        return checked_text(value, f"{what} is").encode()
    if isinstance(value, (bytes, bytearray, memoryview)):
        return bytes(value)
    if isinstance(value, Reference):
        return value
    raise TypeError(f"{what} is bytes, text, or a future or task that gives them, not {value!r:.100}")


def _check_paths(paths: Iterable[str]) -> None:
    for path in paths:
        if not checked_text(path, "the path") or path.startswith("/") or ".." in path.split("/"):
            raise ConfigError(f"the path {path!r} must be relative and stay inside the program's directory")


def _check_writable(paths: Sequence[str], inputs: Mapping[str, object]) -> None:
    unknown = [path for path in paths if path not in inputs]
    if unknown:
        raise ConfigError(
            f"write names {unknown[0]!r}, which is no input; there are {', '.join(inputs) or 'none'}"
        )


def as_file(
    value: Reference | bytes | str | os.PathLike[str] | Mapping[str, Any], *, write: bool | None = False
) -> FileOf:
    """Return an argument that the function gets as the path of a file, and not as a value in its memory.

    ::

        mesh.submit(count_frames, swarm.as_file(film))      # def count_frames(path): …

    What is a mapping from path to bytes, or a directory made by a program, becomes a directory. The file is
    there while the function runs.

    Args:
        value: the `Path` of a file or folder of this computer; or the content: bytes, text or their future.
        write: the function may change the file: it is a copy. Without it the file is read-only. With
            None it is read-only too, but small bytes arrive as they are, which saves making a file.

    Raises:
        ConfigError: it is nothing that a file can hold, or the path cannot be read.
    """
    if isinstance(value, os.PathLike):
        return local_file(Path(value), write)
    if isinstance(value, str) and len(value) < 4096 and os.path.isfile(value):  # noqa: PTH113 - a Path may raise
        say(f"swarm: as_file({value!r}) sends this text; to send the file, pass Path({value!r})\n")
    if isinstance(value, Mapping):
        files = _flat(value)
        value = {path: data.encode() if isinstance(data, str) else data for path, data in files.items()}
    elif not isinstance(value, (Reference, bytes, str)):
        raise ConfigError(f"a file holds bytes or text, not a {type(value).__name__}")
    if isinstance(value, Reference):
        return FileOf(value, write)
    data, encoding, _ = dump_value(value, "the content of a file")
    return FileOf(Data(data, encoding), write)


def result_of(node: Hashable, output: str = "") -> ResultOf:
    """Return a reference to the result of another node of the same graph.

    Args:
        node: its key in the graph.
        output: name of a program's output file; "" for the result itself.
    """
    return ResultOf(node, output)
