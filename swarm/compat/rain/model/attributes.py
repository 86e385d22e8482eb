"""Attributes of tasks and data objects: a *spec* is set by the client, an *info* by the run.

They travel as JSON objects without their empty fields, which is also how external executors get them.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any, Final, Self

from swarm.compat.rain.model.data_type import DataType
from swarm.compat.rain.model.ids import ID

_SHOWN_MAX: Final = 60


@dataclass(repr=False, eq=False, kw_only=True, slots=True)
class AttributeBase:
    """Conversion to and from JSON."""

    def _to_json(self) -> dict[str, Any]:
        return {name: _plain(value) for name in self.__dataclass_fields__ if (value := getattr(self, name))}

    @classmethod
    def _from_json(cls, fields: dict[str, Any]) -> Self:
        known = [name for name in fields if name in cls.__dataclass_fields__]
        return cls(**{name: _typed(name, fields[name]) for name in known})

    def __repr__(self) -> str:
        text = str(self._to_json())
        return f"<{type(self).__name__} {text if len(text) <= _SHOWN_MAX else text[:_SHOWN_MAX] + '[...]'}>"


@dataclass(repr=False, eq=False, kw_only=True, slots=True)
class TaskSpecInput(AttributeBase):
    """The data object of one input of a task, and the label of that input."""

    id: ID
    label: str | None = ""


@dataclass(repr=False, eq=False, kw_only=True)
class TaskSpec(AttributeBase):
    """What a task is.

    Attributes:
        task_type: ``"executor/method"``.
        config: any JSON value; its meaning depends on the type.
        resources: ``cpus``, and optionally ``memory``, ``tags`` and units such as ``gpu``.
        user: JSON values for the task to read.
    """

    id: ID
    task_type: str = ""
    config: Any = None
    inputs: list[TaskSpecInput] = field(default_factory=list)
    outputs: list[ID] = field(default_factory=list)
    resources: dict[str, Any] = field(default_factory=dict)
    name: str | None = None
    user: dict[str, Any] = field(default_factory=dict)

    def _to_json(self) -> dict[str, Any]:
        config = {} if self.config is None else {"config": self.config}  # 0 and [] are configurations
        return {**super()._to_json(), **config}


@dataclass(repr=False, eq=False, kw_only=True)
class TaskInfo(AttributeBase):
    """How a task ran.

    Attributes:
        start_time: RFC 3339, by the client's clock.
        duration: seconds.
        governor: its ``host:port``.
        user: JSON values that the task set.
        debug: the lines of `ctx.debug`.
    """

    error: str | None = None
    start_time: str = ""
    duration: float | None = None
    governor: str = ""
    user: dict[str, Any] = field(default_factory=dict)
    debug: str = ""


@dataclass(repr=False, eq=False, kw_only=True)
class ObjectSpec(AttributeBase):
    """What a data object is; `user` has JSON values for tasks to read."""

    id: ID
    label: str | None = ""
    content_type: str | None = ""
    data_type: DataType = DataType.BLOB
    user: dict[str, Any] = field(default_factory=dict)
    size_hint = 0  # no field: the scheduler uses the real sizes


@dataclass(repr=False, eq=False, kw_only=True)
class ObjectInfo(AttributeBase):
    """A finished data object; `size` is in bytes, for a directory that of its tar archive."""

    error: str = ""
    size: int = 0
    content_type: str | None = ""
    user: dict[str, Any] = field(default_factory=dict)
    debug: str = ""


def _plain(value: Any) -> Any:
    if isinstance(value, list):
        return [item._to_json() if isinstance(item, TaskSpecInput) else item for item in value]
    return value.value if isinstance(value, DataType) else value


def _typed(name: str, value: Any) -> Any:
    if name == "inputs":
        return [TaskSpecInput._from_json(item) for item in value]
    if name == "outputs":
        return [ID(*item) for item in value]
    if name == "id":
        return ID(*value)
    return DataType(value) if name == "data_type" else value
