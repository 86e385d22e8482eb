"""What was found out about a host and its network, before anybody judges it."""

from __future__ import annotations

from dataclasses import dataclass, field

from swarm.core.ids import Address
from swarm.net.interfaces import Interface

ANSWERED = "answered"
REFUSED = "refused"
SILENT = "silent"
UNREACHABLE = "unreachable"
STRANGER = "stranger"
UNTRIED = "untried"
"""What came of a try: an answer; a refusal by the host; nothing; no way there; somebody who is no node of
this mesh; not tried."""
_ETHERNET_MTU = 1500


@dataclass(kw_only=True)
class PeerEvidence:
    """What is known and was found out about one other node.

    Attributes:
        name: what people call it, else its address.
        node_id: its short id, "" when it is not known.
        state: in the own node's table, "" when no node runs here.
        addresses: where it was tried.
        is_near: one of them is on a link of this host.
        udp, udp_large, udp_full: what came of a small datagram, of the largest that swarm sends, and of the
            largest that this host's interfaces send.
        tcp: what came of a TLS connection.
        detail: the reason that the system or TLS gave.
        skew_s: how far its clock is ahead of ours, None when it was not told.
        round_trip_s: of that question.
    """

    name: str
    node_id: str
    state: str
    addresses: list[Address]
    is_near: bool
    udp: str = UNTRIED
    udp_large: str = UNTRIED
    udp_full: str = UNTRIED
    tcp: str = UNTRIED
    detail: str = ""
    skew_s: float | None = None
    round_trip_s: float = 0.0

    def is_reached(self) -> bool:
        """Return whether it answered in any way."""
        return ANSWERED in (self.udp, self.tcp)


@dataclass(kw_only=True)
class Evidence:
    """Everything about one host.

    Attributes:
        mesh: name of the mesh meant, "" when none is known here.
        home: home directory.
        has_node: a node runs in it.
        node_error: why that node did not answer a question, "" if it did.
        write_error: why the home directory cannot be written, "" if it can.
        own_id: short id of that node, whose answers say nothing about others; "" for none.
        has_secret: whether datagrams could be sealed; with a client's invitation they cannot.
        uses_multicast: the running node does, or one would.
        is_root: this process may do anything.
        is_phone, is_mac: this is Android, or macOS.
        is_login: the home has a login and no node, so none is missing.
        is_behind_wsl_nat: no other machine can connect to this one.
        barred: hosts to which the system does not let the node here send.
        how_to_open_udp: the order that opens the nodes' UDP port in the active firewall, "" if none is known.
        why_pure: why the installation did not compile, as `swarm.version.why_pure` says.
        interfaces: all that are up.
        usable: names of those on which hellos go out.
        named: names of those that the node here was told to use, empty for no choice.
        idle_options: options of the node here without effect, as `swarm.daemon.config.ineffective_options`
            says it.
        hardware: faults of disks, power supplies and cooling in the mesh, as (code, text, cure).
        mtu_bytes: by name of the interface, those that are known.
        discovery_error: why nothing can be heard on the discovery port, "" when it can.
        join_error: why a group could not be joined, "" for none.
        echoes: ways by which our own call to everybody came back.
        ways: hosts by the ways by which nodes there were heard, by us now or by the node here lately.
        other_meshes: hosts from which meshes of another secret were heard.
        callers: addresses of other nodes that answered our call to everybody.
        peers: other nodes.
        router: what came of asking the router, `UNTRIED` when none is likely.
    """

    mesh: str = ""
    home: str = ""
    has_node: bool = False
    node_error: str = ""
    write_error: str = ""
    own_id: str = ""
    has_secret: bool = False
    uses_multicast: bool = True
    is_root: bool = False
    is_phone: bool = False
    is_mac: bool = False
    is_login: bool = False
    is_behind_wsl_nat: bool = False
    barred: list[str] = field(default_factory=list)
    how_to_open_udp: str = ""
    why_pure: str = ""
    interfaces: list[Interface] = field(default_factory=list)
    usable: list[str] = field(default_factory=list)
    named: list[str] = field(default_factory=list)
    idle_options: list[dict[str, str]] = field(default_factory=list)
    hardware: set[tuple[str, str, str]] = field(default_factory=set)
    mtu_bytes: dict[str, int] = field(default_factory=dict)
    discovery_error: str = ""
    join_error: str = ""
    echoes: list[str] = field(default_factory=list)
    ways: dict[str, list[str]] = field(default_factory=dict)
    other_meshes: list[str] = field(default_factory=list)
    callers: list[Address] = field(default_factory=list)
    peers: list[PeerEvidence] = field(default_factory=list)
    router: str = UNTRIED

    def full_packet_bytes(self) -> int:
        """Return the size of the largest packets that programs on this host send, jumbo frames aside."""
        return min(max(self.mtu_bytes.values(), default=_ETHERNET_MTU), _ETHERNET_MTU)

    def usable_interfaces(self) -> list[Interface]:
        """Return the interfaces that `usable` names."""
        return [item for item in self.interfaces if item.name in self.usable]

    def is_client(self) -> bool:
        """Return whether only a client's invitation is known: all meshes then sound alike by multicast."""
        return bool(self.mesh) and not self.has_secret
