"""Members behind address translators are reached where they are heard; a translator proves no death."""

from __future__ import annotations

from swarm.core.ids import Address, NodeId
from swarm.gossip.core import Gossip
from swarm.wire import messages
from tests.gossip_audit import check_gossip
from tests.unit.gossip.gossip_builder import (
    DIGEST,
    ONE,
    OWN,
    PLACE_ONE,
    TWO,
    alive,
    core_digest,
    hello,
    packets,
    started,
    states,
)

PRIVATE: Address = ("192.168.5.2", 7117)
OUTSIDE: Address = ("10.0.0.9", 7117)


def hear(core: Gossip, node_id: NodeId, source: Address, now: float) -> None:
    """Let a member speak from somewhere, and answer whatever it is asked there."""
    core.receive_packet(node_id, messages.RUMOURS, [[]], source, now)
    for ping in packets(core.take_effects(), messages.PING):
        if ping.destination == source:
            answer: list[object] = [ping.body[0], core_digest(core), []]
            core.receive_packet(node_id, messages.ACK, answer, source, now)


def behind_translator() -> Gossip:
    """Return a core that knows ONE, whose translator kept its port."""
    core = started()
    hello(core, ONE, PRIVATE, 0.0)
    hear(core, ONE, OUTSIDE, 0.1)
    assert core.place_of(ONE) == OUTSIDE
    return core


def run(core: Gossip, now: float, end: float) -> None:
    while core.next_deadline() <= end:
        now = max(now, core.next_deadline())
        core.handle_deadline(now)


def test_datagrams_follow_a_member_to_another_port_and_streams_do_not() -> None:
    core = behind_translator()
    hear(core, ONE, ("10.0.0.9", 53211), 0.2)
    assert core.place_of(ONE) == ("10.0.0.9", 53211)
    assert core.addresses_of(ONE) == [OUTSIDE, PRIVATE]
    now = 0.2
    while not (pings := packets(core.take_effects(), messages.PING)):
        now = max(now, core.next_deadline())
        core.handle_deadline(now)
    assert pings[0].destination == ("10.0.0.9", 53211)
    check_gossip(core)


def test_what_a_translator_refuses_is_no_proof_of_death() -> None:
    core = behind_translator()
    core.on_packet_refused(OUTSIDE, 0.2)
    core.on_peer_lost(ONE, True, 0.3)
    core.on_peer_lost(ONE, True, 0.4)
    run(core, 0.4, 0.9)
    assert states(core) == {ONE: "alive"}
    run(core, 0.9, 30.0)
    assert states(core) == {ONE: "dead"}, "silence is"


def test_a_member_on_this_host_is_judged_by_what_the_host_refuses() -> None:
    core = started()
    hello(core, ONE, PLACE_ONE, 0.0)
    hear(core, ONE, ("127.0.0.1", 7117), 0.1)
    core.on_packet_refused(("127.0.0.1", 7117), 0.2)
    run(core, 0.2, 0.9)
    assert states(core) == {ONE: "dead"}


def test_two_members_behind_one_address_do_not_take_it_from_each_other() -> None:
    core = started()
    hello(core, ONE, PLACE_ONE, 0.0)
    hello(core, TWO, ("172.17.0.2", 7117), 0.0)
    hear(core, TWO, (PLACE_ONE[0], 1024), 0.1)
    now = 0.2
    while now < 20.0 and states(core)[TWO] == "alive":
        now = max(now, core.next_deadline())
        core.handle_deadline(now)
        core.receive_packet(ONE, messages.PING, [1, OWN, DIGEST, []], PLACE_ONE, now)
    assert core.statistics().get("addresses_taken_over", 0) == 0
    assert states(core)[TWO] == "suspect", "it is silent, but its place is nobody else's"


def test_a_member_that_listens_at_another_port_is_followed_where_it_was_heard() -> None:
    core = started()
    hello(core, ONE, PLACE_ONE, 0.0)
    hear(core, ONE, ("127.0.0.1", 7117), 0.1)
    core.receive_packet(
        TWO, messages.RUMOURS, [[alive(ONE, 2, (PLACE_ONE[0], 7120))]], ("10.0.0.3", 7117), 0.2
    )
    assert core.place_of(ONE) == ("127.0.0.1", 7120)
    check_gossip(core)


def test_a_neighbour_with_the_private_address_of_a_member_elsewhere_proves_no_death() -> None:
    core = started()
    hello(core, TWO, ("10.0.0.3", 7117), 0.0)
    core.receive_packet(TWO, messages.RUMOURS, [[alive(ONE, 1, PRIVATE)]], ("10.0.0.3", 7117), 0.1)
    core.take_effects()
    core.on_packet_refused(PRIVATE, 0.2)
    [request] = packets(core.take_effects(), messages.PING_REQ)
    assert (request.destination, request.body[1]) == (("10.0.0.3", 7117), ONE)
    core.receive_packet(TWO, messages.ACK, [request.body[0], core_digest(core), []], request.destination, 0.3)
    run(core, 0.3, 0.9)
    assert states(core) == {ONE: "alive", TWO: "alive"}
