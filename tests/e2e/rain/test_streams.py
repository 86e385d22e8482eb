"""Tasks that read an output while a generator function makes it."""

from __future__ import annotations

import time

import pytest

from tests.e2e.rain.programs import failure, fetched

# isort: split
from rain.client import Input, InputDir, Program, RainException, blob, remote, tasks


@remote()
def count(ctx, total, heard=None):
    for number in range(total):
        yield f"{number},"
        while heard and number == total // 2 and not heard.exists():
            time.sleep(0.02)


@remote()
def double(ctx, chunks: Input(stream=True)):
    for chunk in chunks:
        yield 2 * chunk


@remote(auto_encode="pickle")
def collect(ctx, chunks: Input(stream=True), heard=None):
    found = []
    for chunk in chunks:
        found.append(chunk)
        if heard:
            heard.touch()
    return found


@pytest.mark.timeout(180)
def test_a_chain_of_readers_starts_before_the_producer_ends(three, tmp_path):
    with three.client().new_session() as session:
        producer = count(100, tmp_path / "heard")  # it ends only after the last reader has begun
        reader = collect(double(producer), tmp_path / "heard")
        whole = tasks.Concat([producer, blob("!")])
        after = tasks.Sleep(reader, 0)
        fetched(session, whole, after)
        assert after.output.fetch().load() == [2 * (b"%d," % number) for number in range(100)]
        assert whole.output.fetch().get_str() == "".join([f"{number}," for number in range(100)]) + "!"


@pytest.mark.timeout(180)
def test_one_cpu_is_enough_and_finished_objects_are_streams_too(one):
    @remote()
    def large(ctx):
        yield from [b"first", bytes(9_000_000), b"", b"last"]  # the second is too large to travel live

    with one.client().new_session() as session:
        producer, nothing = large(), collect(count(0))
        sizes = remote(inputs={"chunks": Input(stream=True)})(lambda ctx, chunks: str([*map(len, chunks)]))
        live, constant = sizes(producer), collect(blob("whole"))
        fetched(session, producer, nothing, live, constant)
        later = sizes(producer)
        fetched(session, later)
        assert live.output.fetch().get_str() == later.output.fetch().get_str() == "[5, 9000000, 0, 4]"
        assert (nothing.output.fetch().load(), constant.output.fetch().load()) == ([], [b"whole"])


def test_wrong_use(one):
    @remote()
    def numbers(ctx):
        yield b"fine"
        yield 7

    assert "Invalid chunk: 7" in failure(one.client(), lambda: collect(numbers()))
    with pytest.raises(RainException, match="chunks of a blob"):
        InputDir(stream=True)
    with pytest.raises(ValueError, match="stream"):
        Program("cat", stdin=Input("text", stream=True))
