"""What relays carry, shown to checkers as if it had come by itself: who wraps it is not their affair."""

from __future__ import annotations

from typing import Final

from sims.checkers.base import Checker
from sims.checkers.frames import RELAY, RELAYED, RELAYED_PACKET, kind_of, read
from sims.mesh.host import Host
from sims.mesh.observer import MESSAGE, PACKET, Observer
from swarm.core.effects import Effect, ExecutorTask, SendMessage
from swarm.core.ids import NodeId, ObjectName

_CARRIERS: Final = {MESSAGE: RELAYED, PACKET: RELAYED_PACKET}


class Unwrapping(Observer):
    """Passes everything on to checkers, and what is inside the frames of relays besides.

    Who does not override a method is not called: a trial has millions of calls, and most checkers watch
    little.

    Args:
        checkers: see everything, in this order; more may be added until the first node starts.
    """

    def __init__(self, checkers: list[Checker]) -> None:
        self._checkers: Final = checkers
        self._hosts: dict[bytes, Host] = {}
        self._sort(checkers)

    def _sort(self, checkers: list[Checker]) -> None:
        """Note who overrides what."""
        self._known_count = len(checkers)
        self._boot = [one for one in checkers if _overrides(one, "on_boot")]
        self._down = [one for one in checkers if _overrides(one, "on_down")]
        self._input = [one for one in checkers if _overrides(one, "on_input")]
        self._effects = [one for one in checkers if _overrides(one, "on_effects")]
        self._performed = [one for one in checkers if _overrides(one, "on_performed")]
        self._synced = [one for one in checkers if _overrides(one, "on_synced")]
        self._copied = [one for one in checkers if _overrides(one, "on_copied")]
        self._kept = [one for one in checkers if _overrides(one, "on_kept")]
        self._task = [one for one in checkers if _overrides(one, "on_task")]

    def on_boot(self, host: Host, now: float) -> None:
        """See Observer."""
        if len(self._checkers) != self._known_count:
            self._sort(self._checkers)
        self._hosts[host.node_id] = host
        for checker in self._boot:
            checker.on_boot(host, now)

    def on_down(self, host: Host, how: str, now: float) -> None:
        """See Observer."""
        for checker in self._down:
            checker.on_down(host, how, now)

    def on_input(self, host: Host, kind: str, source: int, payload: bytes, now: float) -> None:
        """See Observer."""
        for checker in self._input:
            checker.on_input(host, kind, source, payload, now)
        if kind_of(payload) == _CARRIERS.get(kind):
            inner = read(payload).body[0]
            sender = read(inner).sender
            # Who gave it to the relay may have another identity by now.
            origin = self._hosts.get(sender)
            if origin is not None and sender != host.node_id:
                for checker in self._input:
                    checker.on_input(host, kind, origin.index, inner, now)

    def on_effects(self, host: Host, effects: list[Effect], now: float) -> None:
        """See Observer."""
        if any([_is_relaying(effect) for effect in effects]):
            effects = [part for effect in effects for part in _parts(effect)]
        for checker in self._effects:
            checker.on_effects(host, effects, now)

    def on_performed(self, host: Host, effect: Effect, now: float) -> None:
        """See Observer."""
        for checker in self._performed:
            checker.on_performed(host, effect, now)
        if _is_relaying(effect):
            for checker in self._performed:
                checker.on_performed(host, _parts(effect)[1], now)

    def on_long_step(self, host: Host, seconds: float, now: float) -> None:
        """See Observer."""
        for checker in self._checkers:
            checker.on_long_step(host, seconds, now)

    def on_synced(self, host: Host, now: float) -> None:
        """See Observer."""
        for checker in self._synced:
            checker.on_synced(host, now)

    def on_copied(
        self, host: Host, name: ObjectName, failed: list[NodeId], is_here: bool, now: float
    ) -> None:
        """See Observer."""
        for checker in self._copied:
            checker.on_copied(host, name, failed, is_here, now)

    def on_kept(self, host: Host, name: ObjectName, now: float) -> None:
        """See Observer."""
        for checker in self._kept:
            checker.on_kept(host, name, now)

    def on_task(self, host: Host, task: ExecutorTask, begin_s: float, end_s: float, how: str) -> None:
        """See Observer."""
        for checker in self._task:
            checker.on_task(host, task, begin_s, end_s, how)


def _overrides(checker: Checker, method: str) -> bool:
    return getattr(type(checker), method) is not getattr(Observer, method)


def _is_relaying(effect: Effect) -> bool:
    """Return whether an effect gives a message to a relay."""
    return type(effect) is SendMessage and kind_of(effect.payload) == RELAY


def _parts(effect: Effect) -> list[Effect]:
    """Return an effect, and behind it the message that it gives to a relay.

    Datagrams that go to a relay go to the target itself as well, and were seen there.
    """
    if isinstance(effect, SendMessage) and kind_of(effect.payload) == RELAY:
        target, inner = read(effect.payload).body[:2]
        return [effect, SendMessage(target, [], inner)]
    return [effect]
