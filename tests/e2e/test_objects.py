"""Objects as programs meet them: arrays that are not copied, copies on several nodes, lists of futures."""

from __future__ import annotations

import mmap
import os
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest
import trio

import swarm
import swarm.aio
from swarm.core.errors import LocalProtocolError
from swarm.exec.isolation.sandbox import TEMPORARY
from swarm.exec.objects.table import ENTRY_COST_BYTES
from swarm.home.api_client import call_local
from swarm.home.directory import Home
from tests.mesh_processes import wait_for

SPILLED_SIZE = 60_000
LARGE_SIZE = 100_000
"""Objects of so many bytes are files."""
SPILLED_COUNT = 3_600
MEMORY_BOUND = 64 * 1024 * 1024


def is_mapped(array: Any) -> bool:
    """Return whether an array lies in a mapped file."""
    while hasattr(array, "base"):
        array = array.base
    return isinstance(getattr(array, "obj", None), mmap.mmap)


def filled(number: int, size: int) -> bytes:
    """Return a value that is not to be had without running this."""
    return bytes([number % 256]) * size


def sizes_in(home: Home) -> set[int]:
    """Return the sizes of the objects in a node's store."""
    return {path.stat().st_size for path in home.store.iterdir() if not path.name.startswith(".")}


def test_arrays_futures_and_replicas() -> None:
    numpy = pytest.importorskip("numpy", reason="numpy is optional")
    with swarm.local(nodes=2, cores=1) as mesh:
        array = numpy.arange(100_000)
        there = mesh.put(array)
        assert mesh.get(mesh.submit(is_mapped, there), 60)
        doubled = mesh.submit(numpy.add, there, there, replicas=2)
        mine = mesh.get(doubled, 60)
        mine[0] = 1  # results are the caller's own
        assert mine[1] == 2
        homes = mesh.nodes_started.homes
        wait_for(lambda: sizes_in(homes[0]) & sizes_in(homes[1]), 30.0, "a copy of the sum on each node")
        given = mesh.map(filled, range(3), [10] * 3)
        ready, others = mesh.wait(given, 60, num_returns=2)
        assert (len(ready), len(others)) == (2, 1)
        assert mesh.get(given) == [filled(number, 10) for number in range(3)]
        assert mesh.wait([], num_returns=1) == ([], [])
        with pytest.raises(LocalProtocolError, match="each future once"):
            mesh.wait([given[0], given[0]], num_returns=1)

        async def with_trio() -> None:
            async with swarm.aio.connect(home=homes[0].root) as other:
                given = other.map(filled, range(3), [10] * 3)
                ready, others = await other.wait(given, 60, num_returns=3)
                assert (ready, others) == (given, [])
                assert await other.get(given[1]) == filled(1, 10)
                assert await other.get(given) == [filled(number, 10) for number in range(3)]

        trio.run(with_trio)


def test_a_large_argument_given_again_and_again_is_there_once() -> None:
    with swarm.local(nodes=1, cores=1) as mesh:
        home = mesh.nodes_started.homes[0]
        text = "x" * 1_000_003
        for _ in range(5):
            assert mesh.submit(len, text).result(60) == len(text)
        stored = [path for path in home.store.iterdir() if path.is_file() and path.stat().st_size > 1_000_000]
        assert len(stored) == 1


def test_an_input_whose_file_is_cut_short_or_gone_is_made_again() -> None:
    with swarm.local(nodes=1, cores=1) as mesh:
        store = mesh.nodes_started.homes[0].store
        made = mesh.submit(filled, 1, LARGE_SIZE)
        assert mesh.submit(len, made).result(60) == LARGE_SIZE
        (file,) = store.iterdir()
        file.chmod(0o644)
        os.truncate(file, LARGE_SIZE // 2)
        assert mesh.submit(len, made).result(60) == LARGE_SIZE
        file.unlink()
        assert mesh.submit(len, made).result(20) == LARGE_SIZE


def scratch_files(homes: Sequence[Home]) -> list[str]:
    return [name for home in homes for _, _, names in os.walk(home.scratch) for name in names]


def size_of(path: Path) -> int:
    return path.stat().st_size


@pytest.mark.soak  # results are kept for a minute, for clients that lost their connection
def test_nothing_is_left_when_a_session_has_closed() -> None:
    with swarm.local(nodes=2, cores=1) as mesh:
        homes = mesh.nodes_started.homes
        with swarm.connect(home=homes[0].root) as session:
            given = session.put(b"x" * LARGE_SIZE)
            made = session.submit(filled, 1, LARGE_SIZE, replicas=2)
            assert session.submit(size_of, swarm.as_file(made)).result(60) == LARGE_SIZE
            copy = swarm.program("cat in > out; cat in", shell=True, inputs={"in": given}, outputs=["out"])
            assert session.submit(copy)["out"].result(60) == b"x" * LARGE_SIZE
            failing = swarm.program("cat in > out; exit 3", shell=True, inputs={"in": made}, outputs=["out"])
            with pytest.raises(swarm.TaskError):
                session.submit(failing)["out"].result(60)
            assert sizes_in(homes[0]) | sizes_in(homes[1])
        with swarm.connect(home=homes[0].root, workspace=False) as session:  # `..` is the executor's folder
            litter = swarm.program(f"echo left > ../{TEMPORARY}/litter", shell=True)
            session.submit(litter).result(60)
        wait_for(lambda: not (sizes_in(homes[0]) | sizes_in(homes[1])), 120.0, "both stores empty")
        assert all([home.scratch.is_dir() for home in homes])
        wait_for(lambda: not scratch_files(homes), 60.0, "no file in the scratch folders")


@pytest.mark.soak
def test_three_times_the_memory_bound_of_objects_is_spilled() -> None:
    assert SPILLED_SIZE * SPILLED_COUNT > 3 * MEMORY_BOUND
    with swarm.local(nodes=1, cores=2) as mesh:
        parts = mesh.map(filled, range(SPILLED_COUNT), [SPILLED_SIZE] * SPILLED_COUNT)
        sizes = mesh.map(len, parts)
        assert sum(mesh.get(sizes, 300)) == SPILLED_SIZE * SPILLED_COUNT
        told = call_local(mesh.nodes_started.homes[0], "statistics")["node"]["exec"]
        names_bytes = 2 * SPILLED_COUNT * ENTRY_COST_BYTES
        assert told["objects_memory_bytes_now"] <= MEMORY_BOUND + names_bytes
        assert told["objects_spilled"] > SPILLED_COUNT // 2
        assert mesh.get(parts[-1], 60) == filled(SPILLED_COUNT - 1, SPILLED_SIZE)
