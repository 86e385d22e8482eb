"""Joins, losses and elections, from the log of a node. The log outlives nodes and dashboards."""

from __future__ import annotations

from datetime import datetime
from typing import Final

from swarm.client.monitor import MeshView, Monitor, Row
from swarm.client.node_rows import is_present
from swarm.core.errors import SwarmError
from swarm.core.node_names import named_apart

WITNESSES_TRIED_MAX: Final = 3
CUT_OFF_S: Final = 60.0
"""Nodes that a witness loses within this time were lost together."""
_MEMBER_EVENTS: Final = {
    "member_suspect": ("suspect", "does not answer"),
    "member_dead": ("loss", "was lost"),
    "member_left": ("leave", "left the mesh"),
    "daemon_ready": ("join", "started"),
}


def read_events(monitor: Monitor, view: MeshView) -> Row:
    """Return the events, newest first, as one node saw them; blocks.

    That is the one that has run longest, unless it was ever cut off from all others: it has missed events.

    Raises:
        SwarmError: no node tells any.
    """
    present = [node for node in view.nodes if is_present(node) and node["is_sampled"]]
    accounts: list[Row] = []
    for witness in sorted(present, key=lambda node: -(node["node_uptime_s"] or 0))[:WITNESSES_TRIED_MAX]:
        try:
            logged = monitor.ask_node(witness["id"], "events")
        except (SwarmError, TimeoutError):
            continue
        events = described(logged, witness, view.nodes)
        accounts.append({"witness": witness["name"], "events": events[::-1]})
        if not any([event.get("is_cut_off") for event in events]):
            return accounts[-1]
    if accounts:
        return accounts[0]
    raise SwarmError("no node tells its events at present; see `swarm doctor`")


def described(logged: list[Row], witness: Row, nodes: list[Row]) -> list[Row]:
    """Return ``time``, ``kind``, ``node`` and ``text`` for the lines of a node's log."""
    seen = {
        event["member"]: {"name": event.get("name"), "state": "left"} for event in logged if "member" in event
    }
    seen |= {node["id"]: node for node in nodes}
    names = {
        row["id"]: row["name"] for row in named_apart([{**seen[member], "id": member} for member in seen])
    }
    events: list[Row] = []
    # The log may begin after a node has joined, so those that it does not name are taken to be there.
    present = {node["id"] for node in nodes if is_present(node) and node["id"] != witness["id"]}
    present -= {line.get("member") for line in logged}
    for line in logged:
        event, node = line["event"], names.get(line.get("member"), witness["name"])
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
        if event in ("member_alive", "member_suspect"):
            present.add(line["member"])
        elif event in ("member_dead", "member_left"):
            present.discard(line["member"])
            if event == "member_dead" and not present:
                events = _with_cut_off(events, witness)
    return events


def _with_cut_off(events: list[Row], witness: Row) -> list[Row]:
    """Return the events of a witness that has just lost its last peer, with the recent losses as one.

    A node that is unplugged sees all others vanish, and cannot know whether they have failed.
    """
    last = events[-1]
    since = datetime.fromisoformat(last["time"]).timestamp() - CUT_OFF_S
    recent = [
        event
        for event in events
        if event["kind"] in ("loss", "suspect")
        and event["node"] != witness["name"]
        and datetime.fromisoformat(event["time"]).timestamp() >= since
    ]
    lost = sorted({event["node"] for event in recent if event["kind"] == "loss"})
    if len(lost) < 2:
        return events
    text = f"lost contact with all other nodes: {', '.join(lost)}"
    cut_off = {**last, "node": witness["name"], "text": text, "is_cut_off": True}
    return [*[event for event in events if event not in recent], cut_off]
