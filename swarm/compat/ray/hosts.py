"""The actors of swarm that hold the instances of a Ray program's classes."""

from __future__ import annotations

import inspect
import os
from collections.abc import Callable
from typing import Any, Final, NoReturn

from swarm import this_task
from swarm.compat.ray import cluster, session
from swarm.compat.ray.calls import Manner, call, resolved, shaped, stream
from swarm.compat.ray.options import retried_errors, returns_of

METHOD_OPTIONS_NAME: Final = "__ray_method_options__"
"""The attribute in which `method` keeps its options."""


class Host:
    """Holds one instance, and runs its methods as Ray's options say.

    The class is an argument behind the context, so that `install` holds by the time it is unpickled.
    """

    def __init__(
        self, context: session.Context, retries: int, kind: type, /, *args: Any, **kwargs: Any
    ) -> None:
        session.enter(context, "actor")
        if context.resources and len(context.group or ()) > 2:  # 0.2.0 makes no claims
            _wait_for_room(context)
        self._retries = retries
        args, kwargs = resolved(args, kwargs)
        self._instance = kind(*args, **kwargs)

    def call(self, name: str, options: dict[str, Any] | None, /, *args: Any, **kwargs: Any) -> Any:
        """Call a method, with the options of this one call."""
        method = getattr(self if name in SPECIAL_METHODS else self._instance, name)
        args, kwargs = resolved(args, kwargs)
        options = {**getattr(method, METHOD_OPTIONS_NAME, {}), **(options or {})}
        if not options:
            return method(*args, **kwargs)
        retries = options.get("max_task_retries", self._retries)
        manner = Manner(returns_of(method, options), retried_errors(options), retries)
        if inspect.isasyncgenfunction(method):
            return method(*args, **kwargs)
        if inspect.iscoroutinefunction(method):
            return _call_async(manner, method, args, kwargs)
        return (stream if manner.returns == "streaming" else call)(manner, method, args, kwargs)

    def __ray_ready__(self) -> bool:
        return True

    def __ray_call__(self, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        return function(self._instance, *args, **kwargs)

    def __ray_terminate__(self) -> NoReturn:
        try:
            getattr(self._instance, "__ray_shutdown__", int)()
            self._instance = None  # its __del__ runs
        finally:
            raise SystemExit(0)


class AsyncHost(Host):
    """Holds an instance with async methods."""

    async def run_in_asyncio(self) -> None:
        """Do nothing; an actor that has such a method is served by an event loop."""


SPECIAL_METHODS: Final = ("__ray_ready__", "__ray_call__", "__ray_terminate__")


def _wait_for_room(context: session.Context) -> None:
    """Wait until this actor has its part of a bundle on its node."""
    assert context.group is not None, "it runs in a group"
    claim = context.group[0].claim_of(context)
    answer = claim.ask("acquire", claim.demand, claim.bundles, cluster.own_node_id())
    os.environ.update(answer.result()[1])
    claim.tell("bind", {"job": this_task().job})


async def _call_async(
    manner: Manner, method: Callable[..., Any], args: tuple[Any, ...], kwargs: dict[str, Any]
) -> Any:
    for own_args, own_kwargs, retried in manner.tries(args, kwargs):
        try:
            return shaped(manner, await method(*own_args, **own_kwargs), retried)
        except retried:
            continue
    raise AssertionError("the last try is not retried")
