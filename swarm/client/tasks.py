"""Tasks as programs build them.

A mesh takes the plain calls of `swarm.client.specs.tasks`. A task is such a call that can also be a stream,
which opens a mesh of its own; so this module stands above the mesh.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

from swarm.client.specs.options import make_options
from swarm.client.specs.signatures import check_call
from swarm.client.specs.tasks import (
    Call,
    OutputOf,
    Program,
    ResultOf,
    as_file,
    program,
    result_of,
    split_options,
    take_options,
)
from swarm.serialization.serialize import function_name

if TYPE_CHECKING:
    from swarm.client.task_streams import TaskStream

__all__ = ["OutputOf", "Program", "ResultOf", "Task", "as_file", "program", "result_of", "task", "task_of"]


class Task(Call):
    """A call of a function that has not been submitted; see :func:`task`."""

    __slots__ = ()

    def stream(self) -> TaskStream:
        """Return the items of a generator as an argument: the function gets an iterator of them.

        The function submits the task when it asks for the first item, and gives its own cores back then. Each
        item comes soon after it was made (:meth:`swarm.Future.stream`). A task that is not through when the
        function ends is cancelled. Each function that is given the stream runs the generator for itself.

        Raises:
            ConfigError: the task has several outputs, an environment of its own, or takes a file.
        """
        from swarm.client.task_streams import stream_of  # it loads the whole client

        return stream_of(self)


def task(function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Task:
    """Return a call to be submitted later, or to be the attribute "task" of a graph's node.

    The keywords `cpus`, `memory`, `disk`, `resources`, `retries`, `timeout_s`, `tags`, `python`,
    `environment`, `name` and `outputs` say what the task asks for (see
    :func:`swarm.client.specs.options.make_options`); all others go to the function. So does one of these
    that the function declares by name, unless a positional argument has filled it.

    `outputs` is how many values the function returns, each with a future of its own. Or it is a list of their
    names: then the function may also return a mapping with these names.

    Raises:
        ConfigError: names the faulty option.
        TypeError: an argument is too many; the message names it. One that is missing may still come from the
            edges of a graph; else whoever submits the task is told.
    """
    chosen = take_options(function, len(args), kwargs)
    check_call(function, args, kwargs, is_whole=False)
    if chosen:
        return task_of(function, args, kwargs, chosen)
    return Task(function, args, kwargs, make_options(), function_name(function))


def task_of(
    function: Callable[..., Any], args: tuple[Any, ...], kwargs: dict[str, Any], chosen: Mapping[str, Any]
) -> Task:
    """Return a task with options given apart from its keywords.

    Raises:
        ConfigError: names the faulty option.
    """
    outputs, name, options = split_options(chosen)
    return Task(function, args, kwargs, options, name or function_name(function), outputs, dict(chosen))
