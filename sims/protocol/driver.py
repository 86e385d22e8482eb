"""Driving a user's protocol: its methods get plain values, and its effects are checked and translated."""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping
from copy import deepcopy
from functools import partial
from numbers import Integral, Real
from random import Random
from typing import Any, Final, NoReturn, final

from sims.cluster import Cluster
from sims.lab.user_code import UserCodeError, checked_number, traceback_text
from sims.mesh.carrier import DATAGRAM_SIZE_MAX
from sims.mesh.host import Host
from sims.protocol.effects import Broadcast, LeaderChanged, MemberChanged, Packet, Persist
from swarm.core import effects as core
from swarm.core.errors import DecodeError
from swarm.core.ids import Address
from swarm.wire.codec import pack, unpack_untrusted

TABLE: Final = "protocol"
KIND: Final = 0
"""Of all its datagrams: none of swarm's kinds, some of which may overtake a durable write."""
STATES: Final = ("alive", "suspect", "dead", "left")
REPEATS_MAX: Final = 10_000
INSTANT_S: Final = 0.1
"""`REPEATS_MAX` deadlines within this time mean that a protocol has all but stopped the clock."""


def install(cluster: Cluster, kind: type, parameters: Mapping[str, object]) -> None:
    """Let every host of a cluster run a new instance of a class whenever it starts."""
    for host in cluster.hosts:
        host.make_driver = partial(Driver, cluster, host, kind, parameters)


