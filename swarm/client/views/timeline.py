"""The timeline of a job as SVG: a band for each node, a row for each slot, a bar for each run.

Runs too short to see are drawn together, paler the less of the time they fill, so that the size of the
drawing does not depend on the number of tasks.
"""

from __future__ import annotations

import bisect
import re
from collections.abc import Iterator
from operator import attrgetter
from typing import Final, final

from swarm.client.views import svg
from swarm.client.views.job_model import RUN_OPEN, JobModel, NodeRuns, Run
from swarm.formats.terminal import seconds_text
from swarm.scheduler.jobs.history import RUN_DONE, RUN_FAILED, RUN_LOST

BARS_MAX: Final = 5000
"""About so many bars are drawn at most, and as many marks of failures."""
ROWS_HEIGHT: Final = 560
LEGEND_GROUPS: Final = 12
TRANSFER_HEIGHT: Final = 4
TOP: Final = 12
_STEPS_S: Final = (1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 10800, 21600, 43200, 86400)
_END: Final = attrgetter("end")
_DURATION: Final = attrgetter("duration_s")
_OUTCOMES: Final = {
    RUN_DONE: "",
    RUN_FAILED: "failed after ",
    RUN_LOST: "lost after ",
    RUN_OPEN: "running for ",
}
_MARKS: Final = {
    "transfer": "download of inputs",
    "is-waiting solid open": "running (pale)",
    "is-failed solid": "failed",
    "is-failed lost": "lost with its node",
    "retry": "retry",
}


def timeline_svg(model: JobModel, width: int = 960, standalone: bool = False) -> str:
    """Return the timeline of a job.

    Args:
        model: the job, refreshed.
        width: in pixels, at least 320.
        standalone: add a heading, a background and the stylesheet, as a file needs.
    """
    width = max(320, width)
    nodes = [node for node in model.nodes.values() if node.slots or node.running or node.lost or node.fetched]
    if nodes:
        elements, height = _Timeline(model, sorted(nodes, key=_natural_order), width).draw()
    else:
        words = "" if model.undrawn else "No task has run yet."
        elements = [svg.text(svg.MARGIN, 30, words, "muted")]
        height = 40
    if model.undrawn:
        note = f"{model.undrawn:,} runs are not shown: the oldest, or those of nodes with an older release."
        elements, height = [*elements, svg.text(svg.MARGIN, height + 12, note, "muted")], height + 18
    heading = svg.heading_of(model.summary) if standalone else None
    return svg.document(elements, (width, height + 8), "Timeline of the tasks on each node", heading)


def _natural_order(node: NodeRuns) -> str:
    """Return a key by which pi2 comes before pi10."""
    return re.sub(r"\d+", lambda number: number[0].zfill(12), node.name)


