"""A node says that it is on mains only when it knows, and its owner's word wins."""

from __future__ import annotations

import pytest

from swarm.daemon.sensors.power import is_on_mains, tags_beside_power
from swarm.daemon.sensors.readings import Readings
from swarm.node.config import NodeConfig


@pytest.mark.parametrize("is_phone", [False, True])
def test_who_is_on_mains(monkeypatch: pytest.MonkeyPatch, is_phone: bool) -> None:
    monkeypatch.setattr("sys.platform", "linux")
    monkeypatch.setattr("swarm.daemon.sensors.power.is_android", lambda: is_phone)
    assert is_on_mains(Readings(battery=50, charging=True))
    assert not is_on_mains(Readings(battery=50, charging=False))
    assert not is_on_mains(Readings(battery=50))
    assert is_on_mains(Readings()) != is_phone


@pytest.mark.parametrize(
    ("tag", "is_live"), [("room=a", True), ("power=solar", False), ("x" * 2000, False)], ids=range(3)
)
def test_the_tags_of_the_owner_come_first(tag: str, is_live: bool) -> None:
    config = NodeConfig(
        node_id=b"n" * 16,
        name="n",
        addresses=[("127.0.0.1", 1)],
        incarnation=1,
        cores=1.0,
        memory_bytes=10**9,
        facts={"tags": [tag]},
    )
    assert (tags_beside_power(config) or [])[:2] == ([tag, "node=n"] if is_live else [])
