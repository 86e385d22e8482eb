"""Templates of `Execute`."""

from __future__ import annotations

import copy
import os
import shlex
from collections.abc import Iterable, Mapping
from typing import Any

from swarm.compat.rain.client.data import to_dataobj
from swarm.compat.rain.client.input import InputBase, program_input
from swarm.compat.rain.client.output import Output, OutputBase, program_output
from swarm.compat.rain.client.tasks import Execute


class Program:
    """Takes the arguments of `Execute`, with inputs that have labels and no data.

    A call with a data object for each label, ``program(source=data)``, makes a task in the active session.

    Raises:
        TypeError, ValueError: an argument cannot be used.
    """

    def __init__(
        self,
        args: str | Iterable[Any],
        stdout: bool | str | OutputBase | None = None,
        stdin: str | InputBase | None = None,
        input_paths: Iterable[Any] = (),
        output_paths: Iterable[Any] = (),
        shell: bool = False,
        name: str | None = None,
        cpus: int = 1,
        resources: Mapping[str, Any] | None = None,
    ) -> None:
        words = shlex.split(args) if isinstance(args, str) else args
        self.args = [_argument(word, f"arg{number}") for number, word in enumerate(words)]
        self.stdout = program_output(Output() if stdout is True else stdout, "stdout") if stdout else None
        self.stdin = None if stdin is None else program_input(stdin, "stdin", has_data=False)
        self.input_paths = tuple([program_input(given, has_data=False) for given in input_paths])
        self.output_paths = tuple([program_output(output) for output in output_paths])
        self.shell = shell
        self.default_name = name
        self.cpus = cpus
        self.resources = resources

    def __call__(self, **kw: Any) -> Execute:
        """Return a task that runs the program. ``name=`` names the task, unless an input has that label.

        Raises:
            KeyError: with the label of an input that was not given.
        """
        name = kw["name"] if isinstance(kw.get("name"), str) else None

        def with_data(item: Any) -> Any:
            if isinstance(item, InputBase):
                item = copy.copy(item)
                item.dataobj = to_dataobj(kw[str(item.label)])
            return item

        return Execute(
            [with_data(word) for word in self.args],
            self.stdout,
            with_data(self.stdin),
            [with_data(given) for given in self.input_paths],
            self.output_paths,
            self.shell,
            name=self.default_name if name is None else name,
            cpus=self.cpus,
            resources=self.resources,
        )

    def __repr__(self) -> str:
        return f"<Program {self.args}>"


def _argument(word: object, label: str) -> object:
    if isinstance(word, InputBase):
        return program_input(word, label, has_data=False)
    if isinstance(word, OutputBase):
        return program_output(word, label)
    if not isinstance(word, (str, os.PathLike)):
        raise TypeError(f"Can't use {word!r} in program argument list.")
    return word
