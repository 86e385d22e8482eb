"""Tells the client what is doubtful about a script or command, in case that its result counts."""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping
from pathlib import Path

from swarm.exec.ipc.missed_files import OUTSIDE_MARK
from swarm.exec.ipc.submitter import is_home, submitter
from swarm.exec.ipc.variables import NODE_VARIABLE
from swarm.exec.runtime.failures import sendable
from swarm.trees.scripts import variables_used
from swarm.wire.facts import Output
from swarm.workspace.tracing.judge import MISSING, judge, unstarted
from swarm.workspace.tracing.trace import Trace


def with_unstarted(outputs: list[Output], trace: Trace, variables: Iterable[str] = ()) -> list[Output]:
    """Return the outputs of a task, of which the first names the programs that it has done without.

    The `variables` stand among them behind a dollar sign, and `Trace.outside` behind `OUTSIDE_MARK`. An older
    client ignores both.
    """
    names = (*map(sendable, unstarted(trace)), *[f"${name}" for name in variables])
    names += tuple([OUTSIDE_MARK + sendable(path) for path in trace.outside])
    return [
        Output(one.digest, one.size, one.encoding, one.data, names, one.record) for one in outputs[:1]
    ] + outputs[1:]


def lacked_variables(trace: Trace, root: Path, variables: Mapping[str, str]) -> list[str]:
    """Return the submitter's variables that a command's scripts use, given those that the command had."""
    if not (scripts := trace.scripts()):
        return []
    unsent = [name for name in submitter().variable_names if name not in variables]
    return sorted(variables_used(root, scripts, unsent))


def doubts_for_archive(trace: Trace) -> dict[str, str]:
    """Return that argument of `swarm.trees.originals.pack_originals`. What happens at home is believed."""
    found: dict[str, str] = {}
    node = os.environ.get(NODE_VARIABLE, "a node")
    for one in () if is_home() else judge(trace):
        found.setdefault(one.subject if one.kind == MISSING else "", f"{one.text} on {node}")
    return found
