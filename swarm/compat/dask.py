"""A scheduler for dask: ``collection.compute(scheduler=swarm.compat.dask.get)``.

Importing this module makes "tasks" dask's default shuffle method, unless one is configured. dask chooses the
method before it calls a scheduler, and its own default, "disk", needs a folder that all tasks share.
"""

from __future__ import annotations

import heapq
import operator
from collections import Counter
from collections.abc import Hashable, Iterator, Mapping
from functools import partial
from typing import Any, Final, NamedTuple, TypeAlias

import dask
import toolz
from dask._task_spec import DataNode, List, convert_legacy_graph, cull
from dask.core import flatten, reverse_dict
from dask.local import nested_get
from dask.order import order
from dask.utils import key_split

import swarm
from swarm.client.errors import original_errors
from swarm.client.jobs.open_job import OpenJob
from swarm.client.mesh import default_mesh
from swarm.client.tasks import task_of

__all__ = ["get"]

Graph: TypeAlias = dict[Hashable, Any]
Futures: TypeAlias = dict[Hashable, swarm.Future[Any]]

_BUNCH_TASKS: Final = 500
"""So many tasks are sent together, and the nodes begin while the rest is pickled."""
_SPLITS: Final = ("split-", "shuffle-split-")
"""Prefixes of the keys that pick one piece of a partition in the shuffles of data frames and bags."""
_SPLITS_MAX: Final = 1000
_OTHER_SHUFFLES: Final = {"partd-": "disk", "zpartd-": "disk", "shuffle-barrier-": "p2p"}
"""Prefixes of keys that only the other shuffle methods have."""

if not dask.config.get("dataframe.shuffle.method", None):
    dask.config.set({"dataframe.shuffle.method": "tasks"})


class _Fused(NamedTuple):
    """Nodes of a graph that run as one task, so that the values between them are never serialized.

    Attributes:
        chain: each but the first needs only the one before it.
        splits: each needs only the end of the chain, and is an output of the task in its place.
    """

    chain: Graph
    splits: Graph

    def needs(self) -> frozenset[Hashable]:
        """Return the keys whose values come from other tasks."""
        return frozenset(next(iter(self.chain.values())).dependencies)


def get(dsk: Any, keys: Any, **_other_schedulers_options: Any) -> Any:
    """Compute keys of a dask graph on the innermost open mesh, else on :func:`swarm.connect`.

    The graph runs as one job, in dask's order. The nodes free each intermediate value when the last task that
    needs it is done. The first error, or an interrupt, cancels the job.

    Args:
        dsk: a mapping from keys to tasks, or a dask expression.
        keys: one key, or nested lists of keys.

    Returns:
        The value of the key, or nested tuples of values.

    Raises:
        KeyError: a key is not in the graph.
        ValueError: a dependency is not in the graph, or the graph has a "disk" or "p2p" shuffle.
        RuntimeError: the graph has a cycle.
        SerializationError: a task cannot be pickled.
        ConnectFailed: no mesh is open, and none can be reached.
        Exception: whatever a task raises.
    """
    wanted = set(flatten([keys]))
    graph = _needed(dsk, wanted)
    tasks = _fuse(graph, wanted)
    with default_mesh() as mesh, mesh.open_job("dask", in_order=True) as job, original_errors():
        futures = _submit(job, tasks, wanted)
        return nested_get(keys, dict(zip(futures, job.gather(futures.values()), strict=True)))


def _needed(dsk: Any, wanted: set[Hashable]) -> Graph:
    """Return the part of a graph that the wanted keys need, checked; raises as :func:`get`."""
    graph: Graph = convert_legacy_graph(dict(dsk if isinstance(dsk, Mapping) else dsk.__dask_graph__()))
    for key in wanted:
        if key not in graph:
            raise KeyError(f"{key!r} is not a key in the graph")
    graph = cull(graph, wanted)
    for key, node in graph.items():
        for needed in node.dependencies:
            if needed not in graph:
                raise ValueError(f"Missing dependency {needed!r} for dependent {key!r}")
        for prefix, method in _OTHER_SHUFFLES.items():
            if _has_prefix(key, prefix):
                raise ValueError(
                    f"the shuffle method {method!r} does not work on a mesh; use 'tasks', which is the "
                    "default for collections that are built after `import swarm.compat.dask`"
                )
    return graph


def _has_prefix(key: Hashable, prefix: str | tuple[str, ...]) -> bool:
    name = key[0] if isinstance(key, tuple) and key else key
    return isinstance(name, str) and name.startswith(prefix)


def _in_order(graph: Graph, dependents: Mapping[Hashable, set[Hashable]]) -> Iterator[Hashable]:
    """Yield the keys by dask's priorities, which alone do not always put dependencies first."""
    priorities = order(graph)
    keys = sorted(graph, key=priorities.__getitem__)
    places = {key: place for place, key in enumerate(keys)}
    missing = {key: len(node.dependencies) for key, node in graph.items()}
    ready = [places[key] for key in keys if not missing[key]]
    while ready:
        key = keys[heapq.heappop(ready)]
        yield key
        for dependent in dependents[key]:
            missing[dependent] -= 1
            if not missing[dependent]:
                heapq.heappush(ready, places[dependent])


def _fuse(graph: Graph, wanted: set[Hashable]) -> list[_Fused]:
    """Return the tasks that compute a graph, in the order in which they should start."""
    dependents = reverse_dict({key: node.dependencies for key, node in graph.items()})
    tasks: list[_Fused] = []
    taken: set[Hashable] = set()
    for first in _in_order(graph, dependents):
        if first in taken:
            continue
        task, last = _Fused({first: graph[first]}, {}), first
        while last not in wanted and not isinstance(graph[last], DataNode):
            following = {key: graph[key] for key in dependents[last]}
            if any(len(node.dependencies) > 1 for node in following.values()):
                break
            if len(following) > 1:
                if len(following) <= _SPLITS_MAX and all(_has_prefix(key, _SPLITS) for key in following):
                    task.splits.update(following)
                break
            task.chain.update(following)
            (last,) = following
        taken.update(task.chain, task.splits)
        tasks.append(task)
    return tasks


def _submit(job: OpenJob, tasks: list[_Fused], wanted: set[Hashable]) -> Futures:
    """Submit the tasks and return the futures of the wanted keys.

    Every other future is dropped with the submission of its last user, which lets the mesh free its value.
    """
    uses = Counter([*wanted, *[key for task in tasks for key in task.needs()]])
    futures: Futures = {}
    for some in toolz.partition_all(_BUNCH_TASKS, tasks):
        with job.bunch():
            for task in some:
                futures.update(_submit_one(job, task, {key: futures[key] for key in task.needs()}))
                for key in task.needs():
                    uses[key] -= 1
                    if not uses[key]:
                        del futures[key]
    return futures


def _submit_one(job: OpenJob, task: _Fused, inputs: Futures) -> Futures:
    """Submit a task and return the futures of the keys that it computes."""
    last = next(reversed(task.chain))
    if isinstance(task.chain[last], DataNode):
        return {last: job.put(task.chain[last].value)}
    # A node is called with the values of its dependencies by key, so `assoc` hands each value to the next.
    steps = [step for key, node in task.chain.items() for step in (node, partial(toolz.assoc, {}, key))]
    steps = [*steps, List(*task.splits.values())] if task.splits else steps[:-1]
    options = {"name": key_split(last), "outputs": len(task.splits) or 1}
    future = job.submit(task_of(operator.call, (toolz.compose_left(*steps), inputs), {}, options))
    return {key: future[number] for number, key in enumerate(task.splits)} or {last: future}
