"""Tells the client what is doubtful about a script or command, in case that its result counts."""

from __future__ import annotations

import os

from swarm.exec.ipc.missed_files import unstarted_note
from swarm.exec.ipc.submitter import is_home
from swarm.exec.ipc.variables import NODE_VARIABLE
from swarm.exec.runtime import progress_reporting
from swarm.workspace.tracing.judge import MISSING, judge, unstarted
from swarm.workspace.tracing.trace import Trace


def note_unstarted(trace: Trace) -> None:
    """Note the programs that a successful task has done without."""
    if note := about_unstarted(trace):
        progress_reporting.note(note)


def about_unstarted(trace: Trace) -> str:
    """Return that note, "" if there is none."""
    return unstarted_note(names, _node()) if (names := unstarted(trace)) else ""


def doubts_for_archive(trace: Trace) -> dict[str, str]:
    """Return that argument of `swarm.trees.originals.pack_originals`. What happens at home is believed."""
    found: dict[str, str] = {}
    for one in () if is_home() else judge(trace):
        found.setdefault(one.subject if one.kind == MISSING else "", f"{one.text} on {_node()}")
    return found


def _node() -> str:
    return os.environ.get(NODE_VARIABLE, "a node")
