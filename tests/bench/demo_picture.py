"""Draws the README's picture: the terminal of a real `make demo`, soon after the election and at the end."""

from __future__ import annotations

import html
import sys
import tempfile
from pathlib import Path

from tests.terminals import on_terminal, screen

ROOT = Path(__file__).resolve().parents[2]
COLOURS = {"$": "#ffffff", "demo:": "#ff8080", "swarm:": "#a0a8b0"}


def record():
    """Return the lines from the command to the answer, with the bar as it was when work went on."""
    bars = []

    def note_bar(written):
        *earlier, last = screen(written)
        if any("new leader" in line for line in earlier) and " left " in last:
            bars.append((len(earlier), last.rstrip()))

    with tempfile.TemporaryDirectory() as home:
        words = ["env", "NO_COLOR=1", sys.executable, ROOT / "tools/demo.py"]
        code, written = on_terminal(words, home, home, note_bar)
    assert code == 0, written
    lines = [line.rstrip() for line in screen(written)]
    lines.insert(*bars[len(bars) // 3])
    first = next(at for at, line in enumerate(lines) if line.startswith("demo: swarm submit"))
    last = max(at for at, line in enumerate(lines) if "primes" in line)
    return [lines[first].replace("demo:", "$"), *lines[first + 1 : last + 1]]


def draw(lines):
    rows = [
        f'<text x="16" y="{28 + 20 * at}" fill="{COLOURS.get(line.split()[0], "#80e080")}" '
        f'xml:space="preserve">{html.escape(line)}</text>\n'
        for at, line in enumerate(lines)
    ]
    size = f'width="{32 + 8 * max(map(len, lines))}" height="{24 + 20 * len(lines)}"'
    return (
        f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="monospace" font-size="13">\n'
        f'<rect {size} rx="6" fill="#1c2128"/>\n{"".join(rows)}</svg>\n'
    )


if __name__ == "__main__":
    (ROOT / "docs/figures/demo.svg").write_text(draw(record()), encoding="utf-8")
