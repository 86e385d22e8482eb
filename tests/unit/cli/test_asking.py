"""Whom a command asks: the node of the home, and any other where that one cannot answer."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from swarm.cli import shared
from swarm.core.errors import ConnectFailed, ConnectionLost
from swarm.home import api_client
from swarm.home.directory import Home

FULL = {"stands_aside": True, "reason": "stands aside: no space left"}


class Scene:
    """A node whose answers are scripted, and perhaps another node.

    Attributes:
        statuses: what the own node answers to "status", one after the other; errors are raised.
        has_other: whether another node can be reached.
        asked: each question with who got it.
    """

    def __init__(self) -> None:
        self.statuses: list[dict[str, Any] | Exception] = [{}]
        self.has_other = True
        self.asked: list[tuple[str, str]] = []
        self.engine = SimpleNamespace(session=SimpleNamespace(node_name="pi"))

    def call_local(self, _home: Home, op: str, _args: object = None, timeout_s: float = 30.0) -> object:
        assert timeout_s <= 30.0
        self.asked.append(("own", op))
        if op != "status":
            return "of the own node"
        status = self.statuses.pop(0)
        if isinstance(status, Exception):
            raise status
        return status

    def connect(self, *_: object) -> Scene:
        if not self.has_other:
            raise ConnectFailed("nobody is there")
        return self

    def __enter__(self) -> Scene:
        return self

    def __exit__(self, *_: object) -> None:
        pass

    def call(self, op: str, _args: object, timeout: float) -> str:
        assert timeout <= 30.0
        self.asked.append(("other", op))
        return "of another node"


@pytest.fixture
def scene(monkeypatch: pytest.MonkeyPatch) -> Scene:
    made = Scene()
    monkeypatch.setattr(api_client, "call_local", made.call_local)
    monkeypatch.setattr(shared, "connect", made.connect)
    return made


def test_the_own_node_answers_where_it_can(scene: Scene, tmp_path: Path) -> None:
    assert shared.ask("jobs", {}, tmp_path, "") == "of the own node"
    scene.statuses = [FULL]
    assert shared.ask("status", {}, tmp_path, "") == FULL, "it says itself why it stands aside"


@pytest.mark.parametrize(
    ("status", "said"),
    [
        (ConnectFailed("no node runs"), ""),
        (ConnectionLost("in time"), "swarm: the node in {} does not answer; node pi is asked instead\n"),
        (FULL, "swarm: the node in {} stands aside: no space left; node pi is asked instead\n"),
    ],
)
def test_another_node_answers_where_the_own_one_cannot(
    scene: Scene,
    tmp_path: Path,
    status: dict[str, Any] | Exception,
    said: str,
    capsys: pytest.CaptureFixture[str],
) -> None:
    scene.statuses = [status]
    assert shared.ask("cancel", {"job": "a"}, tmp_path, "") == "of another node"
    assert scene.asked == [("own", "status"), ("other", "cancel")], "the own node never gets to cancel it"
    assert capsys.readouterr().err == said.format(tmp_path)


def test_where_there_is_no_other_the_own_node_gets_more_time(scene: Scene, tmp_path: Path) -> None:
    scene.has_other = False
    scene.statuses = [ConnectionLost("slow"), {}]
    assert shared.ask("jobs", {}, tmp_path, "") == "of the own node"
    scene.statuses = [ConnectionLost("slow"), ConnectionLost("stopped")]
    scene.asked.clear()
    with pytest.raises(ConnectionLost, match="stopped"):
        shared.ask("cancel", {"job": "a"}, tmp_path, "")
    assert ("own", "cancel") not in scene.asked
    scene.statuses = [ConnectFailed("no node runs")]
    with pytest.raises(ConnectFailed, match="nobody is there"):
        shared.ask("jobs", {}, tmp_path, "")
