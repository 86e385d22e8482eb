"""The decorator that marks functions as running in the mesh."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, Generic, ParamSpec, TypeVar, final, overload

from swarm.client.specs.signatures import check_signature
from swarm.client.specs.tasks import Preset, split_options
from swarm.client.tasks import Task, task_of

if TYPE_CHECKING:
    from swarm.client.jobs.futures import Future

P = ParamSpec("P")
R = TypeVar("R")


@final
class RemoteFunction(Preset, Generic[P, R]):
    """What :func:`remote` makes of a function: calling it builds a task, `submit` sends one.

    Attributes:
        function: the function itself.
        chosen: its options.
    """

    def __init__(self, function: Callable[P, R], options: Mapping[str, Any]) -> None:
        functools.update_wrapper(self, function)
        self.function: Callable[P, R] = function
        self.chosen = dict(options)
        self._signature: inspect.Signature | None = None
        split_options(options)

    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> Task:
        """Return a task that is not submitted yet; every keyword goes to the function.

        Raises:
            TypeError: an argument is missing or too many; the message names it.
        """
        self._check(args, kwargs)
        return task_of(self.function, args, kwargs, self.chosen)

    def submit(self, *args: P.args, **kwargs: P.kwargs) -> Future[R]:
        """Submit a call to the mesh that is open (``with swarm.connect()``) and return its future.

        Raises:
            LocalProtocolError: no mesh is open.
            TypeError: an argument is missing or too many; the message names it.
        """
        self._check(args, kwargs)
        from swarm.client.mesh import current_mesh

        return current_mesh().submit_task(task_of(self.function, args, kwargs, self.chosen))

    def map(self, *iterables: Any) -> list[Future[R]]:
        """Submit one call for each item, to the mesh that is open."""
        from swarm.client.mesh import current_mesh

        return current_mesh().options(**self.chosen).map(self.function, *iterables)

    def options(self, **options: Any) -> RemoteFunction[P, R]:
        """Return the same function with some options changed."""
        return RemoteFunction(self.function, {**self.chosen, **options})

    def _check(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> None:
        """Find out here, not on a node, that a call does not fit its function."""
        if self._signature is None:
            try:  # what a decorator returned takes what it takes, whatever is inside
                self._signature = inspect.signature(self.function, follow_wrapped=False)
            except (ValueError, TypeError):  # some functions of C do not tell theirs
                return
        check_signature(self.function, self._signature, args, kwargs)

    def __reduce__(self) -> Any:
        return (RemoteFunction, (self.function, self.chosen))


@overload
def remote(function: Callable[P, R], /) -> RemoteFunction[P, R]: ...


@overload
def remote(**options: Any) -> Callable[[Callable[P, R]], RemoteFunction[P, R]]: ...


def remote(function: Callable[..., Any] | None = None, /, **options: Any) -> Any:
    """Mark a function as one that runs in the mesh: ``@swarm.remote`` or ``@swarm.remote(cpus=2)``.

    ``f(...)`` then builds a task lazily, ``f.submit(...)`` and ``f.map(...)`` send it, and ``f.function``
    is the function itself.

    Raises:
        ConfigError: names the faulty option.
    """
    if function is not None:
        return RemoteFunction(function, options)
    split_options(options)
    return functools.partial(RemoteFunction, options=options)
