"""Where lent uploads go, and when they are sent again."""

from __future__ import annotations

import collections
import os
from pathlib import Path

import pytest
import trio
import trio.testing

from swarm.client.connection.loans import MEMORY_BYTES_MAX, Loans
from swarm.client.connection.session import Peer, Session
from swarm.client.specs.parts import Part, Upload
from swarm.client.specs.source_files import SourceFile
from swarm.core.durability import AVOID_S, Durability, Targets
from swarm.core.errors import ConfigError, ConnectionLost

JOB = b"j" * 10
REPLICATED, LENT, SESSION, DEFERRED = Durability
CORES = {b"a": 1.0, b"b": 2.0, b"c": 1.0}


def chosen(targets, count, now=0.0):
    return collections.Counter(targets.choose(CORES, b"a", 1000, now).decode() for _ in range(count))


def test_uploads_are_spread_by_cores():
    assert chosen(Targets(), 40) == {"a": 10, "b": 20, "c": 10}


def test_a_node_that_fails_or_is_slow_is_left_out_for_a_while():
    targets = Targets()
    targets.note_failed(b"b", 0.0)
    assert chosen(targets, 40) == {"a": 20, "c": 20}
    targets.note_sent(b"a", b"a", 4_000_000, 1.0, 0.0)
    targets.note_sent(b"c", b"a", 4_000_000, 10.0, 0.0)
    assert chosen(targets, 40) == {"a": 40}
    assert chosen(targets, 40, AVOID_S) == {"a": 10, "b": 20, "c": 10}


def lending(upload):
    session = Session()
    session.node = b"a"
    session.peers = [Peer(node, node.decode(), (node.decode(), 1), cores) for node, cores in CORES.items()]
    session.peers.append(Peer(b"paused", "paused", ("paused", 1)))
    session.on_connected()
    session.submit(JOB, Part(0, b"", [upload], 0))
    session.take_outgoing()
    return session


def choice(loans, wanted, upload, written=None):
    async def choose():
        return loans.choose(wanted, written, [upload])

    return trio.run(choose)


def test_what_cannot_be_kept_is_not_lent():
    session = lending(Upload(0, bytes(MEMORY_BYTES_MAX), 0, durability=LENT))
    loans, file = Loans(session, None, None), Upload(1, b"", 0, file=SourceFile("/photos/cat", 10**9, 0, b""))
    assert choice(loans, LENT, Upload(1, b"x", 0)) is REPLICATED
    assert choice(loans, SESSION, Upload(1, b"", 0, durability=REPLICATED)) is REPLICATED
    assert choice(loans, LENT, file, Path("/small")) is LENT
    assert choice(loans, LENT, file, Path("/photos")) is REPLICATED
    assert choice(loans, SESSION, file) is SESSION


@pytest.mark.parametrize(
    ("size", "is_near", "expected"),
    [(10**7, True, DEFERRED), (10**5, True, REPLICATED), (10**7, False, REPLICATED)],
)
def test_large_inputs_begin_on_the_clients_own_node(size, is_near, expected):
    session = lending(file := Upload(1, b"", 0, file=SourceFile("/photos/cat", size, 0, b"")))
    loans = Loans(session, None, None)
    loans.is_near = is_near
    assert choice(loans, LENT, file, Path("/photos")) is expected


def test_a_client_and_the_nodes_of_its_host_are_one_copy():
    session = lending(upload := Upload(0, b"x", 0))
    session.peers = [Peer(b"a", "a", ("127.0.0.1", 1), 1.0), Peer(b"b", "b", ("127.0.0.1", 2), 1.0)]
    loans = Loans(session, None, None)
    assert [choice(loans, LENT, upload), choice(loans, SESSION, upload)] == [REPLICATED, SESSION]


@pytest.mark.parametrize(
    ("durability", "down", "expected"),
    [(LENT, "", "ba"), (LENT, "b", "ca"), (SESSION, "", "a"), (DEFERRED, "", "a"), (DEFERRED, "a", "b")],
)
def test_where_a_laptop_that_is_a_node_uploads(durability, down, expected):
    upload, taken = Upload(0, b"x", 0, durability=durability), []

    class Objects:
        async def put_object(self, address, *_rest):
            if address[0] == down:
                raise ConnectionLost("down")
            taken.append(address[0])

    loans = Loans(lending(upload), Objects(), None)
    loans.is_near = True
    assert trio.run(loans.put, ("a", 1), [(JOB, upload)])
    assert ("".join(taken), upload.node.decode()) == (expected, expected[0])


@pytest.mark.parametrize("content", [b"same", b"else"])
def test_a_file_that_is_copied_back_is_sent_again(tmp_path, content, capsys):
    (path := tmp_path / "scan").write_bytes(b"same")
    upload = Upload(0, b"", 0, file=SourceFile.at(path), durability=LENT, node=b"b")

    async def ask(_op, _args):
        return [0]

    async def main():
        with trio.CancelScope() as scope:
            await loans.keep_asking(scope.cancel)

    loans = Loans(session := lending(upload), None, ask)
    assert all([loans.note_unsent(JOB, upload, ConfigError("gone")) for _ in range(2)])
    assert capsys.readouterr().err.count(str(path)) == 1
    path.write_bytes(content)
    os.utime(path, ns=(5, 5))
    trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))
    assert session.take_outgoing() == [(JOB, upload)]
    assert (upload.file.mtime_ns == 5) == (content == b"same")


def test_an_upload_is_repeated_when_the_leader_lacks_it_twice_in_a_row():
    upload = Upload(0, b"x", 0, durability=LENT)
    session, answers, woken = lending(upload), [[0], [], [0], [0], [0]], []

    async def ask(_op, _args):
        return answers.pop(0) if answers else await trio.sleep_forever()

    async def main():
        with trio.move_on_after(60):
            await Loans(session, None, ask).keep_asking(lambda: woken.append(len(answers)))

    trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))
    assert (woken, session.take_outgoing()) == ([1], [(JOB, upload)])