def _bunches(runs: list[Run], least_s: float) -> Iterator[tuple[Run, int, float, float]]:
    """Yield (a run, how many it stands for, their start, their seconds together) for runs by their end.

    Neighbours that are too short to see become one.
    """
    position = 0
    while position < len(runs):
        start = runs[position].start
        after = max(position + 1, bisect.bisect(runs, start + least_s, position, key=_END))
        sample = runs[(position + after) // 2]
        busy_s = sum(map(_DURATION, runs[position:after]))
        yield sample._replace(end=runs[after - 1].end), after - position, start, busy_s
        position = after


@final
class _Timeline:
    def __init__(self, model: JobModel, nodes: list[NodeRuns], width: int) -> None:
        self._model = model
        self._width = width
        self._bands = [(node, node.unfinished_by_slot()) for node in nodes]
        self._left = svg.MARGIN + 10 + min(width / 5, max([svg.text_width(node.name) for node in nodes]))
        self._right = width - svg.MARGIN
        self._start, end = model.span()
        self._span_s = max(end - self._start, 0.001)
        self._scale = (self._right - self._left) / self._span_s
        rows = sum([len(rows) for _, rows in self._bands])
        self._row = max(3.0, min(22.0, ROWS_HEIGHT // max(rows, 1)))
        crowded = sum([len(runs) for node in nodes for runs in node.slots.values()]) > BARS_MAX
        self._least_s = max(3 / self._scale, self._span_s * rows / BARS_MAX if crowded else 0.0)
        self._marks: set[str] = set()
        self._elements: list[str] = []

    def draw(self) -> tuple[list[str], float]:
        """Return the elements and their height."""
        bands, top = [], float(TOP)
        for node, rows in self._bands:
            downloads = TRANSFER_HEIGHT + 2 if node.transfers or node.fetched else 0
            height = max(14.0, len(rows) * self._row + 3 + downloads)
            name = svg.shortened(node.name, self._left - svg.MARGIN - 9)
            bands.append(svg.rect((self._left, top, self._right - self._left, height), "band", node.name))
            bands.append(svg.text(self._left - 10, top + height / 2 + 4, name, anchor="end"))
            self._draw_node(node, rows, top + 2)
            top += height + min(6.0, self._row)
        groups = sorted(self._model.groups, key=attrgetter("run_s"), reverse=True)[:LEGEND_GROUPS]
        entries = [(f"c{group.color}", group.name) for group in self._model.groups if group in groups]
        entries += [(classes, label) for classes, label in _MARKS.items() if classes in self._marks]
        legend, bottom = svg.legend(entries, top + 28, self._width)
        return [*bands, *self._axis(top), *self._elements, *legend], bottom

    def _axis(self, bottom: float) -> list[str]:
        least_s = 85 / self._scale
        small = [digit * 10.0**power for power in range(-4, 0) for digit in (1, 2, 5)]
        step_s = next(
            (step for step in (*small, *_STEPS_S) if step >= least_s), least_s // 86400 * 86400 + 86400
        )
        elements = []
        for number in range(int(self._span_s / step_s) + 1):
            x = self._left + number * step_s * self._scale
            elements.append(f'<path d="M{x:.1f} {TOP}V{bottom:.1f}" class="grid"/>')
            anchor = "end" if x > self._width - 30 else "middle"
            elements.append(svg.text(x, bottom + 13, seconds_text(number * step_s), "muted", anchor))
        return elements

    def _draw_node(self, node: NodeRuns, rows: dict[int, list[Run]], top: float) -> None:
        tops = {slot: top + number * self._row for number, slot in enumerate(rows)}
        for slot, y in tops.items():
            for run, count, start, busy_s in _bunches(node.slots.get(slot, []), self._least_s):
                box = self._box(start + node.lag, run.end + node.lag, y)
                classes = f"c{self._model.all_groups[run.group].color}"
                if count == 1:
                    self._bar(box, classes, run, node)
                else:
                    shade = 0.45 + 0.55 * min(1.0, busy_s / max(run.end - start, 1e-9))
                    tip = f"{count:,} tasks such as {run.name[:200]}, {seconds_text(busy_s)} in all"
                    self._elements.append(svg.rect(box, classes, tip, f' fill-opacity="{shade:.2f}"'))
            for run in rows[slot]:
                color = self._model.all_groups[run.group].color
                is_lost = run.outcome == RUN_LOST
                self._marks.add("is-failed lost" if is_lost else "is-waiting solid open")
                box = self._box(run.start, run.end, y)
                self._bar(box, "is-failed lost" if is_lost else f"c{color} open", run, node)
        self._draw_notable(node, tops)
        below = top + len(rows) * self._row + 1
        self._draw_downloads(node.transfers, node.lag, "downloaded", below)
        self._draw_downloads(node.fetched, 0.0, "fetched ahead", below)

    def _draw_downloads(self, runs: list[Run], lag: float, how: str, top: float) -> None:
        position = 0
        for run, count, _, _ in _bunches(runs, self._least_s):
            bunch, position = runs[position : position + count], position + count
            start = min([one.start for one in bunch])  # unlike runs, downloads overlap
            tasks = len({one.task for one in bunch})
            x, y, width, _ = self._box(start + lag, run.end + lag, top)
            whose = run.name[:200] if tasks == 1 else f"{tasks:,} tasks"
            tip = f"inputs of {whose} {how} in {seconds_text(run.end - start)}"
            self._elements.append(svg.rect((x, y, width, TRANSFER_HEIGHT), "transfer", tip))
            self._marks.add("transfer")

    def _draw_notable(self, node: NodeRuns, tops: dict[int, float]) -> None:
        """Draw failures and retries over the rest, however short they are."""
        drawn: set[tuple[int, int, int]] = set()
        for slot, run in node.notable:
            place = (slot, int(run.end / self._least_s), run.outcome)
            is_retry = self._model.troubled.get(run.task, run.attempt) < run.attempt
            if place in drawn or not (is_retry or run.outcome == RUN_FAILED):
                continue
            drawn.add(place)
            x, y, width, height = self._box(run.start + node.lag, run.end + node.lag, tops[slot])
            box = (x, y, max(width, 3.0), height)
            if run.outcome == RUN_FAILED:
                self._bar(box, "is-failed solid", run, node)
                self._marks.add("is-failed solid")
            if is_retry:
                self._elements.append(svg.rect(box, "retry", more=' rx="2"'))
                self._marks.add("retry")

    def _box(self, start: float, end: float, y: float) -> tuple[float, float, float, float]:
        x = max(self._left, self._left + (start - self._start) * self._scale)
        width = self._left + (end - self._start) * self._scale - x
        return (
            x,
            y,
            max(1.0, width - 1 if width > 5 and self._row > 5 else width),
            self._row - (2 if self._row > 8 else 1),
        )

    def _bar(self, box: tuple[float, float, float, float], classes: str, run: Run, node: NodeRuns) -> None:
        x, y, width, height = box
        attempt = f", attempt {run.attempt}" if run.attempt > 1 else ""
        took = _OUTCOMES[run.outcome] + seconds_text(run.duration_s)
        tip = f"{run.name[:200]} (task {run.task}{attempt}) on {node.name}: {took}"
        self._elements.append(svg.rect(box, classes, tip, ' rx="2"' if width > 5 and height > 6 else ""))
        is_opaque = run.outcome in (RUN_DONE, RUN_FAILED)
        if height >= 12 and svg.text_width(run.name[:200]) * 0.85 + 6 <= width:
            self._elements.append(
                svg.text(x + 4, y + height / 2 + 3.5, run.name[:200], "inside" if is_opaque else "over")
            )
