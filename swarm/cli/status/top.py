"""`swarm top`: nodes, jobs and their reasons, live in the terminal."""

from __future__ import annotations

import contextlib
import dataclasses
import os
import select
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Final

import click
from rich.console import Console, Group, RenderableType
from rich.live import Live
from rich.text import Text

from swarm.cli.shared import Duration, connect, json_option, mesh_options, print_json, size_text
from swarm.cli.status.machines import UNKNOWN, battery_text, heat_text
from swarm.cli.tables import table_lines
from swarm.cli.text import counted, printable, state_text
from swarm.client.monitor import MeshView, Monitor
from swarm.client.node_rows import is_present
from swarm.client.views.scripts import folded, left_text, shown_total
from swarm.formats.terminal import seconds_text

RATES_S: Final = 0.5
"""Between the first two looks: rates need two."""
ENDED_JOBS_MAX: Final = 10
_NODE_TITLES: Final = (
    "node",
    "state",
    "",
    "tasks",
    "cpu",
    "memory",
    "stored",
    "in/s",
    "out/s",
    "heat",
    "battery",
    "reason",
)
_NODE_DROP: Final = ("out/s", "in/s", "heat", "battery", "stored", "memory", "cpu", "")
_JOB_TITLES: Final = (
    "job",
    "name",
    "state",
    "progress",
    "done",
    "running",
    "failed",
    "time",
    "left",
    "reason",
)
_JOB_DROP: Final = ("time", "running", "left", "progress", "failed")


@click.command("top")
@click.option(
    "--interval", type=Duration(3600.0, 0.2), default=1.0, help="Time between updates (default: 1s)."
)
@click.option(
    "--once", is_flag=True, help="Print one snapshot and exit, as when the output is not a terminal."
)
@mesh_options
@json_option
def top_command(interval: float, once: bool, home: Path | None, mesh: str, as_json: bool) -> None:
    """Watch the nodes and jobs, with the reason why each is idle or waiting. Press q to quit."""
    with connect(home, mesh, "swarm top") as opened:
        monitor, console = Monitor(opened), Console()
        view = monitor.look()
        if once or as_json or not sys.stdout.isatty() or console.is_dumb_terminal:
            time.sleep(RATES_S)
            view = monitor.look()
            if as_json:
                print_json(dataclasses.asdict(view))
            else:
                click.echo("\n".join(screen_lines(view, opened.name, sys.maxsize, _bar_signs(console))))
            return
        live = Live(console=console, screen=True, auto_refresh=False, vertical_overflow="crop")
        with contextlib.suppress(KeyboardInterrupt), _keys() as wait_for_key, live:
            while True:
                live.update(_rendered(view, opened.name, console), refresh=True)
                if wait_for_key(interval) in (b"q", b"Q"):
                    return
                view = monitor.look()


def _rendered(view: MeshView, name: str, console: Console) -> RenderableType:
    lines = screen_lines(view, name, console.height, _bar_signs(console))
    return Group(*[Text.from_ansi(line, no_wrap=True, overflow="ellipsis") for line in lines])


def _bar_signs(console: Console) -> str:
    return "█░" if console.encoding.startswith("utf") else "#."


@contextlib.contextmanager
def _keys() -> Iterator[Callable[[float], bytes | None]]:
    """Give a function that waits some seconds for a key; where keys cannot be read it only waits."""
    if sys.platform == "win32" or not sys.stdin.isatty():
        yield time.sleep
        return
    import termios
    import tty

    def wait(seconds: float) -> bytes:
        return (os.read(0, 1) or b"q") if select.select([0], [], [], seconds)[0] else b""

    before = termios.tcgetattr(0)
    tty.setcbreak(0)
    try:
        yield wait
    finally:
        termios.tcsetattr(0, termios.TCSAFLUSH, before)


def screen_lines(view: MeshView, name: str, height: int, signs: str) -> list[str]:
    """Return the lines of one screen of at most `height`; `signs` are the full and the empty one of bars."""
    nodes = sorted(view.nodes, key=lambda node: not is_present(node))
    present = [node for node in nodes if is_present(node)]
    listed = folded(view.jobs)
    jobs = [job for job in listed if job["state"] in ("running", "suspended")]
    head = [
        f"mesh {name}",
        counted(len(present), "node"),
        f"{sum(map(_busy, present)):g} of {sum([node['slots'] or 0 for node in present]):g} slots busy",
        counted(len(jobs), "open job"),
    ]
    lines = [printable(", ".join(head)), printable(view.problem or view.incomplete)]
    jobs += [job for job in reversed(listed) if job not in jobs][:ENDED_JOBS_MAX]
    room = max(2, height - 5)
    node_room = max(room - max(len(jobs), 1), (room + 1) // 2)
    lines += _table(_NODE_TITLES, [_node_row(node, signs) for node in nodes], _NODE_DROP, node_room)
    job_rows = [_job_row(job, signs) for job in jobs]
    job_room = room - min(node_room, len(nodes))
    return [*lines, "", *(_table(_JOB_TITLES, job_rows, _JOB_DROP, job_room) if jobs else ["no jobs"])]


def _table(titles: tuple[str, ...], rows: list[list[object]], drop: tuple[str, ...], room: int) -> list[str]:
    shown = rows if len(rows) <= room else rows[: room - 1]
    more = [f"and {len(rows) - len(shown)} more"] if len(shown) < len(rows) else []
    return [*table_lines(titles, shown, drop, "reason"), *more]


def _bar(share: float | None, width: int, signs: str) -> str:
    if share is None:
        return UNKNOWN
    full = round(min(1.0, share) * width)
    return f"{signs[0] * full}{signs[1] * (width - full)} {int(share * 100):3d}%"


def _busy(node: dict[str, Any]) -> float:
    return 0 if node["slots_free"] is None else max(0, (node["slots"] or 0) - node["slots_free"])


def _node_row(node: dict[str, Any], signs: str) -> list[object]:
    total, used = node["memory_total"], node["memory_used"]
    return [
        node["name"],
        state_text(node["state"]),
        "leader" if node["leader"] else "",
        f"{_busy(node):g}/{node['slots'] or 0:g}" if is_present(node) else UNKNOWN,
        _bar(node["cpu"], 8, signs),
        f"{used / total:.0%} of {size_text(total)}" if total and used is not None else UNKNOWN,
        size_text(node["stored_bytes"]) or UNKNOWN,
        size_text(node["received_bytes_s"]) or UNKNOWN,
        size_text(node["sent_bytes_s"]) or UNKNOWN,
        heat_text(node["temperature"]),
        battery_text(node),
        node["why_idle"],
    ]


def _job_row(job: dict[str, Any], signs: str) -> list[object]:
    counts = job["tasks"]
    name = str(job["name"])
    return [
        job["job"][:8],
        name if len(name) <= 28 else f"{name[:27]}…",
        job["state"],
        ""
        if counts.get("is_total_unknown")
        else _bar((counts["done"] + counts["failed"]) / max(1, counts["total"]), 10, signs),
        f"{counts['done']}/{shown_total(counts)}",
        counts["running"] or "",
        counts["failed"] or "",
        UNKNOWN if job["wall_s"] is None else seconds_text(round(job["wall_s"])),
        left_text(job),
        job["reason"],
    ]
