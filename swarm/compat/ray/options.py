"""The options of tasks and actors: checked as Ray checks them, and turned into those of swarm."""

from __future__ import annotations

import inspect
from collections.abc import Mapping
from typing import Any, Final

from swarm.compat.ray.exceptions import unsupported
from swarm.compat.ray.runtime_env import environment_of

RETRIES_MAX: Final = 1000
"""The most that swarm takes for `crash_retries` and `max_restarts`; it stands for Ray's -1."""
_COMMON: Final = frozenset(
    [
        *("num_cpus", "num_gpus", "memory", "resources", "accelerator_type", "label_selector", "name"),
        *("runtime_env", "scheduling_strategy", "placement_group", "placement_group_bundle_index"),
        *("placement_group_capture_child_tasks", "object_store_memory", "enable_task_events", "_labels"),
    ]
)
TASK_OPTIONS: Final = _COMMON | {"num_returns", "max_retries", "retry_exceptions", "max_calls"}
ACTOR_OPTIONS: Final = _COMMON | {
    *("max_restarts", "max_task_retries", "max_concurrency", "lifetime", "namespace", "get_if_exists"),
    "allow_out_of_order_execution",
}
METHOD_OPTIONS: Final = frozenset(
    ["num_returns", "max_task_retries", "retry_exceptions", "name", "enable_task_events"]
)
_UNSUPPORTED: Final = (
    *("concurrency_group", "concurrency_groups", "max_pending_calls"),
    *(
        "fallback_strategy",
        "tensor_transport",
        "enable_tensor_transport",
        "_generator_backpressure_num_objects",
    ),
)
_LEAST: Final = {
    "max_retries": -1,
    "max_restarts": -1,
    "max_task_retries": -1,
    "max_calls": 0,
    "max_concurrency": 1,
}
NODE_PREFIX: Final = "node:"
"""Ray gives each node a resource that is named like this, followed by its address."""


def checked(options: Mapping[str, Any], known: frozenset[str], what: str) -> dict[str, Any]:
    """Return options without those that are None.

    Raises:
        UnsupportedError: Ray has the option and swarm has not.
        ValueError, TypeError: Ray would not take it either.
    """
    given = {key: value for key, value in options.items() if value is not None}
    for key, value in given.items():
        if key in _UNSUPPORTED:
            raise unsupported(f"the option {key}")
        if key not in known:
            raise ValueError(f"Invalid option keyword: {key!r} for {what}. Valid ones are {sorted(known)}.")
        if key in _LEAST and not isinstance(value, int):
            raise TypeError(f"The keyword {key!r} only accepts an int, not {value!r}.")
        if key in _LEAST and value < _LEAST[key]:
            raise ValueError(f"The keyword {key!r} only accepts values from {_LEAST[key]} up, not {value!r}.")
    returns = given.get("num_returns", 1)
    if returns not in ("streaming", "dynamic") and (not isinstance(returns, int) or returns < 0):
        raise ValueError(f"num_returns must be 0 or more, 'streaming' or 'dynamic', not {returns!r}.")
    retried = given.get("retry_exceptions", False)
    if not isinstance(retried, bool) and not (
        isinstance(retried, (list, tuple)) and all(map(_is_error, retried))
    ):
        raise TypeError(f"retry_exceptions must be a boolean or a list of exceptions, not {retried!r}.")
    if given.get("lifetime", "detached") not in ("detached", "non_detached"):
        raise ValueError(f"lifetime must be 'detached', 'non_detached' or None, not {given['lifetime']!r}.")
    demand_of(given, 0)
    environment_of(given.get("runtime_env"))
    return given


def demand_of(options: Mapping[str, Any], cpus: float) -> dict[str, float]:
    """Return what options ask for, by Ray's names of resources; `cpus` is the default for ``num_cpus``."""
    custom = options.get("resources", {})
    if not isinstance(custom, Mapping):
        raise TypeError(f"resources must be a dict, not {custom!r}.")
    if "CPU" in custom or "GPU" in custom:
        raise ValueError(
            "Use the 'num_cpus' and 'num_gpus' keyword instead of 'CPU' and 'GPU' in 'resources'."
        )
    named = {"CPU": options.get("num_cpus", cpus), "GPU": options.get("num_gpus", 0)}
    demand = {**named, "memory": options.get("memory", 0), **custom}
    for name, amount in demand.items():
        if isinstance(amount, bool) or not isinstance(amount, (int, float)):
            raise TypeError(f"The quantity of resource {name} must be a number, not {amount!r}.")
        if amount < 0:
            raise ValueError(f"The quantity of resource {name} cannot be negative, and is {amount!r}.")
        if name == "GPU" and amount > 1 and amount % 1:
            raise ValueError(f"A quantity of GPUs above 1 must be a whole number, not {amount!r}.")
    return {name: float(amount) for name, amount in demand.items() if amount}


def reservation_of(demand: Mapping[str, float]) -> dict[str, Any]:
    """Return swarm's options for a demand."""
    units = {
        "gpu" if name == "GPU" else name: amount
        for name, amount in demand.items()
        if name not in ("CPU", "memory") and not name.startswith(NODE_PREFIX)
    }
    return {"cpus": demand.get("CPU", 0.0), "memory": int(demand.get("memory", 0)), "resources": units or ()}


def returns_of(function: object, options: dict[str, Any]) -> int | str:
    """Return the `num_returns` of a function or method."""
    is_generator = inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function)
    returns: int | str = options.get("num_returns", "streaming" if is_generator else 1)
    return returns


def retried_errors(options: Mapping[str, Any]) -> tuple[type[BaseException], ...]:
    """Return the classes of the exceptions after which a call is made again."""
    retried = options.get("retry_exceptions", False)
    return (Exception,) if retried is True else tuple(retried or ())


def _is_error(kind: object) -> bool:
    return isinstance(kind, type) and issubclass(kind, BaseException)
