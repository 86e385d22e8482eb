"""Tasks among the arguments of tasks."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Mapping
from typing import Final

from swarm.client.jobs.future_source import FutureSource
from swarm.client.specs.groups import Group
from swarm.client.specs.pickling.shared_arguments import NOT_SHARED, SharedArguments
from swarm.client.specs.tasks import Call, OutputOf, Program, ResultOf
from swarm.serialization.serialize import FileOf

_LOOKED_INTO: Final = (list, tuple, Call, Program, OutputOf)


def inner_tasks(
    task: Call | Program, is_at_hand: Callable[[FutureSource], bool], shared: SharedArguments = NOT_SHARED
) -> list[Call | Program]:
    """Return tasks not yet submitted among the arguments of a task, each after its own (no recursion).

    Looks into lists and tuples; what lies deeper is found while pickling.
    """
    order: dict[int, Call | Program] = {}
    stack: list[tuple[object, bool]] = [(item, False) for item in shared.with_references(arguments_of(task))]
    seen: set[int] = {id(task)}
    while stack:
        item, is_expanded = stack.pop()
        if isinstance(item, OutputOf):
            item = item.work
        if is_expanded and isinstance(item, (Call, Program)):
            order[id(item)] = item
        elif isinstance(item, (list, tuple)):
            stack.extend((inner, False) for inner in item if isinstance(inner, _LOOKED_INTO))
        elif isinstance(item, (Call, Program)) and id(item) not in seen:
            seen.add(id(item))
            if item.future is None or not is_at_hand(item.future.job):
                stack.append((item, True))
                stack.extend((inner, False) for inner in arguments_of(item))
    return list(order.values())


def asks_for_reuse(task: Call | Program) -> bool:
    """Return whether the option `reuse` of a task, or of one that is submitted with it, allows reuse."""
    return any([work.options.reuse_s > 0 for work in (task, *inner_tasks(task, lambda _job: True))])


def arguments_of(task: Call | Program) -> list[object]:
    """Return everything that may be or hold a reference in a task not yet submitted."""
    if isinstance(task, Program):
        varying = [one for variant in task.variants for one in (*variant.argv, *variant.inputs.values())]
        return [*task.argv, *task.inputs.values(), task.stdin, task.executor, *varying]
    return [*task.args, *task.kwargs.values()]


def nodes_used(
    work: Call | Program, works: Mapping[Call | Program, Hashable], shared: SharedArguments = NOT_SHARED
) -> dict[Hashable, bool]:
    """Return the nodes whose results are among the arguments of a node's work; True for a first output."""
    found: dict[Hashable, bool] = {}
    seen: set[Call | Program] = set()
    stack = shared.with_references(arguments_of(work))
    while stack:
        item = stack.pop()
        if isinstance(item, ResultOf):
            found[item.node] = found.get(item.node) or item.output in ("", "stdout")
        elif isinstance(item, (Call, Program)) and item in works:
            found[works[item]] = True
        elif isinstance(item, (Call, Program)):
            if item not in seen:
                seen.add(item)
                stack.extend(arguments_of(item))
        elif isinstance(item, OutputOf) and item.position and item.work in works:
            found.setdefault(works[item.work], False)
        elif isinstance(item, OutputOf):
            stack.append(item.work)
        elif isinstance(item, Group):
            stack.extend(item.members.references)
        elif isinstance(item, FileOf):
            stack.append(item.source)
        elif isinstance(item, Mapping):
            stack.extend(item.values())
        elif isinstance(item, (list, tuple, set, frozenset)):
            stack.extend(item)
    return found
