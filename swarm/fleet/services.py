"""`swarm service run`: a process that keeps a command running and publishes its port.

A service on each node is a process that owns one such copy for each node, also for those that join later.
"""

from __future__ import annotations

import contextlib
import os
import shlex
import socket
import time
from typing import Any, Final, NamedTuple

from swarm.client.mesh import Mesh, own_mesh
from swarm.client.processes.errors import NoCapacity
from swarm.client.processes.mailbox import restart_count
from swarm.core.errors import SwarmError
from swarm.core.ids import short
from swarm.exec.runtime.this_task import this_task
from swarm.fleet.commands import (
    TAKES_FILES,
    Command,
    interruption,
    living,
    node_home,
    restarting,
    say,
    show,
    start,
    status_of,
)
from swarm.home.api_client import call_local
from swarm.wire.processes import FIND

NAMESPACE: Final = "service"
COPIES: Final = "service-copy"
LOOK_S: Final = 10.0
"""Between two looks for new nodes."""
_PORT: Final = ", port "
_PRESENT: Final = ("alive", "suspect")


class Service(NamedTuple):
    """What to keep running.

    Attributes:
        name: under which it is published.
        command: what runs.
        port: where it listens, 0 for a free one, None for nowhere.
        delay_s: between its end and its next start.
        options: of its processes.
    """

    name: str
    command: Command
    port: int | None
    delay_s: float
    options: dict[str, Any]


def run(mesh: Mesh, service: Service, on_each: bool) -> str:
    """Start a service and return its pid.

    Raises:
        ConfigError: its name is taken.
        NoCapacity: no node could run it.
    """
    name = service.name
    cure = f"the service {name!r} exists; choose another name, or run `swarm service stop {name}` first"
    meta = {
        "service": name,
        "command": shlex.join(service.command.argv),
        "each": on_each,
        **service.options.get("meta", {}),
    }
    options = service.options
    of_owner: dict[str, Any] = {"meta": meta}
    if "environment" in options:  # the owner holds the files for nodes that join later
        of_owner |= {"environment": options["environment"], "tags": [TAKES_FILES]}
        service = service._replace(options={**options, "environment": {"inherit": True}})
    if not on_each:
        submitter = restarting(mesh, NAMESPACE, name, {**options, "meta": meta})
        return str(start(submitter, cure, keep_running, service).pid)
    owner = start(restarting(mesh, NAMESPACE, name, of_owner), cure, keep_copies, service)
    refusals = _add_copies(mesh, service, str(owner.pid), options)  # from here, where the signing key is
    if refusals is not None:
        owner.kill()
        raise refusals
    return str(owner.pid)


def _add_copies(mesh: Mesh, service: Service, owner: str, options: dict[str, Any]) -> NoCapacity | None:
    """Start a copy on each suitable node that has none; if there is no copy at all, return why."""
    names = {row["name"] for row in living(mesh, COPIES) if row["meta"]["owner"] == owner}
    meta = {"service": service.name, "command": shlex.join(service.command.argv), "owner": owner}
    refusal = NoCapacity("no node runs tasks")
    for node in mesh.nodes():
        name = f"{service.name}-{owner[:6]}@{node['id'][:8]}"
        if node["state"] == "alive" and node["slots"] and name not in names:
            tags = [*service.options.get("tags", ()), f"id={node['id']}"]
            about = {**meta, "node": node["name"], "node_id": node["id"]}
            chosen = {**options, "tags": tags, "meta": about, "owner": owner, "get_if_exists": True}
            try:
                restarting(mesh, COPIES, name, chosen).spawn(keep_running, service)
            except NoCapacity as error:
                refusal = NoCapacity(str(error).replace(name, service.name))
            else:
                names.add(name)
    return None if names else refusal


def keep_copies(service: Service) -> None:
    """On a node: give the nodes that join a copy of a service."""
    while True:
        time.sleep(LOOK_S)
        _add_copies(own_mesh(), service, this_task().job, service.options)


def keep_running(service: Service) -> None:
    """On a node: run the command again whenever it ends."""
    port = service.port
    if restart_count():
        say(f"{service.name} {interruption()}")
    while True:
        if service.port == 0:
            port = _free_port(port or 0)
        params = {"submitter": service.command.folder.name, **({"port": port} if port else {})}
        where = f"{_PORT}{port}" if port else ""
        show(f"running{where}")
        say(f"{service.name} starts on {this_task().node}{where}")
        try:
            call_local(
                node_home(), "services.hold", {"service": service.name, "params": params, "pid": os.getpid()}
            )
        except SwarmError as error:
            is_published = False
            say(f"{service.name} is not published: {error}")
        else:
            is_published = True
        ending = service.command.run({"PORT": str(port)} if port else {})
        if is_published:
            with contextlib.suppress(SwarmError):  # somebody has done it by hand
                call_local(node_home(), "services.unpublish", {"service": service.name})
        show(f"restarting: it {ending}")
        say(f"{service.name} {ending}; it starts again in {service.delay_s:g} s")
        time.sleep(service.delay_s)


def _free_port(preferred: int) -> int:
    """Return a free TCP port, the preferred one if possible."""
    with contextlib.suppress(OSError), socket.create_server(("", preferred)) as server:
        return int(server.getsockname()[1])
    with socket.create_server(("", 0)) as server:
        return int(server.getsockname()[1])


def list_copies(mesh: Mesh) -> list[dict[str, Any]]:
    """Return the rows of `swarm service ps`."""
    nodes = {node["id"]: node for node in mesh.nodes()}
    rows = []
    for row in [*living(mesh, NAMESPACE), *living(mesh, COPIES)]:
        if not row["meta"].get("each"):
            status, _, port = status_of(mesh, row).partition(_PORT)
            node = nodes.get(short(mesh.call(FIND, {"pid": row["pid"]})["node_id"])) if port else None
            address = f"{node['address'].rpartition(':')[0]}:{port}" if node else ""
            if (own := row["meta"].get("node_id")) and nodes.get(own, {}).get("state") not in _PRESENT:
                status = "waiting for its node to return"
            place = row["node"] or row["meta"].get("node")
            about = {"name": row["meta"]["service"], "pid": row["pid"], "node": place}
            rows.append({**about, "address": address, "command": row["meta"]["command"], "status": status})
    return sorted(rows, key=lambda row: (row["name"], row["node"] or ""))
