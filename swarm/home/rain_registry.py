"""How the processes of one user on one machine find the secret of a cluster.

Each server and governor has an entry under its port in ``rain/`` of the user's swarm home. An entry counts
only while its node runs. The secret of a server's port stays there, so a server that is started again finds
its governors, and logins on other machines remain valid.
"""

from __future__ import annotations

import ipaddress
import json
import os
import shutil
import socket
from pathlib import Path
from typing import Any, Final, NamedTuple

from swarm.core.errors import ConfigError, ConnectFailed
from swarm.core.hosts import address_text
from swarm.home.directory import (
    MODE_DIRECTORY,
    Home,
    default_home,
    read_json_file,
    running_pid,
    write_private,
)

CONNECT_TIMEOUT_S: Final = 3.0
MESH_VARIABLE: Final = "SWARM_MESH"


class Node(NamedTuple):
    """A node that accepts connections.

    Attributes:
        address: ``ip:port``.
        invitation: to its mesh; "" when it is not a Rain node of this user and machine.
        events: the event log of its server, if that is on this machine.
        listen: the address that it listens on; "" when not known.
    """

    address: str
    invitation: str = ""
    events: Path | None = None
    listen: str = ""


def find_node(host: str, port: int | str) -> Node:
    """Return the node at an address.

    Raises:
        ConfigError: the port is no number.
        ConnectFailed: nothing accepts a connection there.
    """
    if not str(port).strip().isdecimal() or not 0 < int(port) < 65536:
        raise ConfigError(f"the port {port!r} is not a number from 1 to 65535")
    try:
        with socket.create_connection((host.strip("[]"), int(port)), CONNECT_TIMEOUT_S) as probe:
            own, peer = probe.getsockname()[0], probe.getpeername()[0]
    except (OSError, UnicodeError) as error:
        why = getattr(error, "strerror", None) or error
        raise ConnectFailed(f"{why}; is a server running there? `rain start --simple` starts one") from None
    address = address_text((peer, int(port)))
    entry = _running(_path("node", int(port))) if own == peer or is_loopback(peer) else None
    if entry is None:
        return Node(address)
    events = Path(entry["events"]) if entry["events"] else None
    return Node(address, invitation_of(entry), events, entry["listen"])


def is_loopback(host: str) -> bool:
    """Return whether a host name or address means this machine alone."""
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def register(port: int, home: Home, server_port: int, events: Path | None, listen: str) -> Path:
    """Write the entry of the node of this process, and return its path."""
    entry = {"home": str(home.root), "server": server_port, "events": str(events or ""), "listen": listen}
    path = _path("node", port)
    _write(path, json.dumps(entry))
    return path


def running_nodes(server_port: int | None = None) -> list[dict[str, Any]]:
    """Return the entries of the nodes that run here; with a port, of those of that cluster."""
    entries = [_running(path) for path in _node_paths()]
    return [entry for entry in entries if entry and server_port in (None, entry["server"])]


def remove_ended(home_prefix: str) -> None:
    """Remove the entries and homes of nodes that a signal has ended; a home's name must have the prefix."""
    for path in _node_paths():
        entry = read_json_file(path) or {}
        home = Home(Path(entry.get("home", "")))
        if home.root.name.startswith(home_prefix) and running_pid(home) is None:
            path.unlink(missing_ok=True)
            shutil.rmtree(home.root, ignore_errors=True)


def has_node(port: int) -> bool:
    """Return whether a server or a governor of this user listens on a port of this machine."""
    return _running(_path("node", port)) is not None


def invitation_of(entry: dict[str, Any]) -> str:
    """Return the invitation to the mesh of a running node."""
    try:
        return Home(Path(entry["home"])).mesh.read_text(encoding="ascii").strip()
    except OSError:  # it has just stopped
        return ""


def server_invitation(port: int) -> str:
    """Return the invitation for a server: SWARM_MESH, else the one that this port has always had."""
    from swarm.net.security.invitation import Invitation, new_secret

    if invitation := os.environ.get(MESH_VARIABLE):
        return invitation
    for entry in running_nodes(port):  # they know it even after `swarm key rotate`
        if invitation := invitation_of(entry):
            return invitation
    path = _path("mesh", port)
    if not path.exists():
        _write(path, Invitation(new_secret(), None, f"rain-{port}", []).to_text())
    return path.read_text(encoding="ascii")


def _path(kind: str, port: int | str) -> Path:
    """The host is in the name because the nodes of a cluster often share their home directory."""
    return default_home() / "rain" / f"{kind}@{socket.gethostname()}@{port}"


def _node_paths() -> list[Path]:
    pattern = _path("node", "*")
    return sorted(pattern.parent.glob(pattern.name))


def _running(path: Path) -> dict[str, Any] | None:
    entry = read_json_file(path)
    if entry is None or not {"home", "server", "events", "listen"} <= entry.keys():
        return None
    return entry if running_pid(Home(Path(entry["home"]))) is not None else None


def _write(path: Path, text: str) -> None:
    path.parent.mkdir(mode=MODE_DIRECTORY, parents=True, exist_ok=True)
    write_private(path, text)
