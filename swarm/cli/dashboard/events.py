"""Joins, losses and elections, from the log of a node. The log outlives nodes and dashboards."""

from __future__ import annotations

from typing import Final

from swarm.client.monitor import PRESENT, MeshView, Monitor, Row
from swarm.core.errors import SwarmError

WITNESSES_TRIED_MAX: Final = 3
_MEMBER_EVENTS: Final = {
    "member_suspect": ("suspect", "does not answer"),
    "member_dead": ("loss", "was lost"),
    "member_left": ("leave", "left the mesh"),
    "daemon_ready": ("join", "started"),
}


def read_events(monitor: Monitor, view: MeshView) -> Row:
    """Return the events, newest first, as the node that has run longest saw them; blocks.

    Raises:
        SwarmError: no node tells any.
    """
    present = [node for node in view.nodes if node["state"] in PRESENT and node["is_sampled"]]
    for witness in sorted(present, key=lambda node: -(node["node_uptime_s"] or 0))[:WITNESSES_TRIED_MAX]:
        try:
            logged = monitor.ask_node(witness["id"], "events")
        except (SwarmError, TimeoutError):
            continue
        return {"witness": witness["name"], "events": described(logged, witness, view.nodes)[::-1]}
    raise SwarmError("no node tells its events at present; nodes of swarm 0.1.0 never do")


def described(logged: list[Row], witness: Row, nodes: list[Row]) -> list[Row]:
    """Return ``time``, ``kind``, ``node`` and ``text`` for the lines of a node's log."""
    names = {line["member"]: line.get("name") for line in logged if "member" in line}
    names |= {node["id"]: node["name"] for node in nodes}
    events = []
    for line in logged:
        event, node = line["event"], line.get("name", witness["name"])
        if event == "member_alive":
            came = {"suspect": "answers again", "dead": "is back", "left": "is back"}
            kind, text = "join", came.get(line.get("before", ""), "joined")
        elif event == "leader_changed" and line.get("leader"):
            node = names.get(line["leader"], line["leader"])
            kind, text = "election", f"was elected leader (ballot {line.get('counter')})"
        elif event == "leader_changed":
            kind, text = "election", "has no leader to follow"
        elif event == "quarantine":
            node, reason = names.get(line.get("node_"), line.get("node_")), line.get("reason")
            kind, text = "quarantine", f"gets no tasks: {reason}" if reason else "gets tasks again"
        else:
            kind, text = _MEMBER_EVENTS.get(event, ("leave", "stopped"))
        events.append({"time": line.get("time"), "kind": kind, "node": node, "text": text})
    return events
