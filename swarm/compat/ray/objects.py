"""`get`, `put`, `wait` and `cancel`."""

from __future__ import annotations

import concurrent.futures
import contextlib
import itertools
from collections.abc import Sequence
from typing import Any, TypeVar

from swarm.compat.ray import session
from swarm.compat.ray.exceptions import GetTimeoutError, unsupported
from swarm.compat.ray.object_ref import KEPT_BYTES_MAX, ObjectRef, ObjectRefGenerator
from swarm.errors import SerializationError

T = TypeVar("T")
W = TypeVar("W", bound=ObjectRef[Any] | ObjectRefGenerator)


def put(value: T) -> ObjectRef[T]:
    """Store a value in the mesh and return a reference to it.

    Raises:
        TypeError: the value cannot be pickled, or is a reference itself.
    """
    if isinstance(value, ObjectRef):
        raise TypeError("Calling 'put' on an ObjectRef is not allowed; wrap it in a list if you mean to")
    scope = session.scope()
    try:
        future = scope.job().put(value)
    except SerializationError as error:
        raise TypeError(f"Could not serialize the value: {error}") from error
    if getattr(future.outcome(), "size", 0) > KEPT_BYTES_MAX:
        scope.job().flush()
        future.unload()
    scope.note(future)
    return ObjectRef(future)


def get(object_refs: Any, *, timeout: float | None = None) -> Any:
    """Return the value of a reference, or a list of the values of a list of references.

    Args:
        object_refs: one or a list. A generator is returned as it is.
        timeout: seconds to wait for the tasks, None for ever.

    Raises:
        GetTimeoutError: a task has not ended in time.
        RayTaskError: a task has raised; it is also an instance of the class that was raised.
        RayError: a task has crashed or was cancelled, or an actor has died.
        ValueError: something is no reference.
    """
    if isinstance(object_refs, ObjectRefGenerator):
        return object_refs
    if isinstance(object_refs, ObjectRef) and timeout is None:
        return object_refs.value()
    refs = [object_refs] if isinstance(object_refs, ObjectRef) else object_refs
    if not isinstance(refs, list):
        raise ValueError(
            f"Invalid type of object refs, {type(refs)}, is given. "
            "'object_refs' must either be an ObjectRef or a list of ObjectRefs."
        )
    for ref in refs:
        if not isinstance(ref, ObjectRef):
            raise TypeError(f"Attempting to call `get` on the value {ref!r}, which is not an ray.ObjectRef.")
    _check_timeout(timeout)
    # One that has failed already ends the wait at once.
    pending = [
        future for ref in refs if not (future := ref.source()).done() or future.exception() is not None
    ]
    if pending:
        if timeout != 0:
            session.release_cpus()
        _, left = concurrent.futures.wait(pending, timeout, concurrent.futures.FIRST_EXCEPTION)
        if left:
            for ref in refs:
                if ref.source().done() and ref.source().exception() is not None:
                    ref.value()
            raise GetTimeoutError(f"Get timed out: {len(left)} of {len(refs)} objects are not ready.")
    values = [ref.value() for ref in refs]
    return values if refs is object_refs else values[0]


def wait(
    ray_waitables: Sequence[W],
    *,
    num_returns: int = 1,
    timeout: float | None = None,
    fetch_local: bool = True,  # noqa: ARG001 - Ray has it
) -> tuple[list[W], list[W]]:
    """Wait until some references are ready; return that many of them and the others, both in their order.

    Args:
        ray_waitables: a list of references and generators, each once.
        num_returns: how many to wait for.
        timeout: seconds after which fewer are returned, None for ever.
        fetch_local: has no effect; `get` downloads.

    Raises:
        TypeError: this is no list of references.
        ValueError: a reference is there twice, or `num_returns` is out of range.
    """
    if not isinstance(ray_waitables, list):
        raise TypeError(f"wait() expected a list of ray.ObjectRef, got {type(ray_waitables)}")
    for ref in ray_waitables:
        if not isinstance(ref, (ObjectRef, ObjectRefGenerator)):
            raise TypeError(f"wait() expected a list of ray.ObjectRef, got list containing {type(ref)}")
    _check_timeout(timeout)
    if not ray_waitables:
        return [], []
    if len(set(ray_waitables)) < len(ray_waitables):
        raise ValueError("Wait requires a list of unique ray_waitables.")
    if num_returns <= 0:
        raise ValueError(f"Invalid number of objects to return {num_returns}.")
    if num_returns > len(ray_waitables):
        raise ValueError(
            "num_returns cannot be greater than the number of ray_waitables provided to ray.wait."
        )
    futures = [ref.source() for ref in ray_waitables]
    if timeout != 0 and sum([future.done() for future in futures]) < num_returns:
        session.release_cpus()
        with contextlib.suppress(TimeoutError):
            list(itertools.islice(concurrent.futures.as_completed(futures, timeout), num_returns))
    ready: list[W] = []
    others: list[W] = []
    for ref, future in zip(ray_waitables, futures, strict=True):
        (ready if len(ready) < num_returns and future.done() else others).append(ref)
    return ready, others


def cancel(
    ray_waitable: ObjectRef[Any] | ObjectRefGenerator, *, force: bool = False, recursive: bool = True
) -> None:
    """Cancel a task with its children and the tasks that need it, or an actor's call that has not begun.

    Args:
        ray_waitable: its reference or generator.
        force: has no effect on a task, which is always killed; not allowed for a call.
        recursive: has to be True.
    """
    ref = ray_waitable.ref if isinstance(ray_waitable, ObjectRefGenerator) else ray_waitable
    if not isinstance(ref, ObjectRef):
        raise TypeError(f"ray.cancel() only supported for object refs. Got: {type(ref)}.")
    if force and ref.is_call:
        raise ValueError("force=True is not supported for actor tasks; use ray.kill(actor)")
    if not recursive and not ref.is_call:
        raise unsupported("ray.cancel(recursive=False)", "a task's children are cancelled with it")
    ref.cancel()


def _check_timeout(timeout: float | None) -> None:
    if timeout is not None and timeout < 0:
        raise ValueError(f"The 'timeout' argument must be nonnegative. Received {timeout}")
