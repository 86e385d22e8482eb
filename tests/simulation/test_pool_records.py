"""Records of pools under seeded schedules, and their journal in a simulated mesh."""

import itertools
import random
from functools import partial

import pytest

from sims.client import SimulatedClient, simulated_task
from swarm.client.specs.options import make_options
from swarm.client.specs.parts import Data, PendingTask
from swarm.core.ids import NO_BALLOT, short
from swarm.pools.core import scheduler as core
from swarm.pools.core.account import Account
from swarm.pools.core.state import ENDED, Chunk
from swarm.pools.replay.matching import Entry, Index, Matching
from swarm.wire.codec import Stamp, pack_frame
from swarm.wire.job_part import JobPart
from swarm.wire.messages import AUXILIARY, CLIENT_SUBMIT, ENCODING_RAW, KIND_DATA
from tests.simulation.test_retention import Mesh


class Attempt:
    """One map, whose events happen in a random order. A call's value is its argument and a fresh number."""

    def __init__(self, rng, records, arguments, limit, is_pure, conflict_rate=0.0, raising=None):
        self.rng, self.records, self.arguments, self.is_pure = rng, records, arguments, is_pure
        self.conflict_rate, self.raising, self.now = conflict_rate, raising, 0.0
        self.core, self.index = core.Scheduler(Account(1), 1, limit, True, False), Index()
        self.core.is_matching = True
        self.events, self.effects, self.keys, self.taken, self.values = [], [], {}, {}, {}
        for entry in records:
            self.index.add(entry)
        size, everything = rng.choice([1, 3, 10, 50]), range(len(arguments))
        self.chunks = [everything[at : at + size] for at in everything[::size]]
        self.unsent = list(self.chunks)
        self.events.append(self.submit)

    def run(self, until):
        while (self.unsent or self.core.open_count) and len(self.effects) < until:
            assert self.now < 1000, "it has stalled"
            self.now += 0.01 if self.events else 1
            if self.events:
                self.events.pop(self.rng.randrange(len(self.events)))()
            self.core.plan(self.now)
            effects, self.core.effects = self.core.effects, []
            actions = {core.MATCH: self.match, core.SEND: self.send, core.COMMIT: self.commit}
            actions |= {core.RUN: self.run_locally, core.CONNECT: self.connect}
            self.events += [partial(actions[kind], one) for kind, one in effects if kind in actions]
        return dict(self.effects)

    def keys_of(self, calls):
        return b"".join(self.arguments[at].to_bytes(16) for at in calls)

    def computed(self, calls):
        return [(self.arguments[at], self.rng.random()) for at in calls]

    def submit(self):
        chunk = Chunk(calls := self.unsent.pop(0), len(calls), True, True)
        chunk.ordinal, self.keys[chunk], self.taken[chunk] = (
            calls[0],
            self.keys_of(calls),
            bytearray(len(calls)),
        )
        chunk.series = "f"
        self.core.add("f", [chunk], self.now)
        self.events += [self.submit] * bool(self.unsent)

    def connect(self, _):
        self.core.on_nodes([("a", "", 1), ("b", "", 2)], self.now)

    def match(self, _):
        matching = Matching(self.index, self.keys, self.taken, lambda *_: True, bool(self.unsent))
        self.core.on_matched(*matching.decide(), self.now)

    def send(self, batch):
        pieces = [chunk.calls[start : start + count] for chunk, start, count in batch.calls]
        if self.raising in (calls := list(itertools.chain(*pieces))):
            self.core.on_failed(batch, core.RAISED, self.now)
        elif batch.state != ENDED:
            if calls:
                entry = Entry(
                    "f", [(one[0], len(one)) for one in pieces], self.keys_of(calls), is_pure=self.is_pure
                )
                self.records[entry] = self.values[batch] = self.computed(calls)
            self.core.on_reply(batch, list(map(len, pieces)), 0.01 * len(calls), 0, self.now)

    def commit(self, batch):
        if batch.state == ENDED or self.rng.random() < self.conflict_rate:
            self.core.on_failed(batch, core.CONFLICT, self.now)
            return
        if batch.record is not None:
            entry, runs = batch.record
            self.values[batch] = [
                self.records[entry][one.position + at] for one in runs for at in range(one.size)
            ]
        calls = [at for chunk, start, count in batch.calls for at in chunk.calls[start : start + count]]
        self.effects += zip(calls, self.values[batch], strict=True)
        self.core.on_committed(batch, [[]] * len(batch.pieces), self.now)

    def run_locally(self, piece):
        calls = piece.chunk.calls[piece.start : piece.start + piece.count]
        done = list(itertools.takewhile(lambda at: at != self.raising, calls))
        self.effects += zip(done, self.computed(done), strict=True)
        if self.raising in calls:
            self.core.on_local_error(piece, ValueError(), False, self.now)
        else:
            self.core.on_local_result(piece, len(calls), 0.01, 0.01, [], self.now)


