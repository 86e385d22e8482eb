"""Calls and programs on a node with one slot: what is used again, arguments of every form, templates."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from typing import Any

import pytest

import swarm
from tests.integration.exec.test_own_executors import SCRIPT

CHAIN_LENGTH = 30


@pytest.fixture(scope="module")
def mesh() -> Iterator[swarm.Mesh]:
    with swarm.local(nodes=1, cores=1) as opened:
        yield opened


def test_a_function_is_loaded_once(mesh: swarm.Mesh) -> None:
    def codes_seen(_number: int) -> int:
        """Return how many code objects of this function its process has met; it keeps them all."""
        code = sys._getframe().f_code
        seen = vars(sys).setdefault("codes_seen", [])
        if not any(known is code for known in seen):
            seen.append(code)
        return len(seen)

    assert [mesh.submit(codes_seen, number).result(timeout=60) for number in range(10)] == [1] * 10


def test_a_chain_stays_in_one_process(mesh: swarm.Mesh) -> None:
    def sign(before: list[int]) -> list[int]:
        return [*before, os.getpid()]

    signed: Any = []
    for _ in range(CHAIN_LENGTH):
        signed = mesh.submit(sign, signed)
    pids = signed.result(timeout=60)
    assert (len(pids), len(set(pids))) == (CHAIN_LENGTH, 1)
    assert pids[0] != os.getpid()


def test_a_chain_of_calls_stays_in_one_own_executor(mesh: swarm.Mesh) -> None:
    own = swarm.executor(mesh.put(f"#!{sys.executable}\n{SCRIPT}".encode()))
    signed: Any = "signed by"
    for _ in range(CHAIN_LENGTH):
        signed = own.call("sign", signed)
    pids = mesh.submit(signed).result(timeout=60).removeprefix(b"signed by ").split()
    assert (len(pids), len(set(pids))) == (CHAIN_LENGTH, 1)


def test_arguments_of_every_form(mesh: swarm.Mesh) -> None:
    def take(first: Any, /, *rest: Any, key: Any, default: Any = 0, **others: Any) -> Any:
        return first, rest, key, default, others

    two = mesh.submit(max, 1, 2)
    future = mesh.submit(take, 1, two, [two], key={"k": two}, other=two, first=3)
    assert future.result(timeout=60) == (1, (2, [2]), {"k": 2}, 0, {"other": 2, "first": 3})
    table = {"deep": {"er": [two]}, "plain": 1}
    assert mesh.submit(lambda: table).result(timeout=60) == {"deep": {"er": [2]}, "plain": 1}


def test_a_template_runs_with_what_it_is_given(mesh: swarm.Mesh) -> None:
    join = swarm.program(["cat", "text", "-", "more/b"], inputs={"text": "", "more": {"a": ""}})
    first = join(text="one ", stdin=b"two ", more={"b": "three"})
    second = join(text=first, stdin=mesh.submit(bytes, 3), more={"b": "!"})
    assert mesh.submit(second).result(timeout=60) == b"one two three" + bytes(3) + b"!"
    assert mesh.submit(first).result(timeout=60) == b"one two three"


def test_an_output_of_a_program_that_was_not_submitted(mesh: swarm.Mesh) -> None:
    made = swarm.program("tee copy", stdin="text", outputs=["copy"])
    halves = swarm.task(divmod, 7, 2, outputs=["quotient", "rest"])
    future = mesh.submit(lambda *given: given, made["copy"], halves["rest"], halves[0])
    assert future.result(timeout=60) == (b"text", 1, 3)
