"""Scenarios as TOML documents, and scenarios with other values."""

from __future__ import annotations

from collections.abc import Mapping
from copy import deepcopy
from dataclasses import fields
from typing import Any

from sims.scenario.binding import default_of, key_of
from sims.scenario.model import Scenario
from sims.scenario.overrides import Document, override
from sims.scenario.parts import Workload
from sims.scenario.places import has_graph
from sims.scenario.reading import PLAIN, scenario_of_document
from sims.scenario.source import ScenarioError


def document_of_scenario(scenario: Scenario) -> Document:
    """Return a scenario as a TOML document that holds what differs from the defaults.

    Task graphs that were made in Python stand in it as they are; before it becomes TOML text, they must be
    written to files (`sims.runs.output`).
    """
    document: Document = {"name": scenario.name}
    optional = {"description": scenario.description, "metrics": list(scenario.metrics)}
    document.update({key: value for key, value in optional.items() if value})
    plain = Scenario(nodes=1)
    mesh: Document = {} if scenario.hosts or has_graph(scenario.network_graph) else {"nodes": scenario.nodes}
    if scenario.contacts:
        mesh["contacts"] = list(scenario.contacts)
    if scenario.hosts:
        mesh["hosts"] = [_difference(group) for group in scenario.hosts]
    document["mesh"] = mesh
    document["time"] = {"seconds": scenario.seconds, "seed": scenario.seed}
    for section, key in (("mesh", "formed"), ("time", "end"), ("time", "sample_s")):
        if getattr(scenario, key) != getattr(plain, key):
            document[section][key] = getattr(scenario, key)
    for section, (_, name) in PLAIN.items():
        table = _difference(getattr(scenario, name))
        if table:
            document[section] = table
    if scenario.links:
        document.setdefault("network", {})["links"] = [_difference(link) for link in scenario.links]
    if scenario.network_graph:
        document.setdefault("network", {})["graph"] = scenario.network_graph
    if scenario.faults:
        document["faults"] = [_difference(fault) for fault in scenario.faults]
    workloads = [_workload_document(workload) for workload in scenario.workloads]
    if workloads:
        document["workload"] = workloads if len(workloads) > 1 else workloads[0]
    if scenario.expectations:
        document["expect"] = [_difference(expectation) for expectation in scenario.expectations]
    return document


def _difference(value: Any) -> Document:
    """Return the fields of a dataclass that have not their defaults, by their keys."""
    found: Document = {}
    for field in fields(value):
        given = getattr(value, field.name)
        if isinstance(given, Mapping):
            given = deepcopy(dict(given))  # settings are written into the document
        if given != default_of(field):
            found[key_of(field)] = list(given) if isinstance(given, (tuple, list)) else given
    return found


def _workload_document(workload: Workload) -> Document:
    found = _difference(workload)
    for key in ("arrivals", "noise"):
        if key in found:
            found[key] = _difference(found[key])
    return found


def with_settings(scenario: Scenario, settings: Mapping[str, object]) -> Scenario:
    """Return a scenario with other values.

    Args:
        scenario: to start from.
        settings: by the names of docs/simulator/scenarios.md, as ``{"gossip.probe_interval_s": 0.5,
            "time.seed": 3}``; rows of lists are counted from 1, as ``faults[1].at``.

    Raises:
        ScenarioError: there is no such key, or the value is wrong; begins with ``key = value``.
    """
    if not settings:
        return scenario
    try:
        return _changed(scenario, settings)
    except ScenarioError:
        _blame_one(scenario, settings)
        raise


def _changed(scenario: Scenario, settings: Mapping[str, object]) -> Scenario:
    """Return a scenario with values that are judged together: one may need another."""
    document = document_of_scenario(scenario)
    return scenario_of_document(document, override(document, settings))


def _blame_one(scenario: Scenario, settings: Mapping[str, object]) -> None:
    """Raise the error of the one setting without which the others are right, if there is one."""
    for key, value in settings.items():
        rest = {other: given for other, given in settings.items() if other != key}
        try:
            changed = _changed(scenario, rest)
        except ScenarioError:
            continue
        _changed(changed, {key: value})
