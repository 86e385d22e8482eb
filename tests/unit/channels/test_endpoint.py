"""Two endpoints on one switch, with a wire between them that loses what it is told to."""

from __future__ import annotations

import random

import pytest

from sims.channel_invariants import check_endpoint
from swarm.channels.endpoint import (
    DELIVERED,
    ENDED,
    FORGET_S,
    FORGOTTEN_BITS,
    RESTARTED,
    START_SHIFT,
    Endpoint,
)
from swarm.channels.streams import WINDOW
from swarm.channels.switch import Switch
from swarm.wire.channel_frames import ATTACH, CALLS, DATA, MESSAGES, PIECE_SIZE, pack_header

NODE, A, B = b"n" * 16, b"a" * 10, b"b" * 10


class Wire:
    def __init__(self):
        self.now, self.switch, self.ends, self.events = 0.0, Switch(NODE), {}, {A: [], B: []}
        self.loses, self.state, self.is_reading, self.data_bytes = lambda frame: False, "running", True, 0
        self.a, self.b = self.attach(1, A), self.attach(2, B)

    def attach(self, session, pid, start=1):
        end = self.ends[session] = Endpoint(pid, start << START_SHIFT | 1 << FORGOTTEN_BITS)
        self.switch.route(session, pack_header(ATTACH, 0, 0, (b"", NODE, pid, NODE, 0, 0)))
        end.set_links([NODE], self.now)
        return end

    def kill(self, session):
        self.switch.detach(session)
        del self.ends[session]

    def send(self, *parts, port=MESSAGES):
        self.a.send(self.a.peer(B, self.now), port, 0, 0, list(parts), self.now)

    def heard(self):
        return [b"".join(event.parts) for event in self.events[B] if event.kind == DELIVERED]

    def kinds(self, pid):
        return [event.kind for event in self.events[pid] if event.kind != DELIVERED]

    def run(self, seconds, step_s=0.1):
        for _ in range(round(seconds / step_s)):
            self.now += step_s
            for end in self.ends.values():
                end.handle_deadline(self.now)
            while any([self._carry(session, end) for session, end in self.ends.items()]):
                pass

    def _carry(self, session, end):
        check_endpoint(end)
        for event in end.events:
            if event.kind == DELIVERED and self.is_reading:
                end.consume(event.peer, event.port, event.size)
        self.events[end.pid] += end.events
        end.events.clear()
        while end.questions:
            end.on_located(end.questions.pop()["pid"], self.state, NODE, self.now)
        frames = [header + data for _, header, data in end.sends]
        end.sends.clear()
        for frame in frames:
            self.data_bytes += len(frame) * (frame[0] == DATA)
            target, frame = self.switch.route(session, frame)  # noqa: PLW2901
            if target in self.ends and not self.loses(frame):
                self.ends[target].receive(frame, self.now)
        return bool(frames)


@pytest.mark.parametrize("seed", range(5))
def test_messages_arrive_once_and_in_order_whatever_is_lost(seed):
    wire, rng = Wire(), random.Random(seed)
    wire.loses = lambda frame: rng.random() < 0.1
    sent = [rng.randbytes(rng.choice([0, 1, 100, PIECE_SIZE, 3 * PIECE_SIZE + 1])) for _ in range(60)]
    for data in sent:
        wire.send(data[:7], b"", data[7:])
        wire.run(0.1)
    wire.run(120)
    assert wire.heard() == sent
    assert wire.a.is_flushed()


def test_nothing_is_sent_twice_when_nothing_is_lost():
    wire = Wire()
    wire.send(bytes(5 * WINDOW))
    wire.run(5)
    assert wire.heard() == [bytes(5 * WINDOW)]
    assert wire.data_bytes < 5.05 * WINDOW


