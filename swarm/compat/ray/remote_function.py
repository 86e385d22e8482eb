"""Remote functions: each call is a task of the present scope's job."""

from __future__ import annotations

import functools
import inspect
import itertools
import os
import threading
from collections.abc import Callable, Mapping
from typing import Any, Final, NoReturn, final

from swarm import Future
from swarm.adapter import check_call, task_of
from swarm.compat.ray import session
from swarm.compat.ray.calls import Argument, Manner, converted, run_generator_task, run_task
from swarm.compat.ray.exceptions import TaskUnschedulableError, unsupported
from swarm.compat.ray.local_futures import Deferred
from swarm.compat.ray.object_ref import ObjectRef, ObjectRefGenerator
from swarm.compat.ray.objects import put
from swarm.compat.ray.options import RETRIES_MAX, TASK_OPTIONS, checked, retried_errors, returns_of
from swarm.compat.ray.scheduling import Request
from swarm.errors import SerializationError

DEFAULT_RETRIES: Final = 3
_IMMUTABLE: Final = (type(None), bool, int, float, str, bytes, ObjectRef)
_call_numbers: Final[dict[str, itertools.count[int]]] = {}


@final
class RemoteFunction:
    """What `remote` makes of a function."""

    def __init__(self, function: Callable[..., Any], options: Mapping[str, Any]) -> None:
        if inspect.iscoroutinefunction(function) or inspect.isasyncgenfunction(function):
            raise ValueError(
                "'async def' should not be used for remote tasks. "
                "Wrap the async function with `asyncio.run(f())`."
            )
        functools.update_wrapper(self, function, updated=())
        self._function = function
        self._options = checked(options, TASK_OPTIONS, "remote functions")

    def __call__(self, *_args: object, **_kwargs: object) -> NoReturn:
        name = self._name()
        raise TypeError(
            f"Remote functions cannot be called directly. "
            f"Instead of running '{name}()', try '{name}.remote()'."
        )

    def options(self, **options: Any) -> RemoteFunction:
        """Return the same function with some options changed."""
        return RemoteFunction(self._function, {**self._options, **options})

    def bind(self, *_args: object, **_kwargs: object) -> NoReturn:
        """Raise UnsupportedError."""
        raise unsupported("bind() and Ray's DAG API", "pass references as arguments")

    def remote(self, /, *args: Any, **kwargs: Any) -> Any:
        """Submit a call without waiting for it.

        Returns:
            A reference; a list of them, or None, as `num_returns` says; a generator of them for a generator.

        Raises:
            TypeError: the arguments do not fit the function, or cannot be pickled.
        """
        check_call(self._function, args, kwargs)
        scope = session.scope()
        request = Request(scope, self._options, 1)
        returns = returns_of(self._function, self._options)
        count = returns if isinstance(returns, int) and returns > 1 else 1
        refs = [value for value in (*args, *kwargs.values()) if isinstance(value, ObjectRef)]
        submit = functools.partial(self._submit, scope, request, returns, count)
        futures: list[Any]
        if request.claim is not None:  # it may not hold room that its inputs need
            futures = defer(submit, args, kwargs, [ref.source() for ref in refs], count, request)
        elif awaited := [future for ref in refs if not _can_be_passed(scope, future := ref.source())]:
            futures = defer(submit, args, kwargs, awaited, count)
        else:
            try:
                futures = submit(args, kwargs)
            except TaskUnschedulableError as error:  # Ray raises it in `get`
                futures = [Deferred() for _ in range(count)]
                for future in futures:
                    future.fail(error)
        return returned([ObjectRef(future) for future in futures], returns)

    def _submit(
        self,
        scope: session.Scope,
        request: Request,
        returns: int | str,
        count: int,
        args: tuple[Any, ...],
        kwargs: dict[str, Any],
    ) -> list[Future[Any]]:
        retries = self._options.get("max_retries", DEFAULT_RETRIES)
        manner = Manner(returns, retried_errors(self._options), retries)
        run = run_generator_task if returns == "streaming" else run_task
        chosen = request.options(self._executor_variables())
        chosen.update(
            name=self._name(),
            outputs=count,
            crash_retries=RETRIES_MAX if retries < 0 else min(retries, RETRIES_MAX),
        )
        if chosen["cpus"] < 1:  # swarm would throttle it and give it a whole slot; Ray does neither
            chosen["cpus"] = 0
        job = scope.job()

        def passed(value: object) -> object:
            if not isinstance(value, ObjectRef):
                return value
            return value.source() if job.owns(value.source()) else Argument(value)

        function = functools.partial(run, request.context, manner, self._function)
        task = task_of(function, *converted(passed, args, kwargs), chosen)
        try:
            first = job.submit(task)
        except SerializationError as error:
            raise TypeError(f"Could not serialize the call of {self._name()}: {error}") from error
        futures = [first, *[first[index] for index in range(1, count)]]
        for future in futures:
            scope.note(future)
        return futures

    def _name(self) -> str:
        return str(self._options.get("name") or getattr(self._function, "__name__", "function"))

    def _executor_variables(self) -> dict[str, str]:
        """Return a variable that changes after `max_calls` calls: an executor serves only one environment."""
        most = self._options.get("max_calls")
        if not most:
            return {}
        number = next(_call_numbers.setdefault(self._name(), itertools.count()))
        return {
            "SWARM_RAY_WORKER": f"{session.scope().job().id}.{os.getpid()}.{self._name()}.{number // most}"
        }


def returned(refs: list[ObjectRef[Any]], returns: int | str) -> Any:
    """Return what ``remote()`` returns for the references of a call."""
    if returns == "streaming":
        return ObjectRefGenerator(refs[0])
    return None if returns == 0 else refs if len(refs) > 1 else refs[0]


def _can_be_passed(scope: session.Scope, future: Future[Any]) -> bool:
    """Return whether a task that needs a future can be submitted without then occupying a process in vain."""
    return future.done() or scope.job().owns(future)


def _kept(value: object) -> object:
    """Return an argument as it is now: the caller may change it before the task is submitted."""
    return value if isinstance(value, _IMMUTABLE) else put(value)


def defer(
    submit: Callable[[tuple[Any, ...], dict[str, Any]], list[Future[Any]]],
    args: tuple[Any, ...],
    kwargs: dict[str, Any],
    awaited: list[Future[Any]],
    count: int,
    request: Request | None = None,
) -> list[Deferred]:
    """Return the futures of a task or call that is submitted when some other futures are done.

    With the request of a task in a placement group, it then also waits for room in a bundle.
    """
    args, kwargs = converted(_kept, args, kwargs)
    deferred, scope = [Deferred() for _ in range(count)], session.scope()
    left, lock = {None, *awaited}, threading.Lock()
    scope.is_needed = True

    def is_wanted() -> bool:
        return not all([one.done() for one in deferred])

    def start() -> Future[Any] | None:
        try:
            submitted = submit(args, kwargs) if is_wanted() else []
        except Exception as error:
            submitted = []
            for one in deferred:
                one.fail(error)
        for one, future in zip(deferred, submitted, strict=False):
            one.bind(future)
        return submitted[0] if submitted else None

    def on_done(future: Future[Any] | None) -> None:
        with lock:
            left.discard(future)
            if left:
                return
        if request is None:
            start()
        else:
            request.enqueue(scope, is_wanted, start)

    if request is not None:
        scope.queued.add(deferred[0].submitted)
        deferred[0].submitted.add_done_callback(scope.queued.discard)
    for future in set(awaited):
        future.add_done_callback(on_done)
    on_done(None)
    return deferred
