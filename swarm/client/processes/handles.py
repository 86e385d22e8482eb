"""The handle of an actor: its methods, as functions that return futures."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, NamedTuple

from swarm.client.jobs.futures import Future
from swarm.client.processes.calls import CALL, ActorCalls
from swarm.client.processes.mailbox import Mailbox, current_mailbox
from swarm.client.processes.pids import Pid, pid_bytes
from swarm.client.processes.values import dump_arguments
from swarm.serialization.serialize import function_name


class Interface(NamedTuple):
    """What callers know of an actor.

    Attributes:
        label: the name of its class.
        methods: their names.
        call_retries, concurrency: its options.
    """

    label: str
    methods: Sequence[str]
    call_retries: int
    concurrency: int


def methods_of(kind: type) -> list[str]:
    """Return the names of the methods of a class that a handle offers: all but Python's special ones."""
    names = [name for name in dir(kind) if not name.startswith("__")]
    found = [(name, inspect.getattr_static(kind, name, None)) for name in names]
    return [
        name for name, one in found if callable(one) or isinstance(one, classmethod | functools.partialmethod)
    ]


class ActorHandle:
    """Calls the methods of an actor: ``handle.method(*args)`` returns a future at once.

    A handle can be pickled, so it may be an argument, a result or a message. Handles of one actor are equal.
    It has no public attributes of its own; see :func:`pid_of` and :func:`call_actor`.
    """

    def __init__(self, pid: Pid, interface: Sequence[Any], mailbox: Mailbox | None = None) -> None:
        self._swarm_pid: Final = pid
        self._swarm_interface: Final = Interface(*interface)
        self._swarm_mailbox = mailbox
        self._swarm_calls: ActorCalls | None = None

    def __getattr__(self, name: str) -> Callable[..., Future[Any]]:
        if name.startswith(("__", "_swarm_")):
            raise AttributeError(name)
        label, methods, _, _ = self._swarm_interface
        if name not in methods:
            known = ", ".join([method for method in methods if not method.startswith("_")]) or "none"
            raise AttributeError(f"actor {label} has no method {name!r}; it has {known}")
        return functools.partial(_call_method, self, name)

    def __dir__(self) -> list[str]:
        return list(self._swarm_interface.methods)

    def __reduce__(self) -> tuple[Any, ...]:
        return ActorHandle, (self._swarm_pid, tuple(self._swarm_interface))

    def __eq__(self, other: object) -> bool:
        return isinstance(other, ActorHandle) and other._swarm_pid == self._swarm_pid

    def __hash__(self) -> int:
        return hash(self._swarm_pid)

    def __repr__(self) -> str:
        return f"<actor {self._swarm_interface.label} {self._swarm_pid}>"


def call_actor(
    handle: ActorHandle,
    method: str | Callable[..., Any],
    args: Sequence[Any] = (),
    kwargs: Mapping[str, Any] | None = None,
    retries: int | None = None,
    name: str = "",
) -> Future[Any]:
    """Call a method of an actor and return the future of its result; never waits.

    Args:
        handle: of the actor.
        method: its name, or a function that gets the instance as its first argument.
        args, kwargs: its arguments. Futures anywhere inside them are replaced by their results.
        retries: in place of the actor's `call_retries`.
        name: what messages call the method.

    Raises:
        SerializationError: an argument cannot travel; nothing was sent.
        ConnectFailed: the handle came from elsewhere, and no mesh can be reached here.
    """
    label, _, call_retries, concurrency = handle._swarm_interface
    calls = handle._swarm_calls
    if calls is None or (calls.post.error is not None and handle._swarm_mailbox is None):
        caller = (handle._swarm_mailbox or current_mailbox()).caller
        calls = handle._swarm_calls = caller.calls_to(handle._swarm_pid.bytes, label, concurrency)
    name = f"{label}.{name or (method if isinstance(method, str) else function_name(method))}"
    payload, inputs = dump_arguments(method, tuple(args), dict(kwargs or {}))
    return calls.start(name, CALL, payload, inputs, call_retries if retries is None else retries)


def pid_of(handle: ActorHandle) -> Pid:
    """Return the pid of an actor; it stays the same across restarts."""
    return Pid(pid_bytes(handle))


def _call_method(handle: ActorHandle, name: str, /, *args: Any, **kwargs: Any) -> Future[Any]:
    return call_actor(handle, name, args, kwargs)
