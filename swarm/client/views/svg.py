"""What the drawings share: the stylesheet, escaped text, legends and the root element.

Nothing has a ``style`` attribute, so that pages with a strict content security policy can show them. Text and
lines take the page's colour; only a standalone file has a background and the stylesheet in it.
"""

from __future__ import annotations

import html
import re
import unicodedata
from typing import Final

from swarm.formats.terminal import seconds_text

PALETTE: Final = (
    "#4c8eda",
    "#f2a33a",
    "#45b39d",
    "#a685e2",
    "#9bbf45",
    "#e58fbf",
    "#52c0e0",
    "#c49a6c",
    "#e0cd4f",
    "#8a9bb8",
)
"""Of groups of tasks; none is red, which means failure."""
STATE_COLORS: Final = {
    "done": "#3fa66b",
    "reused": "#2aa7b0",
    "running": "#3d8fe8",
    "waiting": "#9aa3b0",
    "failed": "#e5484d",
    "cancelled": "#b98ad6",
}

STYLESHEET: Final = "\n".join(
    [
        ".swarm-plot { font: 12px system-ui, 'Segoe UI', Roboto, Helvetica, Arial, sans-serif; }",
        ".swarm-plot.standalone { color: #1f2630; }",
        ".swarm-plot .ground { fill: #fff; }",
        "@media (prefers-color-scheme: dark) {",
        "  .swarm-plot.standalone { color: #e2e7ee; }",
        "  .swarm-plot .ground { fill: #151a21; }",
        "}",
        ".swarm-plot text { fill: currentColor; }",
        ".swarm-plot .heading { font-size: 15px; font-weight: 600; }",
        ".swarm-plot .strong { font-weight: 600; }",
        ".swarm-plot .muted { fill-opacity: .68; font-size: 11px; }",
        ".swarm-plot .inside { fill: #10151c; font-size: 10px; pointer-events: none; }",
        ".swarm-plot .over { font-size: 10px; pointer-events: none; }",
        ".swarm-plot .band { fill: currentColor; fill-opacity: .045; }",
        ".swarm-plot .grid { stroke: currentColor; stroke-opacity: .13; }",
        ".swarm-plot .edge { fill: none; stroke: currentColor; stroke-opacity: .33; }",
        ".swarm-plot .arrow { fill: currentColor; fill-opacity: .55; }",
        *[f".swarm-plot .c{number} {{ fill: {color}; }}" for number, color in enumerate(PALETTE)],
        *[f".swarm-plot .is-{name} {{ fill: {one}; stroke: {one}; }}" for name, one in STATE_COLORS.items()],
        ".swarm-plot .solid { stroke: none; }",
        ".swarm-plot .box { fill-opacity: .17; stroke-width: 1.25; }",
        ".swarm-plot .open { fill-opacity: .5; }",
        ".swarm-plot .lost { fill-opacity: .18; stroke-dasharray: 3 2; }",
        ".swarm-plot .retry { fill: none; stroke: currentColor; stroke-width: 1.5; pointer-events: none; }",
        ".swarm-plot .transfer { fill: #7d8794; }",
        "",
    ]
)

MARGIN: Final = 16
HEADING_HEIGHT: Final = 46
CHARACTER_WIDTH: Final = 7.0
WIDE_EXTRA: Final = 4.5
"""Pixels that a capital or another wide letter may take besides."""
"""Of text of 12 px, a little above the mean."""
LEGEND_LINE: Final = 20
_COLOUR_CODE: Final = re.compile(r"\x1b\[[0-9;]*m")
_NOT_SHOWN: Final = re.compile("[\x00-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069\ud800-\udfff\ufffe\uffff]")


def escape(value: object) -> str:
    """Return a value as text of XML or HTML; what XML forbids or turns text around is replaced."""
    return html.escape(_NOT_SHOWN.sub("\ufffd", _COLOUR_CODE.sub("", str(value))))


def text_width(words: str) -> float:
    """Return about how many pixels wide some text is."""
    return CHARACTER_WIDTH * sum([1.8 if unicodedata.east_asian_width(one) in "WF" else 1 for one in words])


