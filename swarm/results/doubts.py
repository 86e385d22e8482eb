"""Decides whether the files that a task displaces are kept, because it may have gone wrong on its node."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from swarm.results.sources import Doubt
from swarm.workspace.tracing.builds import absent_here


def standing_doubt(doubts: Mapping[str, str], root: Path, job: str) -> Doubt | None:
    """Return the first of a task's doubts (see `pack_originals`) that holds on this computer, else None.

    Args:
        doubts: as its node has reported them.
        root: the folder that gets the results.
        job: the short id.
    """
    absent = absent_here(filter(None, doubts), root) if doubts else ()
    reasons = [text for program, text in doubts.items() if program not in absent]
    return Doubt(f"went on although {reasons[0]}", root, job) if reasons else None
