"""Streams from task to task: the items of one as an argument of another, while they are made."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any, Final, Self, final

from swarm.client.mesh import connect
from swarm.client.specs.tasks import Call
from swarm.core.errors import ConfigError, LocalProtocolError
from swarm.exec.runtime.this_task import guest_home
from swarm.serialization.serialize import FileOf
from swarm.wire.job_part import TaskOptions


@final
class TaskStream:
    """The items of a task that is not submitted yet, for a function in the mesh; see `Task.stream`.

    It travels as the call that makes the items. The function that asks for the first one submits it.

    Args:
        function, args, kwargs: the call.
        options: the fields of its `TaskOptions`.
        name: of the task.
    """

    def __init__(
        self,
        function: Callable[..., Any],
        args: tuple[Any, ...],
        kwargs: dict[str, Any],
        options: tuple[Any, ...],
        name: str,
    ) -> None:
        self._call: Final = (function, args, kwargs, options, name)
        self._items: Iterator[Any] | None = None

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Any:
        """Return the next item, waiting for it.

        Raises:
            TaskError: the task that makes the items has failed.
            LocalProtocolError: this is no function in the mesh.
        """
        if self._items is None:
            if guest_home() is None:
                raise LocalProtocolError(
                    f"{self!r} is an argument for a function in the mesh; here submit the task and iterate "
                    f"over the stream() of its future"
                )
            self._items = self._run()
        return next(self._items)

    def __reduce__(self) -> Any:
        if self._items is not None:
            raise TypeError(f"{self!r} has begun and stays where it is; pass its items on")
        return TaskStream, self._call

    def __repr__(self) -> str:
        return f"<stream of task {self._call[-1]}>"

    def _run(self) -> Iterator[Any]:
        function, args, kwargs, options, name = self._call
        with connect(workspace="inherit") as mesh:  # whoever stops before the end cancels the task by this
            yield from mesh.submit_task(Call(function, args, kwargs, TaskOptions(*options), name)).stream()


def stream_of(task: Call) -> TaskStream:
    """Return the items of a task as an argument; see `Task.stream`."""
    if task.outputs:
        raise ConfigError(f"{task!r} has several outputs and no stream; leave out outputs=")
    if task.options.environment:
        raise ConfigError(f"{task!r} has an environment, which a stream does not take along")
    if _has_file([task.args, task.kwargs]):
        raise ConfigError(f"{task!r} takes a file, which a stream does not take along; pass the value itself")
    options = task.options.fields()[:10]  # those that a node of 0.1.0 can unpickle
    return TaskStream(task.function, task.args, task.kwargs, options, task.name)


def _has_file(value: object) -> bool:
    if isinstance(value, dict):
        return any([_has_file(inner) for inner in value.values()])
    if isinstance(value, (list, tuple, set)):
        return any([_has_file(inner) for inner in value])
    return isinstance(value, FileOf)
