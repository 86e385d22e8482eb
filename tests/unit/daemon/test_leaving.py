"""A node that leaves stays until others have what it alone holds, gives up in time, and says what is left."""

from __future__ import annotations

from pathlib import Path

import pytest
import trio

from swarm.core.errors import ConnectFailed
from swarm.daemon import drain as leaving
from swarm.daemon.drain import ONLY_HERE, Leaving
from swarm.home.log_reading import last_events
from swarm.home.logs import Log


class Bench:
    """A node that has nothing to do, and a leader that answers as a test says; the last answer stays."""

    def __init__(self, log: Path, *results: int, others: int = 1, unknown: int = 0) -> None:
        self.log = log
        self.results = list(results)
        self.others = others
        self.unknown = unknown
        self.asked = 0

    def answer(self) -> dict[str, object]:
        self.asked += 1
        if self.asked <= self.unknown:
            return {"results": 0, "bytes": 0, "records": 0, "others": self.others, "is_known": False}
        count = self.results.pop(0) if len(self.results) > 1 else self.results[0]
        if count < 0:
            raise ConnectFailed("no leader")
        return {"results": count, "bytes": 10 * count, "records": 0, "others": self.others}

    def drain(self, limit_s: float = 60.0) -> list[int | None]:
        """Drain; return the counts of results that the log says are left here, None for unknown ones."""
        log = Log(self.log)
        node = Leaving(
            lambda: {"is_idle": True, "has_told": True}, lambda _reason, _frozen_s: None, self.answer, log
        )
        trio.run(node.drain, limit_s)
        log.close()
        return [event.get("results") for event in last_events(self.log, 10) if event["event"] == ONLY_HERE]


@pytest.fixture(autouse=True)
def _quick(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(leaving, "ASK_AGAIN_S", 0.001)


def test_it_waits_until_others_have_everything(tmp_path: Path) -> None:
    bench = Bench(tmp_path / "log", 3, 3, 1, 0)
    assert bench.drain() == []
    assert bench.asked == 4


def test_it_waits_for_a_new_leader_to_hear_what_it_has(tmp_path: Path) -> None:
    bench = Bench(tmp_path / "log", 2, 0, unknown=3)
    assert bench.drain() == []
    assert bench.asked == 5


def test_where_nobody_else_is_or_nobody_answers_it_goes_at_once(tmp_path: Path) -> None:
    alone = Bench(tmp_path / "alone", 3, others=0)
    assert (alone.drain(), alone.asked) == ([3], 1)
    silent = Bench(tmp_path / "silent", 2, -1)
    assert (silent.drain(), silent.asked) == ([2], 2)
    assert Bench(tmp_path / "unheard", -1).drain() == [None], "what is here alone is not known"


def test_it_gives_up_when_nothing_moves(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(leaving, "PATIENCE_S", 0.0)
    assert Bench(tmp_path / "log", 2, 1, 1).drain() == [1]
    monkeypatch.setattr(leaving, "PATIENCE_S", 60.0)
    assert Bench(tmp_path / "other", 2).drain(0.05) == [2], "the time that its owner gave is over"


@pytest.mark.parametrize("is_for_good", [True, False])
def test_it_reports_blocks_without_verified_copies_unless_it_restarts(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_for_good: bool
) -> None:
    monkeypatch.setattr(leaving, "PATIENCE_S", 0.0)
    log, status = Log(tmp_path / "log"), {"is_idle": True, "has_told": True}
    answer = {"results": 0, "bytes": 0, "records": 0, "others": 2, "needed": 3}
    trio.run(Leaving(lambda: status, lambda *_: None, lambda: answer, log, 0, is_for_good).drain, 60.0)
    log.close()
    told = [event["needed"] for event in last_events(tmp_path / "log", 10) if event["event"] == ONLY_HERE]
    assert told == ([3] if is_for_good else [])


@pytest.mark.parametrize(("others", "unserved"), [(0, []), (1, [1, 1, 0])])
def test_the_last_node_stays_while_its_clients_fetch_results(tmp_path, others, unserved):
    log, clients = Log(tmp_path / "log"), [1, 1, 1, 1, 0]

    def status():
        return {"is_idle": True, "has_told": True, "clients": clients.pop(0)}

    trio.run(Leaving(status, lambda *_: None, lambda: {"results": 0, "others": others}, log).drain, 60.0)
    log.close()
    assert clients == unserved
