"""What tests of whole processes are given."""

from __future__ import annotations

import os
from collections.abc import Iterator

import pytest

from swarm.client.local import LocalNodes
from swarm.exec.ipc.variables import PRIORITY_VARIABLE
from tests.leaks import assert_no_leaks, without_leaks
from tests.mesh_processes import Host


@pytest.fixture(scope="session", autouse=True)
def _ordinary_priority() -> Iterator[None]:
    """Let executors of meshes that tests open themselves run beside the suite: it keeps every core busy."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv(PRIORITY_VARIABLE, "normal")
        yield


@pytest.fixture(scope="session", autouse=True)
def _local_meshes_leave_nothing() -> Iterator[None]:
    """Look into the homes of `swarm.local()` before they are removed, and see that they are."""
    stop, process = LocalNodes.stop, os.getpid()

    def look_and_stop(nodes: LocalNodes) -> None:
        homes = nodes.homes if os.getpid() == process else []
        try:
            assert_no_leaks(homes)
        finally:
            stop(nodes)
        assert not [home.root for home in homes if home.root.exists()]

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(LocalNodes, "stop", look_and_stop)
        yield


@pytest.fixture
def host() -> Iterator[Host]:
    """Give this host as a place for nodes and programs; in the end they have left nothing, and are ended."""
    with without_leaks(Host()) as made:
        yield made
