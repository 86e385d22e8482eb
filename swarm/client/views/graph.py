"""The graph of a job as SVG, coloured by state: a box for each task, or for each group in a large job."""

from __future__ import annotations

import graphlib
from collections import Counter
from dataclasses import asdict
from typing import Final, NamedTuple

from swarm.client.views import svg
from swarm.client.views.job_model import JobModel
from swarm.client.views.layout import Place, arrange, columns_of
from swarm.formats.terminal import seconds_text

TASKS_MAX: Final = 80
COLUMNS_MAX: Final = 12
EDGES_MAX: Final = 400
"""A graph beyond one of these is collapsed by name."""
ITEMS_MAX: Final = 20_000
_STATES: Final = ("failed", "running", "waiting", "cancelled", "done", "reused")
"""A box has the colour of the first of these that it contains."""
_COLORED_AS: Final = {"ready": "waiting", "suspended": "waiting", "frozen": "running"}
GAP: Final = 52
WIDTH_MIN: Final = 480
GRID_WIDTH: Final = 960
"""Boxes without edges fill lines of this width."""


class _Box(NamedTuple):
    """A task, a fan-out or a group; `counts` has its tasks by state, and `stage` names their group."""

    name: str
    stage: str
    tip: str
    counts: dict[str, int]


def graph_svg(model: JobModel, standalone: bool = False) -> str:
    """Return the graph of a job, which is as wide as its longest path needs.

    Args:
        model: the job, refreshed.
        standalone: add a heading, a background and the stylesheet, as a file needs.
    """
    whole = _tasks_of(model)
    boxes, edges = whole or _groups_of(model)
    longest = max([svg.text_width(box.name[:40]) for box in boxes.values()], default=0.0)
    size = (
        (min(170.0, max(56.0, longest + 20)), 24.0) if whole else (min(200.0, max(140.0, longest + 30)), 58.0)
    )
    pitch = (size[0] + GAP, size[1] + (8 if whole else 18))
    forward = sorted({(min(edge), max(edge)) for edge in edges})
    rows, pieces = arrange(forward)
    columns = columns_of(forward)
    spots = {place: (svg.MARGIN + place[1] * pitch[0], 10 + row * pitch[1]) for place, row in rows.items()}
    elements = [_edge(piece, spots, size[0], columns, edges) for piece in pieces]
    centres = {node: spots[node, column] for node, column in columns.items()}
    top = max([y + pitch[1] / 2 for _, y in spots.values()], default=10.0)
    in_line = int((max([GRID_WIDTH, *[x + size[0] for x, _ in spots.values()]]) - 24) // (size[0] + 8))
    for number, node in enumerate([node for node in boxes if node not in columns]):
        line, column = divmod(number, in_line)
        centres[node] = (svg.MARGIN + column * (size[0] + 8), top + (line + 0.5) * (size[1] + 8))
    for node, (x, y) in centres.items():
        box, frame = boxes[node], (x, y - size[1] / 2, *size)
        state = next(state for state in _STATES if state in box.counts)
        elements += [
            f'<g data-stage="{svg.escape(box.stage)}"><title>{svg.escape(box.tip)}</title>',
            svg.rect(frame, f"is-{state} box", more=' rx="6"'),
            *(_task_box if whole else _group_box)(box, frame),
            "</g>",
        ]
    width = max([WIDTH_MIN, *[x + size[0] + svg.MARGIN for x, _ in centres.values()]])
    bottom = max([top, *[y + size[1] / 2 for _, y in centres.values()]])
    shown = [state for state in svg.STATE_COLORS if any([box.counts.get(state) for box in boxes.values()])]
    legend, bottom = svg.legend([(f"is-{state} solid", state) for state in shown], bottom + 12, width)
    if not boxes:
        legend = [svg.text(svg.MARGIN, 22, "The job has no tasks yet.", "muted")]
    label = "Graph of the tasks" + ("" if whole else ", grouped by name")
    heading = svg.heading_of(model.summary) if standalone else None
    return svg.document([*elements, *legend], (width, bottom + 8), label, heading)


def _tasks_of(model: JobModel) -> tuple[dict[int, _Box], set[tuple[int, int]]] | None:
    """Return boxes and edges of single tasks and whole fan-outs, None when there are too many."""
    total = model.task_counts["total"]
    if total > ITEMS_MAX or total > max(TASKS_MAX, len(model.tasks)):  # a session forgets tasks
        return None
    firsts: dict[str, int] = {}
    box_of: dict[int, int] = {}
    counts: dict[int, Counter[str]] = {}
    for index, state in model.states().items():
        step, bracket, _ = model.tasks[index].name.partition("[")
        box_of[index] = firsts.setdefault(step, index) if step and bracket else index
        shown = "reused" if index in model.reused else _COLORED_AS.get(state, state)
        counts.setdefault(box_of[index], Counter())[shown] += 1
    if len(counts) > TASKS_MAX:
        return None
    boxes: dict[int, _Box] = {}
    for index, states in counts.items():
        task = model.tasks[index]
        name, tip = task.name, f"{task.name[:200]} (task {index}): {next(iter(states))}"
        if states.total() > 1:
            name = f"{name.partition('[')[0]} ({states.total():,})"
            tip = f"{name[:200]}: {_counts_text(states)}"
        boxes[index] = _Box(name, model.all_groups[task.group].name, tip, states)
    edges = {
        (box_of[producer], box)
        for index, box in box_of.items()
        for producer in model.tasks[index].producers
        if box_of.get(producer, box) != box
    }
    if len(edges) > EDGES_MAX:
        return None
    places = {index: place for place, index in enumerate(_producers_first(list(boxes), edges))}
    edges = {(places[producer], places[user]) for producer, user in edges}
    if max(columns_of(list(edges)).values(), default=0) >= COLUMNS_MAX:
        return None
    return {place: boxes[index] for index, place in places.items()}, edges


def _producers_first(boxes: list[int], edges: set[tuple[int, int]]) -> list[int]:
    """Return the order that the layout needs: the items of a fan-out are numbered behind their collector."""
    if all([producer < user for producer, user in edges]):
        return boxes
    producers = {box: sorted([producer for producer, user in edges if user == box]) for box in boxes}
    try:
        return list(graphlib.TopologicalSorter(producers).static_order())
    except graphlib.CycleError:  # tasks of one box may use those of another in turn
        return boxes


def _counts_text(counts: dict[str, int]) -> str:
    return ", ".join([f"{count:,} {state}" for state, count in counts.items()])


def _groups_of(model: JobModel) -> tuple[dict[int, _Box], set[tuple[int, int]]]:
    boxes: dict[int, _Box] = {}
    reused = Counter([model.tasks[index].group for index in model.reused if index in model.tasks])
    for number, group in enumerate(model.all_groups):
        found = {**asdict(group), "done": group.done - reused[number], "reused": reused[number]}
        if counts := {state: found[state] for state in svg.STATE_COLORS if found[state]}:
            each = "" if group.mean_s is None else f", {seconds_text(group.mean_s)} each"
            tip = f"{group.name[:200]}: {_counts_text(counts)}{each}"
            boxes[number] = _Box(group.name, group.name, tip, counts)
    return boxes, {
        (one, other) for one, other in model.edges if one != other and {one, other} <= boxes.keys()
    }


def _edge(
    piece: tuple[Place, Place],
    spots: dict[Place, tuple[float, float]],
    box_width: float,
    columns: dict[int, int],
    edges: set[tuple[int, int]],
) -> str:
    """Return a piece of an edge. Groups may use each other: then it has an arrowhead to the left, or two."""
    (source, _), (target, _) = piece
    (x1, y1), (x2, y2) = spots[piece[0]], spots[piece[1]]
    x1 += box_width
    is_last = source != target
    has_head = is_last and (source, target) in edges
    end = x2 - 6 if has_head else x2
    middle = (x1 + end) / 2
    path = f"M{x1:.1f} {y1:.1f}C{middle:.1f} {y1:.1f} {middle:.1f} {y2:.1f} {end:.1f} {y2:.1f}"
    element = f'<path d="{path}{"" if is_last else f"h{box_width:.1f}"}" class="edge"/>'
    if has_head:
        element += f'<path d="M{x2:.1f} {y2:.1f}l-6 -3v6z" class="arrow"/>'
    if is_last and (target, source) in edges:
        x, y = spots[source, columns[source]]
        element += f'<path d="M{x + box_width:.1f} {y:.1f}l6 -3v6z" class="arrow"/>'
    return element


def _task_box(box: _Box, frame: tuple[float, float, float, float]) -> list[str]:
    x, y, width, height = frame
    return [svg.text(x + width / 2, y + height / 2 + 4, svg.shortened(box.name, width - 14), anchor="middle")]


def _group_box(box: _Box, frame: tuple[float, float, float, float]) -> list[str]:
    x, y, width, _ = frame
    total = sum(box.counts.values())
    done = box.counts.get("done", 0) + box.counts.get("reused", 0)
    elements = [
        svg.text(x + 10, y + 19, svg.shortened(box.name, width - 28), "strong"),
        svg.text(x + 10, y + 35, f"{done:,} of {total:,} done", "muted"),
    ]
    left, room = x + 10, width - 20 - 2 * len(box.counts)
    for name, count in box.counts.items():
        share = 2 + room * count / total  # one failure among thousands still shows
        elements.append(svg.rect((left, y + 43, share, 6), f"is-{name} solid"))
        left += share
    return elements
