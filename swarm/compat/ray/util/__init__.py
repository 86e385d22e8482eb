"""`ray.util`: actor pools, queues, placement groups and scheduling strategies."""

from __future__ import annotations

import copyreg
from collections.abc import Callable, Iterable, Iterator
from typing import Any

import swarm
from swarm.compat.ray import cluster
from swarm.compat.ray.actor import list_named_actors
from swarm.compat.ray.exceptions import unsupported
from swarm.compat.ray.object_ref import ObjectRef
from swarm.compat.ray.util import queue, scheduling_strategies
from swarm.compat.ray.util.actor_pool import ActorPool
from swarm.compat.ray.util.placement_group import (
    get_current_placement_group,
    get_placement_group,
    placement_group,
    placement_group_table,
    remove_placement_group,
)
from swarm.reservations import host_of

__all__ = [
    "ActorPool",
    "as_completed",
    "deregister_serializer",
    "get_current_placement_group",
    "get_node_ip_address",
    "get_placement_group",
    "list_named_actors",
    "placement_group",
    "placement_group_table",
    "queue",
    "register_serializer",
    "remove_placement_group",
    "scheduling_strategies",
]


def as_completed(
    refs: Iterable[ObjectRef[Any]], *, yield_obj_refs: bool = False, **_tuning: Any
) -> Iterator[Any]:
    """Yield the values of references, or with `yield_obj_refs` the references, as they become ready."""
    by_future = {ref.source(): ref for ref in refs}
    for future in swarm.as_completed(list(by_future)):
        ref = by_future.pop(future)
        yield ref if yield_obj_refs else ref.value()


def register_serializer(
    cls: type, *, serializer: Callable[[Any], Any], deserializer: Callable[[Any], Any]
) -> None:
    """Pickle the instances of a class through two functions, in this process only."""
    copyreg.pickle(cls, lambda instance: (deserializer, (serializer(instance),)))


def deregister_serializer(cls: type) -> None:
    """Undo :func:`register_serializer`."""
    copyreg.dispatch_table.pop(cls, None)


def get_node_ip_address() -> str:
    """Return the IP address of this node; in the driver, of the node that it is connected to."""
    return host_of(cluster.own_node())


def __getattr__(name: str) -> Any:
    raise AttributeError(str(unsupported(f"ray.util.{name}")))
