"""How this node finds others, as the seeker, `swarm status` and `swarm doctor` see it."""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import final

from swarm.core.ids import Address, short
from swarm.daemon.assembly import Assembly
from swarm.daemon.discovery.peer_scan import Seeker
from swarm.daemon.storage.identity_renewal import renewal_notice
from swarm.gossip.table.members import Member
from swarm.net.dial import how_to_unbar
from swarm.net.discovery_sockets import GROUP_IPV4
from swarm.net.interfaces import Interface, list_interfaces
from swarm.node.views import as_notices, hardware_notices


@final
class NodeGround:
    """The node of an assembly, for `swarm.daemon.discovery.peer_scan`."""

    def __init__(self, assembly: Assembly) -> None:
        self._assembly = assembly

    def interfaces(self) -> list[Interface]:
        """Return the interfaces on which hellos go out."""
        return self._assembly.udp.usable_interfaces()

    def present_interfaces(self) -> list[str]:
        """Return the names of all interfaces that are up and have an address."""
        return [interface.name for interface in list_interfaces()]

    def members(self) -> list[list[Address]]:
        """Return the addresses of each living member but this node."""
        me, entries = self._assembly.key.node_id, self._assembly.node.gossip.entries()
        return [entry.addresses for entry in entries if entry.node_id != me and entry.is_listed()]

    def greet(self, places: Sequence[Address]) -> None:
        """Say hello to addresses."""
        self._assembly.driver.greet(places)

    def note(self, event: str, values: dict[str, object]) -> None:
        """Write into the log."""
        self._assembly.log.event(event, values)


@final
class DiscoveryView:
    """Answers the operation "discovery", and makes the notices of "status".

    Args:
        assembly: the parts of the daemon.
    """

    def __init__(self, assembly: Assembly) -> None:
        self._assembly = assembly

    def notices(self, seeker: Seeker) -> list[dict[str, str]]:
        """Return what people should know about this node's network and all disks: [{code, text}]."""
        parts = self._assembly
        found = as_notices([*seeker.idle_options, *hardware_notices(parts.node.gossip.members())])
        unheard = parts.hearing.notice(seeker.dead_ways)
        if GROUP_IPV4 in parts.udp.barred_hosts():
            text = f"the system does not let this node send to the local network; {how_to_unbar()}"
            found.append({"code": "local_network_denied", "text": text})
        elif unheard:
            found.append({"code": "multicast_not_heard", "text": f"{unheard} (`swarm doctor` says more)"})
        if parts.udp.join_error() and not parts.udp.addresses():
            found.append({"code": "no_group", "text": f"no multicast group: {parts.udp.join_error()}"})
        statistics = parts.node.gossip.statistics()
        foreign = parts.hearing.foreign_hosts()
        if foreign and statistics["alive"] <= 1:
            text = (
                f"alone in mesh {parts.mesh.invitation.mesh}, while another mesh is heard from {foreign[0]}"
            )
            found.append({"code": "other_mesh_heard", "text": text})
        if statistics.get("clones_met", 0):
            text = "another process had this node's identity and was told to take its own: a copied home"
            found.append({"code": "identity_cloned", "text": text})
        renewed = renewal_notice(parts.home)
        if renewed:
            found.append({"code": "identity_renewed", "text": renewed})
        return found

    def discovery(self, seeker: Seeker) -> dict[str, object]:
        """Return everything about finding others that a diagnosis wants."""
        parts = self._assembly
        interfaces = parts.udp.usable_interfaces()
        return {
            "mesh": parts.mesh.invitation.mesh,
            "port": parts.sockets.port,
            "time": round(time.time(), 3),
            "uptime_s": round(parts.uptime_s(), 3),
            "multicast": parts.settings.use_multicast,
            "scan": parts.settings.use_scan,
            "addresses": parts.udp.addresses(),
            "interfaces": [interface.name for interface in interfaces],
            "listen": parts.settings.listen,
            "named_interfaces": list(parts.settings.interfaces),
            "idle_options": seeker.idle_options,
            "disks": hardware_notices(parts.node.gossip.members()),
            "ways": parts.hearing.view(interfaces),
            "dead_ways": list(seeker.dead_ways),
            "other_meshes": parts.hearing.foreign_hosts(),
            "join_error": parts.udp.join_error(),
            "barred": parts.udp.barred_hosts(),
            "members": [self._row(member) for member in parts.node.gossip.members()],
        }

    def _row(self, member: Member) -> dict[str, object]:
        return {
            "id": short(member.node_id),
            "name": member.name,
            "state": member.state,
            "is_self": member.node_id == self._assembly.key.node_id,
            "addresses": member.addresses,
        }
