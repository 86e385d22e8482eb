"""What work has done on a node, as in `swarm.adapter.confinement.Footprint.trace`, and whether it counts."""

from __future__ import annotations

from swarm.exec.runtime.reuse.node_files import programs_of, uses_packages
from swarm.workspace.steps.task_record import NodeFile
from swarm.workspace.tracing.builds import absent_here, build_of
from swarm.workspace.tracing.judge import (
    DENIED,
    FAILED,
    LEFT_ALIVE,
    MISSING,
    UNKNOWN_CALL,
    Doubt,
    judge,
    unstarted,
)
from swarm.workspace.tracing.trace import Child, Missing, Program, Trace

__all__ = [
    "DENIED",
    "FAILED",
    "LEFT_ALIVE",
    "MISSING",
    "UNKNOWN_CALL",
    "Child",
    "Doubt",
    "Missing",
    "NodeFile",
    "Program",
    "Trace",
    "absent_here",
    "build_of",
    "judge",
    "programs_of",
    "unstarted",
    "uses_packages",
]
