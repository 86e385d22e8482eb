"""Arrays and other buffers: written without a copy, mapped copy-on-write in tasks, copied elsewhere."""

from __future__ import annotations

import os
import pickle
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarm.serialization.buffers import ALIGNMENT, BUFFER_SIZE_MIN, load_views
from swarm.serialization.serialize import dump_pieces, dump_value, load_value, load_value_file
from swarm.wire.messages import ENCODING_BUFFERS, ENCODING_PICKLE


class Table:
    """Has a buffer of its own, as arrays do."""

    def __init__(self, name: str, cells: object) -> None:
        self.name = name
        self.cells = cells

    def __reduce_ex__(self, protocol: object) -> tuple[object, ...]:
        return Table, (self.name, pickle.PickleBuffer(self.cells))  # type: ignore[arg-type] # any buffer


def stored(path: Path, value: object) -> tuple[Path, int]:
    pieces, encoding, _ = dump_pieces(value, "the value")
    path.write_bytes(b"".join(pieces))
    return path, encoding


def test_a_large_array_is_mapped_and_not_copied(tmp_path: Path) -> None:
    numpy = pytest.importorskip("numpy", reason="numpy is optional")
    array = numpy.arange(200_000, dtype="int64").reshape(400, 500)
    pieces, encoding, _ = dump_pieces({"array": array, "name": "x"}, "the value")
    assert encoding == ENCODING_BUFFERS
    assert any(isinstance(piece, memoryview) and numpy.shares_memory(piece, array) for piece in pieces)
    path, _ = stored(tmp_path / "object", {"array": array, "name": "x"})
    found = load_value_file(path, encoding)
    assert (found["array"] == array).all()
    assert found["name"] == "x"
    found["array"][0, 0] = 9
    assert load_value_file(path, encoding)["array"][0, 0] == 0
    assert not found["array"].flags.owndata
    mine = load_value(path.read_bytes(), encoding)["array"]
    mine[0, 0] = 7
    assert mine[0, 0] == 7


def test_arrays_in_classes_that_travel_by_value_are_mapped_too(tmp_path: Path) -> None:
    numpy = pytest.importorskip("numpy", reason="numpy is optional")

    class Frame:
        cells = None

    frame = Frame()
    frame.cells = numpy.arange(BUFFER_SIZE_MIN)
    path, encoding = stored(tmp_path / "object", frame)
    assert encoding == ENCODING_BUFFERS
    found = load_value_file(path, encoding).cells
    assert (found == frame.cells).all()
    assert not found.flags.owndata


@pytest.mark.parametrize("order", ["C", "F"])
def test_what_a_task_returns_of_a_read_only_array_can_be_changed_by_the_client(
    tmp_path: Path, order: str
) -> None:
    numpy = pytest.importorskip("numpy", reason="numpy is optional")
    array = numpy.arange(200_000).reshape(400, 500).copy(order)
    mapped = load_value_file(*stored(tmp_path / "input", array))
    mapped.flags.writeable = False
    result = [mapped, mapped.ravel("K")[:10]]
    pieces, _, _ = dump_pieces(result, "the result")
    assert any(isinstance(piece, memoryview) and numpy.shares_memory(piece, mapped) for piece in pieces)
    path, encoding = stored(tmp_path / "output", result)
    for mine, returned in zip(load_value(path.read_bytes(), encoding), result, strict=True):
        assert (mine == returned).all()
        assert mine.flags.writeable
    assert [part.flags.writeable for part in load_value_file(path, encoding)] == [True, True]


def test_small_buffers_stay_in_the_pickle() -> None:
    data, encoding, _ = dump_value(pickle.PickleBuffer(bytes(BUFFER_SIZE_MIN - 1)))
    assert encoding == ENCODING_PICKLE
    assert pickle.loads(data) == bytes(BUFFER_SIZE_MIN - 1)


def test_views_travel_and_bytearrays_stay_what_they_are(tmp_path: Path) -> None:
    content = os.urandom(BUFFER_SIZE_MIN)
    path, encoding = stored(tmp_path / "view", memoryview(content))
    assert bytes(load_value_file(path, encoding)) == content
    path, encoding = stored(tmp_path / "bytearray", bytearray(content))
    found = load_value_file(path, encoding)
    assert type(found) is bytearray
    assert found == content


@given(st.lists(st.integers(min_value=0, max_value=3), max_size=5))
def test_every_buffer_comes_back_aligned(extra: list[int]) -> None:
    contents = [bytes([1 + number]) * (BUFFER_SIZE_MIN + more) for number, more in enumerate(extra)]
    data, encoding, _ = dump_value([pickle.PickleBuffer(content) for content in contents])
    assert encoding == (ENCODING_BUFFERS if contents else ENCODING_PICKLE)
    assert load_value(data, encoding) == contents
    if contents:
        whole = memoryview(data)
        _, views = load_views(whole)
        starts = [data.find(bytes(view)) for view in views]
        assert [start % ALIGNMENT for start in starts] == [0] * len(starts)


@pytest.mark.parametrize("cut", [0, 7, 8, 20, 100, -1])
def test_cut_objects_are_refused(cut: int) -> None:
    data, encoding, _ = dump_value(pickle.PickleBuffer(bytes(BUFFER_SIZE_MIN)))
    with pytest.raises(ValueError, match="buffers"):
        load_value(data[:cut], encoding)
