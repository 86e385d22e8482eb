"""From evidence to findings, each with its cure; nothing is asked here: equal evidence gives equal findings.

A finding is *good*, a *note*, *doubtful* (it works, but something is lost) or *wrong* (it does not work).
"""

from __future__ import annotations

import statistics
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from swarm.cli.doctor.evidence import ANSWERED, REFUSED, SILENT, STRANGER, UNREACHABLE, Evidence, PeerEvidence
from swarm.core.hosts import address_for_others, address_text, is_link_local
from swarm.home.directory import how_to_start
from swarm.net.dial import LOCAL_NETWORK_SETTING, how_to_unbar
from swarm.net.discovery_sockets import BROADCAST, GROUP_IPV4, MULTICAST, MULTICAST_IPV6
from swarm.net.sockets import DISCOVERY_PORT, PACKET_SIZE_MAX
from swarm.provision.firewalls import AROUND_NAT, BEHIND_NAT

GOOD: Final = "good"
NOTE: Final = "note"
DOUBTFUL: Final = "doubtful"
WRONG: Final = "wrong"
PROBLEMS: Final = (DOUBTFUL, WRONG)

SKEW_MAX_S: Final = 2.0
_UNHEARD: Final = (SILENT, UNREACHABLE)


@dataclass(frozen=True)
class Finding:
    """One thing to know.

    Attributes:
        code: what it is, for programs; stays the same over versions.
        level: `GOOD`, `NOTE`, `DOUBTFUL` or `WRONG`.
        text: what it is, for people.
        cure: what to do about it, "" when there is nothing to do.
    """

    code: str
    level: str
    text: str
    cure: str = ""


def judge(evidence: Evidence) -> list[Finding]:
    """Return all findings, the problems first."""
    found = [
        *_judge_host(evidence),
        *_judge_mesh(evidence),
        *_judge_hearing(evidence),
        *_judge_peers(evidence),
        *_judge_barred(evidence),
        *_judge_clocks(evidence),
        *_judge_sizes(evidence),
        *[Finding(code, DOUBTFUL, text, cure) for code, text, cure in sorted(evidence.hardware)],
    ]
    if evidence.why_pure:
        text = f"this is the pure build, which schedules more slowly, because {evidence.why_pure}"
        cure = "none needed; `SWARM_MYPYC=1 pip install .` in the clone compiles, or shows the whole error"
        found.append(Finding("pure_build", NOTE, text, cure))
    order = (WRONG, DOUBTFUL, NOTE, GOOD)
    return sorted(found, key=lambda finding: order.index(finding.level))


def _judge_host(evidence: Evidence) -> Iterator[Finding]:
    chosen = evidence.usable_interfaces()
    if not [item for item in chosen if not item.is_loopback]:
        cure = "connect to a network (cable, Wi-Fi or hot spot); a running node notices that by itself"
        if [item for item in evidence.interfaces if not item.is_loopback]:
            cure = "name the interface to use: `swarm join --interface NAME`"
        yield Finding("no_network", WRONG, "no network interface is connected", cure)
    for item in chosen:
        yield Finding("interface", GOOD, f"{item.name}: {', '.join(item.hosts())}")
    skipped = [item.name for item in evidence.interfaces if item not in chosen and not item.is_loopback]
    if skipped:
        why = "virtual, or a mobile carrier's"
        if evidence.named:
            why = f"the node was told to use {', '.join(evidence.named)}"
        text = f"not used: {', '.join(sorted(skipped))} ({why})"
        yield Finding("interfaces_skipped", NOTE, text, "to use one, give --interface NAME")
    if chosen and not any(item.ipv6 for item in chosen):
        text = "no IPv6 address, so IPv6 multicast discovery is unavailable"
        yield Finding("no_ipv6", NOTE, text, "none needed; IPv4 is enough")
    if chosen and not any(item.ipv4 for item in chosen):
        only_link = all(is_link_local(host) for item in chosen for host in item.ipv6)
        text = "no IPv4 address" + (
            " and only link-local IPv6, so only nodes on this link are reachable" if only_link else ""
        )
        yield Finding("no_ipv4", DOUBTFUL if only_link else NOTE, text, "check DHCP")
    if evidence.is_behind_wsl_nat:
        yield Finding("wsl_nat", DOUBTFUL if evidence.has_node else NOTE, BEHIND_NAT, AROUND_NAT)
    if evidence.is_root:
        text = "running as root, so tasks on this host would run as root too"
        yield Finding("root", NOTE, text, "run the node as a dedicated user")
    if evidence.is_phone:
        text = "Android delivers multicast only while an app holds a multicast lock, and Termux does not"
        yield Finding("phone", NOTE, text, "join with an invitation that has addresses, or with --scan")


