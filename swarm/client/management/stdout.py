"""The standard output of a script or command that has no snapshot as its result."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from swarm.client.management.queries import ASK_TIMEOUT_S

if TYPE_CHECKING:
    from swarm.client.management.session import Session


def logged_stdout(opened: Session, job: bytes, task: dict[str, Any], node: bytes) -> tuple[int, bytes, bool]:
    """Return the attempt that counted, what the log has of its standard output, and whether that is all.

    Args:
        opened, job, task: the mesh, the job, and the row of its task.
        node: where that attempt ran, b"" if unknown. After a partition it need not be the last one.

    Raises:
        SwarmError: there is no such job, or nobody to ask.
    """
    from swarm.exec.worker.output_buffer import CUT
    from swarm.wire.live import STDOUT_CUT

    rows = [row for row in opened.call("logs", {"job": job}, ASK_TIMEOUT_S) if row["data"]]
    own = [row for row in rows if row["task"] == task["task"] and (not any(node) or row["node"] == node)]
    restarts = opened.call("job", {"job": job}, ASK_TIMEOUT_S).get("restarts", [])
    starts = [one for one in restarts if not any(node) or one["node"] == task["node"]]
    attempt = max([one["attempt"] for one in own + starts], default=1)
    own = [row for row in own if row["attempt"] == attempt]
    printed = [row for row in own if row["stream"] == 1]
    data = b"".join([row["data"] for row in printed])
    if any([row["stream"] == 2 and row["data"].endswith((CUT, STDOUT_CUT)) for row in own]):
        return attempt, data, False
    if printed:
        return attempt, data, printed[-1]["offset"] + len(printed[-1]["data"]) <= len(data)
    return (
        attempt,
        data,
        all([row["task"] == task["task"] for row in rows]),
    )  # else the log says that it is cut
