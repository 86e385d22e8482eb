"""From a dask graph to the tasks of a job."""

from __future__ import annotations

import heapq
from collections import Counter
from collections.abc import Callable, Hashable, Iterator, Mapping
from functools import partial
from typing import Any, Final, NamedTuple, TypeAlias

import toolz
from dask._task_spec import Alias, DataNode, List
from dask.order import order
from dask.utils import key_split

import swarm
from swarm.adapter import OpenJob, task_of
from swarm.compat.dask.graphs import Graph, dependents_in, has_prefix
from swarm.compat.dask.locality import handles_of
from swarm.compat.dask.partitions import SUBMITTING, Partition
from swarm.compat.dask.runner import make_runner
from swarm.compat.dask.shared_state import SharedState

Futures: TypeAlias = dict[Hashable, swarm.Future[Any]]

_BUNCH_TASKS: Final = 500
"""So many tasks are sent together, and the nodes begin while the rest is pickled."""
_SPLITS: Final = ("split-", "shuffle-split-")
"""Prefixes of the keys that pick one piece of a partition in the shuffles of data frames and bags."""
_SPLITS_MAX: Final = 1000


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
    dependents = dependents_in(graph)
    tasks: list[_Fused] = []
    taken: set[Hashable] = set()
    for first in _in_order(graph, dependents):
        if first in taken:
            continue
        task, last = _Fused({first: graph[first]}, {}), first
        while last not in wanted and not _is_value(graph[last]):
            following = {key: graph[key] for key in dependents[last]}
            if any(len(node.dependencies) > 1 for node in following.values()):
                break
            if len(following) > 1:
                if len(following) <= _SPLITS_MAX and all(has_prefix(key, _SPLITS) for key in following):
                    task.splits.update(following)
                break
            task.chain.update(following)
            (last,) = following
        taken.update(task.chain, task.splits)
        tasks.append(task)
    return tasks


def _is_value(node: Any) -> bool:
    return isinstance(node, DataNode) or isinstance(getattr(node, "func", None), Partition)


def submit_graph(
    job: OpenJob, graph: Graph, wanted: set[Hashable], numbers: list[int], state: SharedState | None = None
) -> Futures:
    """Submit a graph, add the numbers of its tasks to `numbers`, and return the futures of the wanted keys.

    Every other future is dropped with the submission of its last user, which lets the mesh free its value.
    """
    tasks, runner = _fuse(graph, wanted), make_runner()
    uses = Counter([*wanted, *[key for task in tasks for key in task.needs()]])
    futures: Futures = {}
    token = SUBMITTING.set(job)
    try:
        for some in toolz.partition_all(_BUNCH_TASKS, tasks):
            with job.bunch():
                for task in some:
                    inputs = {key: futures[key] for key in task.needs()}
                    futures.update(
                        _known(job, task, inputs) or _submit(job, runner, task, inputs, numbers, state)
                    )
                    for key in inputs:
                        uses[key] -= 1
                        if not uses[key]:
                            del futures[key]
    finally:
        SUBMITTING.reset(token)
    return futures


def _known(job: OpenJob, task: _Fused, inputs: Futures) -> Futures:
    """Return the future of a task that has nothing to compute, else nothing."""
    last, node = next(reversed(task.chain.items()))
    if not task.splits and all(isinstance(one, Alias) for one in task.chain.values()):
        return {last: next(iter(inputs.values()))}
    if isinstance(node, DataNode):
        return {last: job.put(node.value)}
    return {last: node.func.future} if _is_value(node) and job.owns(node.func.future) else {}


def _submit(
    job: OpenJob,
    runner: Callable[..., Any],
    task: _Fused,
    inputs: Futures,
    numbers: list[int],
    state: SharedState | None,
) -> Futures:
    """Submit a task and return the futures of the keys that it computes."""
    last = next(reversed(task.chain))
    # A node is called with the values of its dependencies by key, so `assoc` hands each value to the next.
    steps = [step for key, node in task.chain.items() for step in (node, partial(toolz.assoc, {}, key))]
    steps = [*steps, List(*task.splits.values())] if task.splits else steps[:-1]
    options = {"name": key_split(last), "outputs": len(task.splits) or 1}
    handles = [] if inputs else handles_of(steps[0])
    given = {"swarm-files": handles} if handles else inputs  # no node asks for them; they place the task
    call = toolz.compose_left(*steps)
    if watch := state and state.watch(task.chain):
        call = partial(watch.run_on_node, call)
    future = job.submit(task_of(runner, (call, given), {}, options))
    numbers.append(future.task)
    return {key: future[number] for number, key in enumerate(task.splits)} or {last: future}
