"""HTML for Jupyter: a mesh, a future, a job and a progress bar. It takes the notebook's colours."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

from swarm.client.views.graph import graph_svg
from swarm.client.views.job_model import JobModel
from swarm.client.views.svg import STATE_COLORS, STYLESHEET, escape, heading_of
from swarm.client.views.timeline import timeline_svg
from swarm.formats.terminal import seconds_text

ROWS_MAX: Final = 20
_COLORS: Final = {**STATE_COLORS, "alive": STATE_COLORS["done"], "dead": STATE_COLORS["failed"]}
_MUTED: Final = '<span style="opacity:.7">{}</span>'


def _state(state: str) -> str:
    color = _COLORS.get(state, STATE_COLORS["waiting"])
    return f'<span style="white-space:nowrap"><span style="color:{color}">●</span> {escape(state)}</span>'


def _bar(done: float, failed: float, total: float, width: int) -> str:
    parts = [
        f'<span style="width:{100 * count / max(total, 1):.1f}%;background:{STATE_COLORS[state]}"></span>'
        for state, count in (("done", done), ("failed", failed))
    ]
    look = (
        f"display:inline-flex;width:{width}px;height:8px;border-radius:4px;overflow:hidden;background:#8884"
    )
    values = f'aria-valuenow="{done + failed:g}" aria-valuemax="{total:g}"'
    return f'<span role="progressbar" {values} style="{look}">{"".join(parts)}</span>'


def _table(titles: Iterable[str], rows: Sequence[Sequence[str]]) -> str:
    """Return a table of cells that are HTML already."""
    head = "".join([f'<th style="text-align:left">{title}</th>' for title in titles])
    lines = ["".join([f'<td style="text-align:left">{cell}</td>' for cell in row]) for row in rows[:ROWS_MAX]]
    more = f"<div>and {len(rows) - ROWS_MAX} more</div>" if len(rows) > ROWS_MAX else ""
    return f"<table><tr>{head}</tr>{''.join([f'<tr>{line}</tr>' for line in lines])}</table>{more}"


def mesh_html(
    name: str, nodes: Sequence[Mapping[str, Any]], jobs: Sequence[Mapping[str, Any]], note: str
) -> str:
    """Return a mesh, from rows of ``swarm nodes`` and ``swarm jobs``; a note replaces the counts."""
    living = [node for node in nodes if node["state"] in ("alive", "suspect")]
    counts = (
        f"{len(living)} node{'s' * (len(living) != 1)}, {sum([one['slots'] or 0 for one in living]):g} slots"
    )
    html = f"<div><b>Mesh {escape(name)}</b> {_MUTED.format(escape(note or counts))}</div>"
    node_rows = [
        [
            escape(node["name"]) + (" " + _MUTED.format("leader") if node["leader"] else ""),
            _state(node["state"]),
            f"{node['slots'] or 0:g}",
            f"{node['memory'] / 1e9:.1f} GB" if node["memory"] else "",
            *[escape(node.get(key) or "") for key in ("python", "arch", "reason")],
        ]
        for node in sorted(nodes, key=lambda node: str(node["name"]))
    ]
    job_rows = [
        [
            f"<code>{escape(job['job'])}</code>",
            escape(job["name"]),
            _state(job["state"]),
            _bar(job["tasks"]["done"], job["tasks"]["failed"], job["tasks"]["total"], 120),
            f"{job['tasks']['done']:,} of {job['tasks']['total']:,}",
            escape(job["reason"]),
        ]
        for job in jobs
        if job["state"] in ("running", "suspended")
    ]
    if node_rows:
        html += _table(("node", "state", "slots", "memory", "Python", "arch", "reason"), node_rows)
    return html + (_table(("job", "name", "state", "", "done", "reason"), job_rows) if job_rows else "")


def future_html(name: str, state: str, ran: tuple[str, float] | None, error: str) -> str:
    """Return a future; `ran` is its node and seconds."""
    where = "" if ran is None else _MUTED.format(escape(f" on {ran[0]} in {seconds_text(ran[1])}"))
    details = f'<pre style="white-space:pre-wrap">{escape(error[:500])}</pre>' if error else ""
    return f"<div><b>Future</b> <code>{escape(name)}</code> {_state(state)}{where}{details}</div>"


def job_html(model: JobModel) -> str:
    """Return a job with its timeline and graph."""
    name, facts = heading_of(model.summary)
    head = f"<div><b>{escape(name)}</b> {_MUTED.format(escape(facts))}</div>"
    drawings = f"<div>{timeline_svg(model, 800)}</div><div>{graph_svg(model)}</div>"
    return f'<style>{STYLESHEET}</style>{head}<div style="overflow-x:auto">{drawings}</div>'


def progress_html(counts: tuple[int, int, int], seconds: float, note: str) -> str:
    """Return a bar for (total, done, failed) after so many seconds of waiting."""
    total, done, failed = counts
    facts = [
        f"{done:,} of {total:,} done",
        f"{failed:,} failed" * bool(failed),
        seconds_text(round(seconds, 1)),
    ]
    return f"<div>{_bar(done, failed, total, 260)} {escape(' · '.join(filter(None, [*facts, note])))}</div>"
