"""The built-in tasks. All take `name` and `session` as `Task` does."""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Iterable, Mapping
from typing import Any, Final

from swarm.compat.rain.client.active import SessionLike
from swarm.compat.rain.client.data import DataObject, Producer, to_dataobj
from swarm.compat.rain.client.input import InputBase, program_input
from swarm.compat.rain.client.output import Output, OutputBase, OutputDir, program_output
from swarm.compat.rain.client.task import Task
from swarm.compat.rain.model.data_type import DataType

_Data = DataObject | Producer
_Path = str | os.PathLike[str]

_PLAIN_PATH: Final = re.compile(r"(\./)?(\.?\w[\w.+,=@:%-]*(/|$))+|\./?")
"""A label that works as a relative path on a command line, also in a shell."""


class Concat(Task):
    """Joins blobs into one."""

    TASK_TYPE = "buildin/concat"

    def __init__(
        self, inputs: Iterable[Any], *, name: str | None = None, session: SessionLike | None = None
    ) -> None:
        super().__init__(inputs, 1, name=name, session=session)


class Sleep(Task):
    """Passes its input on after `timeout` seconds, and occupies `cpus` meanwhile."""

    TASK_TYPE = "buildin/sleep"

    def __init__(
        self,
        input: _Data,
        timeout: float,
        *,
        name: str | None = None,
        session: SessionLike | None = None,
        cpus: int = 1,
    ) -> None:
        given = to_dataobj(input)
        kind = Output if given.spec.data_type is DataType.BLOB else OutputDir
        output = kind(content_type=given.content_type)
        super().__init__([given], [output], config=float(timeout), name=name, session=session, cpus=cpus)


class Load(Task):
    """Reads the file at an absolute path of its governor."""

    TASK_TYPE = "buildin/open"

    def __init__(
        self,
        path: _Path,
        output: OutputBase | None = None,
        *,
        name: str | None = None,
        session: SessionLike | None = None,
    ) -> None:
        output = output or Output()
        output.expect_blob()
        super().__init__([], [output], config={"path": os.fspath(path)}, name=name, session=session)


class LoadDir(Task):
    """Reads the directory at an absolute path of its governor."""

    TASK_TYPE = "buildin/open_dir"

    def __init__(
        self,
        path: _Path,
        output: OutputBase | None = None,
        *,
        name: str | None = None,
        session: SessionLike | None = None,
    ) -> None:
        output = output or OutputDir()
        output.expect_dir()
        super().__init__([], [output], config={"path": os.fspath(path)}, name=name, session=session)


class Store(Task):
    """Writes a blob or a directory to an absolute path of its governor."""

    TASK_TYPE = "buildin/export"

    def __init__(
        self, input: _Data, path: _Path, *, name: str | None = None, session: SessionLike | None = None
    ) -> None:
        super().__init__([input], 0, config={"path": os.fspath(path)}, name=name, session=session)


class MakeDirectory(Task):
    """Makes a directory of blobs and directories, given as a mapping or pairs of (relative path, data).

    Directories with the same path, such as ``"."``, are merged; of two files the later one stays.
    """

    TASK_TYPE = "buildin/make_directory"

    def __init__(
        self,
        paths_objects: Mapping[Any, _Data] | Iterable[tuple[_Path, _Data]],
        *,
        name: str | None = None,
        session: SessionLike | None = None,
    ) -> None:
        try:
            given = paths_objects.items() if isinstance(paths_objects, Mapping) else paths_objects
            pairs = [(os.fspath(path), data) for path, data in given]
        except (TypeError, ValueError) as error:
            raise TypeError(
                "MakeDirectory needs pairs `(path, obj)` or a dictionary `{path: obj}`"
            ) from error
        config = {"paths": [path for path, _ in pairs]}
        super().__init__(
            [data for _, data in pairs], [OutputDir()], config=config, name=name, session=session
        )


