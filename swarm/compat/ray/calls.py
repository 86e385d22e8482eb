"""What surrounds a user's function or method on the node: arguments, retries and several results."""

from __future__ import annotations

import copy
import itertools
import os
import sys
import traceback
from collections.abc import Callable, Iterable, Iterator
from types import GeneratorType
from typing import Any, NamedTuple, final

from swarm import this_task
from swarm.compat.ray import session
from swarm.compat.ray.exceptions import RayTaskError
from swarm.compat.ray.object_ref import DynamicObjectRefGenerator, Failed, ObjectRef, unless_failed
from swarm.compat.ray.objects import put


@final
class Argument:
    """A reference among the arguments that the callee resolves, because it is of another job."""

    def __init__(self, ref: ObjectRef[Any]) -> None:
        self.ref = ref


class Manner(NamedTuple):
    """How a function is called.

    Attributes:
        returns: Ray's `num_returns`.
        retried: the exceptions after which it is called again.
        retries: how often, -1 for ever.
    """

    returns: int | str
    retried: tuple[type[BaseException], ...]
    retries: int

    def tries(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Iterator[tuple[Any, Any, Any]]:
        """Yield the arguments of each try, fresh ones each time, and the exceptions that lead to the next."""
        if self.retried:
            for _ in itertools.count() if self.retries < 0 else range(self.retries):
                yield (*copy.deepcopy((args, kwargs)), self.retried)
        yield args, kwargs, ()


def resolved(args: tuple[Any, ...], kwargs: dict[str, Any]) -> tuple[tuple[Any, ...], dict[str, Any]]:
    """Return arguments with values in place of each `Argument`."""
    return converted(_value_of, args, kwargs)


def converted(
    convert: Callable[[object], object], args: tuple[Any, ...], kwargs: dict[str, Any]
) -> tuple[tuple[Any, ...], dict[str, Any]]:
    """Return the arguments of a call, each passed through a function."""
    return tuple(map(convert, args)), {name: convert(value) for name, value in kwargs.items()}


def _value_of(value: object) -> object:
    return value.ref.value() if isinstance(value, Argument) else unless_failed(value)


def call(manner: Manner, function: Callable[..., Any], args: tuple[Any, ...], kwargs: dict[str, Any]) -> Any:
    """Return what a function returns, in the shape that `num_returns` asks for."""
    for own_args, own_kwargs, retried in manner.tries(args, kwargs):
        try:
            return shaped(manner, function(*own_args, **own_kwargs), retried)
        except retried:
            continue
    raise AssertionError("the last try is not retried")


def stream(
    manner: Manner, function: Callable[..., Any], args: tuple[Any, ...], kwargs: dict[str, Any]
) -> Iterator[Any]:
    """Yield the items of a generator; after a retry, those that were not yielded before."""
    count = 0
    for own_args, own_kwargs, retried in manner.tries(args, kwargs):
        try:
            for item in itertools.islice(function(*own_args, **own_kwargs), count, None):
                count += 1
                yield item
        except retried:
            continue
        return


def shaped(manner: Manner, result: Any, retried: tuple[type[BaseException], ...]) -> Any:
    """Return a result as one value, or as a tuple of `num_returns` values."""
    count = manner.returns
    if isinstance(count, str):
        return DynamicObjectRefGenerator([put(item) for item in _until_error(result, retried)])
    if count == 0:
        return None
    if isinstance(result, GeneratorType):
        values = list(itertools.islice(_until_error(result, retried), count))
        too_few = _failed(_wrong_count(values, count))
        rest = values[-1] if values and isinstance(values[-1], Failed) else too_few
        values += [rest] * (count - len(values))
    else:
        values = list(result) if count > 1 else [result]
    if len(values) != count:
        raise _wrong_count(values, count)
    return tuple(values) if count > 1 else values[0]


def _wrong_count(values: list[Any], count: int) -> ValueError:
    return ValueError(f"Task returned {len(values)} objects, but num_returns={count}.")


def _until_error(items: Iterable[Any], retried: tuple[type[BaseException], ...]) -> Iterator[Any]:
    """Yield the items of a generator and then its error: the items before it stay valid results."""
    try:
        yield from items
    except retried:
        raise
    except Exception as error:
        yield _failed(error)


def _failed(error: Exception) -> Failed:
    return Failed(RayTaskError(this_task().name, "".join(traceback.format_exception(error)), error))


def run_task(
    context: session.Context, manner: Manner, function: Callable[..., Any], /, *args: Any, **kwargs: Any
) -> Any:
    """Be a task of a Ray program."""
    scope = session.enter(context, "task")
    try:
        return call(manner, function, *resolved(args, kwargs))
    except SystemExit:
        _crash()
    finally:
        scope.finish()


def run_generator_task(
    context: session.Context, manner: Manner, function: Callable[..., Any], /, *args: Any, **kwargs: Any
) -> Iterator[Any]:
    """Be a generator task of a Ray program."""
    scope = session.enter(context, "task")
    try:
        yield from stream(manner, function, *resolved(args, kwargs))
    except SystemExit:
        _crash()
    finally:
        scope.finish()


def _crash() -> None:
    """End this executor: in Ray, `sys.exit` in a task ends its worker, and the task is retried."""
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(1)
