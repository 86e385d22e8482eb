"""`swarm service run`: a process that keeps a command running and publishes its port."""

from __future__ import annotations

import contextlib
import os
import shlex
import socket
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from swarm.core.errors import SwarmError
from swarm.core.ids import short
from swarm.exec.runtime.current import current
from swarm.exec.runtime.standalone import standalone
from swarm.exec.runtime.this_task import this_task
from swarm.fleet import copies, stopping
from swarm.fleet.commands import (
    FAILED,
    NOT_RUNNABLE,
    STARTED,
    UNSTARTABLE,
    Command,
    Ending,
    interruption,
    report,
    restarting,
    say,
    show,
    start,
    stoppable,
)
from swarm.fleet.watching import runners, status_of
from swarm.formats.secrets import masked_words
from swarm.home.api_client import call_local
from swarm.home.own_node import node_home
from swarm.wire.processes import FIND

if TYPE_CHECKING:
    from swarm.client.mesh import Mesh

NAMESPACE: Final = "service"
_PORT: Final = ", port "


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
        "command": shlex.join(masked_words(service.command.argv)),
        "each": on_each,
        **service.options.get("meta", {}),
    }
    options = service.options
    of_owner: dict[str, Any] = {"meta": meta}
    if "environment" in options:  # the owner holds the files for nodes that join later
        of_owner["environment"] = options["environment"]
        service = service._replace(options={**options, "environment": {"inherit": True}})
    if not on_each:
        submitter = restarting(mesh, NAMESPACE, name, {**options, "meta": meta})
        return str(start(submitter, cure, keep_running, service).pid)
    owner = start(restarting(mesh, NAMESPACE, name, of_owner), cure, keep_copies, service)
    _copies_of(service._replace(options=options)).begin(mesh, owner)
    return str(owner.pid)


def _copies_of(service: Service) -> copies.Copies:
    meta = {"service": service.name, "command": shlex.join(masked_words(service.command.argv))}
    call = (keep_running, service._replace(options={}))
    return copies.Copies(NAMESPACE, service.name, call, meta, service.options)


@standalone
def keep_copies(service: Service) -> None:
    """On a node: give the nodes that join a copy of a service."""
    copies.keep(_copies_of(service))


@standalone
def keep_running(service: Service) -> None:
    """On a node: run the command again whenever it ends, and report how its first run began."""
    port, is_reported = service.port, False

    def report_once(event: str = STARTED, text: str = "runs") -> None:
        nonlocal is_reported
        if not is_reported:
            report(event, text)
        is_reported = True

    with stoppable(service.name):
        if current.restarts:
            say(f"{service.name} {interruption()}")
            report_once(FAILED, interruption())
        while True:
            if service.port == 0:
                port = _free_port(port or 0)
            where = f"{_PORT}{port}" if port else ""
            show(f"running{where}")
            say(f"{service.name} starts on {this_task().node}{where}")
            with _published(service, port):
                ending = service.command.run({"PORT": str(port)} if port else {}, None, report_once)
            show(f"restarting: it {ending.text}")
            say(f"{service.name} {ending.text}; it starts again in {service.delay_s:g} s")
            report_once(_event_of(ending), ending.text)
            stopping.sleep(service.delay_s)


def _event_of(ending: Ending) -> str:
    if ending.code is None or ending.code in NOT_RUNNABLE:
        return UNSTARTABLE
    return FAILED if ending.code else STARTED


@contextlib.contextmanager
def _published(service: Service, port: int | None) -> Iterator[None]:
    params = {"submitter": service.command.folder.name, **({"port": port} if port else {})}
    try:
        call_local(
            node_home(), "services.hold", {"service": service.name, "params": params, "pid": os.getpid()}
        )
    except SwarmError as error:
        is_published = False
        say(f"{service.name} is not published: {error}")
    else:
        is_published = True
    try:
        yield
    finally:
        if is_published:
            with contextlib.suppress(SwarmError):  # somebody has done it by hand
                call_local(node_home(), "services.unpublish", {"service": service.name})


def _free_port(preferred: int) -> int:
    """Return a free TCP port, the preferred one if possible."""
    try:
        server = socket.create_server(("", preferred))
    except OSError:
        server = socket.create_server(("", 0))
    with server:
        return int(server.getsockname()[1])


def list_copies(mesh: Mesh) -> list[dict[str, Any]]:
    """Return the rows of `swarm service ps`."""
    nodes = {node["id"]: node for node in mesh.nodes()}
    rows = []
    for row in runners(mesh, NAMESPACE):
        status, _, port = status_of(mesh, row, nodes).partition(_PORT)
        node = nodes.get(short(mesh.call(FIND, {"pid": row["pid"]})["node_id"])) if port else None
        address = f"{node['address'].rpartition(':')[0]}:{port}" if node else ""
        about = {key: row[key] for key in ("name", "pid", "node")} | {
            "snapshot": row["meta"].get("snapshot", "")
        }
        rows.append({**about, "address": address, "command": row["meta"]["command"], "status": status})
    return rows
