"""What Jupyter shows of a mesh and of a job. Displaying never fails, and never waits long for the mesh."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from swarm.client.views import notebook
from swarm.client.views.job_model import JobModel
from swarm.client.views.scripts import folded
from swarm.core.errors import SwarmError

ASK_TIMEOUT_S: Final = 2.0


def mesh_html(name: str, call: Callable[..., Any] | None) -> str:
    """Return the nodes and open jobs of a mesh; `call` is :meth:`swarm.Mesh.call`, None once it is closed."""
    nodes, jobs, note = [], [], "closed"
    if call is not None:
        try:
            nodes = call("nodes", timeout=ASK_TIMEOUT_S)
            jobs, note = folded(call("jobs", timeout=ASK_TIMEOUT_S)), ""
        except (SwarmError, TimeoutError) as error:
            note = str(error)
    return notebook.mesh_html(name, nodes, jobs, note)


def job_html(job: bytes, call: Callable[..., Any]) -> str | None:
    """Return the timeline and graph of a job; None, for the plain text, when the mesh does not tell."""
    try:
        return notebook.job_html(JobModel(job).refresh(partial(call, timeout=ASK_TIMEOUT_S)))
    except (SwarmError, TimeoutError):
        return None
