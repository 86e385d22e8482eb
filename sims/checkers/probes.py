"""D4: who asks for a member and hears nothing accuses it."""

from __future__ import annotations

from typing import Final, final

from sims.checkers.base import Checker, Truth
from sims.checkers.frames import ACK, PING, PING_REQ, kind_of, read
from sims.mesh.host import Host
from sims.mesh.observer import CLIENT, PACKET
from swarm.core.effects import Effect, Notify, SendPacket
from swarm.core.ids import short

SLACK_S: Final = 0.25
"""How much later than planned a node may act: it gathers inputs, waits for its disk, and its clock drifts."""
SAME_TURN_S: Final = 0.1
"""What a node takes and says within this time may be one turn, in any order; it waits longer for answers."""
KEPT_S: Final = 20.0
"""No probe lasts so long, however little a node trusts itself."""


@final
class Question:
    """A probe that helpers were asked to help with: nobody may answer it by answering another one."""

    __slots__ = ("asked_s", "due_s", "place", "sequence", "target")

    def __init__(self, sequence: int, target: bytes, place: int, asked_s: float, due_s: float) -> None:
        self.sequence: Final = sequence
        self.target: Final = target
        self.place: Final = place
        self.asked_s: Final = asked_s
        self.due_s: Final = due_s


class ProbeChecker(Checker):
    """D4 a probe ends well only by an answer to it: who hears nothing accuses the member in time.

    A node that hears nothing from a member asks helpers. From then on the probe ends with an accusation
    unless an ACK with its own number comes, or anything at all from the member's host. When it must have
    ended follows from how long the node waited before it asked, which shows how much it trusts itself.
    So that answers can be told apart, a node asks for one member only under one number.
    """

    def __init__(self, truth: Truth) -> None:
        super().__init__(truth)
        self._begun: dict[tuple[int, int], dict[int, tuple[bytes, float]]] = {}
        self._open: dict[int, dict[int, Question]] = {}
        self._heard_at: dict[tuple[int, int], float] = {}
        self._accused: dict[tuple[int, int, str], bool] = {}
        self._answered: dict[int, tuple[int, float]] = {}
        """the number that each host was answered last, and when"""

    def on_down(self, host: Host, how: str, now: float) -> None:
        self._open.pop(host.index, None)
        self._begun.pop((host.index, host.epoch), None)

    def on_input(self, host: Host, kind: str, source: int, payload: bytes, now: float) -> None:
        if kind == CLIENT:
            return
        self._heard_at[(host.index, source)] = now
        answered = -1
        if kind == PACKET and kind_of(payload) == ACK:
            answered = read(payload).body[0]
            self._answered[host.index] = answered, now
        questions = self._open.get(host.index)
        if questions:
            for question in list(questions.values()):
                if question.place == source or question.sequence == answered:
                    del questions[question.sequence]

    def on_performed(self, host: Host, effect: Effect, now: float) -> None:
        if isinstance(effect, SendPacket):
            kind = kind_of(effect.payload)
            if kind in (PING, PING_REQ):
                sequence, target = read(effect.payload).body[:2]
                begun = self._begun.setdefault((host.index, host.epoch), {})
                about, begun_s = begun.setdefault(sequence, (target, now))
                if about != target:
                    self.fail("D4", f"{self.name(host)} asks for two members under the number {sequence}")
                if kind == PING_REQ and now - begun_s >= SAME_TURN_S:
                    self._ask(host, sequence, target, begun_s, now)
        elif isinstance(effect, Notify) and effect.event.startswith("member_"):
            self._take_verdict(host, str(effect.values["member"]), effect.event != "member_alive")

    def _take_verdict(self, host: Host, member: str, is_accused: bool) -> None:
        key = (host.index, host.epoch, member)
        if not is_accused:
            self._accused.pop(key, None)
            return
        self._accused[key] = True
        questions = self._open.get(host.index, {})
        for question in list(questions.values()):
            if short(question.target) == member:
                del questions[question.sequence]

    def _ask(self, host: Host, sequence: int, target: bytes, begun_s: float, now: float) -> None:
        """Take that a node asks helpers about a member that it has waited for since `begun_s`."""
        if (host.index, host.epoch, short(target)) in self._accused:
            return
        places = [other.index for other in self.cluster.hosts if other.node_id == target]
        if len(places) != 1:
            return  # Nobody has that identity any more, or two have.
        if self._heard_at.get((host.index, places[0]), -1.0) >= begun_s - SAME_TURN_S:
            return
        answered, answered_s = self._answered.get(host.index, (0, -1.0))
        if answered == sequence and now - answered_s < SAME_TURN_S:
            return
        config = host.settings.gossip
        longest = max(2.0, config.probe_share * config.probe_interval_s / config.probe_timeout_min_s)
        due_s = begun_s + longest * (now - begun_s) + SLACK_S
        questions = self._open.setdefault(host.index, {})
        questions.setdefault(sequence, Question(sequence, target, places[0], begun_s, due_s))

    def look(self, now: float) -> None:
        for index, questions in self._open.items():
            host = self.cluster.hosts[index]
            for question in [one for one in questions.values() if one.due_s < now]:
                del questions[question.sequence]
                # What a node said at the end of its trouble it may have begun long before.
                steady_s = now - question.asked_s + SLACK_S
                # What a clone sent under its first identity may still be on its way when it has another one.
                is_one = not self.truth.clones and question.target not in self.truth.cloned
                if is_one and self.truth.is_steady(index, steady_s):
                    member = self.name(self.cluster.hosts[question.place])
                    self.fail(
                        "D4",
                        f"{self.name(host)} has asked for {member} since {question.asked_s:.3f} s, hears "
                        "nothing, and does not accuse it",
                    )
        for begun in self._begun.values():
            while begun and now - begun[next(iter(begun))][1] > KEPT_S:  # the oldest stands first
                del begun[next(iter(begun))]
