"""``/lite``: nodes and jobs as plain tables, for text browsers and browsers without scripts."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from html import escape

from swarm.cli.shared import size_text
from swarm.cli.status.machines import UNKNOWN, battery_text, heat_text, known_text
from swarm.cli.text import seen_text, state_text
from swarm.client.monitor import MeshView, Row
from swarm.client.node_rows import is_present
from swarm.client.views.scripts import folded, left_text, shown_total

_FAULTS = {
    "disk_faults": "failing disk",
    "disk_full": "full disk",
    "undervoltage": "undervoltage",
    "throttled": "throttled",
}


def lite_page(mesh: str, view: MeshView) -> str:
    """Return an HTML page that reloads itself."""
    nodes = [
        (
            node["name"],
            "leader" if node["name"] == view.leader and node["leader"] else state_text(node["state"]),
            f"{known_text(node['slots_free'])} of {known_text(node['slots'])}",
            UNKNOWN if node["cpu"] is None else f"{node['cpu']:.0%}",
            size_text(node["memory_used"]) or UNKNOWN,
            heat_text(node["temperature"]),
            battery_text(node),
            "; ".join([_activity(node), *[_FAULTS[key] for key in _FAULTS if node.get(key)]]),
        )
        for node in view.nodes
    ]
    jobs = [
        (
            job["job"],
            job["name"],
            job["state"],
            f"{job['tasks']['done']} of {shown_total(job['tasks'])}",
            left_text(job),
            job["reason"],
        )
        for job in reversed(folded(view.jobs))
    ]
    return (
        '<!doctype html><html lang="en"><meta charset="utf-8"><meta http-equiv="refresh" content="5">'
        f'<meta name="viewport" content="width=device-width"><title>{escape(mesh)}</title>'
        f"<h1>{escape(mesh)}</h1><p>{escape(view.problem or view.incomplete)}</p><h2>Nodes</h2>"
        + _table(("Name", "State", "Free slots", "CPU", "Memory", "Heat", "Battery", "Activity"), nodes)
        + "<h2>Jobs</h2>"
        + _table(("ID", "Name", "State", "Tasks done", "Time left", "Reason"), jobs)
    )


def _activity(node: Row) -> str:
    text = str(node["why_idle"] or "working")
    return text if is_present(node) else f"{text}, last seen {seen_text(node)}"


def _table(titles: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    lines = ["".join([f"<th>{title}" for title in titles])]
    lines += ["".join([f"<td>{escape(str(cell))}" for cell in row]) for row in rows]
    return '<table border="1" cellpadding="4"><tr>' + "\n<tr>".join(lines) + "</table>"
