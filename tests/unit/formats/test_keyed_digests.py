"""The fast digest: which objects get it, and that it needs nothing but their bytes."""

import pickle
import random

import pytest

from swarm.client.management.result_files import as_plain_pickle
from swarm.exec.runtime.data.task_data import OutputWriter
from swarm.formats.keyed_digests import MARK, SIZE_MIN, ObjectHash, has_digest, head_for
from swarm.serialization.serialize import dump_pieces, load_value, load_value_file
from swarm.wire.facts import digest_of
from swarm.workspace.paths import Relocation

KEY = b"k" * 16
LARGE = random.Random(0).randbytes(SIZE_MIN)


def stored(folder, value, key=KEY):
    pieces, encoding, _ = dump_pieces(value, "the value")
    writer = OutputWriter(folder, "job.0", key)
    output = writer.keep_pieces(0, encoding, pieces)
    return output, writer.path_of(0).read_bytes()


def digest_in_pieces(data, like, step):
    found = ObjectHash(like)
    for start in range(0, len(data), step):
        found.update(memoryview(data)[start : start + step])
    return found.digest()


@pytest.mark.parametrize("value", [[LARGE], [pickle.PickleBuffer(bytearray(LARGE))]])
def test_a_large_value_loads_and_is_checked_without_the_key(tmp_path, value):
    output, data = stored(tmp_path, value)
    assert output.digest.startswith(MARK)
    assert output.size == len(data)
    assert {digest_in_pieces(data, output.digest, step) for step in (7, 64, 65, len(data))} == {output.digest}
    assert bytes(load_value(data, output.encoding)[0]) == LARGE
    assert bytes(load_value_file(tmp_path / "job.0.0", output.encoding)[0]) == LARGE
    assert head_for(KEY) not in as_plain_pickle(data, output.encoding)


def test_any_damage_changes_the_digest(tmp_path):
    output, data = stored(tmp_path, [LARGE])
    for place in [*range(70), len(data) - 1]:
        damaged = bytearray(data)
        damaged[place] ^= 1
        assert not has_digest(bytes(damaged), output.digest)
    assert not any(has_digest(other, output.digest) for other in (data[:-1], data[:10], data + b"\0"))


def test_equal_values_have_equal_digests_under_one_key(tmp_path):
    first, second, other = [stored(tmp_path, [LARGE], key)[0].digest for key in (KEY, KEY, b"other")]
    assert first == second != other


def test_stored_digests_stay_valid():
    data = head_for(KEY) + bytes(range(256))
    assert digest_in_pieces(data, MARK, 100).hex() == "f170313339abcddcb313cada8e933076"


@pytest.mark.parametrize(
    ("value", "key"), [([LARGE], b""), (head_for(KEY) + LARGE, KEY), ([LARGE[:70_000]], KEY)]
)
def test_plain_bytes_small_values_and_work_without_a_key_keep_blake2b(tmp_path, value, key):
    output, data = stored(tmp_path, value, key)
    assert output.digest == digest_of(data)
    assert has_digest(data, output.digest)


def test_blake2b_may_begin_with_the_mark_by_chance():
    assert digest_in_pieces(LARGE, MARK, 1000) == digest_of(LARGE)


def test_paths_in_such_a_value_are_still_translated(tmp_path):
    _, data = stored(tmp_path, ["/srv/project/in.csv", LARGE])
    assert pickle.loads(Relocation(["/srv/project"], "/node/p").pickled(data))[0] == "/node/p/in.csv"
