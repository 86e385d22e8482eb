"""Choosing one model for runs that will stand side by side: the ideal one, or the whole mesh."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from sims.scenario.model import Scenario
from sims.scenario.parts import MESH
from sims.staging.ideal import IdealStage
from sims.staging.jobs import planned_jobs
from swarm.core.errors import SwarmError


def in_one_model(scenarios: Sequence[Scenario]) -> list[Scenario]:
    """Return the scenarios; if one of them needs the mesh, all run there that do not name their model."""
    is_open = [not (one.policy.model or one.beyond_ideal_model()) for one in scenarios]
    if not any(is_open) or not _need_mesh(scenarios):
        return list(scenarios)
    return [
        replace(one, policy=replace(one.policy, model=MESH)) if is_free else one
        for one, is_free in zip(scenarios, is_open, strict=True)
    ]


def _need_mesh(scenarios: Sequence[Scenario]) -> bool:
    first = _mesh_settings(scenarios[0])
    for one in scenarios:
        if one.policy.model == MESH or one.beyond_ideal_model() or _mesh_settings(one) != first:
            return True
    return any(_has_overlap(one) for one in scenarios)


def _mesh_settings(scenario: Scenario) -> tuple[object, ...]:
    """Return what the ideal model ignores: there, runs that differ in it would seem not to."""
    return (
        replace(scenario.network, bandwidth_bytes_s=1.0, sharing="maxmin"),
        scenario.node_settings(),
        {(link.latency_s, link.loss) for link in scenario.links},
        {(group.access, group.loss, group.is_nat) for group in scenario.groups()},
    )


def _has_overlap(scenario: Scenario) -> bool:
    try:
        return len(planned_jobs(scenario)) > 1 and not IdealStage(scenario).run()
    except SwarmError:
        return False  # its own run will report that
