"""Merges the tasks of large bags, since a simulation takes time for each task."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

from sims.staging.submission import CLIENT, INPUT
from sims.workload.graph import GraphBuilder, TaskGraph


def coarsened(graph: TaskGraph, count: int) -> TaskGraph:
    """Return a graph with the same work and bytes, in which each larger bag has about `count` tasks.

    The tasks of a bag have the same cores, consumers and inputs, except for input files of their own.
    """
    files = {
        made[0]
        for task, made in enumerate(graph.outputs)
        if graph.task_names[task] == INPUT and not (graph.inputs[task] or graph.durations_s[task])
        if len(made) == 1 == len(graph.consumers[made[0]])
    }
    bags: defaultdict[object, list[int]] = defaultdict(list)
    for task, made in enumerate(graph.outputs):
        if files.isdisjoint(made):
            shared = frozenset(graph.inputs[task]) - files
            key = graph.cpus[task], shared, *[tuple(graph.consumers[item]) for item in made]
            bags[task if graph.task_names[task] in (INPUT, CLIENT) else key].append(task)
    groups = sorted([group for bag in bags.values() for group in _groups(graph, bag, count)])
    if all([len(group) == 1 for group in groups]):
        return graph
    builder, moved = GraphBuilder(graph.name, graph.family, graph.source), dict[int, tuple[int, int]]()
    for group in groups:
        first = group[0]
        inputs = [moved[item] for item in graph.inputs[first] if item not in files]
        if own := [graph.sizes_bytes[item] for task in group for item in graph.inputs[task] if item in files]:
            inputs.append((builder.add(INPUT, 0, (), [sum(own)], 0), 0))
        outputs = list(zip(*[graph.outputs[task] for task in group], strict=True))
        sizes = [sum([graph.sizes_bytes[item] for item in items]) for items in outputs]
        seconds = sum([graph.durations_s[task] for task in group])
        number = builder.add(graph.task_names[first], seconds, inputs, sizes, graph.cpus[first])
        moved.update({item: (number, at) for at, items in enumerate(outputs) for item in items})
    return builder.build()


def _groups(graph: TaskGraph, bag: list[int], count: int) -> Iterator[list[int]]:
    """Yield runs of neighbours. Long tasks stay apart, so that they can still run at once."""
    most_s = 2 * sum([graph.durations_s[task] for task in bag]) / count
    group, seconds = list[int](), 0.0
    for task in bag:
        if group and (len(group) >= len(bag) // count or seconds + graph.durations_s[task] > most_s):
            yield group
            group, seconds = [], 0.0
        group.append(task)
        seconds += graph.durations_s[task]
    yield group
