"""The history of a mesh, merged from the logs of its nodes, which outlive restarts and dashboards.

A node's own log tells of its starts, stops and changes. Those of the others tell when it was lost. A node
that starts also logs the members and the leader that it finds, which is news only to itself.
"""

from __future__ import annotations

import contextlib
import math
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from typing import Final, final

from swarm.client.monitor import MeshView, Monitor, Row
from swarm.client.node_rows import is_present
from swarm.core.errors import SwarmError
from swarm.core.node_names import named_apart
from swarm.formats.terminal import seconds_text

ASKED_AT_ONCE: Final = 16
NODES_PER_S: Final = 2
"""Each node reads its whole log for an answer, so a large mesh is asked less often."""
CUT_OFF_S: Final = 60.0
"""Nodes that a witness loses within this time were lost together."""
SETTLING_S: Final = 10.0
"""The members that a node finds so soon after its start were there before."""
SAME_S: Final = 30.0
"""Two logs tell of one start or stop within this time."""
_DEPARTURES: Final = {
    "member_suspect": ("suspect", "does not answer"),
    "member_dead": ("loss", "was lost"),
    "member_left": ("leave", "left the mesh"),
}
_CHANGES: Final = {
    "pause": "was paused",
    "resume": "was resumed",
    "policy_set": "was given new rules",
    "policy_reload": "was told to read its rules again",
    "leave": "was told to leave",
    "restart": "was told to restart",
    "key_rotate": "was told to change the mesh's key",
}


@final
class History:
    """Keeps the last log that each node has told, also while the node is absent."""

    def __init__(self) -> None:
        self._logs: dict[str, list[Row]] = {}
        self._due_at = -math.inf
        self._events: list[Row] = []
        self._lock = threading.Lock()

    def read(self, monitor: Monitor, view: MeshView) -> Row:
        """Return the ``events``, newest first, and the nodes whose logs are ``missing``; blocks."""

        def ask(node: str) -> None:
            with contextlib.suppress(SwarmError, TimeoutError):
                self._logs[node] = monitor.ask_node(node, "events")

        with self._lock:
            if time.monotonic() >= self._due_at:
                nodes = [node["id"] for node in view.nodes if is_present(node) and node["is_sampled"]]
                with ThreadPoolExecutor(ASKED_AT_ONCE) as threads:
                    list(threads.map(ask, nodes))
                self._events = merged(self._logs, view.nodes)[::-1]
                self._due_at = time.monotonic() + len(nodes) / NODES_PER_S
            missing = [node["name"] for node in view.nodes if node["id"] not in self._logs]
            return {"events": self._events, "missing": missing}


def merged(logs: dict[str, list[Row]], nodes: list[Row]) -> list[Row]:
    """Return ``time``, ``kind``, ``node`` and ``text`` of each event, oldest first, given logs by node id."""
    lines = [line for witness in logs for line in _account(witness, logs, nodes)]
    lines.sort(key=lambda line: line["at"])
    seen = {line["member"]: {"name": line.get("name"), "state": "left"} for line in lines if "member" in line}
    seen |= {node["id"]: node for node in nodes}
    names = {row["id"]: row["name"] for row in named_apart([{**seen[node], "id": node} for node in seen])}
    story = _Story(lines, names)
    events = []
    for line in lines:
        node = line.get("member") or line.get("leader") or line.get("node_") or line["witness"]
        if told := story.tell(line, node):
            kind, text = told
            events.append({"time": line["time"], "kind": kind, "node": names.get(node, node), "text": text})
    return events


def _account(witness: str, logs: dict[str, list[Row]], nodes: list[Row]) -> list[Row]:
    """Return the lines of a log with ``witness``, ``at`` and ``uptime_s``, and joint losses as one line.

    A node that is unplugged sees all others vanish, as does the last survivor. Only a node that was lost and
    has kept running tells the two apart.
    """
    log = logs[witness]
    # The log may begin after a node has joined, so those that it does not name are taken to be there.
    present_now = {node["id"] for node in nodes if is_present(node)}
    present = present_now - {witness, *[line.get("member") for line in log]}

    def has_kept_running(loss: Row) -> bool:
        member, lost_at = loss["member"], loss["at"]
        seen = [_at(line) for line in log if line["event"] == "member_alive" and line["member"] == member]
        back_at = min([at for at in seen if at > lost_at], default=math.inf)
        starts = [_at(line) for line in logs.get(member, []) if line["event"] == "daemon_ready"]
        has_restarted = any([lost_at < at < back_at + SAME_S for at in starts])
        return (back_at < math.inf or member in present_now) and not has_restarted

    started_at = -math.inf
    lines: list[Row] = []
    for logged in log:
        event, at = logged["event"], _at(logged)
        if event == "daemon_ready":
            started_at = at
        lines.append({**logged, "witness": witness, "at": at, "uptime_s": at - started_at})
        if event in ("member_alive", "member_suspect"):
            present.add(logged["member"])
        elif event in _DEPARTURES:
            present.discard(logged["member"])
        if event == "member_dead" and not present:
            lines = _with_cut_off(lines, has_kept_running)
    return lines


