"""The connection to a cluster."""

from __future__ import annotations

import atexit
import contextlib
import os
import secrets
import socket
import threading
import weakref
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, Final

import swarm
from swarm.adapter import find_node
from swarm.compat.rain.client.rpc import TaskState
from swarm.compat.rain.client.session import Item, Session, task_state, update_items
from swarm.compat.rain.cluster.event_log import EventLog
from swarm.compat.rain.model.errors import RainException
from swarm.compat.rain.model.ids import ID
from swarm.compat.rain.sessions.attached import AttachedRun
from swarm.compat.rain.sessions.others import placed_tasks
from swarm.compat.rain.sessions.own import OwnRun
from swarm.compat.rain.sessions.run import Run
from swarm.errors import SwarmError

if TYPE_CHECKING:
    from swarm import Mesh

_SESSION_ID_MAX: Final = 2**31 - 1
"""External executors hold it in 32 bits."""

_clients: Final[weakref.WeakSet[Client]] = weakref.WeakSet()


class Client:
    """A connection to a server, to a governor, or to any node of a mesh.

    When that node dies, it goes on through another one. Its sessions end with it unless they are detached.

    Raises:
        RainException: nothing listens there, or the secret of that mesh is not known here.
    """

    def __init__(self, address: str, port: int | str) -> None:
        try:
            node = find_node(address, port)
            self._mesh: Mesh = swarm.connect(node.address, mesh=node.invitation, workspace="inherit")
        except SwarmError as error:
            raise RainException(f"cannot connect to {address}:{port}: {error}") from error
        self._name = f"{socket.gethostname()}:{os.getpid()}"
        self._process = os.getpid()
        self._log = EventLog(node.events)
        self._log.add("ClientNew", client=self._name)
        self._sessions: list[Session] = []
        self._detached: list[Run] = []  # a run that is dropped lets its results go
        self._finalizer = weakref.finalize(self, _close_soon, self._mesh, self._detached)
        self._finalizer.atexit = False  # no thread can be started then
        _clients.add(self)

    def new_session(
        self, name: str = "Unnamed Session", default: bool = False, detached: bool = False
    ) -> Session:
        """Return a new session.

        Args:
            name: for people.
            default: it is the active session outside of ``with`` blocks, until it is closed.
            detached: it goes on after its ``with`` block and after this client; see `attach_session`.
        """
        session_id = 1 + secrets.randbelow(_SESSION_ID_MAX)  # there is no central counter
        try:
            run = OwnRun(self._mesh, session_id, self._log, str(name), detached)
        except SwarmError as error:
            raise RainException(f"cannot open a session: {error}") from error
        self._log.add("SessionNew", session_id, client=self._name, spec={"name": str(name)})
        session = self._add(Session(self, session_id, run, detached))
        if detached:
            self._detached.append(run)
        if default:
            session.set_as_default()
        return session

    def attach_session(self, session_id: int) -> Session:
        """Return a detached session of any client, with its graph in `tasks` and `dataobjs`.

        It can be waited for, fetched from and closed, but takes no new tasks.

        Raises:
            RainException: there is no such session.
        """
        run = AttachedRun(self._mesh, session_id, self._log)
        session = Session(self, session_id, run, detached=True)
        session._restore(run)
        return self._add(session)

    def get_server_info(self) -> dict[str, Any]:
        """Return ``{"governors": [...]}``, each with the tasks and data objects of all sessions.

        A governor has its running tasks, their inputs and outputs, and what it made that is still needed.
        """
        tasks: dict[str, list[ID]] = {}
        objects: dict[str, set[ID]] = {}
        own = [session for session in self._sessions if session.active]
        for node, spec, is_running in placed_tasks(self._mesh, [session.session_id for session in own]):
            objects.setdefault(node, set()).update(spec.outputs)
            if is_running:
                tasks.setdefault(node, []).append(spec.id)
                objects[node].update([given.id for given in spec.inputs])
        for session in [session for session in own if not session._run._error]:
            rows = session._run.rows() if session._run.pending else {}
            for task in session.tasks:
                row = rows.get(session._run.pending.get(task, -1))
                if task._end is not None:
                    needed = [item.id for item in task.outputs if item.is_kept() or item._consumers]
                    objects.setdefault(task._end.node, set()).update(needed)
                elif row is not None and task_state(task, row) is TaskState.running:
                    tasks.setdefault(row["node"], []).append(task.id)
                    objects.setdefault(row["node"], set()).update(
                        [i.id for i in [*task.inputs, *task.outputs]]
                    )
        governors = [
            {
                "governor_id": node["address"],
                "tasks": tasks.get(node["name"], []),
                "objects": sorted(objects.get(node["name"], ())),
                "objects_to_delete": [],
                "resources": {"cpus": int(node["slots"])},
            }
            for node in self._mesh.nodes()
            if node["state"] in ("alive", "suspect") and node["slots"]
        ]
        return {"governors": governors}

    def update(self, items: Iterable[Item]) -> None:
        """Bring `state` and `info` of tasks and data objects up to date."""
        update_items(items)

    def close(self) -> None:
        """Close the sessions that are not detached, and disconnect. The end of the program does the same."""
        if os.getpid() != self._process or not self._finalizer.detach():
            return
        try:
            for session in self._sessions:
                session._end(cancel=not session.detached)
        finally:
            self._log.add("ClientRemoved", client=self._name, error_msg="")
            self._mesh.close(cancel=True)

    def _add(self, session: Session) -> Session:
        self._sessions = [*[other for other in self._sessions if other.active], session]
        return session


def _close_soon(mesh: Mesh, detached: list[Run]) -> None:
    """Disconnect a client that was garbage collected, which may happen in a thread of its own mesh."""

    def close() -> None:
        with contextlib.suppress(SwarmError):
            mesh.close(cancel=True)
        detached.clear()

    with contextlib.suppress(RuntimeError):  # the interpreter is ending
        threading.Thread(target=close, name="rain client", daemon=True).start()


@atexit.register
def _close_all() -> None:
    for client in list(_clients):
        with contextlib.suppress(SwarmError):
            client.close()