def _judge_mesh(evidence: Evidence) -> Iterator[Finding]:
    if not (evidence.has_node or evidence.is_client() or evidence.is_login):
        text = f"no node runs in {evidence.home}"
        yield Finding("no_node", NOTE, text, how_to_start())
    if evidence.node_error:
        text = f"the node in {evidence.home} is running but not working: {evidence.node_error}"
        yield Finding("node_failed", WRONG, text, "see `swarm status` and the node's log in that folder")
    if evidence.write_error:
        text = f"cannot write in {evidence.home}: {evidence.write_error}"
        cure = "check the folder's owner, `df` and `dmesg`; a card that has turned read-only needs replacing"
        yield Finding("disk_unwritable", WRONG, text, cure)
    if not evidence.mesh:
        text = "no mesh is configured here, so no other nodes were checked"
        cure = "give --mesh INVITATION, or create one with `swarm join --new`"
        yield Finding("no_mesh", NOTE, text, cure)
    is_alone = not any(peer.is_reached() for peer in evidence.peers) and not evidence.callers
    if evidence.other_meshes and not evidence.is_client():
        hosts = ", ".join(evidence.other_meshes[:3])
        text = f"a different mesh was discovered at {hosts}"
        cure = "to join it, run `swarm invite` on one of its nodes and use that with a new --home"
        is_doubtful = is_alone and bool(evidence.mesh)
        yield Finding("other_mesh", DOUBTFUL if is_doubtful else NOTE, text, cure)
    for item in evidence.idle_options:
        level = DOUBTFUL if is_alone else NOTE
        yield Finding(item["code"], level, item["text"], item["cure"])
    if evidence.mesh and is_alone:
        text = f"no other node of mesh {evidence.mesh} answers"
        cure = (
            "start one; if one is running, check the cable, access point and firewalls, give its address"
            " (`--peer HOST:PORT`, or an invitation made there), or scan the network (`--scan`)"
        )
        yield Finding("alone", DOUBTFUL, text, cure)


def _judge_hearing(evidence: Evidence) -> Iterator[Finding]:
    if evidence.is_client():
        return
    if evidence.discovery_error:
        text = f"cannot listen for discovery on UDP port {DISCOVERY_PORT}: {evidence.discovery_error}"
        cure = "end the program that holds this port (on Linux, see `ss -lunp`), or use --peer"
        yield Finding("discovery_port", WRONG, text, cure)
    if evidence.join_error:
        text = f"a multicast group could not be joined ({evidence.join_error})"
        cure = "on Linux, try raising net.ipv4.igmp_max_memberships; broadcast and --peer still work"
        yield Finding("no_group", DOUBTFUL, text, cure)
    near = [peer for peer in evidence.peers if peer.is_near and peer.is_reached()]
    if not evidence.uses_multicast:
        text = "the node was started with --no-multicast: it finds others by addresses only"
        cure = (
            f"to be found by new nodes, write `no-multicast = false` into {evidence.home}/swarm.toml and"
            " restart it; leaving the option out keeps its last value"
        )
        yield Finding("multicast_off", NOTE, text, cure)
    elif not evidence.discovery_error and not evidence.echoes:
        text = "this host does not receive its own multicast"
        cure = f"allow UDP port {DISCOVERY_PORT} and IGMP in this host's firewall"
        yield Finding("no_echo", DOUBTFUL, text, cure)
    if not near or not evidence.uses_multicast or evidence.discovery_error:
        return
    heard = [way for way in (MULTICAST, BROADCAST, MULTICAST_IPV6) if evidence.ways.get(way)]
    if not heard:
        text = f"no multicast or broadcast received from {_names(near)}, although unicast works"
        cure = (
            f"allow UDP port {DISCOVERY_PORT} in this host's firewall; on Wi-Fi, disable client isolation and"
            " multicast filtering on the access point; until then new nodes need --peer or --scan"
        )
        yield Finding("multicast_not_heard", DOUBTFUL, text, cure)
    elif MULTICAST not in heard:
        text = f"IPv4 multicast does not arrive but {_ways(heard)} does, probably due to IGMP snooping"
        cure = "discovery still works; to fix it, enable an IGMP querier on the router or disable snooping"
        yield Finding("multicast_not_heard", DOUBTFUL, text, cure)
    else:
        yield Finding("multicast", GOOD, f"other hosts are discovered by {_ways(heard)}")


