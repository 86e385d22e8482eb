"""Which mesh a client means, and where to find it: invitation, own node, login, or an address.

In this order: the invitation given (``--mesh``, ``SWARM_MESH``, ``connect(mesh=…)``); inside a function that
a mesh runs, that mesh; the mesh of the node in the home directory; the invitation kept by ``swarm login``.
"""

from __future__ import annotations

import functools
import os
from pathlib import Path
from typing import Final, final

import trio

from swarm.client.connection.known_nodes import KnownNodes
from swarm.core.errors import ConfigError, ConnectFailed, SwarmError
from swarm.core.ids import Address
from swarm.exec.ipc.node_requests import SCRATCH_VARIABLE
from swarm.exec.runtime.preload import want_client
from swarm.exec.runtime.this_task import guest_home
from swarm.home.api_client import call_local
from swarm.home.directory import Home, default_home, read_json_file, write_private
from swarm.home.member_addresses import read_members_file
from swarm.net.security.identity import NodeKey
from swarm.net.security.invitation import Invitation
from swarm.net.security.keys import Credentials, MeshKeys

MESH_VARIABLE: Final = "SWARM_MESH"
OWN_NODE_TIMEOUT_S: Final = 2.0


@final
class Reach:
    """How to reach a mesh.

    Attributes:
        credentials: who the client is to the nodes.
        uses_multicast: whether it may call the local network when no address answers.
        addresses: nodes to try, best first.
        keys: of the mesh, None for the holder of a client invitation, who cannot send datagrams.
        mesh: the mesh's name.
        origin: where all this comes from, for messages.
        file: the file with the invitation, which changes when the mesh gets a new key; None for none.
        known_nodes: where the members that it sees are remembered; None where a node does that.
    """

    def __init__(
        self,
        invitation: Invitation,
        addresses: list[Address],
        origin: str,
        file: Path | None = None,
        key: NodeKey | None = None,
        home: Home | None = None,
    ) -> None:
        self._key: Final = key or NodeKey.generate()
        self.keys: Final = MeshKeys(invitation.secret) if invitation.secret else None
        given = invitation.credentials
        self.credentials: Final[Credentials] = given if given is not None else self._own_credentials()
        self._home: Final = home
        self.known_nodes: Final = None if home is None else KnownNodes(home, self.credentials.fingerprint)
        known = [] if self.known_nodes is None else self.known_nodes.read()
        self.addresses: Final = list(dict.fromkeys([*addresses, *invitation.addresses, *known]))
        self.mesh: Final = invitation.mesh
        is_switched_off = os.environ.get("SWARM_NO_MULTICAST", "").lower() in ("1", "true")
        self.uses_multicast: Final = invitation.uses_multicast and not is_switched_off
        self.origin: Final = origin
        self.file: Final = file
        self._text: Final = invitation.to_text()

    def renewed(self) -> Reach:
        """Return how to reach the mesh now: the same, unless its key has changed since."""
        text = _read(self.file) if self.file is not None else ""
        if not text or text == self._text:
            return self
        invitation = Invitation.from_text(text)
        if invitation.secret and invitation.secret == Invitation.from_text(self._text).secret:
            return self
        return Reach(invitation, self.addresses, self.origin, self.file, self._key, self._home)

    def how_to_get_a_node(self) -> str:
        """Return the advice for a client that reaches no node of its mesh."""
        if self.known_nodes is None:
            return "start one with `swarm join`, or get an invitation with its present address"
        if self.keys is None or self.file is None:
            return "switch one on, or get its present address from `swarm invite --client` there"
        return "switch one on, or add one with `swarm invite --install`"

    def node_addresses(self) -> list[Address]:
        """Return where the node of this home listens now, which may have moved since; none for no node."""
        return [] if self.file is None else _own_node(Home(self.file.parent))

    def remembered_addresses(self) -> list[Address]:
        """Return where the node of this home has met other members; none for no node."""
        return [] if self.file is None else read_members_file(Home(self.file.parent).members)

    async def why_own_node_is_away(self) -> str:
        """Return why the node of this home stands aside, "" when it does not or says nothing."""
        if self.file is None:
            return ""
        ask = functools.partial(call_local, Home(self.file.parent), "status", timeout_s=OWN_NODE_TIMEOUT_S)
        try:
            status = await trio.to_thread.run_sync(ask, abandon_on_cancel=True)
        except SwarmError:
            return ""
        away = isinstance(status, dict) and status.get("stands_aside")
        return f"the node of this computer {status['reason']}" if away else ""

    def _own_credentials(self) -> Credentials:
        assert self.keys is not None, "an invitation without credentials has a secret"
        return self.keys.client_credentials(self._key)


