"""The meshes that are open in this process, the newest last.

A forked child has copies of its parent's meshes, but none of the threads that serve them: whoever waited for
one would wait for ever. So they are closed there.
"""

from __future__ import annotations

import os
import threading
from typing import TYPE_CHECKING, Final

from swarm.client.jobs import futures
from swarm.core.errors import ConnectionLost

if TYPE_CHECKING:
    from swarm.client.mesh import Mesh

open_meshes: Final[list[Mesh]] = []


def _close_copies() -> None:
    futures._lock = threading.Lock()  # a thread of the parent may have held it, or those below
    error = ConnectionLost("this future belongs to the process that forked this one; take its result there")
    for mesh in open_meshes:
        mesh._lock = threading.Lock()
        mesh._is_closing = True
        for job in (*mesh.engine._jobs.values(), mesh._session_job):
            if job is not None:
                job.table.leave_behind(error)
    open_meshes.clear()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_close_copies)
