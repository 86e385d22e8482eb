"""Has nodes install and import a program's packages before its first batch is ready."""

from __future__ import annotations

import contextlib
import os
from concurrent.futures import CancelledError
from typing import NamedTuple

import swarm
from swarm.adapter import OpenJob, task_of
from swarm.adapter.files import Workspace, with_version
from swarm.adapter.serialization import with_needs
from swarm.adapter.variables import files_as_submitted
from swarm.pools.calls import NeedsClient
from swarm.pools.recording import timeline
from swarm.pools.session import Session
from swarm.pools.worker.task import import_ahead


class ImportRequest(NamedTuple):
    """The arguments of `import_ahead`, and the `needs` that choose the packages."""

    state: bytes
    variables: dict[str, str]
    imports: list[str]
    needs: list[str]


def ask_to_import(
    request: ImportRequest, session: Session, job: OpenJob, workspace: Workspace, with_own: bool = False
) -> None:
    """Give each node a task, and wait for those. A failure is left for the real batches to report."""
    with contextlib.suppress(swarm.SwarmError, NeedsClient, OSError, CancelledError):
        owner = {"SWARM_POOL": os.urandom(8).hex(), **files_as_submitted()}
        environment = workspace.environment({"inherit": session.mesh.environment, "env_vars": owner})
        arguments = job.put(with_needs(request.state, request.needs)), request.variables, request.imports
        futures = {}
        for name, tag in [(one["name"], f"id={one['id']}") for one in session.nodes(with_own)]:
            chosen = {"name": "import", "tags": [tag], "environment": environment, "retries": 0}
            with with_version(workspace):
                futures[name] = job.submit(task_of(import_ahead, arguments, {}, chosen))
            timeline.mark(timeline.PACKAGES)
            timeline.mark(timeline.ASKED, name)
        for future in futures.values():
            future.exception()