def find_reach(address: str = "", mesh: str = "", home: Path | None = None) -> Reach:
    """Return how to reach the mesh that the user means.

    Args:
        address: ``host:port`` of a node to try first, "" for none.
        mesh: an invitation, "" to look in SWARM_MESH and in the home directory.
        home: the home directory, None for the default one.

    Raises:
        ConfigError: a faulty invitation or address.
        ConnectFailed: no mesh is known here.
    """
    want_client()
    first = [parse_address(address)] if address else []
    place = Home(home or guest_home() or default_home())
    # A task or a submitted script belongs to its node, and may not be allowed to write there.
    memory = None if guest_home() or SCRATCH_VARIABLE in os.environ else place
    text = mesh or os.environ.get(MESH_VARIABLE, "")
    if text:
        return Reach(Invitation.from_text(text), first, "the invitation given", home=memory)
    text = _read(place.mesh)
    if text:
        return Reach(
            Invitation.from_text(text), [*first, *_own_node(place)], f"the node in {place.root}", place.mesh
        )
    text = _read(place.login)
    if text:
        return Reach(
            Invitation.from_text(text), first, f"the login in {place.root}", place.login, home=memory
        )
    raise ConnectFailed(
        f"no mesh is known here ({place.root} has neither a node nor a login): run `swarm join --new` or "
        f"`swarm login INVITATION`, or give --mesh or {MESH_VARIABLE}"
    )


def read_login(home: Home) -> Invitation:
    """Return the invitation that :func:`keep_login` has kept; raises ConfigError if it is damaged."""
    return Invitation.from_text(_read(home.login))


def keep_login(text: str, home: Path | None = None) -> Invitation:
    """Keep an invitation for later commands, readable by its owner only, and return it.

    Raises:
        ConfigError: the invitation is faulty, or commands talk to the mesh of a node; nothing was written.
        StorageError: it cannot be written.
    """
    invitation = Invitation.from_text(text)
    place = Home(home or default_home())
    own = _read(place.mesh)
    if own and Invitation.from_text(own).mesh != invitation.mesh:
        raise ConfigError(
            f"commands here talk to the mesh of the node in {place.root}, {Invitation.from_text(own).mesh!r}:"
            " keep this invitation in another --home, or give it to commands with --mesh"
        )
    place.create()
    write_private(place.login, invitation.to_text() + "\n")
    return invitation


def parse_address(text: str) -> Address:
    """Return the (host, port) of ``host:port`` or ``[v6]:port``.

    Raises:
        ConfigError: it is neither.
    """
    if text.strip().lower().startswith("swarm1"):
        raise ConfigError("an invitation is no address; give it as mesh=… or with --mesh (it is a secret)")
    host, colon, port = text.rpartition(":")
    if host.startswith("[") and host.endswith("]"):
        host = host[1:-1]
    if not colon or not host or not port.isdecimal() or not 0 < int(port) < 65536:
        raise ConfigError(f"{text!r} is not an address; write host:port, for example 192.168.1.5:7117")
    return (host, int(port))


def _own_node(home: Home) -> list[Address]:
    ready = read_json_file(home.ready)
    if ready is None or not isinstance(ready.get("port"), int):
        return []
    host = str(ready.get("host") or "127.0.0.1")
    return [("127.0.0.1", ready["port"]), (host, ready["port"])]


def _read(path: Path) -> str:
    try:
        return path.read_text(encoding="ascii").strip()
    except FileNotFoundError:
        return ""
    except (OSError, UnicodeDecodeError) as error:
        raise ConfigError(f"cannot read {path}: {error}; remove it and join or login again") from None
