"""Ray Core on swarm: ``import swarm.compat.ray as ray``, or call :func:`install` and ``import ray``.

docs/guide/ray.md lists what is supported and what differs.
"""

from __future__ import annotations

import functools
import inspect
from typing import Any

import cloudpickle as cloudpickle

from swarm.compat.ray import _raylet as _raylet
from swarm.compat.ray import actor, exceptions, runtime_context, runtime_env, util
from swarm.compat.ray.actor import ActorClass, get_actor, kill, method
from swarm.compat.ray.alias import install
from swarm.compat.ray.cluster import available_resources, cluster_resources, nodes
from swarm.compat.ray.object_ref import DynamicObjectRefGenerator, ObjectRef, ObjectRefGenerator
from swarm.compat.ray.objects import cancel, get, put, wait
from swarm.compat.ray.remote_function import RemoteFunction
from swarm.compat.ray.runtime_context import get_gpu_ids, get_runtime_context
from swarm.compat.ray.session import init, is_initialized, shutdown

__version__ = "2.61.0"
"""The release of Ray whose interface this follows."""

__all__ = [
    "DynamicObjectRefGenerator",
    "ObjectRef",
    "ObjectRefGenerator",
    "actor",
    "available_resources",
    "cancel",
    "cluster_resources",
    "exceptions",
    "get",
    "get_actor",
    "get_gpu_ids",
    "get_runtime_context",
    "init",
    "install",
    "is_initialized",
    "kill",
    "method",
    "nodes",
    "put",
    "remote",
    "runtime_context",
    "runtime_env",
    "shutdown",
    "util",
    "wait",
]


def remote(*decorated: Any, **options: Any) -> Any:
    """Make a remote function or an actor class: ``@ray.remote`` or ``@ray.remote(num_cpus=2)``.

    Raises:
        ValueError, TypeError: names the faulty option.
        UnsupportedError: names the option that swarm lacks.
    """
    if not decorated:
        return functools.partial(remote, **options)
    if len(decorated) > 1 or not callable(decorated[0]):
        raise TypeError("The @ray.remote decorator must be applied to either a function or a class.")
    return (ActorClass if inspect.isclass(decorated[0]) else RemoteFunction)(decorated[0], options)


def __getattr__(name: str) -> Any:
    raise AttributeError(str(exceptions.unsupported(f"ray.{name}")))