def shortened(words: str, width: float) -> str:
    """Return text that fits a width in pixels; it loses its middle, as names often differ at the end."""
    words = words if len(words) <= 400 else words[:200] + words[-200:]
    whole = text_width(words)
    if whole <= width:
        return words
    count = max(1, int(len(words) * width / whole) - 1)
    return f"{words[: count - count // 3]}…{words[len(words) - count // 3 :]}"


def text(x: float, y: float, words: str, classes: str = "", anchor: str = "") -> str:
    """Return a text element; `y` is its baseline."""
    more = (f' class="{classes}"' if classes else "") + (f' text-anchor="{anchor}"' if anchor else "")
    return f'<text x="{x:.1f}" y="{y:.1f}"{more}>{escape(words)}</text>'


def rect(box: tuple[float, float, float, float], classes: str, tip: str = "", more: str = "") -> str:
    """Return a rectangle (x, y, width, height) with a tooltip; `more` are attributes, with a space before."""
    x, y, width, height = box
    start = f'<rect x="{x:.1f}" y="{y:.1f}" width="{width:.1f}" height="{height:.1f}" class="{classes}"{more}'
    return f"{start}><title>{escape(tip)}</title></rect>" if tip else f"{start}/>"


def legend(entries: list[tuple[str, str]], top: float, width: float) -> tuple[list[str], float]:
    """Return the elements for (classes, label) in lines from `top` on, and where they end."""
    elements: list[str] = []
    x = float(MARGIN)
    for classes, whole in entries:
        label = shortened(whole, 200)
        label_width = text_width(label) + WIDE_EXTRA * sum([one.isupper() or one in "mw@%" for one in label])
        if x > MARGIN and x + 17 + label_width > width - MARGIN:
            x, top = MARGIN, top + LEGEND_LINE
        elements += [rect((x, top + 2, 11, 11), classes, more=' rx="2"'), text(x + 17, top + 12, label)]
        x += 33 + label_width
    return elements, top + (LEGEND_LINE if entries else 0)


def document(
    elements: list[str], size: tuple[float, float], label: str, heading: tuple[str, str] | None
) -> str:
    """Return the root element around others.

    Args:
        elements: what is drawn.
        size: its width and height.
        label: what it is, for screen readers.
        heading: two lines above the drawing, which make it a standalone file; None for part of a page.
    """
    width, height = round(size[0]), round(size[1])
    classes = "swarm-plot"
    if heading is not None:
        classes, height = "swarm-plot standalone", height + HEADING_HEIGHT
        elements = [
            f"<style>\n{STYLESHEET}</style>",
            rect((0, 0, width, height), "ground"),
            text(MARGIN, 26, shortened(heading[0], (width - 2 * MARGIN) * 0.75), "heading"),
            text(MARGIN, 43, shortened(heading[1], (width - 2 * MARGIN) * 1.15), "muted"),
            f'<g transform="translate(0 {HEADING_HEIGHT})">',
            *elements,
            "</g>",
        ]
    root = (
        f'<svg xmlns="http://www.w3.org/2000/svg" class="{classes}" width="{width}" height="{height}" '
        f'viewBox="0 0 {width} {height}" role="img" aria-label="{escape(label)}">'
    )
    return "\n".join([root, *elements, "</svg>\n"])


def heading_of(summary: dict[str, object]) -> tuple[str, str]:
    """Return the two lines above a standalone drawing, from a row of ``swarm jobs --json``."""
    counts, wall_s = summary["tasks"], summary.get("wall_s")
    assert isinstance(counts, dict), "a job has counts of tasks"
    facts = [
        f"job {summary['job']}",
        str(summary["state"]),
        f"{counts['done']:,} of {counts['total']:,} done",
    ]
    facts += [f"{counts['failed']:,} failed"] if counts["failed"] else []
    facts += [seconds_text(wall_s)] if isinstance(wall_s, float) else []
    return str(summary["name"] or summary["job"]), " · ".join(facts)