@final
class Driver:
    """One instance of a protocol on one host. Every method raises `UserCodeError` for a fault of the class.

    Attributes:
        deadline: when it wants to be woken, on its host's clock.
        leader: the identity that it follows, b"" for none.
    """

    def __init__(self, cluster: Cluster, host: Host, kind: type, parameters: Mapping[str, object]) -> None:
        self._cluster: Final = cluster
        self._host: Final = host
        self._name: Final = kind.__name__
        self._states: Final[dict[int, str]] = {}
        self._effects: list[core.Effect] = []
        self._woken_at, self._repeats = -1.0, 0
        self.deadline = math.inf
        self.leader = b""
        peers = [number for number in range(len(cluster.hosts)) if number != host.index]
        rng = Random(f"{host.seed}:{host.spec.name}:{host.epoch}")
        self._core: Final = self._run(
            "__init__", partial(kind, host.index, peers, rng, **deepcopy(parameters))
        )

    def start(self, now: float) -> None:
        """Give it what it has persisted, and start it."""
        if rows := self._host.disk.tables.get(TABLE):
            self._call("restore", {key.decode(): unpack_untrusted(value) for key, value in rows.items()})
        self._input("start", now)

    def leave(self, now: float) -> None:
        """Let it send its goodbye, and end."""
        self._input("leave", now)
        self._effects.append(core.LeaveFinished())

    def receive_packet(self, payload: bytes, now: float) -> None:
        """Give it a datagram, unless that is the echo of its own broadcast."""
        frame: Any = unpack_untrusted(payload)
        if frame[1] != self._host.index:
            self._input("receive_packet", *frame[1:], now)

    def on_packet_refused(self, address: Address, now: float) -> None:
        """Tell it that no process listens on a host."""
        for host in self._cluster.hosts:
            if host.outside == address:
                self._input("on_packet_refused", host.index, now)

    def handle_deadline(self, now: float) -> None:
        """Wake it."""
        if now - self._woken_at > INSTANT_S:
            self._woken_at, self._repeats = now, 0
        self._repeats += 1
        if self._repeats > REPEATS_MAX:
            self._refuse(
                f"next_deadline() is {self.deadline:g}, due {REPEATS_MAX} times within {INSTANT_S} s; "
                "handle_deadline() must move it further on"
            )
        self._input("handle_deadline", now)

    def take_effects(self) -> list[core.Effect]:
        """Return and forget its effects, as those of a node."""
        effects, self._effects = self._effects, []
        return effects

    def sample(self) -> dict[str, float]:
        """Check its invariants, and return its statistics."""
        verdict = self._call("check_invariants")
        if str(verdict) not in ("None", "True"):  # as text, because numpy has a True of its own
            self._refuse(f"check_invariants() returned {verdict!r:.60}; return None or True if they hold")
        found = self._call("statistics")
        if found is None:
            return {}
        if not isinstance(found, Mapping):
            self._refuse(f"statistics() returned {found!r:.60}, it must return a dict of numbers")
        return {
            str(name): checked_number(value, f"{self._place()}: the statistic {name!r}")
            for name, value in found.items()
            if value is not None
        }

    def _input(self, method: str, *arguments: object) -> None:
        if (returned := self._call(method, *arguments)) is not None:
            self._refuse(f"{method}() returned {returned!r:.60}; return effects from take_effects() only")
        effects = self._call("take_effects")
        if not isinstance(effects, (list, tuple)):
            self._refuse(f"take_effects() returned {effects!r:.60}, it must return a list")
        for effect in effects:
            self._translate(effect)
        if effects and self._call("take_effects"):
            self._refuse("take_effects() returned effects twice; it must empty its list")
        deadline = self._call("next_deadline")
        if deadline is not None and (not isinstance(deadline, Real) or math.isnan(deadline)):
            self._refuse(f"next_deadline() returned {deadline!r:.60}, it must return seconds or math.inf")
        self.deadline = math.inf if deadline is None else float(deadline)

    def _translate(self, effect: object) -> None:
        emit = self._effects.append
        if isinstance(effect, Packet):
            emit(core.SendPacket(self._peer(effect).outside, self._datagram(effect.body)))
        elif isinstance(effect, Broadcast):
            emit(core.SendHello(self._datagram(effect.body)))
        elif isinstance(effect, MemberChanged):
            peer = self._peer(effect).index
            if effect.state not in STATES:
                self._refuse(f"{effect!r:.80}: the state must be one of {', '.join(STATES)}")
            if self._states.get(peer, STATES[0]) != effect.state:
                self._states[peer] = effect.state
                emit(core.Notify("member_" + effect.state, {"member": str(peer), "accuser": ""}))
        elif isinstance(effect, LeaderChanged):
            self.leader = b"" if effect.leader is None else self._host_of(effect).node_id
            emit(core.Notify("leader", {}))  # recorders look at a node when it has effects
        elif isinstance(effect, Persist):
            emit(core.Persist(TABLE, str(effect.key).encode(), self._packed(effect.value), True))
        else:
            self._refuse(f"take_effects() returned {effect!r:.60}; use the effects of sims.protocol")

    def _host_of(self, effect: tuple[object, ...]) -> Host:
        number, hosts = effect[0], self._cluster.hosts
        if not isinstance(number, Integral) or not 0 <= int(number) < len(hosts):
            self._refuse(f"{effect!r:.80} names no host; they are numbered 0 to {len(hosts) - 1}")
        return hosts[int(number)]

    def _peer(self, effect: tuple[object, ...]) -> Host:
        if (host := self._host_of(effect)) is self._host:
            self._refuse(f"{effect!r:.80} names this host itself; skip it when the peer is `me`")
        return host

    def _datagram(self, body: object) -> bytes:
        payload = self._packed([KIND, self._host.index, body])
        if len(payload) > DATAGRAM_SIZE_MAX:
            self._refuse(f"a datagram has {len(payload)} bytes, over {DATAGRAM_SIZE_MAX}; split it")
        return payload

    def _packed(self, value: object) -> bytes:
        try:
            unpack_untrusted(packed := pack(value))  # a tuple as a key would fail only at the receiver
        except (TypeError, ValueError, OverflowError, DecodeError) as error:
            self._refuse(
                f"a value cannot be sent or stored ({error}); use None, numbers, str, bytes, lists, "
                "and dicts with str or int keys"
            )
        return packed

    def _call(self, name: str, *arguments: object) -> Any:
        method = getattr(self._core, name, None)
        return None if method is None else self._run(name, method, *arguments)

    def _run(self, name: str, function: Callable[..., object], *arguments: object) -> Any:
        try:
            return function(*arguments)
        except (Exception, SystemExit) as error:
            raise UserCodeError(f"{self._place()}: {name}() failed\n{traceback_text(error)}") from error

    def _refuse(self, problem: str) -> NoReturn:
        raise UserCodeError(f"{self._place()}: {problem}") from None

    def _place(self) -> str:
        host = self._host
        return (
            f"protocol {self._name} on {host.spec.name}, seed {host.seed}, at {self._cluster.engine.now:g} s"
        )
