"""The jobs behind the name of a service or schedule, as id -> node, for `swarm logs NAME`."""

from __future__ import annotations

import re
import warnings
from typing import Final

from swarm.client.management.queries import Ask
from swarm.core.errors import SwarmError
from swarm.wire.processes import COMMAND_NAMESPACES, LIST, LIVING

AMBIGUOUS_LENGTH_MAX: Final = 4
"""A longer name begins at most one id in 33 million."""


def living_jobs(ask: Ask, name: str) -> dict[str, str]:
    """Return the processes that run the command of that name, if there is one."""
    with warnings.catch_warnings(action="ignore"):  # if no job has that id either, that answer warns
        rows = [row for row in ask(LIST, {}) if row["state"] in LIVING]
    own = {row["pid"]: row for row in rows if row["name"] == name and row["namespace"] in COMMAND_NAMESPACES}
    found = {pid: row["node"] or "" for pid, row in own.items() if not row["meta"].get("each")}
    found |= {row["pid"]: row["meta"]["node"] for row in rows if own and _owner_of(row) in own}
    return dict(sorted(found.items(), key=lambda item: item[1]))


def _owner_of(row: dict[str, object]) -> str:
    meta = row["meta"]
    return str(meta.get("owner")) if isinstance(meta, dict) and "node" in meta else ""


def ended_jobs(ask: Ask, name: str) -> dict[str, str]:
    """Return the latest job of that name, or its copies if it ran on each node."""
    jobs = ask("jobs", {})
    for latest in [row["job"] for row in jobs if row["name"] == name][-1:]:
        copy = re.compile(re.escape(f"{name}-{latest[:6]}@") + r"(\w+)")
        nodes = {node["id"][:8]: node["name"] for node in ask("nodes", {})}
        matches = {row["job"]: match[1] for row in jobs if (match := copy.fullmatch(row["name"]))}
        return {job: str(nodes.get(node, node)) for job, node in matches.items()} or {latest: ""}
    return {}


def only_on(jobs: dict[str, str], name: str, node: str | None) -> dict[str, str]:
    """Return the jobs on a node, or all for None; raises SwarmError if there is none."""
    found = {job: place for job, place in jobs.items() if node in (None, place)}
    if not found:
        raise SwarmError(f"{name!r} has no copy on a node {node!r}; `swarm logs {name}` shows all its output")
    return found
