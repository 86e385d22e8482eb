"""The task of a pool as a client of 0.5.0 submits it.

That client cannot check what a node has observed. It is refused, and then runs the pool on its own computer.
"""

from __future__ import annotations

from typing import Any, NamedTuple

import swarm


class Order(NamedTuple):
    """The fields of such a task."""

    pool: int
    number: int
    is_serial: bool
    is_star: bool
    budget_s: float
    tasks_max: int
    variables: dict[str, str]
    unchecked: str
    root: str
    layer_count: int
    function_count: int


class Reply(NamedTuple):
    """Its result."""

    node: str
    data: bytes
    buffers: list[bytes]
    output: list[Any]
    bytecode: dict[str, bytes]
    refusal: str = ""
    lacked: list[str] | None = None


def run_chunk(fields: tuple[Any, ...], state: bytes, *parts: Any) -> Reply:  # noqa: ARG001 - they are released
    """Return the refusal."""
    reason = f"the nodes have swarm {swarm.__version__}; install that release on this computer too"
    return Reply(swarm.this_task().node, b"", [], [], {}, reason)
