"""Data objects, and constants."""

from __future__ import annotations

import io
import os
from pathlib import Path
from typing import Any

from swarm.adapter.serialization import Reference
from swarm.compat.rain.client.active import SessionLike, get_active_session
from swarm.compat.rain.client.rpc import DataObjectState
from swarm.compat.rain.model import directories
from swarm.compat.rain.model.attributes import ObjectInfo, ObjectSpec
from swarm.compat.rain.model.content_type import encode_blob, merge_content_types
from swarm.compat.rain.model.data_instance import DataInstance
from swarm.compat.rain.model.data_type import DataType
from swarm.compat.rain.model.errors import RainException
from swarm.compat.rain.model.ids import ID
from swarm.compat.rain.model.labeled_list import LabeledList


class Producer(Reference):
    """A task as data objects see it. Like them it is a reference, found wherever it is in an argument."""

    outputs: LabeledList


class DataObject(Reference):
    """Immutable data in a session: a constant, or an output of a task.

    Attributes:
        spec: what it is; `spec.user` may be changed until it is submitted.
        state: as of the last wait, fetch or update; None before it is submitted.
        info: as of the last fetch or update; None before.
    """

    def __init__(
        self,
        label: str | None = None,
        session: SessionLike | None = None,
        data_type: DataType = DataType.BLOB,
        content_type: str | None = None,
    ) -> None:
        self._session = session or get_active_session()
        key = self._session._next_id()
        self.spec = ObjectSpec(id=key, label=label, content_type=content_type, data_type=DataType(data_type))
        self.state: DataObjectState | None = None
        self.info: ObjectInfo | None = None
        self._keep = False
        self._data: bytes | None = None
        self._producer: Any = None
        self._position = 0  # among the outputs of its producer
        self._consumers = 0  # submitted tasks that need it and have not finished
        self._session._dataobjs.append(self)

    @property
    def id(self) -> ID:
        """Its identifier."""
        return self.spec.id

    @property
    def content_type(self) -> str | None:
        """The content type of its specification, refined by that of its info; RainException if they clash."""
        if self.info is None:
            return self.spec.content_type
        return merge_content_types(self.spec.content_type, self.info.content_type)

    def keep(self) -> None:
        """Keep the data until `unkeep`, so that it can be fetched and used by later submissions.

        Raises:
            RainException: it has been submitted.
        """
        if self.state is not None:
            raise RainException(f"cannot keep submitted data object {self!r}")
        self._keep = True

    def unkeep(self) -> None:
        """Let the data be removed once no task needs it; see `Session.unkeep`."""
        self._session.unkeep([self])

    def is_kept(self) -> bool:
        """Return whether it is kept."""
        return self._keep

    def wait(self) -> None:
        """Wait until it is finished; see `Session.wait`."""
        self._session.wait([self])

    def fetch(self) -> DataInstance:
        """Wait for the data and return it; see `Session.fetch`."""
        return self._session.fetch(self)

    def update(self) -> None:
        """Bring `state` and `info` up to date."""
        self._session.update([self])

    def expect_dir(self) -> None:
        """Raise TypeError unless it is a directory."""
        if self.spec.data_type is not DataType.DIRECTORY:
            raise TypeError("Directory expected.")

    def __repr__(self) -> str:
        mark = " [D]" if self.spec.data_type is DataType.DIRECTORY else ""
        return f"<DObj {self.spec.label}{mark} id={self.id} {self.spec}>"


def blob(
    value: Any, label: str | None = "const", content_type: str | None = None, encode: str | None = None
) -> DataObject:
    """Return a constant in the active session.

    Args:
        value: bytes, a string (which gets the content type ``text``), or any value with `encode`.
        label: for people, and the default file name in a program.
        content_type: of a value that is bytes already.
        encode: the content type to encode the value with.

    Raises:
        RainException: the arguments do not fit together.
    """
    data, content_type = encode_blob(value, content_type, encode)
    constant = DataObject(label, content_type=content_type)
    constant._data = data
    return constant


def pickled(val: Any, label: str | None = "pickle") -> DataObject:
    """Return a constant with a pickled value."""
    return blob(val, label, encode="pickle")


def directory(path: str | os.PathLike[str], label: str | None = "const_dir") -> DataObject:
    """Return a constant with the content of a directory of this machine, which is read now.

    Raises:
        OSError: it cannot be read.
    """
    archive = io.BytesIO()
    directories.pack(Path(path), archive)
    constant = DataObject(label, data_type=DataType.DIRECTORY)
    constant._data = archive.getvalue()
    return constant


def to_dataobj(obj: object) -> DataObject:
    """Return a data object itself, or the only output of a task.

    Raises:
        RainException: it is neither.
    """
    if isinstance(obj, DataObject):
        return obj
    if isinstance(obj, Producer):
        if len(obj.outputs) != 1:
            raise RainException(
                f"{obj} {'returns multiple outputs' if obj.outputs else 'does not have any output'}"
            )
        return to_dataobj(obj.outputs[0])
    cure = "`blob`" if isinstance(obj, (str, bytes)) else "`pickled` or `blob(encode=...)`"
    raise RainException(
        f"Instance of {type(obj)!r} cannot be used as a data object.\nHint: Wrap it with {cure}."
    )
