"""The two further outputs of a step: its layer and its records (`swarm.workspace.steps`).

A command always has them. A function has them only if it has written files, so a graph without files pays
nothing. Its success then has two outputs more than its task says.
"""

from __future__ import annotations

from typing import Final

from swarm.wire.facts import Failure, Output
from swarm.wire.messages import ENCODING_ITEMS, ENCODING_STEP

MAY_LACK_EDGE: Final = b"\xffmissed\xff"
"""Ends the records of a command that has failed for a missing file. Their reader ignores it."""


def may_lack_edge(failure: Failure) -> bool:
    """Return whether a step has failed for want of a file, which an unordered one may write."""
    if failure.type_name == "FileNotFoundError":
        return len(failure.records) > 0
    return failure.records.endswith(MAY_LACK_EDGE)


def has_step_outputs(outputs: list[Output]) -> bool:
    """Return whether the outputs of a task end with a layer and records."""
    return len(outputs) > 2 and outputs[-1].encoding == ENCODING_STEP


def are_values_only(outputs: list[Output], output_count: int) -> bool:
    """Return whether a task's outputs are all that its dependents need of it: it has no layer."""
    return len(outputs) == output_count and not has_step_outputs(outputs)


def is_complete(outputs: list[Output], output_count: int) -> bool:
    """Return whether some outputs are those of a task with a given `output_count`."""
    if len(outputs) > output_count > 1 and outputs[1].encoding == ENCODING_ITEMS:  # a split with large items
        return True
    return len(outputs) == output_count or (len(outputs) == output_count + 2 and has_step_outputs(outputs))
