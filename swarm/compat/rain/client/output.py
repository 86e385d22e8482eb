"""Specifications of the outputs of tasks."""

from __future__ import annotations

import copy
from typing import ClassVar, Self

from swarm.compat.rain.client.active import SessionLike
from swarm.compat.rain.client.data import DataObject
from swarm.compat.rain.model.content_type import check_content_type, merge_content_types
from swarm.compat.rain.model.data_type import DataType


class OutputBase:
    """Describes an output; use `Output` or `OutputDir`.

    Args:
        label: its name in `task.outputs`.
        size_hint: expected bytes; accepted and not used.
        content_type: of the data.
        mode: must be None.
        encode: for `remote` functions, the content type to encode the returned value with.
        path: for programs, the file in their working directory; by default from the label.

    Raises:
        ValueError: an unknown content type, or one that differs from `encode`.
    """

    data_type: ClassVar[DataType]

    def __init__(
        self,
        label: str | None = None,
        *,
        size_hint: int | None = None,
        content_type: str | None = None,
        mode: object = None,
        encode: str | None = None,
        path: str | None = None,
    ) -> None:
        check_content_type(content_type)
        if mode is not None:
            raise ValueError(f"Data object modes are not supported, so mode cannot be {mode!r}")
        if encode is not None and content_type and content_type != encode:
            raise ValueError("When specifying both encode and content_type for Output, they must match.")
        self.label = label
        self.size_hint = size_hint
        self.content_type = content_type
        self.encode = encode
        self.path = path

    def merge_with_prototype(self, proto: OutputBase) -> Self:
        """Return a copy that has from `proto` what this one leaves open; RainException if the types clash."""
        merged = copy.copy(self)
        for name in ("label", "size_hint", "path"):
            if getattr(merged, name) is None:
                setattr(merged, name, getattr(proto, name))
        merged.content_type = merge_content_types(self.content_type, proto.content_type)
        merged.encode = merge_content_types(self.encode, proto.encode)
        return merged

    def create_data_object(self, session: SessionLike | None = None) -> DataObject:
        """Return a new data object like this."""
        made = DataObject(self.label, session, self.data_type, self.content_type)
        if self.size_hint is not None:
            made.spec.size_hint = self.size_hint
        return made

    def expect_dir(self) -> None:
        """Raise TypeError unless it describes a directory."""
        if self.data_type is not DataType.DIRECTORY:
            raise TypeError("Directory output object expected.")

    def expect_blob(self) -> None:
        """Raise TypeError unless it describes a blob."""
        if self.data_type is not DataType.BLOB:
            raise TypeError("Blob output object expected.")

    def __repr__(self) -> str:
        path = "" if self.path is None else f" path={self.path!r}"
        return f"<{type(self).__name__} {self.label!r}{path}>"


class Output(OutputBase):
    """An output that is a blob."""

    data_type = DataType.BLOB


class OutputDir(OutputBase):
    """An output that is a directory."""

    data_type = DataType.DIRECTORY


def to_output(obj: object) -> OutputBase:
    """Return a copy of a specification, or the one that a label stands for.

    Raises:
        TypeError: it is neither.
    """
    if isinstance(obj, str):
        return Output(obj)
    if not isinstance(obj, OutputBase):
        raise TypeError(f"Object {obj!r} cannot be used as output")
    return copy.copy(obj)


def program_output(obj: object, label: str | None = None) -> OutputBase:
    """Return the specification of an output of a program; `label` is for one that has none.

    Raises:
        TypeError, ValueError: a program cannot have such an output.
    """
    output = to_output(obj)
    output.label = label if output.label is None else output.label
    if output.label is None:
        raise ValueError("Program/execute Outputs need `label`")
    if output.encode is not None:
        raise ValueError("Program/execute Outputs do not accept `encode`.")
    return output