def _judge_peers(evidence: Evidence) -> Iterator[Finding]:
    tried = [peer for peer in evidence.peers if peer.tcp != "untried" or peer.udp != "untried"]
    whole = [peer for peer in tried if peer.tcp == ANSWERED and peer.udp in (ANSWERED, "untried")]
    if whole:
        yield Finding("reached", GOOD, f"reached by UDP and TCP: {_names(whole)}")
    no_udp = [peer for peer in tried if peer.tcp == ANSWERED and peer.udp not in (ANSWERED, "untried")]
    no_tcp = [peer for peer in tried if peer.udp == ANSWERED and peer.tcp != ANSWERED]
    if len(no_udp) > 1 and not [peer for peer in tried if peer.udp == ANSWERED]:
        text = (
            "no node answers by UDP, though all are reached by TCP: probably this host's firewall drops UDP"
        )
        cure = evidence.how_to_open_udp or _firewall("this host", "udp", no_udp[0])
        yield Finding("own_firewall", WRONG, text, cure)
    else:
        for peer in no_udp:
            text = (
                f"UDP port {_port(peer)} of {_called(peer)} does not answer but TCP does: probably a firewall"
            )
            yield Finding("udp_blocked", WRONG, text, _firewall(peer.name, "udp", peer))
    for peer in no_tcp:
        if peer.tcp == STRANGER:
            text = f"{_called(peer)} answers by TCP, but not as a node of this mesh ({peer.detail})"
            cure = "check what listens on that port, and that it joined with the right invitation"
            yield Finding("stranger", WRONG, text, cure)
            continue
        text = f"TCP port {_port(peer)} of {_called(peer)} is unreachable but UDP works ({peer.detail})"
        yield Finding("tcp_blocked", WRONG, text, _firewall(peer.name, "tcp", peer))
    yield from _judge_unreached(evidence, [peer for peer in tried if not peer.is_reached()])


def _judge_barred(evidence: Evidence) -> list[Finding]:
    """Compare with the node: a permission belongs to a program, so what this one reaches proves nothing."""
    barred = [
        peer
        for peer in evidence.peers
        if peer.is_reached() and any(host in evidence.barred for host, _ in peer.addresses)
    ]
    if not barred and GROUP_IPV4 not in evidence.barred:
        return []
    text = f"the system does not let the node here send to {_names(barred) or 'the local network'}"
    return [Finding("local_network_denied", WRONG if barred else DOUBTFUL, text, how_to_unbar())]


def _judge_unreached(evidence: Evidence, peers: list[PeerEvidence]) -> Iterator[Finding]:
    """Judge those of whom nothing came: gone, or cut off from us alone."""
    refused = [peer for peer in peers if REFUSED in (peer.udp, peer.tcp)]
    if refused:
        text = f"the host is up but no node is listening: {_names(refused)}"
        yield Finding("not_running", NOTE, text, "start the node there with `swarm join`")
    silent = [peer for peer in peers if peer not in refused]
    barred = [peer for peer in silent if peer.is_near and UNREACHABLE in (peer.udp, peer.tcp)]
    if evidence.is_mac and barred and not any(peer.is_near and peer.is_reached() for peer in evidence.peers):
        text = f"no route to {_names(barred)}: macOS may be denying access to the local network"
        cure = f"allow your terminal under {LOCAL_NETWORK_SETTING}, and start the node from it, not over SSH"
        yield Finding("local_network_denied", DOUBTFUL, text, cure)
    vouched = [peer for peer in silent if peer.is_near and peer.state in ("alive", "suspect")]
    others = any(peer.is_reached() for peer in evidence.peers) or evidence.router in (ANSWERED, REFUSED)
    near = vouched or [peer for peer in silent if peer.is_near]
    is_isolated = bool(vouched) or len(near) > 1
    if is_isolated and others and evidence.mesh:
        sure = "others reach them" if vouched else "or they are all off"
        text = f"{_names(near)} on this network cannot be reached from here, while other hosts can ({sure})"
        cure = (
            'probably the access point isolates its clients: switch off "client isolation" (also called AP or'
            " privacy isolation, guest network), or connect one of them by cable"
        )
        if not vouched:
            cure = f"switch them on and start their nodes; if they run, {cure}"
        yield Finding("isolated", WRONG if vouched else DOUBTFUL, text, cure)
    else:
        near = []
    rest = [peer for peer in silent if peer not in near]
    if rest:
        is_there = [peer for peer in rest if peer.state in ("alive", "suspect")]
        level = DOUBTFUL if is_there else NOTE
        text = f"no answer from {_names(rest)}"
        cure = "check that they are running and that their addresses are correct (`swarm nodes`)"
        yield Finding("no_answer", level, text, cure)


