"""Chains of tiny tasks, whose links an executor runs one after the other without the node in between."""

from __future__ import annotations

import os
import time
from pathlib import Path

import pytest

from swarm.wire.facts import digest_of_inputs
from swarm.wire.orders import Assignment
from tests.integration.exec.core_harness import CoreOnPool
from tests.integration.exec.executor_harness import JOB, PATIENCE_S, Ref
from tests.integration.exec.test_starved import mark, run_core, runs, warm_up

LINKS = range(100, 120)


def link(folder: str, number: int, fate: str, *before: bytes) -> bytes:
    mark(folder, number)
    if fate == "raises":
        raise ValueError(number)
    if fate == "dies":
        os._exit(3)
    while fate == "waits" and not Path(f"{folder}/go").exists():
        time.sleep(0.001)  # tasks know nothing of the test but a file
    return b"".join([value[:50] for value in before[:1]]) + bytes(100_000 if fate == "large" else 1)


def chain(h: CoreOnPool, folder: Path, fates: dict[int, str]) -> list[Assignment]:
    orders = []
    for task in LINKS:
        needs = (task - 1,) * 2 if task > LINKS[0] else ()
        refs = [Ref(index) for index in range(len(needs))]
        orders.append(
            h.assignment(task, link, str(folder), task, fates.get(task, ""), *refs, needs=needs, name="mark")
        )
    return orders


def test_links_get_the_output_before_them_whether_small_or_large(tmp_path: Path) -> None:
    async def test(h: CoreOnPool) -> None:
        await warm_up(h, tmp_path)
        h.assign_piece(chain(h, tmp_path, {100: "waits", 110: "large"}))
        await h.wait(lambda: h.core.statistics()["sent_now"] >= 16)
        (tmp_path / "go").touch()
        await h.wait_ended(LINKS.stop)
        assert runs(tmp_path)[100:] == list(LINKS)
        assert (h.value(109), h.value(119)) == (bytes(10), bytes(51))
        for task in LINKS[1:]:
            used = h.completions[task - 1].outputs[0].digest
            assert h.completions[task].inputs_digest == digest_of_inputs([used, used])

    run_core(tmp_path, test, stall_s=PATIENCE_S)


@pytest.mark.parametrize("fate", ["raises", "dies"])
def test_links_behind_one_that_fails_wait_for_its_next_attempt(tmp_path: Path, fate: str) -> None:
    async def test(h: CoreOnPool) -> None:
        await warm_up(h, tmp_path)
        h.assign_piece(chain(h, tmp_path, {105: fate}))
        await h.wait(lambda: 105 in h.completions and h.core.statistics()["sent_now"] == 0)
        assert h.completions.pop(105).failure is not None
        assert h.core.inventory()[0] == [(JOB, task, 1) for task in range(106, 120)]
        again = chain(h, tmp_path, {})[5]
        h.assign([Assignment(JOB, 105, 2, *again.fields()[3:])])
        await h.wait_ended(LINKS.stop)
        assert runs(tmp_path)[100:] == [*range(100, 106), *range(105, 120)]
        assert h.value(119) == bytes(20)

    run_core(tmp_path, test)


def test_links_behind_a_cancelled_one_do_not_run(tmp_path: Path) -> None:
    async def test(h: CoreOnPool) -> None:
        await warm_up(h, tmp_path)
        h.assign_piece(chain(h, tmp_path, {100: "waits"}))
        await h.wait(lambda: h.core.statistics()["sent_now"] >= 16)
        h.core.cancel([(JOB, 103, 1)], time.monotonic())
        h.turn()
        (tmp_path / "go").touch()
        await h.wait(lambda: 102 in h.completions and h.core.statistics()["sent_now"] == 0)
        assert runs(tmp_path)[100:] == [100, 101, 102]
        assert h.core.inventory()[0] == [(JOB, task, 1) for task in range(104, 120)]

    run_core(tmp_path, test, stall_s=PATIENCE_S)
