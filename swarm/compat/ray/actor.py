"""Actor classes, handles and methods."""

from __future__ import annotations

import concurrent.futures
import contextlib
import inspect
import threading
import weakref
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, Final, Generic, NoReturn, TypeVar, final

from swarm import Future
from swarm.adapter import SettableFuture, check_call
from swarm.compat.ray import session
from swarm.compat.ray.calls import Argument, converted
from swarm.compat.ray.exceptions import (
    ActorAlreadyExistsError,
    ActorUnschedulableError,
    TaskUnschedulableError,
    unsupported,
)
from swarm.compat.ray.hosts import METHOD_OPTIONS_NAME, SPECIAL_METHODS, AsyncHost, Host
from swarm.compat.ray.object_ref import ObjectRef
from swarm.compat.ray.options import ACTOR_OPTIONS, METHOD_OPTIONS, RETRIES_MAX, checked, returns_of
from swarm.compat.ray.remote_function import defer, returned
from swarm.compat.ray.scheduling import Request
from swarm.errors import NameTaken, NoCapacity, SerializationError, SwarmError, UnknownActor

if TYPE_CHECKING:
    import swarm
    from swarm import processes

T = TypeVar("T")
F = TypeVar("F", bound=Callable[..., Any])

Methods = dict[str, list[Any]]
"""By name: `num_returns`, `max_task_retries`, and whether a call that waits for its arguments holds up later
ones. It is kept with the actor in the mesh, for `get_actor`."""

_NOT_REMOTE: Final = ("_ray_", "__copy__", "__deepcopy__", "__getnewargs", "__setstate__", "__array")
"""Beginnings of a handle's own attributes, and of those that copy, pickle and NumPy look for."""
_ENDING: Final = "ray actor end"
SHUTDOWN_S: Final = 30.0
"""How long an actor without handles has to end by itself."""


def method(function: Callable[..., Any] | None = None, /, **options: Any) -> Any:
    """Set `num_returns`, `max_task_retries` or `retry_exceptions` for a method of an actor class."""
    given = checked(options, METHOD_OPTIONS, "actor methods")

    def mark(function: F) -> F:
        setattr(function, METHOD_OPTIONS_NAME, given)
        return function

    return mark if function is None else mark(function)


@final
class ActorClass(Generic[T]):
    """What `remote` makes of a class."""

    def __init__(self, kind: type[T], options: Mapping[str, Any] | None = None, *_namespace: object) -> None:
        if isinstance(kind, str):  # Python calls the type of a base class to make a subclass
            raise TypeError(
                f"Attempted to define subclass {kind!r} of an actor class. Inherit from an undecorated class."
            )
        self.__ray_actor_class__ = kind
        self.__name__, self.__doc__ = kind.__name__, kind.__doc__
        self._options = checked(options or {}, ACTOR_OPTIONS, "actors")

    def __call__(self, *_args: object, **_kwargs: object) -> NoReturn:
        raise TypeError(
            f"Actors cannot be instantiated directly. "
            f"Instead of '{self.__name__}()', use '{self.__name__}.remote()'."
        )

    def __getattr__(self, name: str) -> Any:
        if name.startswith("__"):
            raise AttributeError(name)
        # Methods find constants and static methods by the name of their class.
        return getattr(self.__ray_actor_class__, name)

    def options(self, **options: Any) -> ActorClass[T]:
        """Return the same class with some options changed."""
        return ActorClass(self.__ray_actor_class__, {**self._options, **options})

    def bind(self, *_args: object, **_kwargs: object) -> NoReturn:
        """Raise UnsupportedError."""
        raise unsupported("bind() and Ray's DAG API", "pass references as arguments")

    def remote(self, /, *args: Any, **kwargs: Any) -> ActorHandle[T]:
        """Start an actor and return its handle. This waits only for a placement group that is not ready.

        Raises:
            ActorAlreadyExistsError: its name is taken.
            ActorUnschedulableError: no node could ever run it.
            TypeError: the arguments do not fit the constructor, or cannot be pickled.
        """
        from swarm.processes import pid_of  # executors do without the client if they can

        kind, own, scope = self.__ray_actor_class__, self._options, session.scope()
        check_call(kind.__init__, (None, *args), kwargs)
        if own.get("name") == "":
            raise ValueError("Actor name cannot be an empty string.")
        if own.get("get_if_exists") and "name" not in own:
            raise ValueError("The actor name must be specified to use `get_if_exists`.")
        if "name" in own:
            _Lease.wait_for_ends()  # the name may be of an actor whose last handle has just gone
        request, retries = Request(scope, own, 0), own.get("max_task_retries", 0)
        methods, is_async = _methods_of(kind, own)
        # Classes among the arguments are loaded before the others, and `kind` may import ray by then.
        members = {"__module__": "__main__", "_installer": request.context.installer}
        host = type(kind.__name__, (AsyncHost if is_async else Host,), members)
        namespace = own.get("namespace", scope.context.namespace)
        context = request.context._replace(actor=(own.get("name"), methods))
        claim, actor = request.claim, None
        try:
            if claim is not None:
                request.answer = claim.ask("choose", claim.demand, claim.bundles)
            chosen = request.options() | _lifetime(scope, own)
            chosen["meta"] = {"ray": methods, "ray_group": request.group and request.group.id.hex()}
            args, kwargs = converted(_later, args, kwargs)
            starter = session.mesh().options(**chosen, namespace=namespace)
            actor = starter.actor(host, context, retries, kind, *args, **kwargs)
        except NameTaken as error:
            raise ActorAlreadyExistsError(
                f"The name {own['name']} (namespace={namespace}) is already taken."
            ) from error
        except (NoCapacity, TaskUnschedulableError) as error:
            raise ActorUnschedulableError(str(error)) from None
        except SerializationError as error:
            raise TypeError(f"Could not serialize the actor {kind.__name__}: {error}") from error
        finally:
            if claim is not None:
                claim.settle(None if actor is None else {"job": str(pid_of(actor))})
        is_counted = not own.get("get_if_exists") and own.get("lifetime") != "detached"
        return ActorHandle(actor, methods, kind, _Lease(session.mesh(), actor) if is_counted else None)