def _judge_clocks(evidence: Evidence) -> list[Finding]:
    told = [(peer, peer.skew_s) for peer in evidence.peers if peer.skew_s is not None]
    wrong = [(peer, skew) for peer, skew in told if abs(skew) > SKEW_MAX_S + peer.round_trip_s / 2]
    cure = "set the time automatically (on Linux, `timedatectl set-ntp true`); failure detection is safe"
    if not wrong:
        return [Finding("clock", GOOD, f"clocks agree within {SKEW_MAX_S:g} s")] if told else []
    middle = statistics.median([skew for _, skew in told])
    if len(wrong) > len(told) / 2 and abs(middle) > SKEW_MAX_S and len(told) > 1:
        text = f"this host's clock is {_duration(-middle)} the other nodes'"
        return [Finding("clock_skew", DOUBTFUL, text, cure)]
    return [
        Finding("clock_skew", DOUBTFUL, f"the clock of {_called(peer)} is {_duration(skew)} ours", cure)
        for peer, skew in wrong
    ]


def _judge_sizes(evidence: Evidence) -> Iterator[Finding]:
    for name in evidence.usable:
        mtu = evidence.mtu_bytes.get(name, PACKET_SIZE_MAX)
        if mtu < PACKET_SIZE_MAX:
            text = f"the MTU of {name} is {mtu} bytes, but swarm sends packets of up to {PACKET_SIZE_MAX}"
            cure = f"raise it if the network allows (on Linux, `ip link set {name} mtu 1500`)"
            yield Finding("low_mtu", DOUBTFUL, text, cure)
    cure = "set the MTU at both ends to what the path carries (on Linux, `ip link set NAME mtu BYTES`)"
    if cut := [peer for peer in evidence.peers if peer.udp == ANSWERED and peer.udp_large in _UNHEARD]:
        text = f"packets of {PACKET_SIZE_MAX} bytes do not reach {_names(cut)}, but small ones do"
        yield Finding("path_mtu", WRONG, text, cure)
    if narrow := [peer for peer in evidence.peers if peer.udp_full in _UNHEARD]:
        text = (
            f"packets of {evidence.full_packet_bytes()} bytes do not reach {_names(narrow)}; swarm keeps to"
            f" {PACKET_SIZE_MAX}, which do, but other programs can stall"
        )
        yield Finding("path_mtu", DOUBTFUL, text, cure)


def _names(peers: list[PeerEvidence]) -> str:
    names = sorted([_called(peer) for peer in peers])
    return ", ".join(names[:6]) + (f" and {len(names) - 6} more" if len(names) > 6 else "")


def _called(peer: PeerEvidence) -> str:
    where = address_text(address_for_others(peer.addresses)) if peer.addresses else ""
    return peer.name if not where or peer.name == where else f"{peer.name} ({where})"


def _port(peer: PeerEvidence) -> int:
    return peer.addresses[0][1] if peer.addresses else 0


def _ways(heard: list[str]) -> str:
    names = {MULTICAST: "IPv4 multicast", BROADCAST: "broadcast", MULTICAST_IPV6: "IPv6 multicast"}
    return " and ".join([names[way] for way in heard])


def _firewall(place: str, protocol: str, peer: PeerEvidence) -> str:
    port = _port(peer)
    return (
        f"on {place}, allow {protocol.upper()} port {port}; on Linux, `ufw allow {port}/{protocol}`, or"
        f" `firewall-cmd --permanent --add-port={port}/{protocol}` and `firewall-cmd --reload`"
    )


def _duration(seconds: float) -> str:
    size = abs(seconds)
    if round(size) < 120:
        text = f"{size:.0f} s"
    elif round(size / 60) < 120:
        text = f"{size / 60:.0f} minutes"
    else:
        text = f"{size / 3600:.0f} hours"
    return f"{text} {'ahead of' if seconds > 0 else 'behind'}"
