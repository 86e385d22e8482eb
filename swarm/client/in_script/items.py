"""Makes the items of a fan-out in the script, as its split does on a node."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from swarm.client.in_script.units import Unit, Units
from swarm.client.in_script.values import Value, value_of
from swarm.client.specs.item_attributes import patterns_of, values_of
from swarm.client.specs.tasks import Call, Program
from swarm.client.steps.fan_out import takes_item
from swarm.core.errors import GraphError
from swarm.exec.runtime.steps import splitting
from swarm.exec.runtime.steps.splitting import Split


def split_here(units: Units, split: Unit, source: object) -> None:
    """End a split, given the result that it cuts, if any.

    Raises:
        AttemptFailed: that has no items.
        GraphError: the attributes of its node are faulty.
    """
    found, is_given = _split_of(units, split, source)
    items = units.expand(split, found.labels, found.keys, {})
    units.end(split, [])
    for unit, item in zip(items, found.items, strict=True):
        units.end(unit, [Value(None, item, True) if is_given else value_of(item)])


def _split_of(units: Units, split: Unit, source: Any) -> tuple[Split, bool]:
    """Return the items, and whether they are the script's own objects."""
    task = split.node
    if split.sources:
        return (splitting.split_lines if task.is_command() else splitting.split)(source, task.name()), False
    patterns, given = patterns_of(task.attributes), task.attributes.get("for_each")
    if isinstance(work := units.works[task.key], Program):
        is_numbered = any([isinstance(word, str) and "{#}" in word for word in work.argv])
        return splitting.split_rows(patterns, *values_of(task.attributes), is_numbered, task.name()), True
    if patterns and given is not None:
        raise GraphError("a function takes for_files or for_each; leave out one of them")
    if patterns:
        return splitting.split_files(patterns, task.name()), True
    if isinstance(given, Mapping | set | frozenset) or not hasattr(given, "columns"):
        return splitting.split(given, task.name()), True
    return splitting.split(list(given), task.name()), True  # type: ignore[call-overload]  # a frame


def item_source(unit: Unit) -> object:
    """Return the node that names the item for the placeholders of a command, None if it has none left."""
    task, work = unit.node, unit.work
    if not (isinstance(work, Program) and task.fans_out() and takes_item(task, work)):
        return None
    if task.has_items():
        return task.key if task.key in unit.sources else None
    return next((edge.source for edge in task.edges if edge.is_each and edge.source in unit.sources), None)


def with_item(work: Call | Program, item: object) -> Program:
    """Return a command with an item in its placeholders; raises GraphError."""
    from swarm.exec.placeholders.fan_out import command_for  # it loads click

    assert isinstance(work, Program), "a function gets its item as an argument"
    return replace(work, argv=command_for(list(map(str, work.argv)), work.shell, item))
