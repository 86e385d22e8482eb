"""Where lent uploads go, and when they are sent again."""

from __future__ import annotations

import collections
from pathlib import Path

import trio
import trio.testing

from swarm.client.connection.loans import AVOID_S, MEMORY_BYTES_MAX, Loans, Targets
from swarm.client.connection.session import Peer, Session
from swarm.client.specs.parts import Part, Upload
from swarm.client.specs.source_files import SourceFile
from swarm.wire.levels import LEVEL_0_3, LEVEL_0_4

JOB = b"j" * 10
CORES = {"a": 1, "b": 2, "c": 1, "paused": 0}
PEERS = [Peer(name.encode(), name, (name, 1), cores) for name, cores in CORES.items()]


def chosen(targets, count, now=0.0):
    peers = [targets.choose(PEERS, b"a", 1000, now) for _ in range(count)]
    return collections.Counter(peer.name if peer else "a" for peer in peers)


def test_uploads_are_spread_by_cores():
    assert chosen(Targets(), 40) == {"a": 10, "b": 20, "c": 10}


def test_a_node_that_fails_or_is_slow_is_left_out_for_a_while():
    targets = Targets()
    targets.note_failed(PEERS[1], 0.0)
    assert chosen(targets, 40) == {"a": 20, "c": 20}
    targets.note_sent(None, 4_000_000, 1.0, 0.0)
    targets.note_sent(PEERS[2], 4_000_000, 10.0, 0.0)
    assert chosen(targets, 40) == {"a": 40}
    assert chosen(targets, 40, AVOID_S) == {"a": 10, "b": 20, "c": 10}


def lending(upload):
    session = Session()
    session.mesh_level = session.leader_level = LEVEL_0_4
    session.on_connected()
    session.submit(JOB, Part(0, b"", [upload], 0))
    session.take_outgoing()
    return session


def test_what_cannot_be_kept_is_not_lent():
    session = lending(Upload(0, bytes(MEMORY_BYTES_MAX), 0, is_lent=True))
    loans, file = Loans(session, None, None), Upload(1, b"", 0, file=SourceFile("/photos/cat", 10**9, 0, b""))
    assert not loans.may_lend(None, [Upload(1, b"x", 0)])
    assert loans.may_lend(Path("/small"), [file])
    assert not loans.may_lend(Path("/photos"), [file])
    session.mesh_level = LEVEL_0_3
    assert not loans.may_lend(None, [file])


def test_an_upload_is_repeated_when_the_leader_lacks_it_twice_in_a_row():
    upload = Upload(0, b"x", 0, is_lent=True)
    session, answers, woken = lending(upload), [[0], [], [0], [0], [0]], []

    async def ask(_op, _args):
        return answers.pop(0) if answers else await trio.sleep_forever()

    async def main():
        with trio.move_on_after(60):
            await Loans(session, None, ask).keep_asking(lambda: woken.append(len(answers)))

    trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))
    assert (woken, session.take_outgoing()) == ([1], [(JOB, upload)])