def test_a_receiver_that_reads_nothing_holds_back_that_port_only():
    wire = Wire()
    wire.is_reading = False
    for _ in range(100):
        wire.send(bytes(100_000))
    wire.send(b"call", port=CALLS)
    wire.run(5)
    unread = [event for event in wire.events[B] if event.port == MESSAGES]
    assert WINDOW <= 100_200 * len(unread) <= 2 * WINDOW + 200_000
    assert b"call" in wire.heard()
    wire.is_reading = True
    for event in unread:
        wire.b.consume(event.peer, MESSAGES, event.size)
    wire.run(0.1)
    assert len(wire.heard()) == 101


def test_an_exit_is_told_at_once_and_a_kill_within_two_seconds():
    for fate in ("exited", "failed"):
        wire = Wire()
        wire.a.watch(wire.a.peer(B, 0.0), MESSAGES, True, 0.0)
        wire.run(100)
        if fate == "exited":
            wire.b.say_goodbye()
        else:
            wire.kill(2)
            wire.state = fate
        wire.run(0.1 if fate == "exited" else 1.5)
        assert (wire.kinds(A), wire.a.peers[B].fate) == ([ENDED], fate)


@pytest.mark.parametrize("was_heard", [True, False])
def test_a_killed_peer_gets_nothing_more_while_it_still_answers(was_heard):
    wire = Wire()
    peer = wire.a.peer(B, 0.0)
    wire.run(1 if was_heard else 0)
    wire.state = "killed"
    wire.a.on_killed(peer, False, wire.now)
    wire.send(b"too late", port=CALLS)
    wire.run(3)
    wire.kill(2)
    wire.run(1.5)
    assert (wire.heard(), wire.kinds(A), peer.fate) == ([], [ENDED], "killed")


def test_what_is_sent_after_a_crash_on_purpose_waits_for_the_next_run():
    wire = Wire()
    peer = wire.a.peer(B, 0.0)
    wire.run(1)
    wire.a.on_killed(peer, True, wire.now)
    wire.send(b"held", port=CALLS)
    wire.run(3)
    wire.kill(2)
    wire.attach(3, B, start=2)
    wire.run(2)
    (event,) = wire.events[A]
    assert (event.kind, event.reached[CALLS]) == (RESTARTED, 0)
    wire.send(b"again", port=CALLS)
    wire.run(0.1)
    assert wire.heard() == [b"again"]


def test_a_restart_tells_what_may_have_arrived_and_begins_anew():
    wire = Wire()
    wire.send(b"old")
    wire.run(1)
    wire.kill(2)
    wire.send(b"in flight")
    wire.run(0.1)
    reached = wire.a.peers[B].outgoing[MESSAGES].end
    wire.send(b"held")
    wire.attach(3, B, start=2)
    wire.run(2)
    (event,) = wire.events[A]
    assert (event.kind, event.reached[MESSAGES], event.was_forgotten) == (RESTARTED, reached, False)
    wire.send(b"new")
    wire.run(0.1)
    assert wire.heard() == [b"old", b"new"]


def test_a_peer_that_was_forgotten_is_told_so_when_it_comes_back():
    wire = Wire()
    wire.send(b"before")
    wire.run(1)
    wire.kill(1)
    wire.state = "lost"
    wire.run(FORGET_S + 100, step_s=1.0)
    assert wire.b.peers == {}
    wire.state, before = "running", wire.a
    wire.attach(3, A)
    wire.ends[3] = before
    wire.run(3)
    assert [(event.kind, event.was_forgotten) for event in wire.events[A]] == [(RESTARTED, True)]
    wire.send(b"after")
    wire.run(0.1)
    assert wire.heard() == [b"before", b"after"]


def test_an_idle_channel_is_probed_once_a_minute():
    wire, frames = Wire(), []
    wire.send(b"x")
    wire.run(5)
    wire.loses = frames.append
    wire.run(600, step_s=1.0)
    assert 10 <= len(frames) <= 44


def test_garbage_is_counted():
    wire = Wire()
    for frame in (b"", b"\x02" * 20, b"\x02\x09" + bytes(200)):
        wire.a.receive(frame, 0.0)
    assert (wire.a.counts["malformed"], wire.a.peers) == (3, {})
