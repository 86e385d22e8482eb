"""Tells the client what is doubtful about a script or command, in case that its result counts."""

from __future__ import annotations

import os

from swarm.exec.ipc.missed_files import OUTSIDE_MARK
from swarm.exec.ipc.submitter import is_home
from swarm.exec.ipc.variables import NODE_VARIABLE
from swarm.exec.runtime.failures import sendable
from swarm.wire.facts import Output
from swarm.workspace.tracing.judge import MISSING, judge, unstarted
from swarm.workspace.tracing.trace import Trace


def with_unstarted(outputs: list[Output], trace: Trace) -> list[Output]:
    """Return the outputs of a task, of which the first names the programs that it has done without.

    `Trace.outside` stands among them behind `OUTSIDE_MARK`.
    """
    names = tuple(map(sendable, unstarted(trace)))
    names += tuple([OUTSIDE_MARK + sendable(path) for path in trace.outside])
    return [
        Output(one.digest, one.size, one.encoding, one.data, names, one.record) for one in outputs[:1]
    ] + outputs[1:]


def doubts_for_archive(trace: Trace) -> dict[str, str]:
    """Return that argument of `swarm.trees.originals.pack_originals`. What happens at home is believed."""
    found: dict[str, str] = {}
    node = os.environ.get(NODE_VARIABLE, "a node")
    for one in () if is_home() else judge(trace):
        found.setdefault(one.subject if one.kind == MISSING else "", f"{one.text} on {node}")
    return found