def _at(line: Row) -> float:
    return datetime.fromisoformat(line["time"]).timestamp()


def _with_cut_off(lines: list[Row], has_kept_running: Callable[[Row], bool]) -> list[Row]:
    last = lines[-1]
    recent = [
        line
        for line in lines
        if line["event"] in ("member_dead", "member_suspect")
        and line["at"] >= last["at"] - CUT_OFF_S
        and line.get("before") in ("alive", "suspect")
    ]
    losses = [line for line in recent if line["event"] == "member_dead"]
    lost = {line["member"]: line["name"] for line in losses}
    if len(lost) < 2 or not any(map(has_kept_running, losses)):
        return lines
    cut_off = {key: last[key] for key in ("time", "at", "witness")} | {"event": "cut_off", "lost": lost}
    cut_off["verdicts"] = {_verdict(line, last["witness"]) for line in recent}
    return [*[line for line in lines if line not in recent], cut_off]


def _verdict(line: Row, accuser: str | None) -> tuple[object, ...]:
    return accuser, line["member"], line.get("incarnation_")


@final
class _Story:
    """Decides, line by line in the order of time, what is news."""

    def __init__(self, lines: list[Row], names: dict[str, str]) -> None:
        self._names = names
        self._told: set[tuple[object, ...]] = set()
        self._absences: dict[str, Row] = {}
        self._running: set[str] = set()
        self._own_times: dict[tuple[str, str], list[float]] = {}
        # A node that was cut off spreads its false verdicts when it returns.
        self._false_verdicts = {verdict for line in lines for verdict in line.get("verdicts", ())}
        for line in lines:
            if line["event"].startswith("daemon_"):
                self._own_times.setdefault((line["witness"], line["event"]), []).append(line["at"])

    def tell(self, line: Row, node: str) -> tuple[str, str] | None:
        """Return the kind and text of a line about a node, None if it says nothing new."""
        event = line["event"]
        if event == "daemon_ready":
            text = "started again after an unclean stop" if node in self._running else "started"
            self._running.add(node)
            return "join", text
        if event == "daemon_stopped":
            self._running.discard(node)
            return "leave", "stopped"
        if event == "node_changed":
            return "change", _change_text(line)
        if event == "cut_off":
            lost = sorted([self._names.get(member, name) for member, name in line["lost"].items()])
            return "loss", f"lost contact with all other nodes: {', '.join(lost)}"
        if event == "quarantine":
            return "quarantine", f"gets no tasks: {line['reason']}" if line.get(
                "reason"
            ) else "gets tasks again"
        if event == "leader_changed":
            is_new = line.get("leader") and self._is_first(node, line.get("counter"))
            return ("election", f"was elected leader (ballot {line.get('counter')})") if is_new else None
        return self._arrival(line, node) if event == "member_alive" else self._departure(line, node)

    def _is_first(self, *key: object) -> bool:
        is_first = key not in self._told
        self._told.add(key)
        return is_first

    def _has_logged(self, node: str, event: str, since: float, line: Row) -> bool:
        """Return whether a node's own log has an event between a time and that of another's line."""
        return any([since < at < line["at"] + SAME_S for at in self._own_times.get((node, event), [])])

    def _arrival(self, line: Row, node: str) -> tuple[str, str] | None:
        is_unknown = self._is_first(node) and (node, "daemon_ready") not in self._own_times
        absence = self._absences.get(node)
        if absence is None:
            is_new = is_unknown and line.get("before") == "unknown" and line["uptime_s"] > SETTLING_S
            return ("join", "joined") if is_new else None
        if line.get("incarnation_", math.inf) <= absence.get("incarnation_", 0):
            return None  # an old rumour: a node that returns raises this number
        del self._absences[node]
        if self._has_logged(node, "daemon_ready", absence["at"], line):
            return None
        return "join", "answers again" if absence["event"] == "member_suspect" else "is back"

    def _departure(self, line: Row, node: str) -> tuple[str, str] | None:
        event = line["event"]
        is_witnessed = event in _DEPARTURES and line.get("before") in ("alive", "suspect")
        if not is_witnessed or _verdict(line, line.get("accuser")) in self._false_verdicts:
            return None
        if not self._is_first(node, event, line.get("incarnation_", line["at"])):
            return None
        self._absences[node] = line
        is_known = event == "member_left" and self._has_logged(
            node, "daemon_stopped", line["at"] - SAME_S, line
        )
        return None if is_known else _DEPARTURES[event]


def _change_text(line: Row) -> str:
    arguments = line.get("arguments") or {}
    text = _CHANGES.get(line["change"], f"was changed ({line['change']})")
    if arguments.get("network"):
        text += " (transfers only)"
    if arguments.get("seconds"):
        text += f" for {seconds_text(arguments['seconds'])}"
    return f"{text} by {'a command on that machine' if line['by'] == 'this machine' else line['by']}"