class SliceDirectory(Task):
    """Takes a file out of a directory; a subdirectory when `path` ends with a slash."""

    TASK_TYPE = "buildin/slice_directory"

    def __init__(
        self,
        input: _Data,
        path: str,
        output: OutputBase | None = None,
        *,
        name: str | None = None,
        session: SessionLike | None = None,
    ) -> None:
        given = to_dataobj(input)
        given.expect_dir()
        if path.endswith("/"):
            output = output or OutputDir(path)
            output.expect_dir()
        else:
            output = output or Output(path)
            output.expect_blob()
        super().__init__([given], [output], config={"path": path}, name=name, session=session)


class Execute(Task):
    """Runs a program in an empty directory; an exit code other than 0 fails it.

    Args:
        args: a command line, or a list of words, inputs (`Input`, data objects, tasks) and `Output`.
            Each input and output is replaced by the path of its file.
        stdout: True, a label or an `Output` makes standard output the first output.
        stdin: the data for standard input.
        input_paths, output_paths: further files, which are not among the arguments.
        shell: join the arguments with spaces and give them to ``/bin/sh``.
        name, session, cpus, resources: see `Task`.

    Raises:
        TypeError, ValueError: an argument cannot be used.
    """

    TASK_TYPE = "buildin/run"

    def __init__(
        self,
        args: str | Iterable[Any],
        stdout: bool | str | OutputBase | None = None,
        stdin: _Data | InputBase | None = None,
        input_paths: Iterable[Any] = (),
        output_paths: Iterable[Any] = (),
        shell: bool = False,
        *,
        name: str | None = None,
        session: SessionLike | None = None,
        cpus: int = 1,
        resources: Mapping[str, Any] | None = None,
    ) -> None:
        files = _Files()
        if stdout:
            files.add_output(Output() if stdout is True else stdout, "stdout").path = "+out"
        if stdin is not None:
            files.add_input(stdin, "stdin", "+in")
        for given in input_paths:
            files.add_input(given)
        for wanted in output_paths:
            output = files.add_output(wanted)
            output.path = output.path or output.label
        given_words = shlex.split(args) if isinstance(args, str) else args
        words = [files.word(word, number) for number, word in enumerate(given_words)]
        config = {
            "args": ["/bin/sh", "-c", " ".join(words)] if shell else words,
            "in_paths": [{"path": given.path, "write": given.write} for given in files.inputs],
            "out_paths": [output.path for output in files.outputs],
        }
        inputs = [given.dataobj for given in files.inputs]
        super().__init__(
            inputs, files.outputs, config=config, name=name, session=session, cpus=cpus, resources=resources
        )

    def _details(self) -> str:
        return f"cmd {shlex.join(self.spec.config['args'])!r:.200}"


class _Files:
    """The inputs and outputs of one program, in their order."""

    def __init__(self) -> None:
        self.inputs: list[InputBase] = []
        self.outputs: list[OutputBase] = []
        self._paths: set[str] = set()

    def add_input(self, obj: object, label: str | None = None, path: str = "") -> InputBase:
        given = program_input(obj, label, has_data=True)
        given.path = path or given.path
        if not isinstance(obj, InputBase) and given.path in self._paths:  # all constants have the same label
            given.path = f"{given.path}_{len(self.inputs)}"
        self._paths.add(given.path)
        self.inputs.append(given)
        return given

    def add_output(self, obj: object, label: str | None = None) -> OutputBase:
        self.outputs.append(program_output(obj, label))
        return self.outputs[-1]

    def word(self, obj: object, number: int) -> str:
        """Return what an argument is on the command line."""
        if isinstance(obj, (str, os.PathLike)):
            return str(os.fspath(obj))
        if isinstance(obj, InputBase):
            return self.add_input(obj, f"arg{number}").path
        if isinstance(obj, (DataObject, Producer)):
            is_plain = _PLAIN_PATH.fullmatch(to_dataobj(obj).spec.label or "")
            return self.add_input(obj, f"arg{number}", "" if is_plain else f"input_arg{number}").path
        if not isinstance(obj, OutputBase):
            raise TypeError(
                f"{number}. argument is invalid, it has to be string, Input, or Output, not {obj!r}"
            )
        output = self.add_output(obj, f"arg{number}")
        output.path = output.path or f"out_{output.label}"
        return output.path
