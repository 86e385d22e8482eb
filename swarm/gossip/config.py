"""Settings of gossip. Nothing here is read from files; see `swarm.daemon.config.config_file`."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from swarm.core.errors import ConfigError

FACT_BANDS: Final = (
    ("load", 1.0, 0.5),
    ("memory_free", 33554432.0, 0.25),
    ("battery", 5.0, 0.0),
    ("temperature", 8.0, 0.0),
    ("slots_free", 0.0, 0.25),
)
"""How far the numbers of a node's capacity move without being told again: what alters no decision.

* ``load``: one process more or less that wants a core; on a loaded machine half as much again.
* ``memory_free``, bytes: a quarter, but at least 32 MiB; sessions submit less to a board that runs short.
* ``battery``, percent: a laptop loses 5 in a quarter of an hour, so that is how often it tells.
* ``temperature``, degrees Celsius: a resting processor wanders by some 5; limits lie 10 and more apart.
* ``slots_free``: a quarter of them; none and one are always told apart.
"""


@dataclass(frozen=True, kw_only=True)
class GossipConfig:
    """Times, sizes and bounds of the membership protocol; the defaults suit one local network.

    Attributes:
        probe_interval_s: seconds between two probes by this node, > 0. One second, as in SWIM and memberlist.
        probe_timeout_s: timeout of a direct probe while the peer's round-trip time is unknown. Half an
            interval, as in memberlist.
        probe_timeout_min_s, probe_timeout_max_s: bounds of the timeout derived from measured round trips.
            A Raspberry Pi on power-saving Wi-Fi has a 99th percentile of 2 s, a wired host of 1 ms.
        probe_share: fraction of the interval after which an unanswered probe ends, in (0, 1]. It lasts at
            least twice the peer's timeout, so that the helpers' nacks can arrive.
        helper_count: members asked to probe indirectly, >= 0. Three, as in memberlist.
        nack_after_s: seconds after which a helper reports that it got no answer either (Lifeguard). The nack
            must arrive before the probe ends.
        confirm_timeout_s: timeout of the probe that confirms a refused port. A busy host answers within about
            100 ms, and the probe's last ping still has that long.
        confirm_ping_count: pings in that probe, >= 1, so that one lost datagram is no failure.
        confirm_interval_min_s: minimum time between two confirming probes of one member. It limits the cost
            of a host that keeps refusing to that of ordinary probes.
        probes_max, relays_max: maximum concurrent probes by this node, and for other nodes. 64 probes are
            about 300 packets. An indirect probe lasts `nack_after_s`, so 256 allow 850 requests a second,
            more than a healthy mesh makes.
        suspicion_multiplier: the minimum suspicion timeout is this times log10 of the mesh size (at least 1)
            times the probe interval. Lifeguard's alpha; `weighs_evidence` prevents the false positives that
            its fast value of 2 would add.
        suspicion_max_factor: maximum suspicion timeout as a multiple of the minimum, >= 1. Lifeguard's beta.
        confirmations_wanted: independent confirmations that reduce the timeout to its minimum, as in
            memberlist. Meshes that are too small use 0.
        weighs_evidence: whether to delay declaring a member dead while it is still heard, or while this node
            doubts its own health (rules W1 to W4 of `swarm.gossip.table.suspicion`). If false, suspicions end
            as in Lifeguard.
        extra_prober_count: average number of members that probe a suspect as soon as they hear of it, so that
            the loss of a whole group is confirmed in parallel.
        group_share: when this fraction of the mesh, and at least two members, are suspected at once, each
            failed probe triggers `extra_prober_count` probes of unsuspected members.
        awareness_max: local health is in [0, awareness_max), and multiplies timeouts by up to this.
            Lifeguard's 8.
        spread_interval_s, spread_fanout: while rumours are queued, how often they are gossiped, and to how
            many members. As in memberlist.
        retransmit_multiplier: a rumour is sent this times ceil(log10(n + 1)) times (memberlist: 4).
        rumour_queue_max: size of the rumour queue, at most 1.8 MB. The most transmitted rumour is evicted.
        rumours_per_packet_max: rumours read from one packet; the rest are dropped and counted. Fewer fit in a
            valid packet, since the shortest has 39 bytes.
        rumours_per_second_max: rate limit for rumours in one sender's datagrams. A healthy node sends a tenth
            of this: a few packets a second, with at most 27 each.
        packet_size_max_bytes: size of a packet, with 80 for its fixed fields. Encrypted, and with the
            headers of IPv6, it stays within the 1,280 bytes that every network carries.
        rumour_size_max_bytes: size of one rumour. A packet holds the largest and a few failure reports.
        facts_size_max_bytes: size of a node's metadata in a rumour; the rest is for its name and addresses.
        fact_changes_burst: metadata updates that may be announced at once, >= 1 (`Gossip.update_facts`). A
            laptop that is carried away changes charger, network and idle reason within seconds.
        fact_interval_s: time between further updates in a small mesh. Each is a rumour of about 400 bytes,
            which each of 20 nodes sends about 6 times.
        fact_changes_per_s: updates per second of all nodes together in a large mesh. This keeps a node's
            traffic the same with 20 members and with 500.
        fact_numbers_intervals: intervals between updates that change only sensor readings, >= 1, so that a
            load or temperature never delays a service or an unplugged charger.
        fact_bands: (fact, absolute, share): a number that moved by no more than the larger of the two
            from what was told is not told again. :data:`FACT_BANDS`.
        members_max: size of the member table, including dead members; the longest dead is evicted. An entry
            takes 1.5 kB, so a full table takes 15 MB.
        addresses_max: addresses kept for a member: IPv4 and IPv6 on four interfaces.
        incarnation_jump_max: a rumour that raises a known incarnation by more is dropped, so that a forged
            one cannot use up the numbers. Members rise by one, or in steps of this after losing their
            journal.
        incarnation_first_max: highest incarnation accepted for an unknown member. It cannot be reached by
            ones, and leaves four million times as many numbers to refute a forgery.
        dead_kept_s: how long dead members stay in the table. They are retried all that time, so a partition
            or a host that is off for a week heals without multicast.
        left_kept_s: how long members that left stay in the table, which outlasts stale rumours about them.
            They are retried only after this node has moved or slept.
        push_pull_interval_s, push_pull_interval_max_s: bounds of the time between full exchanges when table
            digests differ. It doubles while they bring nothing new. Rumours in flight settle within the
            minimum; the maximum is memberlist's, and likewise grows above 32 members
            (`anti_entropy.push_pull_scale`).
        push_pull_burst: exchanges that may start at once, since a joining node may pick a peer that is new
            too, or silent.
        push_pull_replies_per_second: exchanges answered per second. The table of 500 members has some 200 kB,
            so these are 1.6 MB/s at most.
        push_pull_size_max_bytes: size of one message of an exchange, about 600 members. A larger table is
            split, so that other messages can pass.
        hello_burst_s: times of the discovery announcements (hellos) after a start or wake; ascending from 0.
            Several are sent because some get lost, and a switch or access point may need a moment.
        hello_interval_min_s, hello_interval_max_s: bounds of the interval between later hellos (Trickle), so
            that a node that is found only by them waits a few seconds at most.
        hello_redundancy: hellos heard in an interval that suppress this node's own (Trickle's k). Two,
            because not every node hears each.
        hello_answers_wanted: average number of members that answer a multicast hello, chosen at random. With
            6, one hello in 400 gets no answer.
        hello_answers_per_second: rate and burst limit for answering hellos. It is reached only when many
            nodes start at once, and then others answer too.
        reconnect_interval_min_s, reconnect_interval_max_s: bounds of the backoff for retrying dead members
            and silent addresses, so that a node that returns without multicast waits a few seconds at most.
        reconnect_count_max: addresses, and dead members, retried in the first round; later rounds try fewer.
        reconnect_mesh_count: average number of dead members that the whole mesh retries in a round. A
            partition then heals within a round or two without multicast, whatever the size of its sides.
        reconnect_burst_max: members retried at once when a dead one has returned. That is a whole side of a
            partition in most meshes, and takes about 20 kB.
        contacts_max: seeds and remembered addresses, and members whose addresses are stored on disk. One that
            answers is enough, and each costs retries and a row on an SD card.
        leave_fanout: members told directly that this node leaves. In larger meshes they pass it on.
        leave_time_s: time from leaving to LeaveFinished. The announcement is sent three times in it, 0.1 s
            apart, so that it survives a brief loss and `swarm stop` stays quick.
        clock_gap_s: a deadline that is handled later than this counts as sleep; see `Gossip.wake`. A busy
            host is seldom five probe intervals late.
    """

    probe_interval_s: float = 1.0
    probe_timeout_s: float = 0.5
    probe_timeout_min_s: float = 0.2
    probe_timeout_max_s: float = 1.0
    probe_share: float = 0.6
    helper_count: int = 3
    nack_after_s: float = 0.3
    confirm_timeout_s: float = 0.3
    confirm_ping_count: int = 3
    confirm_interval_min_s: float = 1.0
    probes_max: int = 64
    relays_max: int = 256
    suspicion_multiplier: float = 2.0
    suspicion_max_factor: float = 6.0
    confirmations_wanted: int = 2
    weighs_evidence: bool = True
    extra_prober_count: int = 3
    group_share: float = 0.1
    awareness_max: int = 8
    spread_interval_s: float = 0.2
    spread_fanout: int = 3
    retransmit_multiplier: int = 4
    rumour_queue_max: int = 2048
    rumours_per_packet_max: int = 64
    rumours_per_second_max: int = 2000
    packet_size_max_bytes: int = 1200
    rumour_size_max_bytes: int = 900
    facts_size_max_bytes: int = 512
    fact_changes_burst: int = 4
    fact_interval_s: float = 10.0
    fact_changes_per_s: float = 1.0
    fact_numbers_intervals: float = 3.0
    fact_bands: tuple[tuple[str, float, float], ...] = FACT_BANDS
    members_max: int = 10000
    addresses_max: int = 8
    incarnation_jump_max: int = 2**20
    incarnation_first_max: int = 2**40
    dead_kept_s: float = 7 * 86400.0
    left_kept_s: float = 3600.0
    push_pull_interval_s: float = 1.0
    push_pull_interval_max_s: float = 30.0
    push_pull_burst: int = 3
    push_pull_replies_per_second: int = 8
    push_pull_size_max_bytes: int = 262144
    hello_burst_s: tuple[float, ...] = (0.0, 0.2, 0.6, 1.4)
    hello_interval_min_s: float = 1.0
    hello_interval_max_s: float = 4.0
    hello_redundancy: int = 2
    hello_answers_wanted: int = 6
    hello_answers_per_second: int = 10
    reconnect_interval_min_s: float = 1.0
    reconnect_interval_max_s: float = 4.0
    reconnect_count_max: int = 8
    reconnect_mesh_count: int = 6
    reconnect_burst_max: int = 64
    contacts_max: int = 64
    leave_fanout: int = 32
    leave_time_s: float = 0.3
    clock_gap_s: float = 5.0

    @staticmethod
    def named(name: str) -> GossipConfig:
        """Return the preset of a name, one of :data:`PRESETS`.

        Raises:
            ConfigError: there is none.
        """
        if name not in PRESETS:
            raise ConfigError(f"no preset is called {name!r}; there are {', '.join(PRESETS)}")
        preset: GossipConfig = getattr(GossipConfig, name)()
        return preset

    @staticmethod
    def lan() -> GossipConfig:
        """Return the settings for one local network: the defaults, whose reasons stand above."""
        return GossipConfig()

    @staticmethod
    def local() -> GossipConfig:
        """Return settings for nodes on one host: the same protocol, twice as fast.

        Packets of the loopback cost nothing and are not lost, so what limits is the host's scheduler: a busy
        one lets a process wait for some 100 ms.

        * probe_interval_s 0.5: a silent death is known in half the time, for twice the packets.
        * probe_timeout_s 0.25: half an interval, as in every preset.
        * probe_timeout_min_s 0.1: round trips are below 1 ms; this is for the scheduler alone.
        * probe_timeout_max_s 0.5: an interval, so that at most two probes of one member overlap.
        * nack_after_s 0.15: with the timeout 0.4 s, before the probe ends after two timeouts, 0.5 s.
        * spread_interval_s 0.1: a rumour takes log3(n) rounds: 20 nodes in 0.3 s.
        """
        return GossipConfig(
            probe_interval_s=0.5,
            probe_timeout_s=0.25,
            probe_timeout_min_s=0.1,
            probe_timeout_max_s=0.5,
            nack_after_s=0.15,
            spread_interval_s=0.1,
        )

    @staticmethod
    def wan() -> GossipConfig:
        """Return settings for routed networks with round trips of hundreds of milliseconds.

        Routes flap for some ten seconds and links lose packets in bursts, so a verdict takes longer. Round
        trips go up to 0.6 s (a satellite), through a helper up to twice that.

        * probe_interval_s 5: as in memberlist's WAN settings; a fifth of the packets.
        * probe_timeout_s 2: three of the longest round trips, for a peer not measured yet.
        * probe_timeout_max_s 3: the helpers of a probe need the rest of its interval.
        * nack_after_s 1.5: with the timeout 3.5 s, before the probe ends after two timeouts, 4 s.
        * suspicion_multiplier 4: the shortest suspicion is 20 s, longer than a route needs to come back, and
          time for four probes by others.
        * spread_interval_s 0.5: as in memberlist's WAN settings: more often than a round trip tells it twice.
        * confirm_timeout_s 1: a refusal is confirmed by pings that need a whole round trip.
        """
        return GossipConfig(
            probe_interval_s=5.0,
            probe_timeout_s=2.0,
            probe_timeout_max_s=3.0,
            nack_after_s=1.5,
            suspicion_multiplier=4.0,
            spread_interval_s=0.5,
            confirm_timeout_s=1.0,
        )

    @staticmethod
    def phone() -> GossipConfig:
        """Return settings for a battery: fewer packets of its own, more patience.

        A radio that is woken stays on for some seconds, and while it sleeps packets wait for it, on
        power-saving Wi-Fi for up to 2 s. How often others ask this node, their own presets decide.

        * probe_interval_s 2: half the probes; its share of the mesh's detection is small anyhow.
        * probe_timeout_max_s 2: the 99th percentile of power-saving Wi-Fi.
        * hello_interval_max_s 32: hellos to everybody wake every radio around; those of other members, every
          4 s at latest, are answered all the same, and a start, a wake-up or a new network still burst.
        * reconnect_interval_max_s 30: others look for who is away; this is for a mesh of phones alone.
        * fact_interval_s 30: a change makes everybody send some packets, also to this node.
        """
        return GossipConfig(
            probe_interval_s=2.0,
            probe_timeout_max_s=2.0,
            hello_interval_max_s=32.0,
            reconnect_interval_max_s=30.0,
            fact_interval_s=30.0,
        )


PRESETS: Final = ("lan", "local", "wan", "phone")
"""Names of the presets: for one network, one host, routed networks, a battery."""
