"""`--each`: a process that owns one copy of a service or schedule for each node, now and later."""

from __future__ import annotations

import threading
import time
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from swarm.client.node_rows import is_present
from swarm.client.processes.errors import NoCapacity
from swarm.exec.runtime.standalone import ask_to_hibernate, standalone, woken
from swarm.exec.runtime.this_task import this_task
from swarm.fleet.commands import restarting
from swarm.home.own_node import ask_mesh
from swarm.wire.processes import COPIES_SUFFIX, LIST, LIVING

if TYPE_CHECKING:
    from swarm.client.mesh import Mesh
    from swarm.client.processes.process import Process

SETTLE_S: Final = 10.0
"""In this time the client has started the first copies, and the leader knows a node that has joined."""
LOOK_S: Final = 900.0
"""Between two looks while the members stay the same: somebody may have cancelled a copy."""


class Copies(NamedTuple):
    """What runs on each node.

    Attributes:
        namespace, name: of the owner.
        call: the function of a copy, and its arguments.
        meta: of each copy, besides its node and owner.
        options: of each copy.
    """

    namespace: str
    name: str
    call: tuple[Any, ...]
    meta: dict[str, Any]
    options: dict[str, Any]

    def begin(self, mesh: Mesh, owner: Process) -> None:
        """Start the first copies from the client, where the signing key is.

        Raises:
            NoCapacity: no node could run one; the owner is ended.
        """
        refusal = self.add(mesh, str(owner.pid))
        if refusal is not None:
            owner.kill()
            raise refusal

    def add(self, mesh: Mesh, owner: str) -> NoCapacity | None:
        """Start a copy on each suitable node that has none; if there is no copy at all, return why."""
        rows = mesh.processes()
        refusal: NoCapacity | None = None if self._names(rows, owner) else NoCapacity("no node runs tasks")
        for name, node in self.missing(mesh.nodes(), rows, owner).items():
            tags = [*self.options.get("tags", ()), f"id={node['id']}"]
            about = {**self.meta, "owner": owner, "node": node["name"], "node_id": node["id"]}
            chosen = {**self.options, "tags": tags, "meta": about, "owner": owner, "get_if_exists": True}
            try:
                restarting(mesh, self.namespace + COPIES_SUFFIX, name, chosen).spawn(*self.call)
            except NoCapacity as error:
                refusal = refusal and NoCapacity(str(error).replace(name, self.name))
            else:
                refusal = None
        return refusal

    def missing(self, nodes: list[Any], processes: list[Any], owner: str) -> dict[str, Any]:
        """Return the rows of the nodes that run tasks and have no copy, by the name that theirs would get."""
        names = self._names(processes, owner)
        able = [node for node in nodes if is_present(node) and node["slots"]]
        named = {f"{self.name}-{owner[:6]}@{node['id'][:8]}": node for node in able}
        return {name: node for name, node in named.items() if name not in names}

    def _names(self, processes: list[Any], owner: str) -> set[str]:
        rows = [row for row in processes if row["namespace"] == self.namespace + COPIES_SUFFIX]
        return {row["name"] for row in rows if row["state"] in LIVING and row["meta"]["owner"] == owner}


@standalone
def keep(copies: Copies) -> None:
    """On a node, as the owner: give the nodes that join a copy, and hibernate in between."""
    if woken() is not None:
        _add_missing(copies)
    time.sleep(SETTLE_S)
    while not _add_missing(copies):
        time.sleep(SETTLE_S)
    ask_to_hibernate(time.time() + LOOK_S, None, watches_members=True)
    threading.Event().wait()


def _add_missing(copies: Copies) -> bool:
    """Return False if the mesh does not answer."""
    nodes, processes = ask_mesh("nodes", {}), ask_mesh(LIST, {})
    if nodes is None or processes is None:
        return False
    if copies.missing(nodes, processes, this_task().job):
        from swarm.client.mesh import connect

        with connect(workspace="inherit") as mesh:
            copies.add(mesh, this_task().job)
    return True