def _methods_of(kind: type, own: Mapping[str, Any]) -> tuple[Methods, bool]:
    """Return what callers need to know of the methods of a class, and whether one is async."""
    members = dict(inspect.getmembers(kind, lambda one: inspect.isfunction(one) or inspect.ismethod(one)))
    is_async = any(
        [inspect.iscoroutinefunction(one) or inspect.isasyncgenfunction(one) for one in members.values()]
    )
    is_ordered = not (
        is_async or own.get("max_concurrency", 1) > 1 or own.get("allow_out_of_order_execution")
    )
    retries = own.get("max_task_retries", 0)
    methods: Methods = {name: [1, retries, is_ordered] for name in SPECIAL_METHODS}
    for name, member in members.items():
        options = getattr(member, METHOD_OPTIONS_NAME, {})
        methods[name] = [returns_of(member, options), options.get("max_task_retries", retries), is_ordered]
    return methods, is_async


def _lifetime(scope: session.Scope, own: Mapping[str, Any]) -> dict[str, Any]:
    """Return swarm's options for an actor's name, restarts, concurrency and end."""
    chosen = {key: own[key] for key in ("name", "get_if_exists", "max_concurrency") if key in own}
    chosen["max_restarts"] = min(own.get("max_restarts", 0), RETRIES_MAX)
    return chosen | ({"detached": True} if own.get("lifetime") == "detached" else {"owner": scope.owner()})


def _later(value: object) -> object:
    return Argument(value) if isinstance(value, ObjectRef) else value


@final
class _Lease:
    """Ends an actor once its first handle and its open calls are gone, unless the handle was pickled."""

    def __init__(self, mesh: swarm.Mesh, actor: processes.ActorHandle) -> None:
        # The garbage collector may run in a thread that holds the locks which calls need.
        thread = threading.Thread(target=_retire, args=(mesh, actor), name=_ENDING, daemon=True)
        self.ending: Final = weakref.finalize(self, thread.start)
        self.ending.atexit = False

    @staticmethod
    def wait_for_ends() -> None:
        """Wait until the actors whose leases are over have ended."""
        for thread in threading.enumerate():
            if thread.name == _ENDING and thread.is_alive():
                thread.join()

    def hold(self, _call: object) -> None:
        """Do nothing; as the waker of a call this keeps the lease alive."""


def _retire(mesh: swarm.Mesh, actor: processes.ActorHandle) -> None:
    from swarm.processes import call_actor  # executors do without the client if they can

    with contextlib.suppress(SwarmError, TimeoutError):  # the mesh is closed, or the actor dead
        if mesh.process(actor).info()["state"] == "running":
            concurrent.futures.wait(
                [call_actor(actor, "call", ("__ray_terminate__", None), retries=0)], SHUTDOWN_S
            )
        mesh.kill(actor)


@final
class ActorID(str):
    """The id of an actor: its pid, which `swarm actors` shows."""

    __slots__ = ()

    def hex(self) -> str:
        """Return it as plain text."""
        return str(self)


@final
class ActorHandle(Generic[T]):
    """Calls the methods of an actor: ``handle.method.remote(...)``. It can be pickled."""

    def __init__(
        self,
        actor: processes.ActorHandle,
        methods: Methods,
        kind: type | None = None,
        lease: _Lease | None = None,
    ) -> None:
        self._ray_actor, self._ray_methods, self._ray_kind, self._ray_lease = actor, methods, kind, lease

    @property
    def _actor_id(self) -> ActorID:
        from swarm.processes import pid_of

        return ActorID(pid_of(self._ray_actor))

    def __getattr__(self, name: str) -> ActorMethod:
        if name.startswith(_NOT_REMOTE) or name not in self._ray_methods:
            raise AttributeError(f"'ActorHandle' object has no attribute {name!r}")
        return ActorMethod(self, name, {})

    def __reduce__(self) -> Any:
        if self._ray_lease is not None:
            self._ray_lease.ending.detach()
        return ActorHandle, (self._ray_actor, self._ray_methods)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, ActorHandle) and other._ray_actor == self._ray_actor

    def __hash__(self) -> int:
        return hash(self._ray_actor)

    def __repr__(self) -> str:
        return f"Actor({repr(self._ray_actor).split()[1]}, {self._actor_id})"


