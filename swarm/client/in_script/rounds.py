"""Chooses the units for the next job of a graph that the script drives, and makes that job's plan."""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import replace
from typing import Any

import networkx

from swarm.client.in_script.inputs import UnitInputs
from swarm.client.in_script.units import Role, Unit, Units
from swarm.client.jobs.graph_import import order_graph
from swarm.client.jobs.graph_plans import GraphPlan
from swarm.client.specs.tasks import Call
from swarm.client.state.job_rules import JobRules
from swarm.state.script_state import CallRules


def next_round(
    units: Units, inputs: UnitInputs, may_leave: Callable[[Unit], bool], is_drawer: Callable[[Unit], bool]
) -> list[Unit]:
    """Return the units that can run on nodes from now on, without waiting for the script."""
    chosen: dict[Unit, bool] = {}  # whether it, or one before it, draws
    for unit in units.in_order():
        if unit.has_ended() or unit.role is Role.SPLIT:
            continue
        if not all([need in chosen or need.has_ended() for need in unit.needs]):
            continue
        if any([need.error is not None and not is_tolerated for need, is_tolerated in unit.needs.items()]):
            continue
        has_drawn = any([chosen.get(need) for need in unit.needs])
        if unit.role is not Role.TASK:
            chosen[unit] = has_drawn
        elif may_leave(unit) and inputs.may_leave(unit) and not (has_drawn and is_drawer(unit)):
            chosen[unit] = has_drawn or is_drawer(unit)
    return list(chosen)


def plan_of_round(
    chosen: list[Unit], units: Units, inputs: UnitInputs, rules: JobRules
) -> tuple[GraphPlan, list[Unit]]:
    """Return the plan whose nodes are some units, and those whose results the script needs."""
    graph: networkx.DiGraph[Any] = networkx.DiGraph()
    of_nodes: dict[Any, CallRules] = {}
    readers = {unit: unit.readers + unit.is_kept for unit in chosen}
    for unit in [unit for unit in chosen if unit.work is not None]:
        work = inputs.for_node(unit)
        if isinstance(work, Call) and isinstance(unit.work, Call) and unit.role is Role.TASK:
            if unit.node.key not in of_nodes:
                of_nodes[unit.node.key] = rules.of_call(unit.node, unit.work, units.nodes_in)
            work = replace(work, rules=of_nodes[unit.node.key])
        graph.add_node(unit, task=work, name=unit.name)
        for need, is_tolerated in _needs_in(unit, readers.keys()).items():
            graph.add_edge(need, unit, order_only=True, allow_failure=is_tolerated)
        for source in unit.sources.values():
            if source in readers:
                readers[source] -= 1
    whole = rules.sharing.plan
    plan = GraphPlan(order_graph(graph), graph, whole.name, whole.folder, False)
    return plan, [unit for unit in graph if readers[unit] > 0]


def _needs_in(unit: Unit, chosen: Collection[Unit]) -> dict[Unit, bool]:
    """Return what a unit waits for in its job. The items of a join stand for it."""
    found: dict[Unit, bool] = {}
    for need, is_tolerated in unit.needs.items():
        if need in chosen:
            found |= _needs_in(need, chosen) if need.role is Role.JOIN else {need: is_tolerated}
    return found
