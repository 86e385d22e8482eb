"""Specifications of the inputs of programs and `remote` functions."""

from __future__ import annotations

import copy
import itertools
from typing import ClassVar, Final

from swarm.compat.rain.client.data import DataObject, Producer, to_dataobj
from swarm.compat.rain.model.data_type import DataType
from swarm.compat.rain.model.errors import RainException

_numbers: Final = itertools.count(1)


class InputBase:
    """Describes an input; use `Input` or `InputDir`.

    Args:
        label: its name, by which a `Program` is given the data.
        path: for programs, the file in their working directory; by default the label.
        dataobj: for `Execute`, the data object or the task that makes it.
        load: for `remote` functions, pass the decoded value instead of a `DataInstance`.
        content_type: what the data must be, or is taken to be when it has no content type.
        write: for programs, give a copy that may be changed instead of a read-only file.
        stream: for `remote` functions, pass an iterator of chunks. If a generator function makes the data,
            the task starts while that one still runs.

    Raises:
        RainException: the label is no string, or the data object is of the other data type.
    """

    data_type: ClassVar[DataType]

    def __init__(
        self,
        label: str | None = None,
        path: str | None = None,
        dataobj: DataObject | Producer | None = None,
        load: bool | None = None,
        content_type: str | None = None,
        write: bool = False,
        stream: bool = False,
    ) -> None:
        if not isinstance(label, str | None):
            raise RainException(f"Label has to be string, not {label!r}")
        self.label = label
        self.path = path or label or f"input_{next(_numbers)}"
        self.dataobj = None if dataobj is None else to_dataobj(dataobj)
        self.load = load
        self.content_type = content_type
        self.write = write
        self.stream = stream
        if stream and (load or self.data_type is not DataType.BLOB):
            raise RainException("`stream` gives the chunks of a blob; it excludes `load` and directories")
        if self.dataobj is not None and self.dataobj.spec.data_type is not self.data_type:
            found = self.dataobj.spec.data_type
            raise RainException(f"Input expects data type {self.data_type}, but the data object has {found}")

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.label!r}>"


class Input(InputBase):
    """An input that is a blob."""

    data_type = DataType.BLOB


class InputDir(InputBase):
    """An input that is a directory."""

    data_type = DataType.DIRECTORY


def program_input(obj: object, label: str | None = None, *, has_data: bool) -> InputBase:
    """Return the specification of an input of a program.

    Args:
        obj: a specification, which is copied, a label, a data object or a task.
        label: for one that has none.
        has_data: whether it must have its data object, as in `Execute`, or must not, as in `Program`.

    Raises:
        TypeError, ValueError: a program cannot have such an input.
    """
    if isinstance(obj, (DataObject, Producer)):
        data = to_dataobj(obj)
        obj = (Input if data.spec.data_type is DataType.BLOB else InputDir)(data.spec.label, dataobj=data)
    given = Input(obj) if isinstance(obj, str) else copy.copy(obj)
    if not isinstance(given, InputBase):
        raise TypeError(f"Object {obj!r} cannot be used as input")
    given.label = label if given.label is None else given.label
    if given.label is None:
        raise ValueError("Program/execute Inputs need `label`")
    if given.load is not None or given.stream:
        raise ValueError(f"Program/execute Inputs do not accept `{'stream' if given.stream else 'load'}`.")
    if has_data != (given.dataobj is not None):
        raise ValueError(
            "`execute` Inputs need `dataobj`" if has_data else "`Program` Inputs can't have `dataobj`"
        )
    return given