ActorProxy = ActorHandle
"""What Ray's type hints call a handle."""


@final
class ActorMethod:
    """One method of one actor."""

    def __init__(self, handle: ActorHandle[Any], name: str, options: dict[str, Any]) -> None:
        self._handle, self._name, self._options = handle, name, options

    def __call__(self, *_args: object, **_kwargs: object) -> NoReturn:
        name = f"object.{self._name}"
        raise TypeError(
            f"Actor methods cannot be called directly. Instead of running '{name}()', try '{name}.remote()'."
        )

    def options(self, **options: Any) -> ActorMethod:
        """Return the same method with some options changed."""
        return ActorMethod(
            self._handle, self._name, self._options | checked(options, METHOD_OPTIONS, "actor methods")
        )

    def bind(self, *_args: object, **_kwargs: object) -> NoReturn:
        """Raise UnsupportedError."""
        raise unsupported("bind() and Ray's DAG API", "pass references as arguments")

    def remote(self, /, *args: Any, **kwargs: Any) -> Any:
        """Call the method without waiting for it, and return as `RemoteFunction.remote` does."""
        returns, _, is_ordered = self._handle._ray_methods[self._name]
        returns = {"num_returns": returns, **self._options}["num_returns"]
        function = inspect.getattr_static(self._handle._ray_kind, self._name, None)
        if inspect.isfunction(function):
            check_call(function, (None, *args), kwargs)
        refs = [] if is_ordered else [one for one in (*args, *kwargs.values()) if isinstance(one, ObjectRef)]
        awaited = [ref.source() for ref in refs if not ref.source().done()]
        (future,) = defer(self._call, args, kwargs, awaited, 1) if awaited else self._call(args, kwargs)
        futures = _split(future, returns) if isinstance(returns, int) and returns > 1 else [future]
        return returned([ObjectRef(one, is_call=True) for one in futures], returns)

    def _call(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> list[Future[Any]]:
        from swarm.processes import call_actor

        handle, name = self._handle, self._name
        retries = self._options.get("max_task_retries", handle._ray_methods[name][1])
        args, named = converted(_awaited, args, kwargs)
        passed = (name, self._options or None, *args)
        try:
            future = call_actor(handle._ray_actor, "call", passed, named, retries, name)
        except SerializationError as error:
            raise TypeError(f"Could not serialize the call of {name}: {error}") from error
        if handle._ray_lease is not None:
            future.add_waker(handle._ray_lease.hold)
        return [future]


def _awaited(value: object) -> object:
    """Return an argument of a call; swarm waits for a future, and replaces it by its result."""
    return value.source() if isinstance(value, ObjectRef) else value


def _split(future: Future[Any], count: int) -> list[Future[Any]]:
    """Return a future for each value in the result of a call."""
    parts = [SettableFuture[Any]() for _ in range(count)]

    def settle(_done: object) -> None:
        for index, part in enumerate(parts):
            try:
                part.set_result(future.result()[index])
            except Exception as error:
                part.set_exception(error)

    future.add_done_callback(settle)
    return list(parts)


def get_actor(name: str, namespace: str | None = None) -> ActorHandle[Any]:
    """Return a handle of the living actor with a name, by default in this program's namespace.

    Raises:
        ValueError: there is none.
    """
    if not name:
        raise ValueError("Please supply a non-empty value to get_actor")
    mesh, namespace = session.mesh(), namespace or session.scope().context.namespace
    with contextlib.suppress(UnknownActor):
        actor = mesh.get_actor(name, namespace)
        methods = mesh.process(actor).info()["meta"].get("ray")
        if methods is not None:
            return ActorHandle(actor, methods)
    raise ValueError(
        f"Failed to look up actor with name {name!r} in namespace {namespace!r}. "
        "It was not created, has died, or is in another namespace."
    )


def list_named_actors(all_namespaces: bool = False) -> list[Any]:
    """Return the names of the actors in this namespace; of all, dictionaries with name and namespace."""
    rows = [row for row in session.living_processes() if row["name"] and "ray" in row["meta"]]
    if all_namespaces:
        return [{"name": row["name"], "namespace": row["namespace"]} for row in rows]
    return [row["name"] for row in rows if row["namespace"] == session.scope().context.namespace]


def kill(actor: ActorHandle[Any], *, no_restart: bool = True) -> None:
    """Kill an actor; its open calls raise `ActorDiedError`. Without `no_restart` it may start again."""
    if not isinstance(actor, ActorHandle):
        raise ValueError(
            f"ray.kill() only supported for actors. For tasks, try ray.cancel(). Got: {type(actor)}."
        )
    with contextlib.suppress(UnknownActor):
        session.mesh().kill(actor._ray_actor, restart=not no_restart)


def exit_actor() -> NoReturn:
    """End the actor in whose method this runs, without a restart."""
    if not session.is_initialized() or session.scope().kind != "actor":
        raise TypeError("exit_actor API is called on a non-actor worker.")
    raise SystemExit(0)
