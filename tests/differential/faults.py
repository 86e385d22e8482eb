"""What happens to the household while programs run. Each fault is a context that undoes it."""

from __future__ import annotations

import contextlib

from tests.mesh_processes import agreed_leader, wait_for

CTRL_C = "ctrl-c"
"""Strikes one program only, which is then started or attached again."""
AFTERWARDS = "lost-afterwards"
"""Strikes when detached jobs have ended, and lasts until their results are saved."""
LOSES_LAPTOP = ("leader", "offline", "asleep")
DURATION_S = 10.0


def leader_of(house):
    """Wait until all nodes agree on a leader, and return its name."""
    nodes = [*house.client.nodes, *(board.node for board in house)]
    return wait_for(lambda: agreed_leader(nodes), 40.0, "one mesh")


@contextlib.contextmanager
def _without_power(house, boards):
    with contextlib.ExitStack() as undo:
        for board in boards:
            house.power_off(board)
            undo.callback(house.power_on, board)
        yield


@contextlib.contextmanager
def _without_leader(house):
    name = leader_of(house)
    with (
        _without_power(house, [board for board in house if board.name == name]),
        contextlib.ExitStack() as undo,
    ):
        for node in [one for one in house.client.nodes if one.name == name]:
            node.kill()
            undo.callback(node.join)
        yield


@contextlib.contextmanager
def _offline(house):
    house.lab.unplug(house.client)
    try:
        yield
    finally:
        house.lab.plug(house.client)


FAULTS = {
    "node": lambda house: _without_power(house, [house[1]]),
    "leader": _without_leader,
    "offline": _offline,
    "asleep": lambda house: house.lab.asleep(house.client),
    "full-disk": lambda house: house.full_disk(),
    "power-cut": lambda house: _without_power(house, list(house)),
    AFTERWARDS: lambda house: _without_power(house, [house[0]]),
}
