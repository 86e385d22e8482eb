"""The digests and the store behind the replay of pools."""

import os
import subprocess
import sys
from types import SimpleNamespace

import numpy as np

from swarm.adapter.fingerprints import WITH_GLOBALS, Fingerprints
from swarm.pools import summary
from swarm.pools.replay.context import Context, Scope
from swarm.pools.replay.matching import Entry
from swarm.pools.replay.store import Store

PROGRAM = """
import dataclasses, os, pathlib
from swarm.adapter.fingerprints import WITH_GLOBALS, Fingerprints
@dataclasses.dataclass
class Trial:
    out: object = pathlib.Path("out").absolute()
WORDS = {"a", "b", "c", "d", ("e", frozenset("fgh"))}
def run(word): return word in {"x", "y", "z"}, WORDS, Trial, __file__
print(Fingerprints(os.getcwd(), WITH_GLOBALS).of(run))
"""


def test_a_digest_depends_on_neither_folder_nor_hash_seed(tmp_path):
    digests = set()
    for seed in ("1", "22"):
        (folder := tmp_path / seed).mkdir()
        (folder / "job.py").write_text(PROGRAM)
        variables = os.environ | {"PYTHONHASHSEED": seed}
        digests.add(subprocess.check_output([sys.executable, "job.py"], cwd=folder, env=variables))
    assert len(digests) == 1


def test_values_that_a_call_can_tell_apart_have_different_digests():
    def closure(n):
        return lambda: n

    def values():
        ring = []
        ring.append(ring)
        found = [0, 0.0, -0.0, False, "", b"", (), [], {}, set(), frozenset(), None, "/project/a", "/a", ring]
        found += [
            [[]] * 2,
            [[], []],
            {1: 1, 2: 2},
            {2: 2, 1: 1},
            np.zeros(2),
            np.zeros((2, 1)),
            np.zeros(2, int),
        ]
        for n in (1, 2):
            found += [
                lambda n=n: n,
                closure(n),
                type("A", (), {"n": n}),
                type("A", (), {"__n__": n}),
            ]
            found += [SimpleNamespace(n=n), np.arange(6)[n::3], np.array([[n], None], object), np.array(n)]
            found += [bytearray(n), np.float32(n), np.random.default_rng(n), range(n), "x" * 999 + str(n)]
        return found

    first, second = [list(map(Fingerprints("/project", WITH_GLOBALS).of, values())) for _ in range(2)]
    assert first == second
    assert len(set(first)) == len(first)


def store_after(streams, bytes_max, count):
    """Return the store of an attempt that has tried to record so many batches of 700 kB."""
    earlier = list(streams)
    streams.append(stream := [])
    store = Store(
        SimpleNamespace(earlier=lambda: earlier, append=lambda one, _: stream.append(one) or 0), bytes_max
    )
    for at in range(count):
        body = bytes([at]) * 700_000
        store.add(
            Entry("f", [(at, 1)], bytes(16), context=Context(Scope(), ())),
            len(body),
            lambda file, body=body: [range(start := file.tell(), start + file.write(body))],
        )
    store.flush(60.0)
    return store


def test_the_bound_holds_for_all_attempts_and_is_said(capfd):
    summary.say.cache_clear()
    assert store_after(streams := [], 3_000_000, 3).is_open
    assert not capfd.readouterr().err
    assert not store_after(streams, 3_000_000, 3).is_open
    assert len(capfd.readouterr().err.splitlines()) == 1
    assert store_after(streams, 3_000_000, 0).index.left == {"f": 4}


def test_a_record_that_was_cut_off_is_ignored():
    store_after(streams := [], 10**8, 3)
    streams[0][-1] = streams[0][-1][:-1]
    store_after(streams, 10**8, 1)
    store = store_after(streams, 10**8, 0)
    found = store.index.by_key[bytes(16)]
    assert {at: len(entries) for at, entries in found.items()} == {0: 2, 1: 1}
    with store.body_of(found[1][0]) as file:
        assert file.read(700_000) == b"\1" * 700_000
