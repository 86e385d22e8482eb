"""What the sessions of other clients have on each governor, read from the calls that the leader holds."""

from __future__ import annotations

import contextlib
import json
import pickletools
from collections.abc import Collection, Iterator
from typing import TYPE_CHECKING

from swarm.compat.rain.model.attributes import TaskSpec
from swarm.compat.rain.sessions.own import session_of_job
from swarm.errors import Refused

if TYPE_CHECKING:
    from swarm import Mesh


def placed_tasks(mesh: Mesh, own_sessions: Collection[int]) -> Iterator[tuple[str, TaskSpec, bool]]:
    """Yield (node, task, whether it runs) for all open sessions but these.

    A task that does not run has left outputs on the node that are still needed.
    """
    for job in mesh.jobs():
        if session_of_job(job["name"]) in (None, *own_sessions) or job["state"] in ("cancelled", "failed"):
            continue
        try:
            rows = mesh.call("calls", {"job": job["job"]})
        except Refused:  # it has just ended, or the leader is older
            continue
        for node, is_running, call in rows:
            spec = _spec_in(call)
            if spec is not None:
                yield node, spec, is_running


def _spec_in(call: bytes) -> TaskSpec | None:
    """Return the task that a call of `run_task` describes, without running anything of the pickle."""
    with contextlib.suppress(ValueError, KeyError, TypeError):  # any job may be named like a session
        for _, text, _ in pickletools.genops(call):
            if isinstance(text, str) and text.startswith("[{"):
                return TaskSpec._from_json(json.loads(text)[0])
    return None