def test_finished_calls_keep_their_values_whatever_the_chunks():
    for seed in range(200):
        rng, records = random.Random(seed), {}
        arguments, settings = list(range(60)), (rng.choice([0, 0, 1, 2]), rng.random() < 0.5)
        first, second, third = [Attempt(rng, records, arguments, *settings).run(one) for one in (20, 40, 60)]
        assert first.items() | second.items() <= third.items(), seed


@pytest.mark.slow
def test_each_call_takes_effect_once_with_a_value_of_its_own():
    replayed = 0
    for seed in range(200):
        rng, records = random.Random(seed), {}
        kinds, limit, is_pure = rng.choice([1, 5, 1000]), rng.choice([0, 0, 1, 2]), rng.random() < 0.5
        arguments = [rng.randrange(kinds) for _ in range(60)]
        for until in (20, 40, 61):
            rng.choice([rng.shuffle, len])(arguments)
            arguments[raising := rng.randrange(60)] = 1000 + until
            earlier = set(itertools.chain(*records.values()))
            attempt = Attempt(rng, records, arguments, limit, is_pure, rng.choice([0, 0.1, 0.7]), raising)
            values = attempt.run(until)
        order = [at for at, _ in attempt.effects]
        expected = [[at for at in one if raising not in one or at < raising] for one in attempt.chunks]
        assert [[at for at in order if at in one] for one in attempt.chunks] == expected, seed
        assert limit != 1 or order == sorted(order), seed
        assert all(value[0] == arguments[at] for at, value in values.items()), seed
        assert len(set(values.values())) == len(values), seed
        replayed += len(earlier.intersection(values.values()))
    assert replayed > 2000


@pytest.mark.parametrize("lost", [0, 1, 2])
@pytest.mark.parametrize("fails", [False, True])
def test_a_journal_outlives_its_writer_and_stays_only_for_a_retry(lost, fails):
    mesh = Mesh()
    task = simulated_task("script", 200.0, [8], [], True, fails=fails)
    script = SimulatedClient(mesh.cluster, "script", JobPart(0, {}, [task]), 0)
    script.poll()
    mesh.wait(1.0)
    meta, journal = (
        {"owner": script.job, "parent": short(script.job), AUXILIARY: True},
        b"j" * len(script.job),
    )
    segment = PendingTask(
        KIND_DATA, "", -1, Data(b"calls", ENCODING_RAW).payload(), [], 1, make_options(), True
    )
    body = [1, journal, 0, JobPart(0, meta, [segment.spec(True)]).to_wire(), 0, False]
    mesh.cluster.send_from_client(
        lost, mesh.cluster.attach(lost), pack_frame(CLIENT_SUBMIT, Stamp(b"", NO_BALLOT, 0), body)
    )
    mesh.restart(lost)
    mesh.wait(100.0)
    assert [mesh.ask("job", journal)[key] for key in ("state", "reason")] == ["running", ""]
    assert mesh.ask("locate", journal, task=0)["data"] == b"calls"
    mesh.wait(300.0)
    assert (short(journal) in [row["job"] for row in mesh.ask("jobs", "")]) == fails
    if fails:
        assert not mesh.is_in_memory(journal)
        assert mesh.ask("outcomes", journal)["count"] == 1
        assert mesh.ask("locate", journal, task=0)["data"] == b"calls"
